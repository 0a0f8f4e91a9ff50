//! What an attempt tells its bird before it has a result: reports and checkpoints.
//!
//! This file has [`JobProgress`], the message with a report.
//!
//! - `channel`: carries both from the attempt's thread to the bird's.
//! - `delivery`: passes reports to the bird's method, and commits checkpoints.
//! - `watchdog`: ends an attempt that is silent, or whose bird takes nothing from it.

pub(super) mod channel;
pub(super) mod delivery;
pub(super) mod watchdog;

use std::fmt;
use std::marker::PhantomData;

use actix::Message;
use bytes::Bytes;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::codec;
use crate::base::error::amounts::check_size;

/// The message with which a bird gets each [report](crate::jobs::Attempt::report) of its job `J`. Write a
/// [method](macro@crate::species) that takes it.
///
/// Reports arrive in order, before the job's [`Done`](crate::jobs::Done), and only from the attempt that
/// runs now. They aren't stored, and cost no commit unless the method writes.
///
/// If the method returns an error, the report is lost. If the bird crashes, an attempt that has reported
/// fails, and the next one begins from the checkpoint. Only the last attempt that the policy allows runs
/// on.
///
/// # Attempts that wait for their bird
///
/// An attempt waits for its bird in `checkpoint`, and in `report` once the bird is 256 reports or 1 MiB
/// behind. If the bird's row is locked, or the bird can't hatch, Flock ends the attempt after 10 s of such
/// waiting. Another job can then have its slot. The next attempt follows when the bird works again.
///
/// Such an attempt doesn't count towards `attempts`. Nor does one that fails after the store has failed to
/// commit its checkpoint.
///
/// There are three exceptions:
///
/// - After eight such attempts without progress, further ones count. The job may be the cause itself.
/// - While the store fails or is slow for all birds, the attempt goes on waiting.
/// - A job with one attempt waits for as long as its `timeout`, if that is longer. It then ends with
///   `may_have_run`.
#[non_exhaustive]
pub struct JobProgress<J, T = String> {
    /// The name that the bird gave the job.
    pub name: String,
    /// The job's [key](crate::jobs::Attempt::key).
    pub key: String,
    /// The attempt's [number](crate::jobs::Attempt::number).
    pub attempt: u32,
    /// Whether this is the attempt's first report. What earlier attempts have reported is void.
    pub is_first: bool,
    /// What the attempt has reported.
    pub value: T,
    job: PhantomData<fn() -> J>,
}

impl<J, T> Message for JobProgress<J, T> {
    type Result = ();
}

/// Encodes a report. It isn't read back, because it may be borrowed, and only the bird knows the owned type.
pub(super) fn encode_report<T: Serialize>(value: &T, limit: usize) -> Result<Bytes, String> {
    codec::refuse_versions(value)?;
    let bytes = codec::encode(value).map_err(|error| error.to_string())?;
    check_size("it", bytes.len(), limit)?;
    Ok(bytes.into())
}

/// A [`JobProgress`] whose value is still encoded. Both have the same encoding.
#[derive(Serialize, Deserialize)]
struct Encoded<Text>(Text, Text, u32, bool, Bytes);

impl<J, T: Serialize + DeserializeOwned> Serialize for JobProgress<J, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { name, key, attempt, is_first, value, .. } = self;
        if codec::is_search::<S>() {
            return value.serialize(serializer);
        }
        let value = codec::encode_args("a report", value).map_err(S::Error::custom)?;
        Encoded(name, key, *attempt, *is_first, value).serialize(serializer)
    }
}

impl<'de, J, T: Serialize + DeserializeOwned> Deserialize<'de> for JobProgress<J, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Encoded(name, key, attempt, is_first, value) = Encoded::deserialize(deserializer)?;
        let value = codec::decode_embedded(&value).map_err(D::Error::custom)?;
        Ok(Self { name, key, attempt, is_first, value, job: PhantomData })
    }
}

impl<J, T: fmt::Debug> fmt::Debug for JobProgress<J, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, key, attempt, is_first, value, .. } = self;
        let mut progress = f.debug_struct("JobProgress");
        progress.field("name", name).field("key", key).field("attempt", attempt);
        progress.field("is_first", is_first).field("value", value).finish()
    }
}
