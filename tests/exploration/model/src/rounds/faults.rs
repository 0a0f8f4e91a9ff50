//! What may go wrong, at any moment.

use super::world::{Phase, Queue, Stage};
use super::{Action, Party, Step, member};
use crate::space::Next;

/// Stands for a rival's change in a bird's value.
const RIVAL: usize = 7;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// With its round schedulers and their callers.
    NestDies(u8),
    /// Also stands for a panic of the bird.
    LeaseEnds(usize),
    RivalWrites(usize),
    /// The bird sleeps, or answers too late.
    TryFails(Queue, usize),
    /// The same for a bird that this member has found.
    Miss(usize, usize),
    /// The group may land, but its members don't learn that.
    OutcomeIsLost(Queue),
    /// The member is slow, and goes alone next time.
    Eviction(usize),
    Cancellation(usize),
}

impl Step<'_> {
    pub(super) fn offer_faults(&self, next: &mut Next<Action>) {
        if self.world.faults_left == 0 {
            return;
        }
        let mut offer = |fault| next.chance.push(Action(Party::Fault(fault)));
        for (number, bird) in self.world.birds.iter().enumerate() {
            if bird.hold.is_some_and(|hold| hold.round.is_some()) {
                offer(Fault::LeaseEnds(number));
                offer(Fault::RivalWrites(number));
            }
        }
        for (&queue, round) in &self.world.rounds {
            if round.phase != Phase::Orphaned {
                offer(Fault::NestDies(self.scene.nest_of(queue)));
            }
            if round.phase == Phase::Trying {
                round.pending.each().for_each(|bird| offer(Fault::TryFails(queue, bird)));
            }
            if round.has_all_writes() {
                offer(Fault::OutcomeIsLost(queue));
            }
        }
        for who in self.scene.all().each().filter(|&who| self.running_in(who).is_some()) {
            if let Some(member::Act::Find(_, bird)) = self.next_act(who) {
                offer(Fault::Miss(who, bird));
            }
            offer(Fault::Eviction(who));
            offer(Fault::Cancellation(who));
        }
    }

    pub(super) fn suffer(&mut self, fault: Fault) {
        self.world.faults_left -= 1;
        match fault {
            Fault::NestDies(nest) => self.kill(nest),
            Fault::LeaseEnds(bird) => self.free(bird),
            Fault::RivalWrites(bird) => {
                self.world.serial[bird].add(RIVAL);
                self.world.birds[bird].row.add(RIVAL);
                self.world.birds[bird].is_stale = true;
            }
            Fault::TryFails(queue, bird) => self.world.round(queue).pending.remove(bird),
            Fault::Miss(who, bird) => self.miss(who, bird),
            Fault::OutcomeIsLost(queue) => {
                self.commit(queue);
                self.end_round(queue);
            }
            Fault::Eviction(who) => {
                self.send_late_call(who);
                self.go_alone(who);
            }
            Fault::Cancellation(who) => {
                self.send_late_call(who);
                self.end_transaction(who);
            }
        }
    }

    fn send_late_call(&mut self, member: usize) {
        if let Some(member::Act::Call(queue, bird)) = self.next_act(member)
            && self.world.holds(queue, bird)
        {
            self.world.hold(bird).late_call = Some(self.send_call(queue, member, bird));
        }
    }

    fn kill(&mut self, nest: u8) {
        let scene = self.scene;
        for who in scene.all().each().filter(|&who| scene.plans[who].nest == nest) {
            match self.world.transactions[who].stage {
                // What it has read is checked if its group lands.
                Stage::Seated(queue) if self.world.rounds[&queue].has_all_writes() => {
                    self.world.transactions[who].stage = Stage::Done;
                }
                _ => self.end_transaction(who),
            }
        }
        let queues =
            self.world.rounds.keys().copied().filter(|&queue| scene.nest_of(queue) == nest);
        for queue in Vec::from_iter(queues) {
            match self.world.round(queue) {
                round if round.has_all_writes() => round.phase = Phase::Orphaned,
                _ => self.end_round(queue),
            }
        }
    }
}
