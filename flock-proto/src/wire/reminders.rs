//! The frames that replicate reminders.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::walk::without_preallocation;
use crate::{BirdName, Dot, Hlc, SpeciesId};

/// One entry of the replicated map of reminders. If two entries have the same `bird` and `key`, the
/// one with the greater tuple `(set, due, value.errors, birth)` wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReminderEntry {
    /// The bird's name.
    pub bird: BirdName,
    /// The reminder's name, unique for the bird.
    pub key: BirdName,
    /// The registry operation that started the bird. The reminder ends with that bird.
    pub birth: Dot,
    /// The bird's species.
    pub species: SpeciesId,
    /// When the reminder was set or cancelled. Firing doesn't change this.
    pub set: Hlc,
    /// When the reminder fires next, in microseconds since the Unix epoch. `u64::MAX` in a tombstone.
    pub due: u64,
    /// The repeat interval in microseconds, or 0 for a reminder that fires only once.
    pub every: u64,
    /// The value, if the reminder has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<ReminderValue>>,
    /// Whether this entry is a mark, which says that its bird must not be left asleep. A mark never fires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_mark: bool,
}

/// The value of a reminder, and the state of its retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReminderValue {
    /// The wire name of the message that delivers the value.
    pub message: String,
    /// The encoded value, at most [`MAX_REMINDER_VALUE`](crate::MAX_REMINDER_VALUE) bytes.
    pub bytes: Bytes,
    /// How many errors the handler has returned for the current firing.
    pub errors: u32,
    /// When the pause after the last error ends, in microseconds since the Unix epoch, or 0.
    pub retry_at: u64,
}

impl ReminderValue {
    /// A value that hasn't been delivered yet.
    pub fn new(message: &str, bytes: Bytes) -> Self {
        Self { message: message.to_owned(), bytes, errors: 0, retry_at: 0 }
    }
}

impl ReminderEntry {
    pub(crate) const DELETED: u64 = u64::MAX;
    /// The `due` of a mark.
    pub(crate) const NEVER: u64 = u64::MAX - 1;

    pub(crate) const fn is_live(&self) -> bool {
        self.due != Self::DELETED
    }

    pub(crate) fn version(&self) -> (Hlc, u64, u32, Dot) {
        (self.set, self.due, self.errors(), self.birth)
    }

    pub(crate) fn errors(&self) -> u32 {
        self.value.as_ref().map_or(0, |value| value.errors)
    }
}

/// The body of [`Frame::Reminders`](super::Frame::Reminders).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reminders {
    /// The entries to merge.
    #[serde(deserialize_with = "without_preallocation")]
    pub entries: Vec<ReminderEntry>,
    /// A number that the receiver must send back in `RemindersStored`.
    pub ack: Option<u64>,
    /// Set in an answer to `RemindersWanted`: the range `start..end` of hash buckets that were
    /// compared.
    pub page: Option<(u16, u16)>,
    /// Set if the page ends within the bucket `end`: the id of the first entry that didn't fit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume: Option<(u64, u64)>,
}

/// The body of [`Frame::RemindersDigest`](super::Frame::RemindersDigest).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemindersDigest {
    /// A digest of the sender's reminders.
    pub digest: u64,
    /// If set and the digests differ, the receiver must sync with the sender before it uses its
    /// reminders again. Set, for example, after birds have changed owners.
    pub urgent: bool,
}

/// The body of [`Frame::RemindersWanted`](super::Frame::RemindersWanted).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemindersWanted {
    /// The first hash bucket of reminders to compare.
    pub from: u16,
    /// `(bucket, digest)` for each of the sender's non-empty buckets, in ascending order. Buckets
    /// below `from` are omitted.
    #[serde(deserialize_with = "without_preallocation")]
    pub digests: Vec<(u16, u64)>,
    /// The `resume` of the previous page. Entries with lower ids aren't wanted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume: Option<(u64, u64)>,
}
