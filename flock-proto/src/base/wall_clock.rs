//! Chooses the time for timestamps: the time of the system clock, unless the system clock seems
//! wrong.

use std::time::Duration;

use crate::Time;

/// Wall time: the nest's own [`Time`], plus an offset that follows changes of the system clock.
///
/// The system clock may jump while a nest runs. For example, NTP makes a large correction after a
/// paused virtual machine resumes, or after a machine without a clock battery boots. Wall time
/// follows jumps of up to `max_step` at once.
///
/// Wall time ignores a larger jump until a peer confirms it. Following a wrong jump would do
/// lasting damage, because fencing tokens contain wall time. After one write with a token from next
/// year, a user's database would reject all writes until next year.
#[derive(Clone, Debug)]
pub(crate) struct WallClock {
    /// How many microseconds wall time is ahead of the nest's own [`Time`], which never jumps.
    ahead: i64,
    /// How many microseconds the system clock is ahead of the nest's own [`Time`]. `Some` only
    /// while a large jump of the system clock waits for a peer's confirmation.
    unconfirmed: Option<i64>,
    max_step: Duration,
}

/// Which of this nest's two clocks a peer's clock agrees with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The wall time that this nest uses.
    Ours,
    /// The system clock. It has made a large jump, and this nest doesn't use the new time until a
    /// peer confirms it.
    System,
}

impl WallClock {
    /// Creates a wall clock with an offset of zero. At startup, the nest's own `Time` equals the
    /// system clock.
    pub(crate) const fn new(max_step: Duration) -> Self {
        Self { ahead: 0, unconfirmed: None, max_step }
    }

    /// Converts the nest's own time into wall time.
    pub(crate) const fn at(&self, now: Time) -> Time {
        now.shifted(self.ahead)
    }

    pub(crate) const fn ahead(&self) -> i64 {
        self.ahead
    }

    pub(crate) const fn unconfirmed(&self) -> Option<i64> {
        self.unconfirmed
    }

    /// Records that the system clock is `ahead` microseconds ahead of the nest's own [`Time`].
    /// Returns `true` if this reading reveals a new large jump, which a peer must confirm.
    pub(crate) fn read(&mut self, ahead: i64) -> bool {
        if self.is_near(ahead, self.ahead) {
            (self.ahead, self.unconfirmed) = (ahead, None);
            return false;
        }
        let before = self.unconfirmed.replace(ahead);
        !before.is_some_and(|before| self.is_near(ahead, before))
    }

    /// Whether the system clock has made a large, unconfirmed jump, and now agrees with the peer's
    /// time.
    pub(crate) fn is_system(&self, now: Time, peer: Time) -> bool {
        self.unconfirmed.is_some_and(|system| self.is_near(peer.ahead_of(now), system))
    }

    /// Returns which local clock agrees with the peer's time, or `None` if neither or both do. The
    /// system clock is a candidate only after a large, unconfirmed jump.
    pub(crate) fn side(&self, now: Time, peer: Time) -> Option<Side> {
        match (self.is_near(peer.ahead_of(now), self.ahead), self.is_system(now, peer)) {
            (true, false) => Some(Side::Ours),
            (false, true) => Some(Side::System),
            _ => None,
        }
    }

    /// Adopts the time of the system clock as wall time, after a peer has confirmed it.
    pub(crate) const fn follow_system(&mut self) {
        if let Some(ahead) = self.unconfirmed.take() {
            self.ahead = ahead;
        }
    }

    fn is_near(&self, one: i64, other: i64) -> bool {
        u128::from(one.abs_diff(other)) <= self.max_step.as_micros()
    }
}

#[cfg(test)]
mod tests {
    use crate::base::wall_clock::*;

    const NOW: Time = Time::from_micros(1_800_000_000_000_000);
    const SECOND: i64 = 1_000_000;

    fn read(seconds: i64) -> WallClock {
        let mut clock = WallClock::new(Duration::from_secs(10));
        assert_eq!(clock.read(seconds * SECOND), seconds.abs() > 10);
        assert!(!clock.read(seconds * SECOND), "the jump is known");
        clock
    }

    #[test]
    fn small_steps_of_the_system_clock_are_followed_both_ways() {
        for seconds in [9, -9] {
            let clock = read(seconds);
            assert_eq!(clock.at(NOW), NOW.shifted(seconds * SECOND));
            assert_eq!(clock.unconfirmed(), None);
        }
    }

    #[test]
    fn a_clock_that_is_near_both_times_takes_no_side() {
        assert_eq!(read(15).side(NOW, NOW.shifted(7 * SECOND)), None);
    }

    #[test]
    fn a_large_step_is_followed_once_confirmed_and_forgotten_once_undone() {
        for seconds in [3600, -3600] {
            let mut clock = read(seconds);
            let there = NOW.shifted((seconds + 5) * SECOND);
            assert_eq!(clock.at(NOW), NOW);
            assert_eq!(clock.side(NOW, NOW.shifted(5 * SECOND)), Some(Side::Ours));
            assert_eq!(clock.side(NOW, there), Some(Side::System));
            assert_eq!(clock.side(NOW, NOW.shifted(SECOND * seconds / 2)), None);
            let mut undone = clock.clone();
            assert!(!undone.read(0));
            assert_eq!((undone.at(NOW), undone.side(NOW, there)), (NOW, None));
            clock.follow_system();
            assert_eq!(clock.at(NOW), NOW.shifted(seconds * SECOND));
            assert_eq!(clock.unconfirmed(), None);
        }
    }
}
