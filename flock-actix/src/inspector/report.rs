//! The figures that a nest reports about itself. Rates are computed from consecutive reports.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use flock_proto::{BirdName, Histogram, Nest, NestName};
use serde::{Deserialize, Serialize};

use crate::flock::Flock;
use crate::monitor::census::{Calls, Census};

/// The minimum time for which a report is cached, regardless of the number of requests.
const REUSED_FOR: Duration = Duration::from_millis(800);

/// A report is cached for this many times as long as it took to compute, up to [`WINDOW`]. This
/// limits the cost on nests with very many birds.
const REUSED_FOR_TIMES: u32 = 100;

/// The time window for computing the p99 call latency.
const WINDOW: Duration = Duration::from_secs(10);

/// The maximum length of the lists `busiest` and `moves` in a report.
pub(super) const LISTED: usize = 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) figures: Figures,
    /// A hash of the nest's member list.
    pub(super) view: u64,
    pub(super) owned: usize,
    pub(super) species: Vec<String>,
    pub(super) problems: Vec<String>,
    pub(super) busiest: Vec<Busy>,
    pub(super) moves: Vec<Move>,
}

/// The part of a report that the API shows unchanged. Rates are `None` in the first report.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Figures {
    version: String,
    birds: BTreeMap<String, usize>,
    calls_per_second: Option<f64>,
    failures_per_second: Option<f64>,
    handled_per_second: Option<f64>,
    p99_seconds: Option<f64>,
    queued: usize,
    restarts: u64,
    idle_ends: u64,
    /// The followers on the nest. `None` from a version without feeds.
    followers: Option<usize>,
    pub(super) moving: usize,
    pub(super) waiting_to_move: usize,
    pub(super) moved: u64,
    pub(super) merged: u64,
}

impl Figures {
    pub(super) fn grounded(&self) -> usize {
        self.birds.get("grounded").copied().unwrap_or(0)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Busy {
    name: BirdName,
    nest: NestName,
    pub(super) handled_per_second: f64,
    queued: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Move {
    bird: BirdName,
    from: NestName,
    to: Option<NestName>,
    reason: String,
    seconds: f64,
}

#[derive(Default)]
pub(super) struct Reporter {
    /// The last report, and when it expires.
    last: Option<(Report, Instant)>,
    samples: VecDeque<Sample>,
}

/// The counters of calls at the time of one report.
struct Sample {
    at: Instant,
    calls: u64,
    failures: u64,
    times: Histogram,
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
        report.problems = flock.health().problems.iter().map(ToString::to_string).collect();
        let me = flock.plane().name.clone();
        flock.core()?.inspect_blocking(move |nest| with_moves(report, nest, &me))
    }

    fn count(&mut self, flock: &Flock) -> Option<Report> {
        let (plane, mut busy) = (flock.plane(), Vec::new());
        let census = Census::take(flock, |entry, state| {
            if state.handled > 0 || !state.inbox.is_empty() {
                busy.push((
                    std::mem::take(&mut state.handled),
                    state.inbox.len(),
                    entry.name.clone(),
                ));
            }
        })?;
        let mut report = Report { owned: census.owned, ..Report::default() };
        report.species = plane.all_species().map(|it| it.name.to_owned()).collect();
        let figures = &mut report.figures;
        (figures.version, figures.queued) = (env!("CARGO_PKG_VERSION").to_owned(), census.queued);
        figures.followers = Some(plane.feeds.counts.followers.load(Relaxed));
        figures.restarts =
            plane.all_species().flat_map(|it| &it.restarts).map(|it| it.load(Relaxed)).sum();
        figures.birds.extend((census.unplaced > 0).then(|| ("unplaced".into(), census.unplaced)));
        for ((_, state), count) in census.birds {
            *figures.birds.entry(state.to_owned()).or_default() += count;
        }
        if let Some(seconds) = self.add_rates(figures, &Calls::of(plane)) {
            let handled = busy.iter().map(|it| u64::from(it.0)).sum::<u64>();
            figures.handled_per_second = Some(handled as f64 / seconds);
            busy.sort_unstable_by_key(|(handled, queued, _)| {
                (*handled as usize).saturating_add(*queued)
            });
            let busiest = busy.into_iter().rev().take(LISTED).map(|(handled, queued, name)| Busy {
                name,
                nest: plane.name.clone(),
                handled_per_second: f64::from(handled) / seconds,
                queued,
            });
            report.busiest = busiest.collect();
        }
        Some(report)
    }

    /// Computes the call rates. Returns the age of the previous report in seconds, or `None` if
    /// there is no recent report.
    fn add_rates(&mut self, figures: &mut Figures, calls: &Calls) -> Option<f64> {
        let [mut times, remote] = calls.times;
        times.merge(&remote);
        let failures = calls
            .outcomes
            .iter()
            .filter(|((_, how), _)| !matches!(*how, "ok" | "cancelled"))
            .map(|it| it.1)
            .sum();
        let now =
            Sample { at: Instant::now(), calls: calls.outcomes.values().sum(), failures, times };
        let previous = self.samples.pop_back().filter(|it| now.at - it.at < 2 * WINDOW);
        self.samples.retain(|it| now.at - it.at < WINDOW);
        let seconds = previous.map(|previous| {
            let seconds = (now.at - previous.at).as_secs_f64().max(0.001);
            figures.calls_per_second = Some((now.calls - previous.calls) as f64 / seconds);
            figures.failures_per_second = Some((now.failures - previous.failures) as f64 / seconds);
            let oldest = self.samples.front().unwrap_or(&previous);
            figures.p99_seconds = times.since(&oldest.times).quantile(0.99);
            self.samples.push_back(previous);
            seconds
        });
        self.samples.push_back(now);
        seconds
    }
}

fn with_moves(mut report: Report, nest: &Nest, me: &NestName) -> Report {
    let (view, counters, figures) = (nest.view(), nest.counters(), &mut report.figures);
    (figures.moving, figures.waiting_to_move) = nest.move_counts();
    figures.idle_ends = counters.idle_ends;
    (figures.moved, figures.merged) = (counters.moves, counters.merges);
    let moves = nest.moves().take(LISTED).map(|it| Move {
        bird: it.bird,
        from: me.clone(),
        to: it.to.and_then(|id| view.member(id)).map(|member| member.name.clone()),
        reason: it.reason.as_str().to_owned(),
        seconds: it.elapsed.as_secs_f64(),
    });
    Report { moves: moves.collect(), ..report }
}
