//! How many jobs of each type wait for a slot or a time, for operators. There can be millions, so a nest
//! estimates that from the index of `wake_at` and a sample of the rows.
//!
//! Operators see a job as "waiting" if its next attempt is due, as "put off" after `not_now`, and as "retrying" after
//! a failure. The jobs are counted every 5 s. Beyond 100 birds, the numbers are estimates, which can miss a rare
//! type.

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::base::collections::SortedMap;
use crate::durable::jobs::stored::{JobList, Stage, type_name};

/// By the name of each type.
pub(crate) type Backlogs = SortedMap<String, Pending>;

/// The jobs of one type whose next attempt hasn't begun.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pending {
    /// Those that wait for a slot.
    pub(crate) waiting: Backlog,
    pub(crate) put_off: usize,
    /// Those that pause after an error.
    pub(crate) retrying: usize,
}

/// Some jobs of one type: those that wait, or those that run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub(crate) jobs: usize,
    /// Since when the oldest waits or runs, in microseconds since 1970, and its bird.
    pub(crate) oldest: Option<(i64, BirdName)>,
    /// The number of jobs for each limit key. Keys that the sample has missed are absent.
    pub(crate) keys: SortedMap<String, usize>,
}

impl Backlog {
    pub(crate) fn add(&mut self, bird: &BirdName, key: &str, since: i64, weight: usize) {
        self.jobs = self.jobs.saturating_add(weight);
        self.oldest = self.oldest.take().into_iter().chain([(since, bird.clone())]).min();
        if weight > 0 {
            let sum = self.keys.entry(key.into()).or_default();
            *sum = sum.saturating_add(weight);
        }
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.jobs = self.jobs.saturating_add(other.jobs);
        self.oldest = self.oldest.take().into_iter().chain(other.oldest).min();
        for (key, jobs) in other.keys {
            let sum = self.keys.entry(key).or_default();
            *sum = sum.saturating_add(jobs);
        }
    }
}

impl Pending {
    pub(crate) fn merge(&mut self, other: Self) {
        self.waiting.merge(other.waiting);
        self.put_off = self.put_off.saturating_add(other.put_off);
        self.retrying = self.retrying.saturating_add(other.retrying);
    }
}

pub(crate) fn add_bird(all: &mut Backlogs, bird: &BirdName, jobs: &JobList, weight: usize) {
    for job in &jobs.list {
        let pending = all.entry(type_name(&job.message).into()).or_default();
        match job.stage {
            Stage::Ready { since } => pending.waiting.add(bird, job.key_or(bird), since, weight),
            _ if job.ends_as.is_some() => {}
            Stage::Pausing { .. } if job.error.is_some() => pending.retrying += weight,
            Stage::Pausing { .. } if job.put_off_because.is_some() => pending.put_off += weight,
            _ => {}
        }
    }
}
