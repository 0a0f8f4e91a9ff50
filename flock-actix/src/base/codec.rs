//! Encodes and decodes the messages, answers, arguments and state snapshots of birds.
//!
//! Either a value arrives unchanged, or the sender gets an error:
//!
//! - serde can't decode `u128` and `i128` inside some types, such as untagged enums. So if a
//!   message or answer contains such a number, the sender checks it by decoding it once. Other
//!   messages aren't checked, because that would double the cost of a call. `TestFlock` also checks
//!   every message to a local bird.
//! - Values that nests store, such as arguments and states, are always checked in this way.
//!
//! The parts:
//!
//! - `format`: the format's marker bytes, limits and errors.
//! - `write`: encodes messages and answers. `read`: decodes all values. `convert`: decodes a value as another type.
//! - `storable`: encodes the values that nests store.
//! - `versions`: the versions of stored values.
//! - `digest`: tells whether two encoded messages are the same. `merge`: copies fields between them.
//! - `state_digest`: tells whether two encoded states are the same. `patch`: merges JSON into one.
//! - `loss`: finds the fields that a type drops. `as_json`: shows a value without its type.
//! - `unknown`: keeps such fields when the value is written again.
//! - `missing`: adds the required fields that a value lacks.
//! - `value_type`: decodes values without naming their type.
//! - `supplied`: finds the fields whose values come from a default or an upgrade.
//! - `weight`: estimates the memory of a value. `floats`: finds a NaN in it. `walk`: visits its parts.

pub(crate) mod as_json;
mod convert;
mod digest;
mod floats;
mod format;
mod loss;
mod merge;
mod missing;
mod patch;
mod read;
mod state_digest;
mod storable;
mod supplied;
#[cfg(test)]
mod tests;
mod unknown;
mod value_type;
mod versions;
mod walk;
mod weight;
mod write;

pub(crate) use crate::base::codec::convert::convert;
pub(crate) use crate::base::codec::digest::defaults::MessageType;
pub(crate) use crate::base::codec::digest::earlier::{ShortForm, digest_without, had_digest};
pub(crate) use crate::base::codec::digest::{digest, field_digests};
pub(crate) use crate::base::codec::floats::find_non_finite;
pub(crate) use crate::base::codec::format::is_own_error;
pub(crate) use crate::base::codec::loss::{Loss, Rename, SuspectPayload, decode_embedded};
pub(crate) use crate::base::codec::merge::with_fields_of;
pub(crate) use crate::base::codec::missing::MissingFields;
pub(crate) use crate::base::codec::patch::{Merge, Probe, with_only_keys};
pub(crate) use crate::base::codec::read::notes::{HintCollector, LossHints};
pub(crate) use crate::base::codec::read::slot::{Slot, filled};
pub(crate) use crate::base::codec::read::{decode, decode_into};
pub(crate) use crate::base::codec::state_digest::{Difference, StateDigest};
pub(crate) use crate::base::codec::storable::{
    StorableValue, encode_and_read_back, encode_args, encode_for_storage, encode_snapshot,
};
pub(crate) use crate::base::codec::supplied::Supplied;
pub(crate) use crate::base::codec::unknown::{Merged, Unknown};
pub(crate) use crate::base::codec::value_type::ValueType;
pub use crate::base::codec::versions::TypeVersion;
pub(crate) use crate::base::codec::versions::{
    NamedVersion, encode_versioned, is_search, own_version, refuse_inner_versions,
    refuse_version_of, refuse_versions, split_version, with_version,
};
pub(crate) use crate::base::codec::weight::weigh;
#[cfg(any(test, all(feature = "testing", feature = "noise")))]
pub(crate) use crate::base::codec::write::encode_plainly;
pub(crate) use crate::base::codec::write::value::{DecodeOnly, Value, ValueSlot};
pub(crate) use crate::base::codec::write::{
    Encoded, encode, encode_for, encoded_size, fingerprint,
};
