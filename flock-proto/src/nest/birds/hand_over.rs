//! Hand-over: moves a bird from the nest that runs it to the nest that owns its name.
//!
//! The old nest runs the bird until the new owner is ready. Then the old nest ends the instance,
//! and offers the new owner a `Handover` with the hand-over data: state, crash times and fencing
//! token. The old nest keeps this data until it learns that the bird runs elsewhere or was stopped.
//!
//! ```text
//! old owner                                        new owner
//!     |  Seal, lists the birds that will move          |
//!     |----------------------------------------------->|  waits until all members have sealed
//!     |                                         Ready  |
//!     |<-----------------------------------------------|
//!     |  ends the instance                             |
//!     |  Depart, with the bird's state                 |
//!     |----------------------------------------------->|  hatches the bird
//!     |                                       Hatched  |
//!     |<-----------------------------------------------|
//!     |  forwards waiting and late calls               |
//! ```
//!
//! The instance may go on answering while it ends, because the new owner waits for `Depart` and
//! forwards calls until then. So a slow end needs no message of its own, and works with all
//! versions.
//!
//! - The new owner hatches the bird only when each nest that runs an instance has sent `Depart` or
//!   `Ended`. The instance with the greatest fencing token continues, and merges the others'
//!   states.
//! - A receiver that doesn't own the bird answers `Refused`, and the sender keeps the state.
//! - Nests remember an accepted `Depart` for a minute, so a duplicate gets the same answer.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::nest::agreement::Agreement;
use crate::nest::birds::Birds;
use crate::nest::instances::in_transit::Handover;
use crate::nest::instances::instance::Instance;
use crate::nest::io::Io;
use crate::wire::{CarriedSnapshots, Depart, Frame, InstanceId, InstanceKey, Refused, Snapshot};
use crate::{BirdName, BirdState, Dot, Effect, EndWhy, Event, Fence, Hlc, NestId, Route};

impl Birds {
    /// Whether this nest may hand birds over to nest `owner` now. The owner must have sent `Ready`,
    /// and must not be ahead of this nest in pruning dead nests.
    fn may_offer_to(&self, owner: NestId) -> bool {
        self.agreement.is_ready(owner) && !self.replication.is_ahead(&self.registry, owner)
    }

    /// Begins to move a local bird to the owner of its name, if the owner is ready. Queues the bird
    /// if a limit on moves is reached.
    pub(super) fn depart_when_ready(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let Some(owner) = self.owner_at(io, name, hash) else { return };
        if !self.may_offer_to(owner) && !planted(Bug::EarlyDeparts) {
            return;
        }
        if self.moves.begin(io, name, owner, self.diversions.asked.contains_key(name)) {
            self.suspend(io, name);
        }
    }

    /// Keeps the state of an instance that has stopped for a hand-over. Returns `false` if there
    /// was no such instance.
    pub(crate) fn on_departed(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        crashes: Vec<Duration>,
        state: Option<BirdState>,
    ) -> bool {
        let Some(mut bird) = self.take_bird(io, &name, fence) else { return false };
        let carried = self.merges.carried_by(&self.standby, &name, &mut bird, state);
        let unhatched = bird.is_unhatched();
        let Instance { birth, fence, has_ended_for_good, .. } = bird;
        let handover = Handover {
            crashes,
            unhatched,
            has_ended_for_good,
            ..Handover::new(birth, fence, carried)
        };
        self.instances.suspended.insert(name.clone(), handover);
        if io.peers().leaves_without_successor() {
            // Fail the calls to this bird now instead of letting them time out. The callers may be
            // other birds, which can't finish until they get a reply.
            io.emit(Effect::Route { name: name.clone(), route: Route::Leaving });
        }
        self.dirty.insert(name);
        true
    }

    /// Offers a suspended bird to the owner of its name. If the bird's registry record is gone,
    /// drops the hand-over data instead.
    pub(super) fn move_on(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let Some(owner) = self.owner_at(io, name, hash) else { return };
        let handover = self.instances.suspended.get(name);
        let Some(handover) = handover.filter(|handover| handover.sent_to.is_none()) else { return };
        if !self.registry.is_alive(name, handover.birth) {
            return self.abandon_handover(io, name, owner);
        }
        // Offer the bird only to an owner with the same view. Otherwise the two nests could send
        // the bird back and forth.
        if self.may_offer_to(owner) {
            if self.instances.is_too_much(&io.config, name, owner) {
                self.moves.hold_back(owner, name);
                return;
            }
            self.instances.suspended.offer(&io.config, name, owner);
            self.send_depart(io, name, owner);
        }
    }

    /// Offers birds that were held back because too many bytes of state were in transit. Stops when
    /// the limit is reached again.
    pub(super) fn send_held_back(&mut self, io: &mut Io) {
        for owner in self.moves.held_back_owners() {
            while let Some(name) = self
                .moves
                .first_held_back(owner)
                .filter(|name| !self.instances.is_too_much(&io.config, name, owner))
            {
                self.moves.release_held_back(owner);
                self.move_on(io, &name, name.hash64());
            }
        }
    }

    fn send_depart(&mut self, io: &mut Io, name: &BirdName, to: NestId) {
        let Some(handover) = self.instances.suspended.get(name) else { return };
        let mut depart = handover.depart(name);
        if planted(Bug::ForgottenCrashes) {
            depart.crashes.clear();
        }
        self.reminders.push(io, &self.registry, &mut self.replication);
        io.send(to, &Frame::Depart(depart));
    }

    /// Repeats all offers of birds that nest `to` hasn't answered, because they may have been lost.
    pub(crate) fn resend_departs(&mut self, io: &mut Io, to: NestId) {
        for name in self.instances.sent_to(to) {
            self.send_depart(io, &name, to);
        }
    }

    /// Withdraws the hand-over offers to a nest that is gone, so that the birds can move elsewhere
    /// or hatch here.
    pub(super) fn withdraw_offers_to(&mut self, id: NestId) {
        for name in self.instances.sent_to(id) {
            self.instances.suspended.take_back(&name);
            self.dirty.insert(name);
        }
    }

    /// Drops a bird's hand-over data, because the bird continues elsewhere or won't hatch again.
    fn drop_handover(&mut self, io: &mut Io, name: &BirdName, to: NestId, left: Vec<Snapshot>) {
        let Some(handover) = self.instances.suspended.remove(name) else { return };
        self.moves.finish(name);

        io.emit(Effect::Route { name: name.clone(), route: Route::To(to) });
        self.standby.stop_keeping(io, &self.instances, name);
        // Report that the instance has ended, because the name's current owner may still be waiting
        // for that.
        self.report_ended(io, handover.key(name), left, !handover.unhatched);
        self.dirty.insert(name.clone());
    }

    pub(super) fn on_taken_over(&mut self, io: &mut Io, from: NestId, instance: InstanceKey) {
        if !self.instances.is_my_handover(&instance) {
            return;
        }
        self.copies.keep_for(io.now(), &io.config, &self.instances, &instance.name, from);
        let is_copy = self
            .instances
            .suspended
            .get(&instance.name)
            .is_some_and(|handover| handover.carried.copy);
        if let Some(to) = io.view().member(from).filter(|_| !is_copy).map(|m| m.name.clone()) {
            io.report(Event::Moved { bird: instance.name.clone(), to });
        }
        self.moves.count_done(io, &instance.name);
        self.fences.forget_lost_fence(&instance.name);
        self.drop_handover(io, &instance.name, from, Vec::new());
        // If an instance lost a conflict here, its state wasn't reported while the winner was here
        // too. Report it now. The winner may have taken that state along, but its new nest must
        // still learn that this nest keeps resending the state.
        self.report_lost_instance(io, &instance.name);
    }

    /// Cancels a hand-over that nest `from` has declined because the bird was stopped or lost a
    /// name conflict.
    pub(super) fn on_gone(&mut self, io: &mut Io, from: NestId, instance: InstanceKey) {
        if self.instances.is_my_handover(&instance) {
            self.abandon_handover(io, &instance.name, from);
        }
    }

    /// Drops the hand-over data of a bird that won't hatch again. If the bird lost a name conflict,
    /// its state is merged into the winner.
    fn abandon_handover(&mut self, io: &mut Io, name: &BirdName, to: NestId) {
        let Some(handover) = self.instances.suspended.get(name) else { return };
        let instance = handover.key(name);
        let has_lost_conflict = !handover.has_ended_for_good
            && !handover.carried.copy
            && !self.registry.is_alive(name, handover.birth)
            && self.registry.registration(name).is_some();
        let carried = has_lost_conflict.then(|| handover.carried.clone());
        let left: Vec<_> = carried.into_iter().flat_map(CarriedSnapshots::into_all).collect();
        self.drop_handover(io, name, to, left.clone());
        if !left.is_empty() {
            self.merge_if_owner(io, name, &left);
            self.fences.note_lost(io, &self.registry, &self.replication, instance, left);
        } else if has_lost_conflict {
            self.fences.note_lost_fence(io.now(), &io.config, instance);
        }
    }

    pub(super) fn on_refused(
        &mut self,
        io: &mut Io,
        from: NestId,
        Refused { instance, view }: Refused,
    ) {
        if !self.instances.is_my_handover(&instance) {
            return;
        }
        if self
            .instances
            .suspended
            .get(&instance.name)
            .is_some_and(|handover| handover.is_sent_to(from))
        {
            self.instances.suspended.take_back(&instance.name);
            self.dirty.insert(instance.name);
        }
        self.void_seal(io, from, view);
    }

    pub(super) fn on_depart(&mut self, io: &mut Io, from: NestId, depart: Depart) {
        let instance = &depart.instance;
        let is_alive = self.registry.is_alive(&instance.name, instance.birth);
        // An offer that waits here may still be accepted, so its repeat must not be refused.
        let is_waiting =
            self.instances.offers.get(&instance.name).is_some_and(|by| by.contains_key(&from));
        if self.instances.was_accepted(&instance.name, from, instance.fence) {
            io.send(from, &Frame::Hatched(depart.instance));
        } else if !self.replication.is_known(&self.registry, &instance.name, instance.birth, from)
            && self.registry.covers(instance.birth)
        {
            // This nest can't tell whether the bird was stopped. The nest that started the bird is
            // dead, and this nest has pruned it from the version vector. The sender hasn't yet. A
            // new `Seal` message makes the sender prune the dead nest too, and then retry the
            // hand-over.
            self.send_seal(io, from);
        } else if self.registry.vector().covers(instance.birth) && !is_alive {
            self.unlist(io, &depart.instance.name, from);
            io.send(from, &Frame::Gone(depart.instance));
        } else if is_waiting || self.owns_name(io, &instance.name) {
            let (name, offer) = Handover::offered(depart);
            self.dirty.insert(name.clone());
            self.instances.offers.get_or_insert_with(&name, NestMap::new).insert(from, offer);
        } else {
            Self::refuse(io, from, depart.instance);
        }
    }

    fn refuse(io: &mut Io, from: NestId, instance: InstanceKey) {
        let view = io.view().fingerprint();
        io.send(from, &Frame::Refused(Refused { instance, view }));
    }

    /// Answers all hand-over offers for this name. `winner` identifies the bird that keeps the
    /// name.
    ///
    /// Returns the hand-over data of the winner's latest instance. All other offered states are
    /// merged into the winner, including those of birds that lost a name conflict.
    ///
    /// Also returns the senders that keep their offered state as a backup. Such a backup is kept
    /// until the bird's next checkpoint is replicated.
    pub(super) fn take_offers(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        winner: Option<Dot>,
    ) -> (Option<Handover>, BTreeSet<NestId>) {
        let Some(offers) = self.instances.offers.remove(name) else {
            return (None, BTreeSet::new());
        };
        let mut offers: Vec<(NestId, Handover)> = offers.into_iter().collect();
        let (me, wins) = (io.id(), |offer: &Handover| Some(offer.birth) == winner);
        offers.sort_by_key(|(_, offer)| (wins(offer), offer.rank()));
        for (from, offer) in offers.iter().filter(|(from, _)| *from != me) {
            self.unlist(io, name, *from);
            if !wins(offer) {
                io.send(*from, &Frame::Gone(offer.key(name)));
                continue;
            }
            self.instances.note_accepted(io.now(), name, InstanceId(*from, offer.fence));
            // Fencing tokens are timestamps. Move this nest's clock past the token of the offered
            // bird, so that the next token is greater.
            io.observe(Hlc(offer.fence.0));
            io.send(*from, &Frame::Hatched(offer.key(name)));
        }
        // The new fencing token must be greater than those of all offered instances. This includes
        // instances whose records lost a conflict, because they wrote to the same database.
        if let Some(last) = offers.iter().map(|(_, offer)| offer.fence).max() {
            self.fences.note_highest_fence(io, name, last);
        }
        let winners = || offers.iter().filter(|(_, offer)| wins(offer));
        let backup_holders = winners().filter(|(from, offer)| offer.carried.standby && *from != me);
        let backup_holders = backup_holders.map(|(from, _)| *from).collect();
        // After a partition, the bird counts as unhatched only if it is unhatched on both sides.
        let unhatched = winners().all(|(_, offer)| offer.unhatched);
        let latest = offers.pop_if(|(_, offer)| wins(offer));
        let mut latest = latest.map(|(_, offer)| Handover { unhatched, ..offer });
        if let Some(Handover { carried, .. }) = &mut latest {
            let earlier = offers.iter_mut().rev().filter(|(_, offer)| wins(offer));
            let mut states = earlier.map(|(_, offer)| &mut offer.carried.snapshot);
            if let Some(state) =
                states.find(|state| state.as_ref().is_some_and(|state| carried.yields_to(state)))
            {
                std::mem::swap(&mut carried.snapshot, state);
            }
        }
        if winner.is_some() {
            let others = offers.into_iter().flat_map(|(_, offer)| offer.carried.into_all());
            others.for_each(|state| {
                self.merges.merge(io, &mut self.instances, &mut self.standby, name, state)
            });
        }
        (latest, backup_holders)
    }

    /// Merges the states of all offered instances into the instance that runs here.
    pub(super) fn merge_offers(&mut self, io: &mut Io, name: &BirdName, birth: Dot) {
        if !self.instances.offers.contains_key(name) {
            return;
        }
        let (latest, backup_holders) = self.take_offers(io, name, Some(birth));
        self.fences.raise(io, &mut self.instances, name, Fence(0));
        if let Some(Handover { carried, unhatched, .. }) = latest {
            if !unhatched {
                self.outdate_own_first_hatch(io, name);
            }
            // Report a merge only if two instances ran at the same time. That isn't the case if the
            // offer carries a checkpoint (`copy`): checkpoints are offered only after their
            // instance is gone.
            let gave_way = !carried.copy;
            carried.into_all().for_each(|state| {
                self.merges.merge(io, &mut self.instances, &mut self.standby, name, state)
            });
            if gave_way {
                // Report this only after the states were merged, so that a listener finds them in
                // the bird.
                io.report(Event::Merged(name.clone()));
            }
        }
        self.standby.note_backup_holders(io, &self.instances, name, backup_holders);
    }

    /// Ends all local birds, because no nest has taken them over in time. Returns their names.
    pub(crate) fn end_all(&mut self, io: &mut Io) -> BTreeSet<BirdName> {
        let names: BTreeSet<_> = self.instances.birds().map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.instances.end(io, name, EndWhy::LeftBehind));
        names
    }

    /// Refuses all offers, before this nest joins again. It keeps their states, because a sender may
    /// be gone by then, as one that is leaving soon is.
    pub(super) fn refuse_all_offers(&mut self, io: &mut Io) {
        for name in self.instances.offers.keys().cloned().collect::<Vec<_>>() {
            for (from, offer) in self.instances.offers.remove(&name).into_iter().flatten() {
                Self::refuse(io, from, offer.key(&name));
                self.keep_offer(io, &name, offer);
            }
        }
    }

    pub(super) fn refuse_foreign_offers(&mut self, io: &mut Io) {
        let names = self.instances.offers.keys().filter(|name| !self.owns_name(io, name));
        for name in names.cloned().collect::<Vec<_>>() {
            self.refuse_offers(io, &name);
        }
    }

    /// Refuses the offers of one bird, except those of members that have yet to confirm the view.
    /// Such a member may be dead, and the name's new owner has to wait for it anyway.
    fn refuse_offers(&mut self, io: &mut Io, name: &BirdName) {
        for (from, offer) in self.instances.offers.remove(name).into_iter().flatten() {
            let must_seal = Agreement::sealing(io.peers()).any(|id| id == from);
            if must_seal && !self.agreement.has_sealed(from) {
                self.instances.offers.get_or_insert_with(name, NestMap::new).insert(from, offer);
            } else {
                self.refuse_offer(io, name, from, offer);
            }
        }
    }

    /// Refuses an offer that has waited here.
    ///
    /// If its sender isn't in the view, the sender may be dead, and the offer may hold the
    /// only copy of the bird's state. This nest then keeps the state and offers it to the name's
    /// owner. The refusal is still sent, in case the sender is alive.
    fn refuse_offer(&mut self, io: &mut Io, name: &BirdName, from: NestId, offer: Handover) {
        Self::refuse(io, from, offer.key(name));
        if io.view().member(from).is_none() {
            self.keep_offer(io, name, offer);
        }
    }

    /// Keeps the states of an offer, together with those of the bird that this nest has already.
    pub(super) fn keep_offer(&mut self, io: &mut Io, name: &BirdName, mut offer: Handover) {
        if self.instances.is_here(name) && !self.registry.is_alive(name, offer.birth) {
            return;
        }
        if self.instances.bird(name).is_some() {
            self.fences.raise(io, &mut self.instances, name, offer.fence);
            return offer.carried.into_all().for_each(|state| {
                self.merges.merge(io, &mut self.instances, &mut self.standby, name, state)
            });
        }
        if let Some(mut other) = self.instances.suspended.remove(name) {
            let rank =
                |handover: &Handover| (self.is_winner(name, handover.birth), handover.rank());
            if rank(&other) > rank(&offer) {
                std::mem::swap(&mut offer, &mut other);
            }
            // With an old token, the owner could mistake the hand-over for a duplicate.
            offer.fence = self.fences.issue(io, name, offer.fence.max(other.fence));
            if !other.has_ended_for_good {
                offer.absorb(other);
            }
            offer.carried.drop_included();
            self.dirty.insert(name.clone());
        }
        self.instances.suspended.insert(name.clone(), offer);
    }

    /// Handles a name whose owner may have changed although the view hasn't. For example, a running
    /// bird may lose a name conflict to a bird with another species or other labels.
    pub(super) fn follow_owner(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let owner = self.owner_at(io, name, hash).filter(|&owner| owner != io.id());
        if owner.is_some() {
            self.refuse_offers(io, name);
        }

        if !self.instances.is_here(name) {
            return;
        }
        for former in self.instances.unlist_except(name, owner) {
            self.agreement.outgoing.outdate(former);
        }
        if let Some(owner) = owner
            && self.instances.away.entry(owner).or_default().insert(name.clone())
        {
            self.agreement.outgoing.add_bird(owner, name);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::agreement::seals::Received;
    use crate::nest::birds::hand_over::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::wire::{Ready, Seal};
    use crate::{Config, SpeciesId};

    #[test]
    fn the_token_of_a_loser_that_was_moving_without_a_state_is_reported_again() {
        let mut io = Io::with_peers(1, Config::default());
        let (mut birds, name) = (Birds::new(io.registry(), Requests::new(1)), bird("a"));
        birds.registry.start(&name, SpeciesId(1), b"", 1, Hlc(1));
        let loser =
            Handover::new(Dot { origin: NestId(1), seq: 1 }, Fence(7), CarriedSnapshots::default());
        let key = loser.key(&name);
        birds.instances.suspended.insert(name.clone(), loser);
        birds.abandon_handover(&mut io, &name, NestId(2));
        assert_eq!(birds.fences.lost_instance(&name).map(|lost| &lost.instance), Some(&key));
    }

    #[test]
    fn an_offer_goes_back_only_to_a_sender_that_confirms_the_new_view() {
        for is_alive in [false, true] {
            let mut io = Io::with_peers(2, Config::default());
            let mut birds = Birds::new(io.registry(), Requests::new(1));
            let owner = NestId(1);
            let sender = NestId(2);
            let mut names = (0..).map(|number| bird(&format!("bird-{number}")));
            let name = names.find(|name| io.view().owner(name.hash64()) == Some(owner));
            let name = name.expect("a name");
            birds.registry.start(&name, SpeciesId(1), b"", 1, Hlc(1));
            let offer =
                Handover::new(birds.registry.last_dot(), Fence(7), CarriedSnapshots::default());
            let repeat = offer.depart(&name);
            birds.instances.offers.get_or_insert_with(&name, NestMap::new).insert(sender, offer);
            let refuses =
                |io: &mut Io| io.sent().iter().any(|sent| matches!(sent.1, Frame::Refused(_)));

            let view = io.view().clone();
            birds.enter_ring(&mut io, &view);
            birds.on_depart(&mut io, sender, repeat);
            assert!(!refuses(&mut io), "the sender may be dead");

            if is_alive {
                confirm(&mut birds, &mut io, sender);
                assert!(refuses(&mut io));
            } else {
                io.see(1);
                birds.enter_ring(&mut io, &view);
            }
            assert!(birds.instances.offers.is_empty());
            assert_eq!(
                birds.instances.away.get(&owner).is_none_or(|names| names.is_empty()),
                is_alive
            );
        }
    }

    #[test]
    fn a_refusal_by_a_nest_that_knows_the_same_is_not_retried_at_once() {
        for knows_the_same in [false, true] {
            let mut io = Io::with_peers(1, Config::default());
            let mut birds = Birds::new(io.registry(), Requests::new(1));
            let owner = NestId(1);
            let view = io.view().fingerprint();
            confirm(&mut birds, &mut io, owner);
            birds.on_ready(&io, owner, Ready { view, seal: 1 });
            if !knows_the_same {
                birds.registry.add_self_to_vector();
            }
            birds.void_seal(&mut io, owner, view);
            assert_eq!(has_sent_seal(&mut io), !knows_the_same);
            birds.ask_missing_seals(&mut io);
            assert!(has_sent_seal(&mut io));
        }
    }

    fn has_sent_seal(io: &mut Io) -> bool {
        io.sent().iter().any(|(_, frame)| matches!(frame, Frame::Seal(_)))
    }

    fn confirm(birds: &mut Birds, io: &mut Io, from: NestId) {
        let seal = Seal {
            view: io.view().fingerprint(),
            seq: 1,
            wanted: false,
            known: birds.registry.vector_digest(),
            vector: None,
            listing: Vec::new(),
            parts: 0,
            received: 0,
        };
        match birds.receive_seal(io, from, seal) {
            Received::Current(confirmation) => birds.on_confirmation(io, from, confirmation),
            other => panic!("{other:?}"),
        }
    }
}
