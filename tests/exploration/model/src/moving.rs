//! Both sides of a bird's move from its old owner to its new owner (rules 3 and 4 in `rules.rs`).
//!
//! The old owner ends the instance and keeps its identity and state as a `Handover`. It sends the
//! identity and state in a `Depart` message, and drops the `Handover` once the new owner has
//! acknowledged the message.

use crate::rules::Rule;
use crate::state::{Carried, Frame, Handover, Id, Instance, InstancePhase, Name, Offer, View};
use crate::states::Before;
use crate::step::Step;

impl Step<'_> {
    /// Stops a bird that must move, but only once the new owner is ready (rule 4). The bird runs
    /// until then.
    pub(crate) fn depart_when_ready(&mut self, me: Id, name: Name) -> bool {
        let nest = self.nest(me);
        let Some(owner) = self.owner(me, name) else { return false };
        let ready = nest.ready[owner] == nest.view || !self.follows(Rule::AwaitReady);
        if !ready || nest.names[name].snap.is_some() {
            return false;
        }
        self.check_departing(me, owner, name);
        if let Some(bird) = &mut self.here_mut(me, name).bird {
            bird.phase = InstancePhase::Departing;
        }
        true
    }

    /// Removes an instance that has stopped in order to move, and keeps its identity and state
    /// until another nest has taken the bird over.
    pub(crate) fn on_departed(&mut self, me: Id, name: Name) {
        if let Some(bird) = self.here_mut(me, name).bird.take() {
            let carried = self.carried_by(me, name, bird);
            self.here_mut(me, name).snap =
                Some(Handover { life: bird.life, carried, sent_to: None });
        }
        self.round(me);
    }

    /// Sends a moving bird's state to the owner of its name, or drops the state if the bird no
    /// longer exists. Returns `false` if nothing can be done yet.
    pub(crate) fn move_on(&mut self, me: Id, name: Name) -> bool {
        let nest = self.nest(me);
        let Some(snap) = nest.names[name].snap.as_ref().filter(|snap| snap.sent_to.is_none())
        else {
            return false;
        };
        let Some(owner) = self.owner(me, name) else { return false };
        let life = snap.life;
        if !self.is_alive(me, name, life.birth) {
            let memory = self.memory_at(me);
            self.excuse_conflict(memory);
            self.drop_snap(me, name);
            return true;
        }
        // Wait for the owner's `Ready` message. Otherwise the two nests might each regard the other
        // as the owner, and the bird would be sent back. The same view isn't enough, because
        // ownership also depends on the registry.
        if nest.ready[owner] != nest.view && self.follows(Rule::DepartToSealed) {
            return false;
        }
        self.send_depart(me, owner, name);
        if self.follows(Rule::KeepSnaps) {
            if let Some(snap) = &mut self.here_mut(me, name).snap {
                snap.sent_to = Some(owner as u8);
            }
        } else {
            self.drop_snap(me, name);
        }
        true
    }

    fn send_depart(&mut self, me: Id, to: Id, name: Name) {
        if let Some(Handover { life, carried, .. }) = self.here(me, name).snap.clone() {
            self.send(me, to, Frame::Depart { name: name as u8, life, carried });
        }
    }

    /// Resends the unanswered `Depart` messages to a nest, after the link to it has reopened.
    pub(crate) fn resend_departs(&mut self, me: Id, to: Id) {
        for name in 0..self.config.names {
            if self.here(me, name).snap.as_ref().is_some_and(|snap| snap.sent_to == Some(to as u8))
            {
                self.send_depart(me, to, name);
            }
        }
    }

    fn drop_snap(&mut self, me: Id, name: Name) {
        if let Some(snap) = self.here_mut(me, name).snap.take()
            && self.follows(Rule::TellEndedSnaps)
        {
            // The name may have a new owner by now, which may be waiting for this instance. Tell
            // the current owner that the instance has ended.
            self.report_ended(me, name, snap.life, None);
        }
    }

    fn is_my_snap(&self, me: Id, name: Name, life: Instance) -> bool {
        self.here(me, name).snap.as_ref().is_some_and(|snap| snap.life == life)
    }

    /// Drops a moving bird's state, after the receiver has answered that it took the bird over or
    /// that the bird no longer exists.
    pub(crate) fn on_taken(&mut self, me: Id, name: Name, life: Instance) {
        if self.is_my_snap(me, name, life) {
            self.drop_snap(me, name);
        }
    }

    /// Handles a `Refused` message: the peer doesn't regard itself as the owner of the bird's name.
    /// Marks the bird as unsent, so that it is handed over again.
    pub(crate) fn on_refused(&mut self, me: Id, from: Id, name: Name, life: Instance) {
        if !self.is_my_snap(me, name, life) {
            return;
        }
        if let Some(snap) = &mut self.here_mut(me, name).snap
            && snap.sent_to == Some(from as u8)
        {
            snap.sent_to = None;
        }
        let mine = self.nest(me).view;
        if self.follows(Rule::RefusalsUnseal) {
            // Even a nest with the same view may refuse, if its registry differs. Ask it for new
            // `Seal` and `Ready` messages.
            let nest = self.nest_mut(me);
            if std::mem::take(&mut nest.ready[from]) == mine
                && let Some(kept) = &mut nest.seals[from]
            {
                kept.seal.view = View::default();
                self.send_seal(me, from);
            }
        }
    }

    /// Handles a `Depart` message: queues the bird for take-over. Answers at once instead if the
    /// message is a duplicate, the bird no longer exists, or this nest doesn't own its name.
    pub(crate) fn on_depart(
        &mut self,
        me: Id,
        from: Id,
        name: Name,
        life: Instance,
        carried: Carried,
    ) {
        let id = name as u8;
        if self.was_accepted(me, name, from, life.fence) {
            return self.send(me, from, Frame::Hatched { name: id, life });
        }
        let covers = self.nest(me).known >> life.birth & 1 == 1;
        if covers && !self.is_alive(me, name, life.birth) {
            self.unlist(me, name, from);
            self.excuse_conflict(carried.into_all().fold(0, |memory, state| memory | state.memory));
            return self.send(me, from, Frame::Gone { name: id, life });
        }
        if !self.owns(me, name) {
            if !self.follows(Rule::RefusalsEndNoWait) {
                self.unlist(me, name, from);
                if let Some(kept) = &mut self.nest_mut(me).seals[from] {
                    kept.seal.listing[name] = None;
                }
            }
            return self.send(me, from, Frame::Refused { name: id, life });
        }
        let offers = &mut self.here_mut(me, name).offers;
        offers.retain(|offer| usize::from(offer.from) != from);
        let at = offers.partition_point(|offer| usize::from(offer.from) < from);
        offers.insert(at, Offer { from: from as u8, life, carried });
    }

    /// Allows the state updates in `memory` to be lost. This covers a simplification: if a moving
    /// bird loses a conflict, the model drops its state, whereas `flock-proto` keeps it.
    const fn excuse_conflict(&mut self, memory: u8) {
        self.world.excused |= memory;
    }

    /// Whether this nest has already taken over this instance from the nest `from`.
    pub(crate) fn was_accepted(&self, me: Id, name: Name, from: Id, fence: u8) -> bool {
        self.follows(Rule::RememberAccepted)
            && self.here(me, name).accepted & self.life_at(from, fence) != 0
    }

    /// Accepts all pending hand-overs for this name, and merges their states. If no instance runs
    /// here yet, returns the state to hatch from. That state comes from the latest instance of
    /// `winner`, the bird that holds the name.
    pub(crate) fn take_offers(&mut self, me: Id, name: Name, winner: Option<u8>) -> Option<Before> {
        let mut best: Option<Offer> = None;
        let mut others = Vec::new();
        for offer in std::mem::take(&mut self.here_mut(me, name).offers) {
            let (from, life) = (usize::from(offer.from), offer.life);
            self.unlist(me, name, from);
            if Some(life.birth) != winner {
                others.extend(offer.carried.into_all());
                self.send(me, from, Frame::Gone { name: name as u8, life });
                continue;
            }
            self.here_mut(me, name).accepted |= self.life_at(from, life.fence);
            self.send(me, from, Frame::Hatched { name: name as u8, life });
            if best.as_ref().is_none_or(|best| best.life.fence < life.fence) {
                others.extend(
                    best.replace(offer).into_iter().flat_map(|best| best.carried.into_all()),
                );
            } else {
                others.extend(offer.carried.into_all());
            }
        }
        if winner.is_none() {
            // The bird was stopped, so no other instance needs these states.
            others.clear();
        }
        if self.here(me, name).bird.is_some() {
            others.extend(best.into_iter().flat_map(|best| best.carried.into_all()));
            others.into_iter().for_each(|state| self.merge(me, name, state));
            return None;
        }
        let own = self.here(me, name).snap.as_ref();
        let outdone = best.as_ref().is_some_and(|best| {
            let same = |own: &&Handover| own.life.birth == best.life.birth && own.sent_to.is_some();
            own.filter(same).is_some_and(|own| own.life.fence > best.life.fence)
        });
        let Some(best) = best.filter(|_| !outdone) else {
            others.into_iter().for_each(|state| self.merge(me, name, state));
            return None;
        };
        if let Some(own) = self.here_mut(me, name).snap.take() {
            others.extend(own.carried.into_all());
        }
        let mut carried = best.carried;
        carried.others.extend(others);
        Some(Before { carried, fence: Some(best.life.fence) })
    }

    /// Refuses the pending hand-overs for a name that this nest doesn't own. If a sender is gone,
    /// this nest keeps the bird's state, because no other copy may be left.
    pub(crate) fn return_offers(&mut self, me: Id, name: Name) -> bool {
        if self.here(me, name).offers.is_empty() {
            return false;
        }
        let view = self.nest(me).view;
        for Offer { from, life, carried } in std::mem::take(&mut self.here_mut(me, name).offers) {
            let from = usize::from(from);
            let here = self.here(me, name);
            let kept = here.snap.is_none() && here.bird.is_none() && !view.has(from);
            if self.config.has_placement() && view.has(from) && self.nest(from).dead {
                // The sender has crashed, but this nest doesn't know yet. Refusing the bird drops
                // the last copy of its state, so allow that loss.
                carried.clone().into_all().for_each(|state| self.world.excused |= state.memory);
            }
            if view.has(from) || self.follows(Rule::RefuseAll) {
                self.send(me, from, Frame::Refused { name: name as u8, life });
            }
            if kept && self.follows(Rule::KeepOrphans) {
                self.here_mut(me, name).snap = Some(Handover { life, carried, sent_to: None });
            }
        }
        true
    }
}
