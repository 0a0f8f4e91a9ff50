//! How a nest leaves: it hands its birds over, waits until the other nests have its registry
//! operations, and sends the `Goodbye` message.
//!
//! If no nest takes a bird over in time, this nest ends the bird before it sends `Goodbye`.
//! Otherwise another nest would hatch the bird while it still runs here. The last nest of a flock
//! has nowhere to move its birds, so it only lets them finish their calls.

use std::collections::BTreeSet;

use crate::membership::Swim;
use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::nest::membership::card_gossip::Gossip;
use crate::registry::Vector;
use crate::wire::Frame;
use crate::{Answer, BirdName, EndWhy, NestId, NestState, ReqId};

/// The state of this nest while it is leaving the flock.
///
/// Phase 1 hands the birds over. If [`Timer::Leave`] fires first, phase 2 ends the remaining birds
/// and waits for them. If it fires again, this nest leaves anyway.
#[derive(Debug)]
pub(crate) struct Leave {
    req: ReqId,
    /// Birds that were ended here because they couldn't be handed over in time.
    cut_short: Option<BTreeSet<BirdName>>,
    /// The version vector that all peers must reach before this nest leaves. This is a copy, taken
    /// after this nest's last operation. The live vector would be a moving target, because other
    /// nests keep writing.
    required: Option<Vector>,
}

impl Nest {
    pub(crate) fn on_leave(&mut self, req: ReqId) {
        if self.io.peers().is_leaving {
            return self.io.answer(req, Answer::Leaving);
        }
        self.leave = Some(Box::new(Leave { req, cut_short: None, required: None }));
        self.io.timers.set(Timer::Leave, self.io.now() + self.io.config.leave_for);
        self.io.peers_mut().state = NestState::Leaving;
        self.io.peers_mut().is_leaving = true;
        self.gossip.write_card(&mut self.io, &self.balance);
    }

    /// Finishes leaving the flock if all birds are handed over and all peers have this nest's
    /// registry operations. Also finishes if the deadline has passed.
    pub(crate) fn try_leave(&mut self) {
        let Some(leave) = self.leave.as_ref().filter(|_| !self.io.peers().has_left) else {
            return;
        };
        let (req, late) = (leave.req, self.io.now() >= self.io.timers.get(Timer::Leave));
        let goes = if leave.cut_short.is_some() {
            late || self.birds.instances.is_birdless()
        } else {
            self.may_leave() || (late && self.cut_short())
        };
        if !goes {
            return;
        }
        let mut left_behind: BTreeSet<BirdName> = self
            .birds
            .instances
            .names()
            .chain(self.birds.instances.offers().map(|(name, _)| name))
            .cloned()
            .collect();
        self.io.peers_mut().has_left = true;
        if let Some(leave) = &mut self.leave {
            left_behind.extend(leave.cut_short.take().unwrap_or_default());
        }
        self.birds.reminders.report_lost_reminders(&mut self.io);
        self.gossip.write_card(&mut self.io, &self.balance);
        Gossip::send_news(&mut self.io);
        self.with_swim(Swim::leave);
        let all: Vec<_> = self.io.peers().linked().collect();
        self.io.send_to_all(all, &Frame::Goodbye(()));
        let left_behind = left_behind.into_iter().collect();
        self.io.answer(req, Answer::Left { left_behind });
    }

    /// Ends all birds that are left here, because no nest took them over in time. Returns `true` if
    /// there are no such birds, so that this nest can leave at once.
    fn cut_short(&mut self) -> bool {
        let names: BTreeSet<BirdName> =
            self.birds.instances.birds().map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return true;
        }
        for name in &names {
            self.birds.instances.end(&mut self.io, name, EndWhy::LeftBehind);
        }
        if let Some(leave) = &mut self.leave {
            leave.cut_short = Some(names);
            self.io.timers.set(Timer::Leave, self.io.now() + self.io.config.end_for);
        }
        false
    }

    /// Called when a bird has stopped for its hand-over. Matters only while this nest is leaving.
    pub(crate) fn note_departed(&mut self, name: &BirdName) {
        // If the hand-over phase timed out just after the bird stopped, the bird was added to
        // `cut_short`. Remove it again, because its hand-over can still succeed.
        let leave = self.leave.as_mut();
        if let Some(names) = leave.and_then(|leave| leave.cut_short.as_mut()) {
            names.remove(name);
        }
    }

    fn may_leave(&mut self) -> bool {
        if self.io.view().member(self.io.id()).is_some_and(|m| m.state != NestState::Leaving) {
            return false;
        }
        let others: Vec<NestId> = self.io.view().others().collect();
        if self.io.view().members().iter().any(|m| m.state == NestState::Joining) {
            return false;
        }
        let all_agree = others.iter().all(|id| self.birds.agreement.has_sealed(*id));
        if self.io.view().ring().is_empty() {
            // No nest can take the birds over, so this nest waits until they have finished their
            // calls. It gives their states up only if no other leaver knows of a nest that stays.
            let instances = &self.birds.instances;
            return instances.is_birdless() && (all_agree || instances.is_empty());
        }
        let idle = self.birds.instances.is_empty()
            && self.birds.requests.is_idle()
            && self.birds.reminders.lacking_reminders(self.io.peers()).is_empty();
        if !idle || self.birds.registry.last_dot().seq > self.birds.replication.pushed() {
            return false;
        }
        if !all_agree {
            return false;
        }
        let known = self.birds.registry.vector();
        let Some(leave) = &mut self.leave else { return false };
        if leave
            .required
            .as_ref()
            .is_none_or(|required| required.seq(self.io.id()) < known.seq(self.io.id()))
        {
            leave.required = Some(known.clone());
        }
        let has_all = |id: &NestId| {
            leave
                .required
                .as_ref()
                .is_some_and(|required| self.birds.replication.has_all(*id, required))
        };
        let behind: Vec<NestId> = others.into_iter().filter(|id| !has_all(id)).collect();
        let again = self.io.now() + self.io.config.ask_every;
        if !behind.is_empty() && self.io.timers.get(Timer::Sync) > again {
            // Some peers still lack operations. Poll them more often than usual, because this nest
            // learns only from their replies that they have caught up.
            for id in &behind {
                self.birds.replication.send_digests(&mut self.io, &self.birds.registry, *id);
            }
            self.io.timers.set(Timer::Sync, again);
        }
        behind.is_empty()
    }
}
