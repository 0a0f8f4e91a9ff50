//! The figures of each type of job, for the whole flock.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::durable::jobs::backlog::Backlog;
use crate::durable::storage::Storage;
use crate::flock::Flock;
use crate::inspector::{Inspector, Query};

/// How many keys of a type a nest reports, and how many the API lists.
const KEYS_OF_NEST: usize = 100;
const KEYS_LISTED: usize = 10;

/// By the name of each type.
pub(crate) type Types = BTreeMap<String, Figures>;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Figures {
    running: Backlog,
    waiting: Backlog,
    is_paused: bool,
}

/// The attempts that run on this nest, and the jobs that wait in its share of the store.
pub(super) fn of_nest(flock: &Flock) -> Types {
    let mut types = Types::new();
    let Some(storage) = Storage::of(flock.plane()) else { return types };
    for slots in storage.jobs.types() {
        let figures = types.entry(slots.name.into()).or_default();
        figures.is_paused = slots.is_paused();
        slots
            .running()
            .iter()
            .for_each(|(it, since)| figures.running.add(&it.bird, &it.key, *since, 1));
    }
    for (name, backlog) in storage.failing.backlogs() {
        types.entry(name).or_default().waiting = backlog;
    }
    for Backlog { keys, .. } in types.values_mut().flat_map(|it| [&mut it.running, &mut it.waiting])
    {
        let mut all: Vec<_> = std::mem::take(keys).into_iter().collect();
        all.sort_by_key(|(_, jobs)| Reverse(*jobs));
        keys.extend(all.into_iter().take(KEYS_OF_NEST));
    }
    types
}

impl Inspector {
    /// Also returns the nests that haven't answered.
    pub(crate) async fn job_types(&self) -> (Types, Vec<String>) {
        let view = self.flock.plane().view();
        let mut all = Types::new();
        let mut silent = Vec::new();
        for (nest, types) in self.ask_all::<Types>(&view, |_| Query::Jobs).await {
            silent.extend(types.is_err().then(|| nest.name.to_string()));
            for (name, Figures { running, waiting, is_paused }) in types.unwrap_or_default() {
                let sum = all.entry(name).or_default();
                sum.running.merge(running);
                sum.waiting.merge(waiting);
                sum.is_paused |= is_paused;
            }
        }
        (all, silent)
    }

    /// The answer to `/api/jobs`.
    pub(crate) async fn jobs(&self) -> Value {
        let (types, silent) = self.job_types().await;
        let types = types.iter().map(|(name, Figures { running, waiting, is_paused })| {
            let counts = |key: &str| [running, waiting].map(|it| it.keys.get(key).copied().unwrap_or(0));
            let keys: BTreeSet<_> = running.keys.keys().chain(waiting.keys.keys()).collect();
            let mut keys: Vec<_> = keys.into_iter().map(|key| (key, counts(key))).collect();
            keys.sort_by_key(|(_, [running, waiting])| Reverse(running.saturating_add(*waiting)));
            let keys = keys.into_iter().take(KEYS_LISTED);
            let keys = keys.map(|(key, [running, waiting])| json!({ "key": key, "running": running, "waiting": waiting }));
            let oldest = |it: &Backlog| it.oldest.as_ref().map(|(since, bird)| json!({ "bird": bird, "since_ms": since / 1000 }));
            json!({
                "name": name, "paused": is_paused, "running": running.jobs, "waiting": waiting.jobs,
                "oldest_running": oldest(running), "oldest_waiting": oldest(waiting), "keys": keys.collect::<Value>(),
            })
        });
        json!({ "types": types.collect::<Value>(), "silent": silent })
    }
}
