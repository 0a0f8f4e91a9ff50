//! How many jobs of each type wait for a slot, for operators. There can be millions, so a nest estimates
//! that from the index of `wake_at` and a sample of the rows.

use std::collections::BTreeMap;

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::durable::jobs::stored::{JobList, type_name};

/// By the name of each type.
pub(crate) type Backlogs = BTreeMap<String, Backlog>;

/// Some jobs of one type: those that wait, or those that run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Backlog {
    pub(crate) jobs: usize,
    /// Since when the oldest waits or runs, in microseconds since 1970, and its bird.
    pub(crate) oldest: Option<(i64, BirdName)>,
    /// The number of jobs of some keys.
    pub(crate) keys: BTreeMap<String, usize>,
}

impl Backlog {
    /// Adds a job that stands for `weight` jobs.
    pub(crate) fn add(&mut self, bird: &BirdName, key: &str, since: i64, weight: usize) {
        let keys = (weight > 0).then(|| (key.to_owned(), weight)).into_iter().collect();
        self.merge(Self { jobs: weight, oldest: Some((since, bird.clone())), keys });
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

/// Adds the waiting jobs of a bird that stands for `weight` birds.
pub(crate) fn add_bird(all: &mut Backlogs, bird: &BirdName, jobs: &JobList, weight: usize) {
    for (job, since) in jobs.ready() {
        let backlog = all.entry(type_name(&job.message).into()).or_default();
        backlog.add(bird, job.key_or(bird), since, weight);
    }
}
