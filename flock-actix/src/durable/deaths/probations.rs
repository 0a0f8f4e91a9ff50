//! Gives one job at a time the nest for itself, apart from work that is under no suspicion. Only then does
//! a death say something about that job.
//!
//! Times are in microseconds since 1970.

use std::sync::{Mutex, MutexGuard};

use crate::collections::SortedSet;
use crate::runtime::lock;

/// How long a job's first probation lasts, and its longest.
pub(crate) const SHORTEST: i64 = 1_000_000;
pub(crate) const LONGEST: i64 = 64 * SHORTEST;

/// The time for the commit that ends a probation.
const MARGIN: i64 = 200_000;

/// The time between two reservations.
const SPACING: i64 = SHORTEST + MARGIN + 50_000;

/// How many other reservations a job waits for at most.
const LONGEST_QUEUE: i64 = 60;

/// How long other marked work keeps probations off.
const HOLD: i64 = 1_500_000;

#[derive(Default)]
pub(crate) struct Probations(Mutex<State>);

#[derive(Default)]
struct State {
    /// The times at which jobs will ask for a probation, in units of [`SPACING`].
    reserved: SortedSet<i64>,
    ends_at: i64,
    /// No probation begins until then, because other marked work runs.
    held_until: i64,
}

impl Probations {
    /// Returns when a job should ask for its probation. `None` if too many jobs wait for one.
    pub(crate) fn reserve(&self, earliest: i64, now: i64) -> Option<i64> {
        let reserved = &mut self.state(now).reserved;
        while reserved.first().is_some_and(|index| *index < now / SPACING) {
            reserved.pop_first();
        }
        let first = earliest / SPACING + 1;
        let free = (first..first + LONGEST_QUEUE).find(|index| reserved.insert(*index))?;
        Some(free.saturating_mul(SPACING))
    }

    /// Begins a probation of this length, or else returns when the nest may be free.
    pub(crate) fn begin(&self, length: i64, now: i64) -> Result<(), i64> {
        let mut state = self.state(now);
        let free_at = state.ends_at.max(state.held_until);
        if now < free_at {
            return Err(free_at);
        }
        state.ends_at = now + length + MARGIN;
        Ok(())
    }

    /// Call this when the attempt on probation has finished.
    pub(crate) fn end_early(&self, now: i64) {
        let mut state = self.state(now);
        state.ends_at = state.ends_at.min(now + MARGIN);
    }

    /// Lets marked work run that has been through a death, or else returns when it may. Such work doesn't
    /// exclude its like, because it never gives up.
    pub(crate) fn admit_other(&self, now: i64) -> Result<(), i64> {
        let mut state = self.state(now);
        state.held_until = state.ends_at.max(now) + HOLD;
        if now < state.ends_at { Err(state.ends_at) } else { Ok(()) }
    }

    fn state(&self, now: i64) -> MutexGuard<'_, State> {
        let mut state = lock(&self.0);
        let was_clock_set_back =
            state.ends_at.max(state.held_until) > now + LONGEST + MARGIN + HOLD;
        if was_clock_set_back {
            *state = State::default();
        }
        state
    }
}
