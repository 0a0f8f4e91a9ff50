//! Copies fields from one encoded struct to another.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::de::IgnoredAny;

use crate::base::codec::decode;
use crate::base::codec::format::Format;
use crate::base::codec::read::raw::RawValue;

/// Returns `payload` with the fields of `other` that it lacks and that have these names. `None` if
/// `other` is unreadable, or has another format.
pub(crate) fn with_fields_of(
    payload: &[u8],
    other: &[u8],
    names: &BTreeSet<String>,
) -> Option<Bytes> {
    decode::<IgnoredAny>(other).ok().filter(|_| Format::of(other) == Format::of(payload))?;
    let is_lacking =
        |name| RawValue::root(payload).entries().all(|(key, _)| key.text() != Some(name));
    let mut merged = payload.to_vec();
    for (key, value) in RawValue::root(other).entries() {
        if let Some(name) = key.text().filter(|name| names.contains(*name) && is_lacking(*name)) {
            merged = RawValue::root(&merged).with_entry(&merged, name, value.bytes());
        }
    }
    Some(merged.into())
}
