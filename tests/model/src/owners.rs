//! Finds the owner of a name if nests differ in the birds that they can run.
//!
//! A free name belongs to its ring owner. An existing bird belongs to the first nest that is
//! eligible according to its winning record, or to the ring owner if no nest is. So registry
//! operations can change the owner within a view.

use crate::register::Ops;
use crate::rules::Rule;
use crate::state::{Birth, Id, Life, Lost, Name, Set, Snap, View};
use crate::states::Before;
use crate::step::Step;

impl Step<'_> {
    /// The nests that may run a bird.
    pub(crate) fn eligible(&self, birth: Birth) -> Set {
        let start = self.world.register.op(birth);
        self.config.eligible(start.name.into(), start.request.map(usize::from))
    }

    /// Whether all nests in this nest's ring can run the same birds.
    pub(crate) fn is_uniform(&self, me: Id) -> bool {
        self.config.is_uniform(self.nest(me).view)
    }

    /// The owner of a name in `view`, according to this nest's registry.
    pub(crate) fn owner_in(&self, me: Id, view: View, name: Name) -> Option<Id> {
        if self.config.profiles
            && self.follows(Rule::EligibleOwners)
            && let Some(birth) = self.winner_birth(me, name)
            && let Some(runner) = view.first(name, self.eligible(birth))
        {
            return Some(runner);
        }
        view.ring_owner(name)
    }

    /// The nest to which this nest must list its instance in a view whose nests differ.
    pub(crate) fn destination(&self, me: Id, name: Name) -> Option<u8> {
        let lists = !self.is_uniform(me) && self.here(me, name).has_instance();
        self.owner(me, name).filter(|&owner| lists && owner != me).map(|owner| owner as u8)
    }

    /// The operations that precede a forwarded request or a claim, because they may have changed
    /// the name's owner.
    pub(crate) fn flushed(&self, me: Id) -> Ops {
        if self.is_uniform(me) { 0 } else { self.world.register.of(self.nest(me).known, me) }
    }

    /// Handles a name whose owner may have changed within a view.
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

    /// Passes the state of an instance that lost a conflict to the name's owner, if the owner has
    /// changed since the last report.
    pub(crate) fn redirect_lost(&mut self, me: Id, name: Name) {
        let Some(lost @ Lost { left: Some(left), .. }) = self.here(me, name).lost else { return };
        let owner = self.owner(me, name).map(|id| id as u8);
        if owner == lost.reported_to || self.winner_birth(me, name).is_none() {
            return;
        }
        self.here_mut(me, name).lost = Some(Lost { reported_to: owner, ..lost });
        if self.owns(me, name) {
            self.merge(me, name, left);
        } else {
            self.tell_lost_life(me, name);
        }
    }

    /// Keeps the state of a bird that no nest can run, for the next owner. `offer` is the state
    /// that this nest has just taken over.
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
        let life = Life { birth, fence: fence.unwrap_or_else(|| self.fresh_fence(me)) };
        self.here_mut(me, name).snap = Some(Snap { life, carried, sent_to: None });
    }
}
