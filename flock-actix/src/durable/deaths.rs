//! Breaks the crash loops of work that kills its process, as by running out of memory.
//!
//! A process can't record its own death. So any work that was already due when a nest died is suspected of having
//! caused that, and a nest commits a crash marker before it runs such work. The marker says that the work has failed,
//! and when to try again. If the work succeeds, its commit removes the marker. If the process dies, the marker stays,
//! and the next one has a longer pause. Work that isn't suspected costs no additional commit.
//!
//! Each kind of work stores the marker in its own way:
//!
//! - A reminder or a job's result is stored as failed. `marked` keeps the original until it has run. An instance that
//!   ends normally before that removes the marker again.
//! - An outbox message or a wake-up gets a [`CrashMarker`]. `pause_ends` knows when to repeat the wake-up. After a
//!   second death, outbox messages are sent one at a time, so that only the guilty one is paused.
//! - A row of the inbox is stored as failed. Its first marker has an empty error, so that a row which only waits
//!   through a restart doesn't count as failing.
//! - An attempt at a job needs no marker, because it is committed before it runs in any case. `jobs/interruptions`
//!   counts its deaths, and `isolation` finds out whether it has caused them.
//!
//! No deaths are counted for a call from the user's code, or for the `hatch` of a bird that wasn't woken for its
//! work.

pub(crate) mod isolation;
pub(crate) mod marked;
mod pause_ends;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flock_proto::{Time, reminder_backoff};
use serde::{Deserialize, Serialize};

use crate::durable::deaths::isolation::IsolationSchedule;
use crate::durable::deaths::pause_ends::PauseEnds;
use crate::durable::format::time::micros;
use crate::durable::storage::clocks::Clocks;

/// What operators see for [`RunDecision::Pause`]. A nest can't tell whether its start follows a death.
pub(crate) const PAUSE_REASON: &str = "nests have started or died several times while it was unfinished; \
    if its nest has died each time, it may end its process, for example by running out of memory";

/// What this nest knows of the deaths of nests, and of the work that may have caused them.
pub(crate) struct Deaths {
    clocks: Arc<Clocks>,
    /// When this nest last learnt of a death, by its own clock. Its own start counts as one, because it may be a
    /// restart.
    last: AtomicU64,
    pub(crate) isolation: IsolationSchedule,
    pub(crate) pause_ends: PauseEnds,
}

/// The crash marker of an outbox message or a wake-up, stored as the field `suspicion`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CrashMarker {
    /// How many deaths and starts of nests the work has outlasted.
    pub(crate) deaths: u32,
    /// From when on the work may run, in microseconds since 1970.
    pub(crate) runs_at: i64,
}

/// Whether a message may be sent, or a bird be woken.
pub(crate) enum RunDecision {
    Run,
    /// Commit this crash marker, and ask again.
    Mark(CrashMarker),
    /// Ask again at this time, in microseconds since 1970.
    Pause {
        until: i64,
    },
}

impl Deaths {
    pub(crate) fn new(clocks: Arc<Clocks>) -> Self {
        let last = AtomicU64::new(clocks.opened.as_micros());
        Self {
            clocks,
            last,
            isolation: IsolationSchedule::default(),
            pause_ends: PauseEnds::default(),
        }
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

    /// The pause after this many deaths, in microseconds. Jitter separates work that got its crash markers together,
    /// so that only the work that kills its process goes on failing.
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

    /// Decides whether work that has been `due` since this time, and has this crash marker, may run now.
    pub(crate) fn decide(&self, due: i64, mark: Option<CrashMarker>) -> RunDecision {
        let now = self.clocks.system_time();
        // A time beyond the longest pause comes from a clock that was wrong.
        let latest = now.saturating_add(2 * micros(reminder_backoff(u32::MAX)));
        match mark {
            None if self.suspects(due) => {
                RunDecision::Mark(CrashMarker { deaths: 1, runs_at: now })
            }
            // The pause counts from the last marker's time, so work that merely waits through restarts isn't delayed.
            Some(CrashMarker { deaths, runs_at }) if self.suspects(runs_at) => {
                let runs_at = now.max(runs_at.saturating_add(self.pause(deaths)));
                RunDecision::Mark(CrashMarker { deaths: deaths.saturating_add(1), runs_at })
            }
            _ if self.clocks.is_time_simulated() => RunDecision::Run,
            Some(mark) if now < mark.runs_at && mark.runs_at < latest => {
                RunDecision::Pause { until: mark.runs_at }
            }
            Some(mark) if mark.deaths > 1 => match self.isolation.admit_other(now) {
                Ok(()) => RunDecision::Run,
                Err(until) => RunDecision::Pause { until },
            },
            _ => RunDecision::Run,
        }
    }
}
