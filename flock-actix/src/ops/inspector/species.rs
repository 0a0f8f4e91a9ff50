//! The figures of each species and of its messages: those of one nest, and their sum over the flock.

use std::collections::BTreeMap;
use std::ops::Add;
use std::sync::atomic::Ordering::Relaxed;

use flock_proto::SpeciesId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::base::collections::{SortedMap, btree_map};
use crate::base::documents::nests::{self, CallFigures, Named};
use crate::cluster::delivery::species::Sleep;
use crate::engine::flock::Flock;
use crate::ops::inspector::rates::{Tally, Window, is_failure};
use crate::ops::monitor::census::{Calls, Census, SpeciesAndMessage, handler_times};

/// The figures by the wire name of each species.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AllSpecies(SortedMap<String, Species>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Species {
    /// The present name of a species that was renamed.
    renamed_to: Option<String>,
    durable: bool,
    birds: BTreeMap<String, u64>,
    restarts: u64,
    /// The birds whose jobs, reminders or returns keep failing.
    failing: u64,
    /// How often a bird has woken from the store.
    wakes: u64,
    /// Whether `Builder::stay_awake` would apply to the species, and a nest lacks it.
    could_stay_awake: bool,
    messages: SortedMap<String, CallFigures>,
}

/// The recent tallies of each kind of call.
#[derive(Default)]
pub(super) struct Windows(SortedMap<SpeciesAndMessage, Window>);

impl Windows {
    /// The figures of this nest.
    pub(super) fn add(
        &mut self,
        now: Instant,
        flock: &Flock,
        census: &Census,
        kinds: &SortedMap<SpeciesAndMessage, Calls>,
    ) -> AllSpecies {
        let mut all = SortedMap::<String, Species>::new();
        let failing = flock
            .storage()
            .map(|storage| storage.failing.each(|name, found| (name, found.lasting)));
        let failing: SortedMap<_, _> = failing.into_iter().flatten().collect();
        let handled = |(name, handled): (&str, _)| {
            (name.into(), CallFigures { handled, ..Default::default() })
        };
        for species in flock.plane().shown_species() {
            let id = SpeciesId::of(species.name);
            let birds = census.birds.iter().filter(|((its, _), _)| *its == id);
            let figures = Species {
                renamed_to: (species.shown_as != species.name).then(|| species.shown_as.into()),
                durable: species.rules.durable,
                birds: btree_map(birds.map(|((_, state), count)| ((*state).into(), *count as u64))),
                restarts: species.restarts.iter().map(|count| count.load(Relaxed)).sum(),
                failing: failing.get(species.name).map_or(0, |count| *count as u64),
                wakes: species.wakes.load(Relaxed),
                could_stay_awake: species.sleep == Sleep::AfterDefaultTime,
                messages: species.handled.all().map(handled).collect(),
            };
            all.insert(species.name.into(), figures);
        }
        for ([species, message], time) in handler_times(flock.plane()) {
            let Some(species) = all.get_mut(species) else { continue };
            let figures = species.messages.entry(message.into()).or_default();
            figures.handler_seconds = Some(time.total.as_secs_f64());
            figures.longest_handler_seconds = Some(time.longest.as_secs_f64());
        }
        for (&[species, message], calls) in kinds {
            let tally = Tally::of(calls);
            let failures = calls.by_outcome().into_iter().filter(|(how, _)| is_failure(how));
            let (calls, rates) =
                (tally.count, self.0.entry([species, message]).or_default().add(now, tally));
            let figures = CallFigures {
                calls,
                failures: btree_map(failures.map(|(how, count)| (how.into(), count))),
                calls_per_second: rates.as_ref().map(|rates| rates.per_second),
                failures_per_second: rates.as_ref().map(|rates| rates.failures_per_second),
                p99_seconds: rates.and_then(|rates| rates.p99_seconds),
                ..CallFigures::default()
            };
            all.entry(species.into())
                .or_default()
                .messages
                .entry(message.into())
                .or_default()
                .merge(&figures);
        }
        AllSpecies(all)
    }
}

impl AllSpecies {
    /// Adds the figures of another nest.
    pub(super) fn merge(&mut self, other: &Self) {
        for (name, more) in &other.0 {
            let species = self.0.entry(name.clone()).or_default();
            species.renamed_to = species.renamed_to.take().or_else(|| more.renamed_to.clone());
            species.durable |= more.durable;
            species.restarts = species.restarts.saturating_add(more.restarts);
            species.failing = species.failing.saturating_add(more.failing);
            species.wakes = species.wakes.saturating_add(more.wakes);
            species.could_stay_awake |= more.could_stay_awake;
            merge_counts(&mut species.birds, &more.birds);
            for (message, calls) in &more.messages {
                species.messages.entry(message.clone()).or_default().merge(calls);
            }
        }
    }

    pub(super) fn durable(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|(_, species)| species.durable).map(|(name, _)| name)
    }

    /// The answer to `/api/species`.
    pub(super) fn document(self) -> Value {
        let species = self.0.into_iter().map(|(name, species)| {
            let Species {
                renamed_to,
                durable,
                birds,
                restarts,
                failing,
                wakes,
                could_stay_awake,
                messages,
            } = species;
            let mut all = CallFigures::default();
            messages.values().for_each(|calls| all.merge(calls));
            let messages =
                messages.into_iter().map(|(name, figures)| Named { name, figures }).collect();
            nests::Species {
                name,
                renamed_to,
                durable,
                birds,
                restarts,
                failing,
                wakes,
                could_stay_awake,
                messages,
                all,
            }
        });
        json!(species.collect::<Vec<_>>())
    }
}

impl CallFigures {
    /// Quantiles can't be added, so the p99 is that of the slower side.
    fn merge(&mut self, more: &Self) {
        let both =
            |a: Option<f64>, b, join: fn(f64, f64) -> f64| a.into_iter().chain(b).reduce(join);
        self.calls = self.calls.saturating_add(more.calls);
        self.handled = self.handled.saturating_add(more.handled);
        merge_counts(&mut self.failures, &more.failures);
        self.calls_per_second = both(self.calls_per_second, more.calls_per_second, f64::add);
        self.failures_per_second =
            both(self.failures_per_second, more.failures_per_second, f64::add);
        self.p99_seconds = both(self.p99_seconds, more.p99_seconds, f64::max);
        self.handler_seconds = both(self.handler_seconds, more.handler_seconds, f64::add);
        self.longest_handler_seconds =
            both(self.longest_handler_seconds, more.longest_handler_seconds, f64::max);
    }
}

fn merge_counts(sums: &mut BTreeMap<String, u64>, more: &BTreeMap<String, u64>) {
    for (key, count) in more {
        let sum = sums.entry(key.clone()).or_default();
        *sum = sum.saturating_add(*count);
    }
}
