//! Time in the core. The core never reads a clock: the driver passes the time in.

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A point in time, in microseconds since the Unix epoch.
///
/// The driver reads the system clock once, when the nest starts. From then on it advances the time
/// with a monotonic clock, which keeps counting while the machine sleeps. So this time never jumps
/// or goes backwards, which makes it suitable for deadlines.
///
/// Timestamps use wall time instead, which follows the system clock: see
/// [`Input::SystemClock`](crate::Input::SystemClock).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

impl Time {
    /// A time that never comes, for deadlines that don't exist.
    pub const NEVER: Self = Self(u64::MAX);

    /// Creates a time from microseconds since the Unix epoch.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// The time as microseconds since the Unix epoch.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The duration from `earlier` to this time; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// The time that is `micros` microseconds later, or earlier if `micros` is negative.
    pub const fn shifted(self, micros: i64) -> Self {
        Self(self.0.saturating_add_signed(micros))
    }

    /// How many microseconds this time is after `other`; negative if it is before.
    pub const fn ahead_of(self, other: Self) -> i64 {
        match self.0.checked_signed_diff(other.0) {
            Some(micros) => micros,
            None if self.0 > other.0 => i64::MAX,
            None => i64::MIN,
        }
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        // Avoid `as_micros`, which computes with 128 bits and is slower. This function runs several
        // times for each frame.
        let micros = span.as_secs().saturating_mul(1_000_000);
        Self(self.0.saturating_add(micros).saturating_add(span.subsec_micros().into()))
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl Sub for Time {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

/// A timestamp of a hybrid logical clock: 52 bits of microseconds and 12 bits of counter.
///
/// Source: Kulkarni et al., "Logical Physical Clocks", 2014.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Hlc(pub u64);

const COUNTER_BITS: u32 = 12;

/// Timestamps below this value aren't real times. [`Hlc::yielding`] creates them for registry
/// records that should lose conflicts.
const YEAR_2000: Hlc = Hlc(946_684_800_000_000 << COUNTER_BITS);

impl Hlc {
    /// The smallest timestamp of a point in time.
    pub const fn at(time: Time) -> Self {
        Self(time.0 << COUNTER_BITS)
    }

    /// The physical time in the timestamp.
    pub const fn time(self) -> Time {
        Time(self.0 >> COUNTER_BITS)
    }

    /// Converts this timestamp into a low-priority one, for a registry record that should lose
    /// conflicts.
    ///
    /// In a conflict, the record with the greater timestamp wins. A low-priority timestamp lies
    /// before the year 2000, so it loses to any normal timestamp. The conversion also reverses the
    /// order: of two low-priority records, the older one wins.
    pub const fn yielding(self) -> Self {
        Self((u64::MAX - self.0) >> 2)
    }

    /// Recovers the original timestamp from the result of [`yielding`](Self::yielding). A normal
    /// timestamp is returned unchanged. The conversion loses the two lowest bits, so the recovered
    /// value may be too small by up to 3.
    #[must_use]
    pub const fn before_yielding(self) -> Self {
        if self.0 < YEAR_2000.0 { Self(u64::MAX - (self.0 << 2 | 3)) } else { self }
    }
}

impl fmt::Display for Hlc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// A hybrid logical clock. Its timestamps always grow, stay close to wall time, and exceed every
/// timestamp that the clock observed.
#[derive(Clone, Debug)]
pub struct Clock {
    last: Hlc,
    max_ahead: Duration,
}

impl Clock {
    /// Creates a clock that ignores timestamps more than `max_ahead` ahead of its own time.
    pub const fn new(max_ahead: Duration) -> Self {
        Self { last: Hlc(0), max_ahead }
    }

    /// Returns the next timestamp. It is greater than all timestamps that this clock returned or
    /// observed before.
    pub fn tick(&mut self, now: Time) -> Hlc {
        self.last = Hlc::at(now).max(Hlc(self.last.0 + 1));
        self.last
    }

    /// The greatest timestamp that this clock returned or observed.
    pub const fn last(&self) -> Hlc {
        self.last
    }

    /// Advances the clock beyond a peer's timestamp. Returns `false` if the timestamp is too far
    /// ahead and was ignored.
    pub fn observe(&mut self, now: Time, stamp: Hlc) -> bool {
        if stamp > Hlc::at(now + self.max_ahead) {
            return false;
        }
        self.last = self.last.max(stamp);
        true
    }
}

#[cfg(test)]
mod tests {
    use crate::base::time::*;

    #[test]
    fn timestamps_grow_even_if_time_stands_still() {
        let mut clock = Clock::new(Duration::from_secs(1));
        let now = Time::from_micros(77);
        let first = clock.tick(now);
        assert!(clock.tick(now) > first);
    }

    #[test]
    fn yielding_timestamps_are_below_all_others_and_shrink_with_time() {
        let at = |year: u64| Hlc::at(Time::from_micros((year - 1970) * 31_556_952_000_000));
        for year in 2000..2100 {
            assert!(at(year).yielding() < at(2000));
            assert!(at(year + 1).yielding() < at(year).yielding());
        }
        for stamp in [at(2026), Hlc(at(2026).0 + 7)] {
            assert!(stamp.0 - stamp.yielding().before_yielding().0 <= 3);
            assert_eq!(stamp.before_yielding(), stamp);
        }
        let next = Hlc(at(2026).0 + (1 << COUNTER_BITS));
        assert!(next.yielding() < at(2026).yielding(), "a microsecond later");
    }

    #[test]
    fn a_clock_follows_timestamps_unless_they_are_far_ahead() {
        let mut clock = Clock::new(Duration::from_secs(1));
        let now = Time::from_micros(1_000_000);
        assert!(!clock.observe(now, Hlc::at(now + Duration::from_secs(2))));
        assert!(clock.tick(now) < Hlc::at(now + Duration::from_millis(1)));
        assert!(clock.observe(now, Hlc::at(now + Duration::from_millis(500))));
        assert!(clock.tick(now) > Hlc::at(now + Duration::from_millis(500)));
    }
}
