//! Tells when the frames of a data link were sent, so that the deadline of a call counts from its send. A frame may
//! wait long in a send buffer, in a socket or for a new connection.
//!
//! The sender puts a *time mark* before a frame if its last one is a millisecond old. The mark has the time by the
//! sender's clock, which may differ from the receiver's by any amount. The receiver estimates that offset from two facts:
//!
//! - **A mark is written before it is read.** So the quickest mark gives the best estimate. The first estimate comes
//!   from the link's hello, which never waits for a busy worker. The estimate rises slowly by itself, because clocks
//!   drift.
//! - **A mark is written after the marks that its sender had read.** Each mark repeats the last of these. That corrects
//!   the estimate within a round trip if the sender's clock has stood still, as in a virtual machine that was paused.
//!
//! The estimate includes the least time that the network takes, so that time doesn't count towards a deadline.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use flock_proto::Time;

use crate::base::runtime::lock;
use crate::cluster::transport::frame::WIRE;

const TIME_MARK: u8 = 198;

/// For how long a mark applies to the frames that follow it.
pub(super) const RESOLUTION: Duration = Duration::from_millis(1);

/// Two clocks are expected to drift apart by at most one part in this many.
const DRIFT: i64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimeMark {
    /// By the sender's clock.
    pub(super) sent_at: Time,
    /// The latest time that the sender has read in a mark of the receiver.
    echo: Time,
}

/// What one end of a data link knows of the other end's clock.
#[derive(Debug, Default)]
pub(super) struct SendTimes {
    /// How many microseconds this nest's clock is ahead of the peer's.
    offset: Mutex<Option<i64>>,
    /// The latest time in the peer's marks, by its clock.
    latest_mark: AtomicU64,
    /// When the frames after the last mark were sent, by this nest's clock. 0 before the first mark.
    current: AtomicU64,
}

impl TimeMark {
    pub(super) fn encode(self) -> [u8; 18] {
        let mut frame = [0; 18];
        frame[..2].copy_from_slice(&[WIRE, TIME_MARK]);
        frame[2..10].copy_from_slice(&self.sent_at.as_micros().to_le_bytes());
        frame[10..].copy_from_slice(&self.echo.as_micros().to_le_bytes());
        frame
    }

    /// `None` for any other frame.
    #[inline(always)]
    pub(super) fn decode(frame: &[u8]) -> Option<Self> {
        let time = |bytes: &[u8; 8]| Time::from_micros(u64::from_le_bytes(*bytes));
        let (sent_at, rest) = frame.strip_prefix(&[WIRE, TIME_MARK])?.split_first_chunk()?;
        Some(Self { sent_at: time(sent_at), echo: time(rest.first_chunk()?) })
    }

    pub(super) fn is_frame(frame: &[u8]) -> bool {
        Self::decode(frame).is_some()
    }
}

impl SendTimes {
    /// The mark for a frame that this nest sends now.
    #[inline]
    pub(super) fn mark(&self, now: Time) -> TimeMark {
        TimeMark { sent_at: now, echo: Time::from_micros(self.latest_mark.load(Relaxed)) }
    }

    pub(super) fn on_hello(&self, sent_at: Time, now: Time) {
        self.translate(TimeMark { sent_at, echo: Time::default() }, now);
    }

    #[inline(never)]
    pub(super) fn on_mark(&self, mark: TimeMark, now: Time) {
        self.current.store(self.translate(mark, now).as_micros(), Relaxed);
    }

    /// When the frame that is being dispatched was sent. `None` if no mark has come before it.
    #[inline]
    pub(super) fn current(&self) -> Option<Time> {
        Some(self.current.load(Relaxed)).filter(|micros| *micros > 0).map(Time::from_micros)
    }

    /// Updates the estimate of the offset, and returns the time of the mark by this nest's clock.
    fn translate(&self, mark: TimeMark, now: Time) -> Time {
        let mut offset = lock(&self.offset);
        let before = self.latest_mark.fetch_max(mark.sent_at.as_micros(), Relaxed);
        let drift = mark.sent_at.ahead_of(Time::from_micros(before)).max(0) / DRIFT;
        let estimate = offset.map_or(now, |offset| mark.sent_at.shifted(offset).shifted(drift));
        let own_time = estimate.max(mark.echo).min(now);
        *offset = Some(own_time.ahead_of(mark.sent_at));
        own_time
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::transport::send_times::*;

    const fn at(millis: u64) -> Time {
        Time::from_micros(millis * 1000)
    }

    /// Returns how many milliseconds the frames after this mark seem to have waited.
    fn wait(times: &SendTimes, sent_at: u64, echo: u64, now: u64) -> u128 {
        times.on_mark(TimeMark { sent_at: at(sent_at), echo: at(echo) }, at(now));
        at(now).since(times.current().unwrap()).as_millis()
    }

    #[test]
    fn a_mark_has_a_fixed_layout() {
        let mark = TimeMark { sent_at: Time::from_micros(0x0102), echo: Time::from_micros(3) };
        assert_eq!(mark.encode(), [WIRE, 198, 2, 1, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(TimeMark::decode(&mark.encode()), Some(mark));
        assert_eq!(TimeMark::decode(&mark.encode()[..17]), None);
    }

    #[test]
    fn the_quickest_frame_gives_the_offset() {
        let times = SendTimes::default();
        times.on_hello(at(20_000), at(10_400));
        assert_eq!(wait(&times, 19_000, 0, 11_400), 2000, "it was sent before the hello");
        assert_eq!(wait(&times, 22_000, 0, 12_000), 0);
        assert_eq!(wait(&times, 22_000, 0, 15_000), 3000);
    }

    #[test]
    fn a_slow_clock_of_the_sender_makes_no_frame_seem_late() {
        let times = SendTimes::default();
        for second in 1..10_000 {
            assert_eq!(wait(&times, second * 1999, 0, second * 2000), 0);
        }
    }

    #[test]
    fn an_echo_corrects_the_offset_after_the_senders_clock_has_stood_still() {
        let times = SendTimes::default();
        times.on_hello(at(1000), at(1000));
        assert_eq!(wait(&times, 1000, 0, 4000), 3000);
        assert_eq!(wait(&times, 1020, 4019, 4020), 1);
    }

    #[test]
    fn no_time_of_a_faulty_peer_overflows() {
        let times = SendTimes::default();
        for micros in [u64::MAX, 0, u64::MAX, 1] {
            let time = Time::from_micros(micros);
            times.on_mark(TimeMark { sent_at: time, echo: time }, at(5));
            assert!(times.current().is_none_or(|sent_at| sent_at <= at(5)));
        }
    }
}
