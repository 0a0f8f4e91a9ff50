//! The figures of each type of job, for the whole flock.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::durable::jobs::backlog::{Backlog, Pending};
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
    #[serde(flatten)]
    pending: Pending,
    /// Since the nest began.
    given_up: u64,
    /// The last error that no success has followed, after its time in microseconds since 1970.
    last_error: Option<(i64, String)>,
    is_paused: bool,
}

impl Figures {
    fn merge(&mut self, other: Self) {
        self.running.merge(other.running);
        self.pending.merge(other.pending);
        self.given_up = self.given_up.saturating_add(other.given_up);
        self.last_error = self.last_error.take().max(other.last_error);
        self.is_paused |= other.is_paused;
    }

    fn document(&self, name: &str) -> Value {
        let oldest = |it: &Backlog| {
            it.oldest
                .as_ref()
                .map(|(since, bird)| json!({ "bird": bird, "since_ms": since / 1000 }))
        };
        let last_error = self.last_error.as_ref();
        json!({
            "name": name,
            "paused": self.is_paused,
            "running": self.running.jobs,
            "waiting": self.pending.waiting.jobs,
            "put_off": self.pending.put_off,
            "retrying": self.pending.retrying,
            "given_up": self.given_up,
            "last_error": last_error.map(|(at, text)| json!({ "text": text, "time_ms": at / 1000 })),
            "oldest_running": oldest(&self.running),
            "oldest_waiting": oldest(&self.pending.waiting),
            "keys": self.busiest_keys(),
        })
    }

    fn busiest_keys(&self) -> Value {
        let both = [&self.running.keys, &self.pending.waiting.keys];
        let counts = |key: &str| both.map(|it| it.get(key).copied().unwrap_or(0));
        let keys: BTreeSet<_> = both.iter().flat_map(|it| it.keys()).collect();
        let mut keys: Vec<_> = keys.into_iter().map(|key| (key, counts(key))).collect();
        keys.sort_by_key(|(_, [running, waiting])| Reverse(running.saturating_add(*waiting)));
        let keys = keys.into_iter().take(KEYS_LISTED);
        keys.map(|(key, it)| json!({ "key": key, "running": it[0], "waiting": it[1] })).collect()
    }
}

/// The attempts that run on this nest, and the jobs that wait in its share of the store.
pub(super) fn of_nest(flock: &Flock) -> Types {
    let mut types = Types::new();
    let Some(storage) = flock.storage() else { return types };
    for slots in storage.jobs.types() {
        let figures = types.entry(slots.name.into()).or_default();
        figures.is_paused = slots.is_paused();
        figures.given_up += slots.counts.given_up.load(Relaxed);
        let failures = slots.counts.streak.recent(storage.clocks.system_time());
        figures.last_error =
            figures.last_error.take().max(failures.map(|it| (it.last_at, it.last_error)));
        slots
            .running()
            .iter()
            .for_each(|(it, since)| figures.running.add(&it.bird, &it.key, *since, 1));
    }
    for (name, backlog) in storage.failing.backlogs() {
        types.entry(name).or_default().pending = backlog;
    }
    for Backlog { keys, .. } in
        types.values_mut().flat_map(|it| [&mut it.running, &mut it.pending.waiting])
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
        json!({ "types": types.collect::<Value>(), "silent": silent })
    }
}
