//! The policy `Majority`: during a partition, only the side with more than half of all nests runs
//! birds.
//!
//! The model has no clock, only an order of steps. A nest without a quorum stops its birds *at some
//! later step*. A nest with a quorum takes over the birds of unreachable nests *only after* these
//! nests have stopped them, have crashed, or are frozen. Real nests use time-outs that guarantee
//! this order.

use crate::config::Policy;
use crate::rules::Rule;
use crate::state::{Card, Id, NAMES, NESTS, Name, Set, View};
use crate::step::Step;

impl Step<'_> {
    /// Whether this nest has a quorum. Of all nests last known to be `Up`, more than half must be
    /// in its view. Always true for a joining nest, and with `Policy::Available`.
    pub(crate) fn sees_majority(&self, me: Id) -> bool {
        let nest = self.nest(me);
        let known = nest.cards.iter().filter(|card| **card == Card::Up).count();
        let present = nest.view.ups().iter().count();
        self.config.policy == Policy::Available || present * 2 > known || !self.seals(me)
    }

    /// Whether this nest must not hatch birds or execute requests, because it has no quorum.
    pub(crate) fn must_stay_idle(&self, me: Id) -> bool {
        self.follows(Rule::MinorityIdle) && !self.sees_majority(me)
    }

    /// Records nests that dropped out of the view because they crashed or became unreachable. Nests
    /// that left gracefully are skipped.
    pub(crate) fn record_missing(&mut self, me: Id, before: View, gone: Set) {
        if self.config.policy == Policy::Available || !self.follows(Rule::MajorityWaits) {
            return;
        }
        for id in gone.iter().filter(|&id| id != me) {
            let nest = self.nest_mut(me);
            if nest.cards[id] == Card::Left {
                continue;
            }
            nest.missing.insert(id);
            for name in (0..NAMES).filter(|&name| before.ring_owner(name) == Some(id)) {
                nest.awaited |= 1 << name;
            }
            nest.last_seen[id] = before;
            let listed = nest.names.iter().any(|here| here.listed[id].is_some());
            if listed || nest.has_gains() || !nest.newcomers.is_empty() {
                nest.awaited = u8::MAX;
            }
        }
    }

    /// Whether the bird may still run on an unreachable nest. That nest owned the name, or may have
    /// had to hand the bird over to the nest that did.
    pub(crate) fn may_run_on_missing(&self, me: Id, name: Name) -> bool {
        let nest = self.nest(me);
        let may_run = |id: Id| match self.owner_in(me, nest.last_seen[id], name) {
            Some(owner) if owner == id => self.follows(Rule::AwaitMissingRunners),
            Some(owner) => owner != me && self.follows(Rule::AwaitInheritedNames),
            None => false,
        };
        nest.awaited >> name & 1 == 1 || nest.missing.iter().any(may_run)
    }

    /// Adds the nests that a peer reported as unreachable. They may still run birds, so this nest
    /// must wait for them too, even if it has never met them.
    pub(crate) fn add_missing(&mut self, me: Id, missing: Set) {
        let missing = Set(missing.0 & !self.nest(me).view.members().0);
        let known = self.nest(me).missing.0;
        if missing.0 & !known != 0 && self.follows(Rule::TellMissing) {
            let nest = self.nest_mut(me);
            nest.missing.0 |= missing.0;
            nest.awaited = u8::MAX;
        }
    }

    /// Stops waiting for unreachable nests that are back in the view, and lets this nest run birds
    /// again if it has regained its quorum.
    pub(crate) fn check_quorum(&mut self, me: Id) {
        let nest = self.nest(me);
        let (view, missing) = (nest.view, nest.missing);
        let seen: Set = missing.iter().filter(|&id| view.has(id)).collect();
        if !seen.is_empty() {
            self.cease_waiting(me, seen);
        }
        if self.nest(me).stopped && self.sees_majority(me) {
            self.nest_mut(me).stopped = false;
        }
    }

    fn cease_waiting(&mut self, me: Id, over: Set) {
        let nest = self.nest_mut(me);
        nest.missing.0 &= !over.0;
        if nest.missing.is_empty() {
            nest.awaited = 0;
            nest.last_seen = Default::default();
        }
    }

    /// Whether this nest has lost its quorum and has yet to stop its birds.
    pub(crate) fn may_stop(&self, me: Id) -> bool {
        !self.nest(me).stopped && !self.sees_majority(me) && self.follows(Rule::MinorityStops)
    }

    /// Stops all birds of this nest until it has a quorum again.
    pub(crate) fn stop(&mut self, me: Id) {
        let all = u8::MAX >> (8 - self.config.names);
        let anew = self.follows(Rule::SettleAnew);
        let nest = self.nest_mut(me);
        nest.stopped = true;
        nest.gained |= if anew { all } else { 0 };
        self.round(me);
    }

    /// Whether this nest waits for unreachable nests, and all of them have had enough time to stop
    /// their birds.
    pub(crate) fn may_cease_waiting(&self, me: Id) -> bool {
        let missing = self.nest(me).missing;
        let lives = |id: Id| self.nest(id).names.iter().any(|here| here.bird.is_some());
        let over = |id: Id| {
            let nest = self.nest(id);
            let waits = nest.stopped || !self.follows(Rule::MinorityStops);
            !self.world.is_running(id)
                || self.is_frozen(id)
                || (waits && !lives(id))
                || !self.follows(Rule::MinorityStops)
        };
        !missing.is_empty() && missing.iter().all(over)
    }

    pub(crate) fn stop_waiting(&mut self, me: Id) {
        self.cease_waiting(me, Set(u8::MAX >> (8 - NESTS)));
        self.round(me);
    }

    /// Whether a frozen nest still has an instance of this bird. Other nests may have taken the
    /// bird over meanwhile.
    pub(crate) fn may_live_on_frozen(&self, name: Name) -> bool {
        self.config.frozen
            && (0..NESTS)
                .any(|id| self.config.side(id) == 1 && self.nest(id).names[name].bird.is_some())
    }
}
