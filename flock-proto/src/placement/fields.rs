//! The optional fields of a bird's record.
//!
//! Each field is a byte for its tag, the length of its value as a little-endian `u32`, and the value.
//! A nest keeps the fields whose tags it doesn't know, also when it rewrites the record. So a later
//! release can add a field, provided that older nests needn't act on it.

/// A label that the bird's nest must have, in UTF-8. There is one field for each label.
pub(super) const LABEL: u8 = 1;
/// The bird's nest must keep its species in a store. The value is empty.
pub(super) const DURABLE: u8 = 2;
/// The bird's diversion: `by`, `after_seal`, `to`, and each of `left`, as little-endian `u64`s.
pub(super) const DIVERSION: u8 = 3;

/// The tags and values of the fields. A truncated field ends the list, so all nests read any bytes
/// alike, and none has to refuse a record that another has accepted.
pub(super) fn read(mut rest: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (&[tag, ref length @ ..], after) = rest.split_first_chunk::<5>()?;
        let (value, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        rest = after;
        Some((tag, value))
    })
}

pub(super) fn write<'a>(fields: impl IntoIterator<Item = (u8, &'a [u8])>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (tag, value) in fields {
        bytes.push(tag);
        bytes.extend_from_slice(&(value.len() as u32).to_le_bytes());
        bytes.extend_from_slice(value);
    }
    bytes
}
