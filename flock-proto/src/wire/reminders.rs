//! The frames that replicate reminders.

use serde::{Deserialize, Serialize};

use crate::wire::walk::sparing;
use crate::{BirdName, Dot, Hlc, SpeciesId};

/// One entry of the replicated map of reminders. If two entries have the same `bird` and `key`, the
/// one with the greater tuple `(set, due, birth)` wins.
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
}

impl ReminderEntry {
    pub(crate) const DELETED: u64 = u64::MAX;

    pub(crate) const fn is_live(&self) -> bool {
        self.due != Self::DELETED
    }

    pub(crate) const fn version(&self) -> (Hlc, u64, Dot) {
        (self.set, self.due, self.birth)
    }
}

/// The body of [`Frame::Reminders`](super::Frame::Reminders).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reminders {
    /// The entries to merge.
    #[serde(deserialize_with = "sparing")]
    pub entries: Vec<ReminderEntry>,
    /// A number that the receiver must send back in `RemindersStored`.
    pub ack: Option<u64>,
    /// Set in an answer to `RemindersWanted`: the range `start..end` of hash buckets that were
    /// compared.
    pub page: Option<(u16, u16)>,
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
    #[serde(deserialize_with = "sparing")]
    pub digests: Vec<(u16, u64)>,
}
