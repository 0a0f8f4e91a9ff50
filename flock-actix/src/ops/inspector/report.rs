//! The figures that a nest reports about itself. Rates are computed from consecutive reports.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use flock_proto::{BirdName, Nest, NestName};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::base::collections::{SortedMap, sort_by, sort_by_key};
use crate::base::documents::WaitedFor;
use crate::base::documents::nests::{Busy, Figures, StoreFigures};
use crate::base::runtime::{lock, process};
use crate::durable::outbox::operators as outbox;
use crate::durable::storage::Storage;
use crate::durable::storage::outage::Operation;
use crate::durable::transactions::operators as transactions;
use crate::engine::feeds::Feeds;
use crate::engine::flock::Flock;
use crate::ops::inspector::rates::{Tally, WINDOW, Window};
use crate::ops::inspector::species::{self, AllSpecies};
use crate::ops::inspector::symptom::Symptom;
use crate::ops::monitor::census::{Calls, Census};

/// The minimum time for which a report is cached, regardless of the number of requests.
const REUSED_FOR: Duration = Duration::from_millis(800);

/// A report is cached for this many times as long as it took to compute, up to [`WINDOW`]. This
/// limits the cost on nests with very many birds.
const REUSED_FOR_TIMES: u32 = 100;

/// The maximum length of the lists `busiest`, `waited_for` and `moves` in a report.
pub(super) const LISTED: usize = 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) figures: Figures,
    /// A hash of the nest's member list.
    pub(super) view: u64,
    pub(super) owned: usize,
    pub(super) species: Vec<String>,
    pub(super) by_species: AllSpecies,
    pub(super) symptoms: Vec<Symptom>,
    pub(super) busiest: Vec<Busy>,
    pub(super) waited_for: Vec<WaitedFor>,
    pub(super) moves: Vec<Move>,
}

impl StoreFigures {
    fn of(storage: &Storage, now: Instant, commits: &mut Window) -> Self {
        let (counters, times) =
            (&storage.client.counters, *lock(&storage.client.counters.commit_times));
        let rates = commits.add(now, Tally { count: times.count(), failures: 0, times });
        let errors = [Operation::Read, Operation::Commit]
            .map(|operation| &counters.errors[operation as usize]);
        Self {
            problem: storage.client.problem(),
            commits_per_second: rates.as_ref().map(|rates| rates.per_second),
            commit_p99_seconds: rates.and_then(|rates| rates.p99_seconds),
            errors: errors.iter().map(|count| count.load(Relaxed)).sum(),
            backlog: storage.committer.backlog(),
            outbox_messages: outbox::waiting(storage).0,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Move {
    bird: BirdName,
    from: NestName,
    to: Option<NestName>,
    reason: String,
    seconds: f64,
}

/// What a bird has done since the last report.
struct Activity {
    name: BirdName,
    handled: u32,
    events: u32,
    queued: usize,
}

fn busiest(mut birds: Vec<Activity>, nest: &NestName, seconds: f64) -> Vec<Busy> {
    sort_by_key(&mut birds, |bird| {
        u64::from(bird.handled) + u64::from(bird.events) + bird.queued as u64
    });
    let busiest = birds.into_iter().rev().take(LISTED).map(|bird| Busy {
        name: bird.name,
        nest: nest.clone(),
        handled_per_second: f64::from(bird.handled) / seconds,
        events_per_second: f64::from(bird.events) / seconds,
        queued: bird.queued,
    });
    busiest.collect()
}

#[derive(Default)]
pub(super) struct Reporter {
    /// The last report, and when it expires.
    last: Option<(Report, Instant)>,
    calls: Window,
    kinds: species::Windows,
    commits: Window,
    events: Window,
    /// The CPU time of the process at the previous report.
    cpu_time: Option<Duration>,
}

impl Reporter {
    /// Blocks the calling thread. Returns `None` if the core doesn't answer.
    pub(super) fn report(&mut self, flock: &Flock) -> Option<Report> {
        let (now, view) = (Instant::now(), flock.plane().view().fingerprint().0);
        let mut report = match &self.last {
            Some((last, expires)) if now < *expires && last.view == view => last.clone(),
            _ => {
                let report = Report { view, ..self.count(flock)? };
                let reused_for = (now.elapsed() * REUSED_FOR_TIMES).clamp(REUSED_FOR, WINDOW);
                // If the membership or the number of birds has changed, birds may be moving. The
                // report then goes stale sooner, so cache it for less time.
                let is_stable = self.last.as_ref().is_some_and(|(last, _)| {
                    last.view == view && last.figures.birds == report.figures.birds
                });
                let expires =
                    now + if is_stable { reused_for } else { (reused_for / 5).max(REUSED_FOR) };
                self.last.insert((report, expires)).0.clone()
            }
        };
        report.symptoms = flock.health().problems.iter().map(Symptom::of).collect();
        let me = flock.plane().name.clone();
        flock.core().inspect_blocking(move |nest| with_moves(report, nest, &me))
    }

    fn count(&mut self, flock: &Flock) -> Option<Report> {
        let (plane, mut busy) = (flock.plane(), Vec::new());
        let feeds = Feeds::of(plane);
        let event_counts = feeds.publishers.take_event_counts();
        let census = Census::take(flock, |entry, state| {
            let events = event_counts.get(&entry.name).copied().unwrap_or(0);
            let handled = std::mem::take(&mut state.handled);
            let queued = state.inbox.len();
            if handled > 0 || events > 0 || queued > 0 {
                busy.push(Activity { name: entry.name.clone(), handled, events, queued });
            }
        })?;
        let (now, kinds) = (Instant::now(), Calls::by_kind(plane));
        let by_species = self.kinds.add(now, flock, &census, &kinds);
        let mut report = Report { owned: census.owned, by_species, ..Report::default() };
        report.species = plane.all_species().map(|species| species.name.to_owned()).collect();
        let figures = &mut report.figures;
        (figures.version, figures.queued) = (env!("CARGO_PKG_VERSION").to_owned(), census.queued);
        figures.followers = feeds.counts.followers.load(Relaxed);
        figures.sockets = feeds.streams.open_sockets.count();
        let published = Tally { count: feeds.counts.published.load(Relaxed), ..Tally::default() };
        figures.events_per_second = self.events.add(now, published).map(|rates| rates.per_second);
        figures.restarts = plane
            .all_species()
            .flat_map(|species| &species.restarts)
            .map(|count| count.load(Relaxed))
            .sum();
        figures.birds.extend((census.unplaced > 0).then(|| ("unplaced".into(), census.unplaced)));
        for ((_, state), count) in census.birds {
            *figures.birds.entry(state.to_owned()).or_default() += count;
        }
        figures.app_version = plane.settings.app_version.clone();
        figures.memory_bytes = process::memory();
        figures.store =
            flock.storage().map(|storage| StoreFigures::of(storage, now, &mut self.commits));
        let waits = flock
            .storage()
            .map(|storage| transactions::stats(storage).waited_for(storage.clocks.now()));
        report.waited_for = most_waited_for(waits.iter().flatten());
        let cpu_before = std::mem::replace(&mut self.cpu_time, process::cpu_time());
        if let Some(rates) = self.calls.add(now, Tally::of(&Calls::sum(kinds.values()))) {
            let (seconds, cpu_times) = (rates.seconds, self.cpu_time.zip(cpu_before));
            figures.cpu_cores =
                cpu_times.map(|(now, before)| now.saturating_sub(before).as_secs_f64() / seconds);
            figures.calls_per_second = Some(rates.per_second);
            figures.failures_per_second = Some(rates.failures_per_second);
            figures.p99_seconds = rates.p99_seconds;
            let handled = busy.iter().map(|bird| u64::from(bird.handled)).sum::<u64>();
            figures.handled_per_second = Some(handled as f64 / seconds);
            report.busiest = busiest(busy, &plane.name, seconds);
        }
        Some(report)
    }
}

/// Adds up the waits for each bird, and returns the longest totals first.
pub(super) fn most_waited_for<'a>(waits: impl Iterator<Item = &'a WaitedFor>) -> Vec<WaitedFor> {
    let mut totals = SortedMap::<_, WaitedFor>::new();
    for more in waits {
        if let Some(total) = totals.get_mut(&more.name) {
            total.waits = total.waits.saturating_add(more.waits);
            total.seconds += more.seconds;
        } else {
            totals.insert(&more.name, more.clone());
        }
    }
    let mut birds: Vec<_> = totals.into_values().collect();
    sort_by(&mut birds, |a, b| b.seconds.total_cmp(&a.seconds));
    birds.truncate(LISTED);
    birds
}

fn with_moves(mut report: Report, nest: &Nest, me: &NestName) -> Report {
    let (view, counters, figures) = (nest.view(), nest.counters(), &mut report.figures);
    (figures.moving, figures.waiting_to_move) = nest.move_counts();
    figures.idle_ends = counters.idle_ends;
    (figures.moved, figures.merged) = (counters.moves, counters.merges);
    let moves = nest.moves().take(LISTED).map(|moving| Move {
        bird: moving.bird,
        from: me.clone(),
        to: moving.to.and_then(|id| view.member(id)).map(|member| member.name.clone()),
        reason: moving.reason.as_str().to_owned(),
        seconds: moving.elapsed.as_secs_f64(),
    });
    Report { moves: moves.collect(), ..report }
}
