//! Finds out which members have this nest's registry operations.
//!
//! A user's request is answered once one other member has its operation. Some stops need all
//! members.

use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::io::timers::Timer;
use crate::nest::replication::Replication;
use crate::registry::Registry;
use crate::wire::{Frame, Ops};
use crate::{BirdName, Dot, NestId, NestState, Time, View};

/// How long a stop request waits for all members to acknowledge an operation.
const BARRIER_FOR: std::time::Duration = std::time::Duration::from_secs(1);

/// An operation of this nest that all members must acknowledge.
#[derive(Debug)]
pub(super) struct Barrier {
    seq: u64,
    until: Time,
    name: BirdName,
}

impl Replication {
    /// When the oldest barrier stops waiting.
    pub(crate) fn barrier_deadline(&self) -> Time {
        self.barriers.front().map_or(Time::NEVER, |barrier| barrier.until)
    }

    /// Says whether local users wait for answers.
    pub(crate) const fn want_ack(&mut self, wants: bool) {
        self.wants_ack = wants;
    }

    /// Whether any member could acknowledge an operation.
    pub(crate) fn has_holders(peers: &Peers) -> bool {
        Self::holders(peers).next().is_some()
    }

    /// The sequence number up to which another member has this nest's operations. Without other
    /// members, all operations count.
    #[inline]
    pub(crate) fn acked_by_any(&self, peers: &Peers) -> u64 {
        Self::holders(peers).map(|id| self.acked_by(id)).max().unwrap_or(u64::MAX)
    }

    /// Asks all members to acknowledge this nest's last operation, which concerns `name`.
    pub(crate) fn await_all_acks(
        &mut self,
        now: Time,
        view: &View,
        registry: &Registry,
        name: &BirdName,
    ) {
        if view.others().next().is_some() {
            let (seq, until) = (registry.last_dot().seq, now + BARRIER_FOR);
            self.barriers.push_back(Barrier { seq, until, name: name.clone() });
        }
    }

    /// Removes the barriers that all members have acknowledged or that have timed out, and returns
    /// their names.
    #[inline]
    pub(crate) fn passed_barriers(&mut self, now: Time, view: &View) -> Vec<BirdName> {
        if self.barriers.is_empty() {
            return Vec::new();
        }
        let acked = view.others().map(|id| self.acked_by(id)).min().unwrap_or(u64::MAX);
        let is_passed = |barrier: &mut Barrier| barrier.seq <= acked || barrier.until <= now;
        std::iter::from_fn(|| self.barriers.pop_front_if(is_passed))
            .map(|barrier| barrier.name)
            .collect()
    }

    pub(crate) fn awaits_members(&self, peers: &Peers, op: Dot) -> bool {
        op.origin == peers.id
            && self.barriers.binary_search_by_key(&op.seq, |barrier| barrier.seq).is_ok()
    }

    /// Chooses a member, round-robin, to acknowledge the next batch of registry operations. Returns
    /// `None` if local users have no pending request.
    pub(super) fn next_holder(&mut self, peers: &Peers) -> Option<NestId> {
        if !self.wants_ack {
            return None;
        }
        let holders: Vec<NestId> = Self::holders(peers).collect();
        self.ack_turn += 1;
        holders.get(self.ack_turn % holders.len().max(1)).copied()
    }

    /// The members that may acknowledge this nest's registry operations. Leaving nests don't count,
    /// because their copies will soon be gone.
    fn holders(peers: &Peers) -> impl Iterator<Item = NestId> {
        let others = peers.view.members().iter().filter(|m| m.id != peers.id);
        others.filter(|m| m.state != NestState::Leaving).map(|m| m.id)
    }

    /// Starts the timeout for a member's acknowledgement of this nest's operations. When it
    /// expires, another member is asked.
    pub(super) fn expect_ack(io: &mut Io) {
        io.timers.set(Timer::Ack, io.now() + io.config.retry_every / 2);
    }

    /// Asks one member to acknowledge this nest's operations.
    pub(crate) fn request_ack(&mut self, io: &mut Io, registry: &Registry) {
        let Some(to) = self.next_holder(io.peers()) else { return };
        let delta = registry.delta_of_mine(self.acked_by(to)).or_else(|| {
            // Some operations that the member lacks are missing from the log, so the member must
            // get them by comparing registries. Send an empty delta anyway, to ask for an
            // acknowledgement.
            self.send_digests(io, registry, to);
            registry.delta_of_mine(registry.last_dot().seq)
        });
        if let Some(delta) = delta {
            io.send(to, &Frame::Ops(Ops { delta, ack: true }));
        }
        Self::expect_ack(io);
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::io::testing::bird;
    use crate::nest::replication::acks::*;

    #[test]
    fn a_barrier_passes_with_the_last_acknowledgement_or_after_a_second() {
        let io = Io::with_peers(2, Config::default());
        let mut registry = io.registry();
        registry.add_self_to_vector();
        for (acked, after, passes) in [
            (1, std::time::Duration::ZERO, false),
            (2, std::time::Duration::ZERO, true),
            (0, BARRIER_FOR, true),
        ] {
            let mut replication = Replication::default();
            replication.await_all_acks(io.now(), io.view(), &registry, &bird("a"));
            (1..=acked).for_each(|id| replication.note_acked(NestId(id), 1));
            assert_eq!(
                replication.passed_barriers(io.now() + after, io.view()).len(),
                usize::from(passes),
                "{acked}"
            );
        }
    }
}
