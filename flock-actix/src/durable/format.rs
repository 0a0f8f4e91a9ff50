//! The stored formats. `docs/internals/formats.md` specifies them.
//!
//! - `record`: all that a row keeps. Each feature defines its own part of it.
//! - `wake_at`: the column by which sleeping birds are found. `time`: times as they are stored.
//! - `receipts`: what has taken effect. `key_space`: the keys of maps. `copies`: kept copies.
//! - `spellings`: the states that are stored as a text or a time.
//! - `effects`: whether jobs or messages have begun or ended between two versions of a record.
//! - `damage`: whether a record in an export can be read.

pub(crate) mod copies;
#[cfg(feature = "ctl")]
pub(crate) mod damage;
pub(crate) mod effects;
pub(crate) mod key_space;
pub(crate) mod receipts;
pub(crate) mod record;
pub(crate) mod spellings;
pub(crate) mod time;
pub(crate) mod wake_at;
