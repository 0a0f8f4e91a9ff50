//! Encodes the values that nests store: a bird's arguments (kept for its whole life) and its state.
//!
//! The plain format is used wherever it can represent the value. That lets programs parse the bytes of a
//! [`SnapshotError`](crate::in_memory::SnapshotError) as ordinary MessagePack. The choice is part of the stored
//! format: the keys of a map are looked up by their bytes, so a value must always get the same ones.

use bytes::Bytes;
use flock_proto::wire::{MAX_DEPTH, MAX_VALUES, check_payload};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::format::{Format, NIL};
use crate::base::codec::read::slot::filled;
use crate::base::codec::write::value::{Value, ValueSlot, with_slot_like};
use crate::base::codec::write::{EncodeNotes, Encoded, read_back, write_any_size, write_value};

/// A larger snapshot isn't read back, because that would take longer than encoding it.
const MAX_READ_BACK: usize = 4 << 20;

/// An encoded value that is to be stored.
pub(crate) struct StorableValue {
    pub(crate) bytes: Bytes,
    /// Why the value doesn't survive a round trip: decoding fails or yields a different value.
    /// `None` if the round trip works.
    pub(crate) round_trip_error: Option<String>,
}

/// Encodes a value and checks that it can be decoded.
pub(crate) fn encode_for_storage(value: &dyn Value) -> Result<StorableValue, String> {
    with_slot_like(value, |copy| encode_with_slot(value, copy))
}

/// Like [`encode_for_storage`], for a value of any size.
pub(crate) fn encode_snapshot(value: &dyn Value) -> Result<StorableValue, String> {
    let Encoded(scratch) = &mut Encoded::empty();
    let notes = write_any_size(scratch, Format::Plain, value)?;
    if scratch.len() <= MAX_READ_BACK {
        return with_slot_like(value, |copy| choose_format(value, scratch, &notes, copy));
    }
    if notes.some_became_none || notes.asked_if_human_readable.get() || notes.wide_number {
        scratch.clear();
        write_any_size(scratch, Format::Extended, value)?;
    }
    Ok(StorableValue { bytes: std::mem::take(scratch).into(), round_trip_error: None })
}

fn encode_with_slot(value: &dyn Value, copy: &mut dyn ValueSlot) -> Result<StorableValue, String> {
    let Encoded(scratch) = &mut Encoded::empty();
    let notes = write_value(scratch, Format::Plain, value)?;
    choose_format(value, scratch, &notes, copy)
}

/// `scratch` has the value in the plain format.
fn choose_format(
    value: &dyn Value,
    scratch: &mut Vec<u8>,
    notes: &EncodeNotes,
    copy: &mut dyn ValueSlot,
) -> Result<StorableValue, String> {
    // A type that calls `is_human_readable` can decode successfully and still come back changed. For example, an
    // `IpAddr` in an untagged enum may come back as a list. So in that case, compare the decoded value with the
    // original.
    let stays_plain = fits_plain_format(scratch, notes)
        && read_back(scratch, notes, copy).is_ok()
        && (!notes.asked_if_human_readable.get()
            || are_alike(value, filled(copy.value())) == Ok(true));
    let round_trip_error = if stays_plain {
        None
    } else {
        scratch.clear();
        let notes = write_value(scratch, Format::Extended, value)?;
        read_back(scratch, &notes, copy).err()
    };
    // `()`, the most frequent value, needs no allocation.
    let is_nil = scratch.as_slice() == [NIL];
    let bytes = if is_nil { Bytes::from_static(&[NIL]) } else { Bytes::copy_from_slice(scratch) };
    Ok(StorableValue { bytes, round_trip_error })
}

/// Whether the plain format has kept every `Some`, and the value is within that format's limits. Checking those walks
/// through all the bytes, so it is done only if the value may exceed one. Whether the bytes are well-formed shows when
/// they are read back.
fn fits_plain_format(bytes: &[u8], notes: &EncodeNotes) -> bool {
    let is_small = usize::from(notes.levels) <= MAX_DEPTH && bytes.len() <= MAX_VALUES;
    !notes.some_became_none && (is_small || check_payload(bytes).is_ok())
}

/// Whether two values encode to the same bytes, ignoring the order of the bytes. The order is
/// ignored because equal `HashMap`s may write their entries in different orders.
fn are_alike(one: &dyn Value, other: &dyn Value) -> Result<bool, String> {
    let sorted = |value: &dyn Value| {
        let mut bytes = Vec::new();
        write_value(&mut bytes, Format::Extended, value)?;
        bytes.sort_unstable();
        Ok::<_, String>(bytes)
    };
    Ok(sorted(one)? == sorted(other)?)
}

pub(crate) fn encode_args(species: &str, args: &dyn Value) -> Result<Bytes, String> {
    require_round_trip(species, encode_for_storage(args))
}

/// Like [`encode_args`], and also returns the value that the bytes decode to.
pub(crate) fn encode_and_read_back<T: Serialize + DeserializeOwned>(
    what: &str,
    value: &T,
) -> Result<(Bytes, T), String> {
    let mut copy = None::<T>;
    let bytes = require_round_trip(what, encode_with_slot(value, &mut copy))?;
    Ok((bytes, filled(copy)))
}

fn require_round_trip(what: &str, encoded: Result<StorableValue, String>) -> Result<Bytes, String> {
    match encoded {
        Ok(StorableValue { bytes, round_trip_error: None }) => Ok(bytes),
        Ok(StorableValue { round_trip_error: Some(why), .. }) | Err(why) => {
            Err(format!("{what}: {why}"))
        }
    }
}
