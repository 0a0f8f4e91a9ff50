//! Which runtime has last sent to a nest's router. If only one does, that one reads the replies (see `io_delegation`).

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::base::runtime::threads::Lane;

/// The sender's lane is in the low 16 bits, and a count of its changes in the others. A lost update only delays a
/// delegation, or its end.
#[derive(Debug, Default)]
pub(super) struct LastSender(AtomicU32);

/// A lane's calls come from one sender for as long as this stays equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SendingRuntime(u32);

impl LastSender {
    #[inline]
    pub(super) fn note(&self, lane: Lane) {
        let last = self.0.load(Relaxed);
        let lane = lane.code();
        if last as u16 != lane {
            self.0.store((last | 0xffff).wrapping_add(1) | u32::from(lane), Relaxed);
        }
    }

    pub(super) fn get(&self) -> SendingRuntime {
        SendingRuntime(self.0.load(Relaxed))
    }
}

impl SendingRuntime {
    pub(super) fn always(lane: Lane) -> Self {
        Self(lane.code().into())
    }

    pub(super) const fn lane(self) -> Lane {
        Lane::of_code(self.0 as u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_that_returns_after_another_counts_as_a_change() {
        let last = LastSender::default();
        let after = |lane| {
            last.note(lane);
            last.get()
        };
        let first = after(Lane::Runtime(3));
        assert_eq!(after(Lane::Runtime(3)), first);
        assert_eq!(after(Lane::Worker(3)).lane(), Lane::Worker(3));
        let back = after(Lane::Runtime(3));
        assert!(back != first && back.lane() == first.lane());
    }
}
