//! Makes a nest with a quorum policy distrust its view after its process has paused.
//!
//! While a nest is frozen, the others may declare it dead and take over its names. So a pause voids
//! all seals, and the nest hatches, starts and stops nothing until its view is confirmed again.
//!
//! Seals that were sent before or during the pause may still wait in the links. To tell them apart,
//! each seal names the last seal that its sender has received from this nest.

use std::time::Duration;

use crate::nest::agreement::Agreement;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::wire::Seal;
use crate::{NestState, Policy};

/// A timer that is later than this shows a pause. Timers are about a second apart, so no pause goes
/// unnoticed that is long enough for a nest to be declared dead.
const LATE: Duration = Duration::from_secs(1);

/// A pause of this process, after which no quorum has confirmed the view yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    /// The number of the last seal that this nest had sent by then.
    last_seal: u64,
}

impl Pause {
    /// Whether the sender wrote this seal after the pause.
    pub(super) const fn precedes(self, seal: &Seal) -> bool {
        seal.received > self.last_seal
    }
}

impl Agreement {
    /// Voids all seals if the process has paused. Call this before each input. The overdue timer
    /// asks the members for new seals when it fires.
    #[inline]
    pub(crate) fn check_pause(&mut self, io: &Io) {
        if io.config.policy != Policy::Available
            && io.now().since(io.timers.get(Timer::Redial)) > LATE
            && io.state() != NestState::Joining
        {
            self.pause = Some(Pause { last_seal: self.outgoing.last_seq() });
            self.discard_seals();
        }
    }

    /// Ends the distrust if all members have confirmed the view. Call this only with a quorum.
    pub(crate) fn end_pause_if_confirmed(&mut self) {
        if self.pause.is_some() && self.is_complete() {
            self.pause = None;
        }
    }

    /// Whether the process has paused, and no quorum has confirmed its view since.
    pub(crate) const fn has_paused(&self) -> bool {
        self.pause.is_some()
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::agreement::pause::*;
    use crate::nest::replication::Replication;
    use crate::{Config, NestId};

    #[test]
    fn after_a_pause_only_a_seal_counts_that_was_written_since() {
        for (policy, received, counts) in [
            (Policy::Majority, 7, false),
            (Policy::Majority, 8, true),
            (Policy::Available, 7, true),
        ] {
            let mut io = Io::with_peers(1, Config { policy, ..Config::default() });
            let (mut agreement, registry) = (Agreement::default(), io.registry());
            (0..7).for_each(|_| drop(agreement.take_draft(io.id())));
            io.timers.set(Timer::Redial, io.now());
            io.pass(LATE * 2);
            agreement.check_pause(&io);
            let seal = Seal {
                view: io.view().fingerprint(),
                seq: 1,
                wanted: false,
                known: registry.vector_digest(),
                vector: None,
                listing: Vec::new(),
                parts: 0,
                received,
            };
            agreement.receive_seal(&io, &registry, &mut Replication::default(), NestId(1), seal);
            assert_eq!(agreement.has_sealed(NestId(1)), counts, "{policy:?} {received}");
        }
    }
}
