//! A transaction: it queues, runs its closure in a round, and tries again until it has an answer.

use super::world::{Call, Phase, Queue, Set, Stage, Transaction};
use super::{Action, Party, Step, Trap};
use crate::space::Next;

/// A transaction goes alone after this many attempts in shared rounds.
const SHARED_ATTEMPTS: u8 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Queue,
    Find(Queue, usize),
    Call(Queue, usize),
    Return(Queue),
}

impl Step<'_> {
    pub(super) fn offer_member(&self, who: usize, next: &mut Next<Action>) {
        next.due.extend(self.next_act(who).map(|act| Action(Party::Member(who, act))));
    }

    pub(super) fn next_act(&self, who: usize) -> Option<Act> {
        let transaction = &self.world.transactions[who];
        if transaction.stage == Stage::Outside {
            return Some(Act::Queue);
        }
        let queue = self.running_in(who)?;
        let uncalled =
            self.scene.plans[who].calls.iter().find(|bird| !transaction.called().has(**bird));
        match uncalled.filter(|_| !self.declines(who)) {
            Some(&bird) if transaction.unknown.has(bird) => {
                (!self.finder_waits(queue, bird)).then_some(Act::Find(queue, bird))
            }
            Some(&bird) => self.has_turn(queue, who, bird).then_some(Act::Call(queue, bird)),
            None => Some(Act::Return(queue)),
        }
    }

    pub(super) fn member_acts(&mut self, who: usize, act: Act) {
        match act {
            Act::Queue => self.queue(who),
            Act::Find(queue, bird) => self.find(queue, who, bird),
            Act::Call(queue, bird) => {
                let call = self.send_call(queue, who, bird);
                match self.world.holds(queue, bird).then(|| self.run_method(bird, call)).flatten() {
                    None => self.leave(who),
                    seen => self.world.transactions[who].seen[bird] = seen,
                }
            }
            Act::Return(queue) => {
                self.world.round(queue).returned.add(who);
                if !self.declines(who) {
                    self.world.round(queue).kept.add(who);
                } else if self.planted(Trap::EarlyDeclines) {
                    self.answer(who);
                }
            }
        }
    }

    /// The queue of the round in which this transaction's closure runs.
    pub(super) fn running_in(&self, who: usize) -> Option<Queue> {
        let Stage::Seated(queue) = self.world.transactions[who].stage else { return None };
        let round = self.world.rounds[&queue];
        (round.phase == Phase::Running && !round.returned.has(who)).then_some(queue)
    }

    fn queue(&mut self, who: usize) {
        let Transaction { wanted, shared_attempts, .. } = self.world.transactions[who];
        let queue = if wanted != Set::NONE && shared_attempts < SHARED_ATTEMPTS {
            Queue::Shared { nest: self.scene.plans[who].nest, wanted }
        } else {
            Queue::Alone(who as u8)
        };
        self.world.transactions[who].stage = Stage::Queued(queue);
        self.ensure_round(queue);
    }

    /// A bird counts as named once it is found.
    pub(super) fn named_by(&self, transactions: Set) -> Set {
        let named =
            |who: usize| self.scene.plans[who].birds() - self.world.transactions[who].unknown;
        transactions.each().fold(Set::NONE, |birds, who| birds | named(who))
    }

    pub(super) fn send_call(&mut self, queue: Queue, member: usize, bird: usize) -> Call {
        let round = self.world.round(queue);
        if self.scene.plans.iter().any(|plan| plan.finds.contains(&bird)) {
            round.last_caller[bird] = member as u8;
        }
        Call { member, kept: round.kept }
    }

    fn finder_waits(&self, queue: Queue, bird: usize) -> bool {
        let is_taken =
            self.world.birds[bird].hold.is_some() && !self.world.rounds[&queue].held.has(bird);
        is_taken && (self.try_waits(bird) || self.planted(Trap::WaitingFinders))
    }

    fn find(&mut self, queue: Queue, who: usize, bird: usize) {
        if !self.world.round(queue).held.has(bird) {
            self.ask_for(queue, bird);
        }
        let round = self.world.rounds[&queue];
        let is_late =
            usize::from(round.last_caller[bird]) > who && !self.planted(Trap::LateFinders);
        if round.held.has(bird) && !is_late {
            self.world.transactions[who].unknown.remove(bird);
        } else {
            self.miss(who, bird);
        }
    }

    pub(super) fn miss(&mut self, who: usize, bird: usize) {
        self.leave(who);
        if !self.planted(Trap::ForgottenMisses) {
            self.world.transactions[who].unknown.remove(bird);
        }
    }

    fn has_turn(&self, queue: Queue, who: usize, bird: usize) -> bool {
        let round = self.world.rounds[&queue];
        let earlier =
            (round.members - round.returned).each().filter(|&member| member < who).collect();
        !self.named_by(earlier).has(bird) || self.planted(Trap::OverlappingMembers)
    }

    fn declines(&self, who: usize) -> bool {
        let buyers = self.scene.scarce.and_then(|bird| self.world.transactions[who].seen[bird]);
        buyers.is_some_and(|members| members != Set::NONE)
    }

    /// A bird's first refusal may be chance. After another, the transaction waits for that bird.
    pub(super) fn on_refused(&mut self, who: usize, birds: Set) {
        self.leave(who);
        let learns = !self.planted(Trap::EndlessTries);
        let transaction = &mut self.world.transactions[who];
        for bird in birds.each() {
            if transaction.refusers.has(bird) && learns {
                transaction.wanted.add(bird);
            }
            transaction.refusers.add(bird);
        }
    }

    pub(super) fn leave(&mut self, who: usize) {
        let transaction = &mut self.world.transactions[who];
        transaction.seen = Default::default();
        if let Stage::Seated(queue) = std::mem::take(&mut transaction.stage) {
            self.world.round(queue).members.remove(who);
        }
    }

    pub(super) fn go_alone(&mut self, who: usize) {
        self.leave(who);
        let unknown = self.world.transactions[who].unknown;
        self.world.transactions[who] = Transaction { unknown, ..Transaction::default() };
    }

    pub(super) fn answer(&mut self, who: usize) {
        self.check_answer(who);
        self.end_transaction(who);
    }

    pub(super) fn end_transaction(&mut self, who: usize) {
        self.leave(who);
        self.world.transactions[who] = Transaction { stage: Stage::Done, ..Transaction::default() };
    }
}
