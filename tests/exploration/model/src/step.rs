//! A step of the model: a nest gets an input, and reacts.
//!
//! As in `flock-proto`, each input is followed by one *round* of the nest: it updates its view,
//! checks whether it may start and stop its birds, and takes all possible steps for each name and
//! each request. So a nest's reaction to an input is deterministic, and only the order of inputs
//! varies.

use std::rc::Rc;

use crate::config::Config;
use crate::register::{Op, OpKind, Ops};
use crate::rules::{Rule, Rules};
use crate::state::{
    Card, Cut, Frame, Here, Id, Instance, Lives, NAMES, NESTS, Name, Nest, Set, World,
};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: &'static str,
    /// Describes how the invariant was violated.
    pub what: String,
}

/// A step in progress. It holds the model's state while the step changes it.
#[derive(Debug)]
pub(crate) struct Step<'m> {
    pub(crate) config: &'m Config,
    rules: Rules,
    pub(crate) world: World,
    /// The first violation in this step.
    pub(crate) violation: Option<Violation>,
    /// The nests to which a new `Seal` message is sent at the end of the current round.
    pub(crate) outdated: Set,
}

impl<'m> Step<'m> {
    pub(crate) const fn new(config: &'m Config, rules: Rules, world: World) -> Self {
        Self { config, rules, world, violation: None, outdated: Set(0) }
    }

    pub(crate) const fn follows(&self, rule: Rule) -> bool {
        self.rules.has(rule)
    }

    pub(crate) fn fail(&mut self, invariant: &'static str, what: String) {
        self.violation.get_or_insert(Violation { invariant, what });
    }

    pub(crate) fn nest(&self, me: Id) -> &Nest {
        &self.world.nests[me]
    }

    pub(crate) fn nest_mut(&mut self, me: Id) -> &mut Nest {
        Rc::make_mut(&mut self.world.nests[me]).change()
    }

    pub(crate) fn here(&self, me: Id, name: Name) -> &Here {
        &self.world.nests[me].names[name]
    }

    pub(crate) fn here_mut(&mut self, me: Id, name: Name) -> &mut Here {
        &mut self.nest_mut(me).names[name]
    }

    pub(crate) fn owner(&self, me: Id, name: Name) -> Option<Id> {
        self.owner_in(me, self.nest(me).view, name)
    }

    pub(crate) fn owns(&self, me: Id, name: Name) -> bool {
        self.owner(me, name) == Some(me)
    }

    /// Updates a nest's view, then advances its birds and requests as far as possible. Called after
    /// every input.
    pub(crate) fn round(&mut self, me: Id) {
        if !self.world.is_running(me) {
            return;
        }
        self.finish_early_ends(me);
        self.refresh_view(me);
        self.check_quorum(me);
        self.check_settled(me);
        for name in 0..self.config.names {
            while self.consider(me, name) {}
        }
        while (0..self.config.requests.len()).any(|request| self.serve(me, request)) {}
        for id in std::mem::take(&mut self.outdated).iter() {
            self.send_seal(me, id);
        }
        self.finish_responses(me);
    }

    /// Sends a message to another nest. If there is no link, the message is lost. (A real nest may
    /// send it through a third nest.)
    pub(crate) fn send(&mut self, me: Id, to: Id, frame: Frame) {
        if !self.world.is_running(to) || !self.world.is_linked(me, to) {
            return;
        }
        let pair = (me as u8, to as u8);
        let at = self.world.frames.partition_point(|(from, to, _)| (*from, *to) <= pair);
        self.world.frames.insert(at, (pair.0, pair.1, frame));
    }

    /// Returns a new fencing token, greater than every earlier token. During a network partition,
    /// only the tokens on this nest's side count.
    pub(crate) fn fresh_fence(&mut self, me: Id) -> u8 {
        let side = self.config.side(me);
        if self.world.cut == Cut::Now {
            self.world.fences[side] += 1;
        } else {
            let next = self.world.fences[0].max(self.world.fences[1]) + 1;
            self.world.fences = [next; 2];
        }
        assert!(self.world.fences[side] < 16, "a configuration may have at most 15 instances");
        self.world.fences[side]
    }

    /// Returns the bit that represents one instance in a `Lives` set. An instance is identified by
    /// its nest and its fencing token.
    pub(crate) fn life_at(&self, nest: Id, fence: u8) -> Lives {
        let nest = if self.follows(Rule::LivesByNest) { nest } else { 0 };
        1 << (usize::from(fence) * NESTS + nest)
    }

    pub(crate) fn is_alive(&self, me: Id, name: Name, birth: u8) -> bool {
        self.world.register.is_alive(self.nest(me).known, name, birth)
    }

    pub(crate) fn registration(&self, me: Id, name: Name) -> Option<u8> {
        self.world.register.registration(self.nest(me).known, name)
    }

    /// Issues a registry operation on this nest.
    pub(crate) fn issue(
        &mut self,
        me: Id,
        kind: OpKind,
        name: Name,
        birth: Option<u8>,
        covers: Ops,
        request: Option<u8>,
    ) -> u8 {
        let next = self.world.register.len() as u8;
        let birth = birth.unwrap_or(next);
        let mut op = Op { kind, name: name as u8, origin: me as u8, birth, covers, request };
        if !op.writes() {
            // Also remove each bird's original record, even if a newer record has replaced it.
            // Another nest may receive this removal before the replacement, and would otherwise
            // keep the original record.
            self.world.register.each(covers).for_each(|(_, other)| op.covers |= 1 << other.birth);
        }
        let yields = kind == OpKind::Mark && self.follows(Rule::MarksLose);
        let register = Rc::make_mut(&mut self.world.register);
        let op = register.push(op);
        register.yielding |= Ops::from(yields) << op;
        self.learn(me, 1 << op, true);
        op
    }

    /// Applies registry operations to a nest's replica, one at a time. Skips known operations.
    pub(crate) fn learn(&mut self, me: Id, ops: Ops, own: bool) {
        let fresh = ops & !self.nest(me).known;
        if fresh == 0 {
            return;
        }
        let register = self.world.register.clone();
        for (at, op) in register.each(fresh) {
            let name = usize::from(op.name);
            let before = self.registration(me, name);
            self.nest_mut(me).known |= 1 << at;
            if !self.nest(me).view.has(op.origin.into()) {
                self.require_informed_seals(me, Rule::ResealAfterLateOps);
            }
            let after = self.registration(me, name);
            self.on_change(me, name, before, after, op, own);
        }
    }

    /// Reacts to a registry operation that has changed the records of a name.
    fn on_change(
        &mut self,
        me: Id,
        name: Name,
        before: Option<u8>,
        after: Option<u8>,
        op: &Op,
        own: bool,
    ) {
        if let Some(birth) = before
            && !op.writes()
            && let Some(bird) =
                self.here_mut(me, name).bird.as_mut().filter(|bird| bird.life.birth == birth)
        {
            bird.ends_here = true;
        }
        match (before, after) {
            (None, Some(_)) if !own => self.tell_lost_life(me, name),
            (Some(_), None) if !own && op.kind == OpKind::End => self.outlive(me, name),
            _ => {}
        }
    }

    /// Lists the instances that this nest must hand over to the nest `to`, indexed by name. A local
    /// instance, running or stopped, is listed if `to` owns its name.
    pub(crate) fn listing_for(&self, me: Id, to: Id) -> [Option<Instance>; NAMES] {
        let mut listing = [None; NAMES];
        for (name, listed) in listing.iter_mut().enumerate().take(self.config.names) {
            let here = self.here(me, name);
            let owner = if self.is_uniform(me) {
                self.owner(me, name)
            } else {
                here.listed_to.map(Id::from)
            };
            if owner == Some(to) {
                let snap = here.snap.as_ref().map(|snap| snap.life);
                let snap = snap.filter(|_| self.follows(Rule::ListSnaps));
                *listed = here.bird.map(|bird| bird.life).or(snap);
            }
        }
        listing
    }
}

impl World {
    pub(crate) fn is_running(&self, id: Id) -> bool {
        let nest = &self.nests[id];
        !nest.dead && !matches!(nest.cards[id], Card::Unknown | Card::Left)
    }

    pub(crate) const fn is_linked(&self, one: Id, other: Id) -> bool {
        !self.broken[one].has(other)
    }
}
