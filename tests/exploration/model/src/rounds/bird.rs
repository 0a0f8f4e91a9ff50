//! A held bird. A member's turn stays open until a later step tells its outcome.

use super::world::{Call, Phase, Set, Turn};
use super::{Action, Party, Step, Trap};
use crate::space::Next;

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    ReceiveLateCall,
    /// The verdict arrives, or the lease of a dead nest ends.
    BecomeFree,
}

impl Step<'_> {
    pub(super) fn offer_bird(&self, bird: usize, next: &mut Next<Action>) {
        let Some(hold) = self.world.birds[bird].hold else { return };
        if hold.late_call.is_some() && !hold.has_handed_over {
            next.chance.push(Action(Party::Bird(bird, Act::ReceiveLateCall)));
        }
        if hold.round.is_none_or(|queue| self.world.rounds[&queue].phase == Phase::Orphaned) {
            next.due.push(Action(Party::Bird(bird, Act::BecomeFree)));
        }
    }

    pub(super) fn bird_acts(&mut self, bird: usize, act: Act) {
        match act {
            Act::ReceiveLateCall => {
                let call = self.world.hold(bird).late_call.take().expect("a call is on its way");
                self.run_method(bird, call);
            }
            Act::BecomeFree => self.free(bird),
        }
    }

    /// Returns what the method has read. `None` sends the member to another round.
    pub(super) fn run_method(&mut self, bird: usize, Call { member, kept }: Call) -> Option<Set> {
        match self.world.hold(bird).open.map(|open| open.member) {
            Some(open) if open > member && !self.planted(Trap::UnnumberedCalls) => return None,
            Some(open) if open < member => self.end_turn(bird, kept),
            _ => {}
        }
        let memory = self.world.birds[bird].memory;
        let hides_traces = !self.planted(Trap::SharedTraces);
        let hold = self.world.hold(bird);
        if hold.culprit.is_some() || (hold.traces != Set::NONE && hides_traces) {
            return None;
        }
        let turn = hold.open.get_or_insert(Turn { member, changes: Set::NONE });
        let seen = memory | hold.traces | turn.changes;
        turn.changes.add(member);
        Some(seen)
    }

    /// The error is the member that has made the round fail.
    pub(super) fn hand_over(&mut self, bird: usize, kept: Set) -> Result<(), usize> {
        self.end_turn(bird, kept);
        let hold = self.world.hold(bird);
        hold.has_handed_over = hold.culprit.is_none();
        hold.culprit.map_or(Ok(()), Err)
    }

    fn end_turn(&mut self, bird: usize, kept: Set) {
        let Some(Turn { member, changes }) = self.world.hold(bird).open.take() else { return };
        if !kept.has(member) {
            if self.scene.with_plain_field == Some(bird) {
                self.world.hold(bird).traces = changes;
            }
        } else if self.scene.plans[member].unsealable_at != Some(bird) {
            self.seal(bird, changes);
        } else if !self.planted(Trap::IgnoredCulprits) {
            self.world.hold(bird).culprit = Some(member);
        }
    }

    fn seal(&mut self, bird: usize, changes: Set) {
        self.world.hold(bird).has_sealed = true;
        let escapes = self.planted(Trap::PublishedSeals);
        let bird = &mut self.world.birds[bird];
        bird.memory = bird.memory | changes;
        if escapes {
            bird.row = bird.memory;
        }
    }

    /// Ends the bird's hold. A sealed turn can't be undone, so a bird that has one loads its row again.
    pub(super) fn free(&mut self, bird: usize) {
        let drops_seals = !self.planted(Trap::KeptSeals);
        let bird = &mut self.world.birds[bird];
        if bird
            .hold
            .take()
            .is_some_and(|hold| hold.has_handed_over || (hold.has_sealed && drops_seals))
        {
            bird.memory = bird.row;
            bird.is_stale = false;
        }
    }
}
