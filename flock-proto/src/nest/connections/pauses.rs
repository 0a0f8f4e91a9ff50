//! Extends a joining nest's wait for its seeds by the time in which its own process was paused.
//!
//! A frozen or starved process neither dials nor reads answers. If that time counted as waiting, the
//! nest would form a second flock the moment that it runs again.

use std::time::Duration;

use crate::Time;
use crate::nest::connections::Seeds;

/// A timer that is later than this shows that the process hasn't run.
const LATE: Duration = Duration::from_millis(250);

/// How many pauses prolong one join. A nest whose timers are always late must still come up.
const MAX_PAUSES: u8 = 8;

impl Seeds {
    /// Prolongs all waits for a flock if the process has paused. The nest last ran at `ran_at`, and
    /// wanted to run again at `due_at`.
    pub(crate) fn discount_pause(&mut self, ran_at: Time, due_at: Time, now: Time) {
        if now.since(due_at.max(ran_at)) <= LATE || self.pauses >= MAX_PAUSES {
            return;
        }
        self.pauses += 1;
        let refused_until = self.name_wait.as_mut().map(|wait| &mut wait.until);
        let times = [&mut self.since, &mut self.cut_off_until];
        for time in times.into_iter().chain(&mut self.first_contact).chain(refused_until) {
            *time += now.since(ran_at);
        }
    }
}
