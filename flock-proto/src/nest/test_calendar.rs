//! Lets a test move the time by which reminders are due. Timestamps and deadlines don't follow it.

use crate::nest::Nest;
use crate::{BirdName, Time};

impl Nest {
    /// Sets the time of reminders `ahead` by this many microseconds, unless it `stands_at` a time.
    /// The next input fires what is due then.
    pub const fn set_test_calendar(&mut self, ahead: i64, stands_at: Option<Time>) {
        self.io.test_calendar = (ahead, stands_at);
    }

    /// For each reminder of a bird that this nest owns: the bird, and when the reminder fires. The
    /// time is [`Time::NEVER`] while the handler runs.
    pub fn reminder_times(&self) -> impl Iterator<Item = (&BirdName, Time)> {
        let all = self.birds.parts().reminders.times();
        all.filter(|(bird, _)| self.owner_of(bird) == Some(self.id()))
    }
}
