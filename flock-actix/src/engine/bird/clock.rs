//! [`Clock`], the time by which reminders are due.

use std::fmt;
use std::time::SystemTime;

use flock_proto::Time;

use crate::base::runtime::clock::SystemClock;
use crate::engine::bird::Hatching;
use crate::engine::flock::Flock;

/// The clock of a nest. Read it in place of `SystemTime::now()`, so that a test can move the bird's
/// time with `TestFlock::advance`. Outside tests, it is the system clock, and can be set back.
///
/// Get it from [`Hatching::clock`] or [`Flock::clock`], or make it a field of a bird with
/// [`#[derive(Hatch)]`](macro@crate::Hatch).
#[derive(Clone)]
pub struct Clock(SystemClock);

impl Clock {
    /// Returns the current time, in whole microseconds.
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.0.calendar().since(Time::default())
    }
}

/// # The clock
impl Flock {
    /// Returns this nest's clock.
    pub fn clock(&self) -> Clock {
        Clock(self.plane().settings.system_clock.clone())
    }
}

impl Hatching {
    /// Returns the nest's clock. The bird may keep it.
    pub fn clock(&self) -> Clock {
        self.flock.clock()
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Clock").field(&self.now()).finish()
    }
}
