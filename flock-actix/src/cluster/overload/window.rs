//! An adaptive concurrency limit: decides how many calls may be in flight to one nest. It has no clock and no lock.
//!
//! There is no limit until that nest reports a wait above the target. The limit then follows the reports, so that
//! the wait stays near the target. Each answer makes room for the next call, so the nest stays busy.
//!
//! - Above the target, the limit falls in proportion. It stays if nothing gets done, because fewer
//!   calls wouldn't end an outage.
//! - Below the target, it grows by up to a fifth while calls are refused. It falls by a tenth
//!   instead if new jobs pile up because their slots wait for commits.
//!
//! It has a lower bound, so that a store that is slower than the target by itself still gets
//! batches.

use std::collections::hash_map::{Entry, HashMap};
use std::time::Duration;

use flock_proto::Time;

use crate::cluster::overload::load::{Bottleneck, Load};

/// The first limit is this many times the lowest. It stays while the nest makes no progress, so that ordinary
/// traffic can wait out a short outage.
const FIRST_LIMIT_FACTOR: usize = 16;

/// The limit begins to fall after this many reports of a nest that works, but too slowly.
const SLOW_REPORTS: u32 = 3;

/// The limit is lifted once it has refused nothing for this long, and the wait is below the target.
const LIFT_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct Targets {
    pub(super) wait: Duration,
    /// The lowest limit.
    pub(super) least_calls: usize,
}

#[derive(Default)]
pub(super) struct Window {
    calls: usize,
    /// The number of calls in flight to each bird, by the hash of its name.
    birds: HashMap<u64, usize>,
    limit: Option<Limit>,
}

struct Limit {
    calls: usize,
    bottleneck: Bottleneck,
    slow_reports: u32,
    /// Whether it has refused a call since the last report.
    has_refused: bool,
    needed_at: Time,
}

impl Window {
    /// Admits or refuses a call. If its bird already has a call in flight, the limit applies to all calls in
    /// flight. Otherwise it applies to the number of birds with such calls.
    /// So a hot bird can't crowd out the others.
    pub(super) fn enter(&mut self, bird: u64) -> Result<(), Bottleneck> {
        if let Some(limit) = &mut self.limit {
            let taken = if self.birds.contains_key(&bird) { self.calls } else { self.birds.len() };
            if taken >= limit.calls {
                limit.has_refused = true;
                return Err(limit.bottleneck);
            }
        }
        self.calls += 1;
        *self.birds.entry(bird).or_default() += 1;
        Ok(())
    }

    pub(super) fn leave(&mut self, bird: u64) {
        let Entry::Occupied(mut own) = self.birds.entry(bird) else { return };
        self.calls -= 1;
        *own.get_mut() -= 1;
        if *own.get() == 0 {
            own.remove();
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.calls == 0
    }

    pub(super) const fn needs_reports(&self, targets: Targets) -> bool {
        self.limit.is_some() || self.calls > targets.least_calls
    }

    pub(super) fn on_report(&mut self, load: &Load, targets: Targets, now: Time) {
        let wait = load.wait();
        let is_late = wait.time > targets.wait;
        if is_late && self.limit.is_none() {
            let bottleneck = load.bottleneck();
            self.limit = Some(Limit {
                calls: FIRST_LIMIT_FACTOR * targets.least_calls,
                bottleneck,
                slow_reports: 0,
                has_refused: false,
                needed_at: now,
            });
        }
        let Some(limit) = &mut self.limit else { return };
        let has_refused = std::mem::take(&mut limit.has_refused);
        let share = wait.time.div_duration_f64(targets.wait);
        limit.slow_reports =
            if is_late { limit.slow_reports.saturating_add(wait.advances.into()) } else { 0 };
        if is_late {
            limit.bottleneck = load.bottleneck();
            if wait.advances && limit.slow_reports >= SLOW_REPORTS {
                // The wait is proportional to the number of calls (Little's law).
                limit.calls = limit.calls.min((self.calls as f64 / share) as usize);
            }
        } else if has_refused && load.jobs_lag {
            limit.calls -= limit.calls.div_ceil(10);
        } else if has_refused {
            // The nest keeps up. If more birds than the limit still have calls in flight, these are slow for
            // another reason, so grow from their number.
            let calls = limit.calls.max(self.birds.len());
            limit.calls = calls + 1 + (calls as f64 * (1.0 - share) / 5.0) as usize;
        }
        limit.calls = limit.calls.max(targets.least_calls);
        if is_late || has_refused {
            limit.needed_at = now;
        }
        self.limit.take_if(|limit| now.since(limit.needed_at) >= LIFT_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::overload::load::Wait;
    use crate::cluster::overload::window::*;

    const TARGETS: Targets = Targets { wait: Duration::from_millis(200), least_calls: 4 };

    fn report(window: &mut Window, millis: u64, jobs_lag: bool) {
        let commits = Wait { time: Duration::from_millis(millis), advances: true };
        window.on_report(&Load { commits, jobs_lag, ..Load::default() }, TARGETS, Time::default());
    }

    /// A window with 100 calls to the bird 0, which have waited twice as long as they should.
    fn overloaded() -> Window {
        let mut window = Window::default();
        (0..100).for_each(|_| window.enter(0).unwrap());
        (0..SLOW_REPORTS).for_each(|_| report(&mut window, 400, false));
        window
    }

    /// How many further birds can be called.
    fn room(window: &mut Window) -> usize {
        let birds: Vec<_> = (1..=10_000).take_while(|bird| window.enter(*bird).is_ok()).collect();
        birds.iter().for_each(|bird| window.leave(*bird));
        birds.len()
    }

    #[test]
    fn a_hot_bird_is_refused_before_the_others() {
        let mut window = overloaded();
        assert_eq!(window.enter(0), Err(Bottleneck::Store));
        assert_eq!(room(&mut window), 49);
    }

    #[test]
    fn jobs_that_lag_lower_a_limit_but_set_none() {
        let mut window = Window::default();
        report(&mut window, 10, true);
        assert_eq!(room(&mut window), 10_000);

        let mut window = overloaded();
        let before = room(&mut window);
        report(&mut window, 10, true);
        assert!(room(&mut window) < before);
        report(&mut window, 10, false);
        assert!(room(&mut window) > before);
    }
}
