//! Tells whether a bird's jobs or outbox messages have begun or ended between two versions of its record.
//!
//! A restore undoes no effect, so the state from before one could cause it again.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::durable::format::record::{Birth, Record};

/// What a record shows of its bird's effects. Kept copies store this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Effects {
    birth: Birth,
    /// See [`Record::effects`]. It covers what leaves no other trace in the record.
    pub(crate) mark: Option<u64>,
    /// A hash of the unfinished jobs, messages and returns. These can end without an instance.
    unfinished: u64,
}

/// Whether there were effects in between.
#[cfg(feature = "http")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Since {
    None,
    Some,
    Unknown,
}

impl Effects {
    pub(crate) fn of(record: &Record) -> Self {
        let jobs = record.jobs.iter().flat_map(|it| &it.list);
        let jobs = jobs.fold(0, |hash, job| xxh3_64_with_seed(job.key.as_bytes(), hash));
        let messages = record.outbox.iter().flat_map(|outbox| {
            [outbox.last_number()].into_iter().chain(outbox.messages().map(|it| it.number))
        });
        let numbers = messages.chain([record.reminders.returns().count() as u64]);
        let unfinished = numbers.fold(jobs, |hash, it| xxh3_64_with_seed(&it.to_le_bytes(), hash));
        Self { birth: record.birth, mark: record.effects, unfinished }
    }

    #[cfg(feature = "http")]
    pub(crate) fn since(self, earlier: Self) -> Since {
        match self {
            _ if self == earlier => Since::None,
            _ if self.birth != earlier.birth => Since::Unknown,
            // An older build has written the record.
            Self { mark: None, .. } if self.unfinished == earlier.unfinished => Since::Unknown,
            _ => Since::Some,
        }
    }
}
