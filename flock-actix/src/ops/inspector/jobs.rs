//! The figures of each type of job, for the whole flock.

use std::cmp::Reverse;

use serde_json::{Value, json};

use crate::base::collections::{SortedSet, sort_by_key};
use crate::base::documents::work::{JobType, JobTypes, Key, LastError, Oldest};
use crate::durable::jobs::operators::{self as jobs, Backlog, Figures, Types};
use crate::engine::flock::Flock;
use crate::ops::inspector::{Inspector, Query};

/// How many keys of a type a nest reports, and how many the API lists.
const KEYS_OF_NEST: usize = 100;
const KEYS_LISTED: usize = 10;

impl Figures {
    fn document(&self, name: &str) -> JobType {
        let oldest = |(since, bird)| Oldest { bird, since_ms: since / 1000 };
        let last_error = self.last_error.clone();
        JobType {
            name: name.into(),
            paused: self.is_paused,
            running: self.running.jobs,
            waiting: self.pending.waiting.jobs,
            put_off: self.pending.put_off as u64,
            retrying: self.pending.retrying as u64,
            given_up: self.given_up,
            last_error: last_error.map(|(at, text)| LastError { text, time_ms: at / 1000 }),
            oldest_running: self.running.oldest.clone().map(oldest),
            oldest_waiting: self.pending.waiting.oldest.clone().map(oldest),
            keys: self.busiest_keys(),
        }
    }

    fn busiest_keys(&self) -> Vec<Key> {
        let both = [&self.running.keys, &self.pending.waiting.keys];
        let counts = |key: &str| both.map(|jobs| jobs.get(key).copied().unwrap_or(0));
        let keys: SortedSet<_> = both.iter().flat_map(|jobs| jobs.keys()).collect();
        let mut keys: Vec<_> = keys.into_iter().map(|key| (key, counts(key))).collect();
        sort_by_key(&mut keys, |(_, [running, waiting])| Reverse(running.saturating_add(*waiting)));
        let keys = keys.into_iter().take(KEYS_LISTED);
        keys.map(|(key, [running, waiting])| Key { key: key.clone(), running, waiting }).collect()
    }
}

/// This nest's figures, with only the busiest keys.
pub(super) fn of_nest(flock: &Flock) -> Types {
    let Some(storage) = flock.storage() else { return Types::new() };
    let mut types = jobs::figures(storage);
    for Backlog { keys, .. } in
        types.values_mut().flat_map(|figures| [&mut figures.running, &mut figures.pending.waiting])
    {
        let mut all: Vec<_> = std::mem::take(keys).into_iter().collect();
        sort_by_key(&mut all, |(_, jobs)| Reverse(*jobs));
        keys.extend(all.into_iter().take(KEYS_OF_NEST));
    }
    types
}

impl Inspector {
    /// Sums up the figures of all nests. Also returns the nests that haven't answered.
    pub(crate) async fn job_types(&self) -> (Types, Vec<String>) {
        let view = self.flock.plane().view();
        let mut all = Types::new();
        let mut silent = Vec::new();
        for (nest, types) in self.ask_all::<Types>(&view, |_| Query::Jobs).await {
            silent.extend(types.is_err().then(|| nest.name.to_string()));
            for (name, figures) in types.unwrap_or_default() {
                all.entry(name).or_default().merge(figures);
            }
        }
        (all, silent)
    }

    /// The answer to `/api/jobs`.
    pub(crate) async fn jobs(&self) -> Value {
        let (types, silent) = self.job_types().await;
        let types = types.iter().map(|(name, figures)| figures.document(name));
        json!(JobTypes { types: types.collect(), silent })
    }
}
