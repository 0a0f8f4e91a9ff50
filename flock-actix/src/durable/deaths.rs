//! Keeps work that kills its process, as by running out of memory, from doing so again and again.
//!
//! A process can't record its own death. So work that was already due when a nest died is a *suspect*. A
//! nest commits a *mark* on a suspect before it runs it. The mark says that the work has failed, and when
//! to try again. If the work succeeds, its commit removes the mark. If the process dies, the mark stays,
//! and the next mark has a longer pause. Other work costs no additional commit.
//!
//! - A reminder or a job's result is marked as failed. `marked` keeps the original until it has run.
//!   An instance that ends in order before that withdraws the mark.
//! - An outbox message or a wake-up gets a [`Suspicion`]. `pause_ends` knows when to repeat the wake-up.
//! - An attempt at a job is committed in any case. `jobs/cuts` counts its deaths, with the help of
//!   `probations`.
//!
//! After a second death, outbox messages go one at a time, so that only the deadly one pauses. The
//! mark of a row of the inbox is a setback. The first has an empty error, so that a row which only
//! waits through a restart doesn't count as failing.
//!
//! No deaths are counted for a call from the user's code, or for the `hatch` of a bird that wasn't
//! woken for its work.

pub(crate) mod marked;
mod pause_ends;
pub(crate) mod probations;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flock_proto::{Time, reminder_backoff};
use serde::{Deserialize, Serialize};

use crate::durable::deaths::pause_ends::PauseEnds;
use crate::durable::deaths::probations::Probations;
use crate::durable::format::time::micros;
use crate::durable::storage::clocks::Clocks;

/// What operators see for [`Verdict::Pause`]. A nest can't tell whether its start follows a death.
pub(crate) const PAUSE_REASON: &str = "nests have started or died several times while it was unfinished; \
    if its nest has died each time, it may end its process, for example by running out of memory";

pub(crate) struct Deaths {
    clocks: Arc<Clocks>,
    /// When it last learnt of one, by its own clock. Its start counts, because it may follow a death.
    last: AtomicU64,
    pub(crate) probations: Probations,
    pub(crate) pause_ends: PauseEnds,
}

/// The stored mark of a message or a wake-up. An older build drops it, which only restarts the count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Suspicion {
    /// How many deaths and starts of nests the work has outlasted.
    pub(crate) deaths: u32,
    /// From when on the work may run, in microseconds since 1970.
    pub(crate) runs_at: i64,
}

/// Whether a message may be sent, or a bird be woken.
pub(crate) enum Verdict {
    Run,
    /// Commit this mark, and ask again.
    Mark(Suspicion),
    /// Ask again at this time, in microseconds since 1970.
    Pause {
        until: i64,
    },
}

impl Deaths {
    pub(crate) fn new(clocks: Arc<Clocks>) -> Self {
        let last = AtomicU64::new(clocks.opened.as_micros());
        Self { clocks, last, probations: Probations::default(), pause_ends: PauseEnds::default() }
    }

    /// Call this when another nest is declared dead.
    pub(crate) fn note(&self) {
        self.last.store(self.clocks.now().as_micros(), Ordering::Relaxed);
    }

    /// Whether work that has been due since this time may have caused the last death.
    pub(crate) fn suspects(&self, due: i64) -> bool {
        let last = Time::from_micros(self.last.load(Ordering::Relaxed));
        let age = micros(self.clocks.now_after(last).since(last));
        due < self.clocks.system_time().saturating_sub(age)
    }

    /// The pause after this many deaths, in microseconds. A random part separates the work that was
    /// marked together, so that only the deadly work goes on failing.
    pub(crate) fn pause(&self, deaths: u32) -> i64 {
        let least = micros(reminder_backoff(deaths));
        let random = self.clocks.host().seed("deaths") % 1024;
        least + least / 2048 * random.cast_signed()
    }

    /// Returns when to retry work that is suspected of killing its process. The pause starts now, and
    /// doesn't get longer if the system clock is ahead.
    pub(crate) fn end_of_pause(&self, deaths: u32) -> i64 {
        self.clocks.earliest_time().saturating_add(self.pause(deaths))
    }

    pub(crate) fn judge(&self, due: i64, mark: Option<Suspicion>) -> Verdict {
        let now = self.clocks.system_time();
        // A mark beyond the longest pause comes from a clock that was wrong.
        let latest = now.saturating_add(2 * micros(reminder_backoff(u32::MAX)));
        match mark {
            None if self.suspects(due) => Verdict::Mark(Suspicion { deaths: 1, runs_at: now }),
            // The pause counts from the last mark, so work that merely waits through restarts has none.
            Some(Suspicion { deaths, runs_at }) if self.suspects(runs_at) => {
                let runs_at = now.max(runs_at.saturating_add(self.pause(deaths)));
                Verdict::Mark(Suspicion { deaths: deaths.saturating_add(1), runs_at })
            }
            _ if self.clocks.is_time_simulated() => Verdict::Run,
            Some(mark) if now < mark.runs_at && mark.runs_at < latest => {
                Verdict::Pause { until: mark.runs_at }
            }
            Some(mark) if mark.deaths > 1 => match self.probations.admit_other(now) {
                Ok(()) => Verdict::Run,
                Err(until) => Verdict::Pause { until },
            },
            _ => Verdict::Run,
        }
    }
}
