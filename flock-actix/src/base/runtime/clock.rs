//! The clock of a nest and the clock of the operating system. No other module reads a clock for
//! timestamps.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use flock_proto::Time;

use crate::base::runtime::host::Host;
#[cfg(feature = "testing")]
use crate::base::runtime::test_time::{NestTime, WorkGuard};

/// The nest's own clock. It starts at the system time, but ignores later changes to the system
/// clock. It never runs backwards, and keeps running while the machine sleeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    epoch: Time,
    start: Start,
}

/// When the nest started, on a monotonic clock.
#[derive(Clone, Copy, Debug)]
enum Start {
    /// In microseconds.
    Machine(u64),
    #[cfg(feature = "turmoil")]
    Turmoil(tokio::time::Instant),
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self::start(&SystemClock::default())
    }

    pub(crate) fn start(system: &SystemClock) -> Self {
        let start = match system.host {
            Host::Machine(_) => Start::Machine(uptime()),
            #[cfg(feature = "turmoil")]
            Host::Turmoil(_) => Start::Turmoil(tokio::time::Instant::now()),
        };
        Self { epoch: system.read(), start }
    }

    #[inline]
    pub(crate) fn now(&self) -> Time {
        match self.start {
            Start::Machine(start) => Time::from_micros(
                self.epoch.as_micros().saturating_add(uptime().saturating_sub(start)),
            ),
            #[cfg(feature = "turmoil")]
            Start::Turmoil(start) => self.epoch + start.elapsed(),
        }
    }
}

/// The operating system's clock. NTP or a user may change it at any time.
#[derive(Clone, Debug, Default)]
pub(crate) struct SystemClock {
    pub(crate) host: Host,
    /// Added to the clock's time, in microseconds. Tests use this to simulate a wrong clock.
    pub(crate) error: Arc<AtomicI64>,
    /// Set if the nest is part of a `TestFlock`.
    #[cfg(feature = "testing")]
    pub(crate) test: Option<Arc<NestTime>>,
}

impl SystemClock {
    pub(crate) const fn is_of_test_flock(&self) -> bool {
        cfg_select! {
            feature = "testing" => { self.test.is_some() }
            _ => { false }
        }
    }

    /// The wall-clock time that reminders and birds see. Only `TestFlock::advance` makes it differ from
    /// [`Self::read`].
    pub(crate) fn calendar(&self) -> Time {
        #[cfg(feature = "testing")]
        if let Some((ahead, frozen_at)) = self.test_calendar() {
            return frozen_at.unwrap_or_else(|| self.read().shifted(ahead));
        }
        self.read()
    }

    /// How many microseconds a test has set the calendar ahead, and the time at which it is frozen, if it is.
    #[cfg(feature = "testing")]
    pub(crate) fn test_calendar(&self) -> Option<(i64, Option<Time>)> {
        let (calendar, error) =
            (self.test.as_ref()?.shared.calendar(), self.error.load(Ordering::Relaxed));
        Some((calendar.ahead, calendar.frozen_at.map(|at| at.shifted(error))))
    }

    /// Keeps a test from moving the calendar while a bird handles a reminder.
    #[cfg(feature = "testing")]
    pub(crate) fn begin_reminder(&self, bird: &flock_proto::BirdName) -> Option<WorkGuard> {
        self.test.as_ref().map(|test| test.begin("the reminder handler", bird))
    }

    pub(crate) fn read(&self) -> Time {
        let since = match &self.host {
            Host::Machine(_) => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            #[cfg(feature = "turmoil")]
            Host::Turmoil(host) => host.since_epoch(),
        };
        (Time::default() + since).shifted(self.error.load(Ordering::Relaxed))
    }
}

/// How many microseconds the machine has been running, including sleep. `std::time::Instant` isn't used, because
/// on Linux it stops while the machine sleeps.
#[cfg(unix)]
#[inline]
fn uptime() -> u64 {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(any(target_os = "linux", target_os = "android", target_os = "openbsd"))]
    const CLOCK: ClockId = ClockId::Boottime;
    // On all other systems, the monotonic clock includes sleep.
    #[cfg(not(any(target_os = "linux", target_os = "android", target_os = "openbsd")))]
    const CLOCK: ClockId = ClockId::Monotonic;

    let now = clock_gettime(CLOCK);
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1000
}

/// The microseconds since the first call of this function. Only the difference between two calls matters.
#[cfg(not(unix))]
fn uptime() -> u64 {
    use std::sync::LazyLock;
    use std::time::Instant;

    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_micros() as u64
}

/// A monotonic time in nanoseconds that is cheap to read, but advances only every 1 to 10 ms.
#[cfg(target_os = "linux")]
#[inline]
pub(super) fn coarse_nanos() -> u64 {
    nanos(rustix::time::ClockId::MonotonicCoarse)
}

/// The same time with its full precision.
#[cfg(target_os = "linux")]
pub(super) fn exact_nanos() -> u64 {
    nanos(rustix::time::ClockId::Monotonic)
}

#[cfg(target_os = "linux")]
#[inline]
fn nanos(clock: rustix::time::ClockId) -> u64 {
    let now = rustix::time::clock_gettime(clock);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Other systems have no cheaper clock. Whole milliseconds at least leave most runs with nothing to record.
#[cfg(not(target_os = "linux"))]
pub(super) fn coarse_nanos() -> u64 {
    uptime() / 1000 * 1_000_000
}

#[cfg(not(target_os = "linux"))]
pub(super) fn exact_nanos() -> u64 {
    uptime() * 1000
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use crate::base::runtime::clock::*;

    #[test]
    fn uptime_includes_sleep() {
        // The first number in `/proc/uptime` is the uptime, including sleep.
        let text = std::fs::read_to_string("/proc/uptime").unwrap();
        let expected: f64 = text.split(' ').next().unwrap().parse().unwrap();
        assert!((uptime() as f64 / 1e6 - expected).abs() < 5.0);
    }
}
