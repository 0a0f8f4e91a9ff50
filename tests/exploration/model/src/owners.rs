//! Finds the owner of a name when nests differ in which birds they can run.
//!
//! The hash ring gives each name an order of nests. An unused name belongs to the first nest in
//! that order. An existing bird belongs to the first nest that can run it. If no nest can, the bird
//! is assigned like an unused name. The bird's registry record says which nests can run it. So a
//! registry operation can change the owner without a view change.

use crate::register::Ops;
use crate::rules::Rule;
use crate::state::{Birth, Handover, Id, Instance, Lost, Name, Set, View};
use crate::states::Before;
use crate::step::Step;

impl Step<'_> {
    /// The nests that may run a bird.
    pub(crate) fn eligible(&self, birth: Birth) -> Set {
        let start = self.world.register.op(birth);
        self.config.eligible(start.name.into(), start.request.map(usize::from))
    }

    /// Whether all nests can run the same birds. Considers only the nests in the ring, as `me` sees
    /// it.
    pub(crate) fn is_uniform(&self, me: Id) -> bool {
        self.config.is_uniform(self.nest(me).view)
    }

    /// The owner of a name in `view`, according to this nest's registry.
    pub(crate) fn owner_in(&self, me: Id, view: View, name: Name) -> Option<Id> {
        if self.follows(Rule::EligibleOwners)
            && let Some(birth) = self.registration(me, name)
            && let Some(runner) = view.first(name, self.eligible(birth))
        {
            return Some(runner);
        }
        view.ring_owner(name)
    }

    /// Returns the owner to which this nest must report its instance of the bird. `None` if this
    /// nest has no instance or is itself the owner, or if all nests can run the same birds.
    pub(crate) fn destination(&self, me: Id, name: Name) -> Option<u8> {
        let lists = !self.is_uniform(me) && self.here(me, name).has_instance();
        self.owner(me, name).filter(|&owner| lists && owner != me).map(|owner| owner as u8)
    }

    /// The registry operations to send with a forwarded request or a `Claim` message. The receiver
    /// needs them because they may have changed the name's owner.
    pub(crate) fn flushed(&self, me: Id) -> Ops {
        if self.is_uniform(me) { 0 } else { self.world.register.of(self.nest(me).known, me) }
    }

    /// Called when a name's owner may have changed although the view hasn't. Refuses hand-overs if
    /// this nest has lost the name, and reports any local instance to the new owner.
    pub(crate) fn follow_owner(&mut self, me: Id, name: Name) {
        if !self.owns(me, name) && self.follows(Rule::FormerOwnersRefuse) {
            self.return_offers(me, name);
        }
        let (here, owner) = (self.here(me, name), self.destination(me, name));
        if !here.has_instance() || here.listed_to == owner {
            return;
        }
        let former = std::mem::replace(&mut self.here_mut(me, name).listed_to, owner);
        let former = former.filter(|_| self.follows(Rule::ResealFormerOwners));
        let owner = owner.filter(|_| self.follows(Rule::ResealNewOwners));
        for id in former.into_iter().chain(owner) {
            self.outdated.insert(id.into());
        }
    }

    /// Passes the state of an instance that lost a conflict on to the name's new owner. Does
    /// nothing if the owner hasn't changed since the last report.
    pub(crate) fn redirect_lost(&mut self, me: Id, name: Name) {
        let Some(lost @ Lost { left: Some(left), .. }) = self.here(me, name).lost else { return };
        let owner = self.owner(me, name).map(|id| id as u8);
        if owner == lost.reported_to || self.registration(me, name).is_none() {
            return;
        }
        self.here_mut(me, name).lost = Some(Lost { reported_to: owner, ..lost });
        if self.owns(me, name) {
            self.merge(me, name, left);
        } else {
            self.tell_lost_life(me, name);
        }
    }

    /// Stores a bird's state until some nest can run the bird. If the bird was just handed over to
    /// this nest, `offer` holds the state that came with it.
    pub(crate) fn keep_unplaced(
        &mut self,
        me: Id,
        name: Name,
        birth: Birth,
        offer: Option<Before>,
    ) {
        let is_new = offer.is_some();
        let kept = self.here_mut(me, name).snap.take().map(|snap| Before::kept(snap, birth));
        let Before { mut carried, fence } = offer.or(kept).unwrap_or_default();
        if self.follows(Rule::UnplacedKeepLeftovers) {
            carried.others.append(&mut self.here_mut(me, name).leftovers);
        } else {
            self.here_mut(me, name).leftovers.append(&mut carried.others);
        }
        if (fence.is_none() && carried.others.is_empty()) || !self.follows(Rule::KeepUnplaced) {
            return;
        }
        let fence = fence.filter(|_| !is_new || !self.follows(Rule::RefenceUnplaced));
        let life = Instance { birth, fence: fence.unwrap_or_else(|| self.fresh_fence(me)) };
        self.here_mut(me, name).snap = Some(Handover { life, carried, sent_to: None });
    }
}
