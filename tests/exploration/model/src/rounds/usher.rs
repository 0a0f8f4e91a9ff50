//! The task that leads the rounds of one queue. A transaction that goes alone takes the same steps.

use super::world::{Hold, Phase, Queue, Round, Set, Stage};
use super::{Action, Party, Step, Trap};
use crate::space::Next;

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Take(usize),
    Admit,
    Try(usize),
    LookUpKeys,
    FreeUnusedBirds,
    Collect(usize),
    Commit,
}

impl Step<'_> {
    pub(super) fn offer_usher(&self, queue: Queue, next: &mut Next<Action>) {
        let round = self.world.rounds[&queue];
        let action = |act| Action(Party::Usher(queue, act));
        let mut offer = |act| next.due.push(action(act));
        let has_asked_all = round.pending == Set::NONE;
        let pending = round.pending.each();
        match round.phase {
            Phase::Taking if has_asked_all => offer(Act::Admit),
            Phase::Taking => {
                let at_once = if self.planted(Trap::UnorderedWants) { usize::MAX } else { 1 };
                let free =
                    pending.take(at_once).filter(|&bird| self.world.birds[bird].hold.is_none());
                free.map(Act::Take).for_each(offer);
            }
            Phase::Trying if has_asked_all => offer(Act::LookUpKeys),
            Phase::Trying => {
                pending.filter(|&bird| !self.try_waits(bird)).map(Act::Try).for_each(offer)
            }
            Phase::Running if round.returned == round.members => offer(Act::FreeUnusedBirds),
            Phase::Running => {}
            Phase::Collecting if has_asked_all => offer(Act::Commit),
            Phase::Collecting => pending.map(Act::Collect).for_each(offer),
            Phase::Orphaned => next.chance.push(action(Act::Commit)),
        }
    }

    pub(super) fn usher_acts(&mut self, queue: Queue, act: Act) {
        match act {
            Act::Take(bird) | Act::Try(bird) => self.ask_for(queue, bird),
            Act::Admit => self.admit(queue),
            Act::LookUpKeys => self.look_up_keys(queue),
            Act::FreeUnusedBirds => self.free_unused_birds(queue),
            Act::Collect(bird) => self.collect(queue, bird),
            Act::Commit => {
                if self.commit(queue) {
                    self.at(Stage::Seated(queue)).each().for_each(|who| self.answer(who));
                }
                self.end_round(queue);
            }
        }
    }

    pub(super) fn ensure_round(&mut self, queue: Queue) {
        let pending = self.wanted_by(queue);
        self.world.rounds.entry(queue).or_insert(Round { pending, ..Round::default() });
    }

    fn wanted_by(&self, queue: Queue) -> Set {
        match queue {
            Queue::Shared { wanted, .. } => wanted,
            Queue::Alone(who) => self.named_by(Set::of(&[who.into()])),
        }
    }

    /// A try may wait for a round that needs no further bird.
    pub(super) fn try_waits(&self, bird: usize) -> bool {
        let hold = self.world.birds[bird].hold;
        hold.is_some_and(|hold| hold.has_handed_over || self.planted(Trap::QueuingTries))
    }

    pub(super) fn ask_for(&mut self, queue: Queue, bird: usize) {
        self.world.round(queue).pending.remove(bird);
        if self.world.birds[bird].hold.is_none() {
            self.world.birds[bird].hold = Some(Hold { round: Some(queue), ..Hold::default() });
            self.world.round(queue).held.add(bird);
        }
    }

    fn admit(&mut self, queue: Queue) {
        let mut keys = Set::NONE;
        for who in self.at(Stage::Queued(queue)).each() {
            let key = self.scene.plans[who].key;
            if !keys.has(key) || self.planted(Trap::TwinKeys) {
                keys.add(key);
                self.world.transactions[who].stage = Stage::Seated(queue);
                self.world.round(queue).members.add(who);
            }
        }
        let named = self.named_by(self.world.rounds[&queue].members);
        let round = self.world.round(queue);
        round.phase = Phase::Trying;
        round.pending = named - round.held;
    }

    fn look_up_keys(&mut self, queue: Queue) {
        let round = self.world.rounds[&queue];
        for who in round.members.each() {
            let plan = self.scene.plans[who];
            let lacking = self.named_by(Set::of(&[who])) - round.held;
            if lacking != Set::NONE {
                self.on_refused(who, lacking);
            } else if !self.world.holds(queue, plan.home) {
                self.go_alone(who);
            } else if self.world.receipts.has(plan.key) && !self.planted(Trap::NoLookUp) {
                self.answer(who);
            }
        }
        let members = self.world.round(queue).members;
        if members.each().count() > 1 {
            members.each().for_each(|who| self.world.transactions[who].shared_attempts += 1);
        }
        self.keep_only(queue, self.named_by(members));
        self.world.round(queue).phase = Phase::Running;
    }

    fn free_unused_birds(&mut self, queue: Queue) {
        let needed = self.needed(queue);
        if needed == Set::NONE {
            return self.end_round(queue);
        }
        self.keep_only(queue, needed | self.wanted_by(queue));
        let round = self.world.round(queue);
        round.phase = Phase::Collecting;
        round.pending = needed;
    }

    /// The birds on which an answer rests, or with which one is stored.
    fn needed(&self, queue: Queue) -> Set {
        let round = self.world.rounds[&queue];
        let mut needed = Set::NONE;
        for who in round.returned.each() {
            if round.kept.has(who) || !self.planted(Trap::SilentDeclines) {
                needed = needed | self.world.transactions[who].called();
            }
            if !self.planted(Trap::UnwrittenKeys) {
                needed.add(self.scene.plans[who].home);
            }
        }
        needed
    }

    fn collect(&mut self, queue: Queue, bird: usize) {
        if !self.world.holds(queue, bird) {
            return self.end_round(queue);
        }
        let round = self.world.rounds[&queue];
        let Err(culprit) = self.hand_over(bird, round.kept) else {
            return self.world.round(queue).pending.remove(bird);
        };
        match queue {
            Queue::Alone(_) => self.end_transaction(culprit),
            Queue::Shared { .. } => self.go_alone(culprit),
        }
        self.end_round(queue);
    }

    /// Returns whether the store has accepted the group. A bird that is no longer held has fenced it off.
    pub(super) fn commit(&mut self, queue: Queue) -> bool {
        let needed = self.needed(queue);
        if needed
            .each()
            .any(|bird| !self.world.holds(queue, bird) || self.world.birds[bird].is_stale)
        {
            return false;
        }
        needed.each().for_each(|bird| self.world.birds[bird].row = self.world.birds[bird].memory);
        let round = self.world.rounds[&queue];
        for who in round.returned.each() {
            self.note_commit(who, round.kept.has(who));
            let plan = self.scene.plans[who];
            if needed.has(plan.home) {
                self.world.receipts.add(plan.key);
            }
        }
        true
    }

    /// The members without an answer try again.
    pub(super) fn end_round(&mut self, queue: Queue) {
        self.at(Stage::Seated(queue)).each().for_each(|who| self.leave(who));
        self.keep_only(queue, Set::NONE);
        self.world.rounds.remove(&queue);
        if self.at(Stage::Queued(queue)) != Set::NONE {
            self.ensure_round(queue);
        }
    }

    fn keep_only(&mut self, queue: Queue, birds: Set) {
        for bird in (self.world.round(queue).held - birds).each() {
            self.world.round(queue).held.remove(bird);
            if self.world.holds(queue, bird) {
                self.world.hold(bird).round = None;
            }
        }
    }

    pub(super) fn at(&self, stage: Stage) -> Set {
        self.scene.all().each().filter(|&who| self.world.transactions[who].stage == stage).collect()
    }
}
