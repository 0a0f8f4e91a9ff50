//! The steps of an instance.

use super::world::{Attempt, CALLED, Instance, Phase, Row, Seat, Stage, Verdict, Write};
use super::{Action, Party, Step, Trap};
use crate::space::Next;

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Hatches,
    Claims,
    /// Handles a plain call that only reads, while it isn't trusted.
    Reads,
    /// Handles a plain call that writes.
    Writes,
    LeaseEnds,
    /// The lease ends although the attempt goes on, because the coordinator is frozen or cut off.
    LeaseEndsEarly,
    ReadsRow,
    Fences,
}

impl Step<'_> {
    pub(super) fn offer_bird(&self, seat: Seat, next: &mut Next<Action>) {
        let action = |act| Action(Party::Bird(seat, act));
        let budget = self.world.budget;
        match self.world[seat].phase {
            Phase::Absent => {}
            Phase::Hatching => next.due.push(action(Act::Hatches)),
            Phase::Claiming => next.due.push(action(Act::Claims)),
            Phase::Free => {
                next.chance.extend((!self.world.is_trusted(seat)).then(|| action(Act::Reads)));
                next.chance.extend(budget.has_call.then(|| action(Act::Writes)));
            }
            Phase::Held(attempt) | Phase::HandedOver(attempt) if self.renews(attempt, seat) => {
                next.chance.extend((budget.faults > 0).then(|| action(Act::LeaseEndsEarly)));
            }
            Phase::Held(_) | Phase::HandedOver(_) => next.due.push(action(Act::LeaseEnds)),
            Phase::InDoubt(_) => next.due.push(action(Act::ReadsRow)),
            Phase::Fencing(_) => next.due.push(action(Act::Fences)),
        }
    }

    /// Whether the coordinator still renews the instance's lease.
    fn renews(&self, attempt: Attempt, seat: Seat) -> bool {
        let coordinator = &self.world.coordinators[usize::from(attempt.who)];
        coordinator.group.attempt == attempt
            && match coordinator.stage {
                Stage::Telling(_, told) => seat.bird >= told,
                Stage::Answering | Stage::Done => false,
                _ => true,
            }
    }

    pub(super) fn bird_acts(&mut self, seat: Seat, act: Act) {
        let base = self.world[seat].base;
        match act {
            Act::Hatches => {
                let claims = *self.world.owes_fence(seat) && !self.planted(Trap::TrustingSuccessor);
                let phase = if claims { Phase::Claiming } else { Phase::Free };
                self.world[seat] = Instance::new(phase, self.world.bird(seat).row);
            }
            Act::Claims => {
                if self.commit_turn(seat, Row::fresh(base.changes)) {
                    *self.world.owes_fence(seat) = false;
                }
            }
            Act::Reads => _ = self.admits(seat),
            Act::Writes => {
                self.world.budget.has_call = false;
                if self.commit_turn(seat, Row::fresh(base.changes | CALLED)) {
                    self.note_call(seat.bird.into());
                }
            }
            Act::LeaseEnds => self.lose_coordinator(seat),
            Act::LeaseEndsEarly => {
                self.world.budget.faults -= 1;
                self.lose_coordinator(seat);
            }
            Act::ReadsRow => self.read_row(seat),
            Act::Fences => self.fence(seat),
        }
    }

    fn commit_turn(&mut self, seat: Seat, row: Row) -> bool {
        let is_accepted = self.commit_alone(seat, row);
        if is_accepted {
            self.go_on(seat, row);
        } else {
            self.world[seat] = Instance::HATCHING;
        }
        is_accepted
    }

    fn go_on(&mut self, seat: Seat, base: Row) {
        let must_check = self.world[seat].must_check;
        self.world[seat] = Instance { must_check, ..Instance::new(Phase::Free, base) };
    }

    /// Whether the instance handles its next message. If not, it hatches again.
    pub(super) fn admits(&mut self, seat: Seat) -> bool {
        self.world.is_trusted(seat) || self.check_row(seat)
    }

    pub(super) fn check_row(&mut self, seat: Seat) -> bool {
        let is_own = self.has_base(seat);
        if is_own {
            self.world[seat].must_check = false;
        } else {
            self.world[seat] = Instance::HATCHING;
        }
        is_own
    }

    pub(super) fn hand_over(&mut self, seat: Seat, attempt: Attempt) -> Write {
        let is_changed = self.scene.plan(attempt.who).changes[usize::from(seat.bird)];
        let instance = &mut self.world[seat];
        instance.phase = Phase::HandedOver(attempt);
        instance.proposed = Row::fresh(instance.base.changes | u8::from(is_changed) << attempt.who);
        Write { seen: instance.base, row: instance.proposed }
    }

    pub(super) fn hear(&mut self, seat: Seat, verdict: Verdict) {
        match (self.world[seat].phase, verdict) {
            (Phase::HandedOver(attempt), Verdict::Committed) => {
                self.count_as_committed(seat, attempt)
            }
            (Phase::HandedOver(attempt), Verdict::Unknown)
                if self.planted(Trap::UnknownIsCommitted) =>
            {
                self.count_as_committed(seat, attempt);
            }
            (Phase::HandedOver(_), Verdict::Aborted) => self.world[seat] = Instance::HATCHING,
            _ => self.lose_coordinator(seat),
        }
    }

    fn count_as_committed(&mut self, seat: Seat, attempt: Attempt) {
        self.note_effects(attempt);
        self.go_on(seat, self.world[seat].proposed);
    }

    fn lose_coordinator(&mut self, seat: Seat) {
        let Instance { phase, base, .. } = self.world[seat];
        let omits_fence =
            self.planted(Trap::NoFence) || (self.planted(Trap::NoMarkerFence) && base.may_vanish());
        match phase {
            Phase::HandedOver(_) if omits_fence => self.world[seat] = Instance::HATCHING,
            Phase::HandedOver(attempt) => self.world[seat].phase = Phase::InDoubt(attempt),
            _ => self.go_on(seat, base),
        }
    }

    fn read_row(&mut self, seat: Seat) {
        let Instance { phase: Phase::InDoubt(attempt), proposed, .. } = self.world[seat] else {
            return;
        };
        if self.world.bird(seat).row.stamp == proposed.stamp {
            self.count_as_committed(seat, attempt);
        } else if self.world.bird(seat).row.stamp == self.world[seat].base.stamp {
            self.world[seat].phase = Phase::Fencing(attempt);
        } else {
            self.world[seat] = Instance::HATCHING;
        }
    }

    fn fence(&mut self, seat: Seat) {
        let Instance { phase: Phase::Fencing(attempt), base, proposed, .. } = self.world[seat]
        else {
            return;
        };
        let row = if self.planted(Trap::EqualFence) {
            Row { stamp: proposed.stamp, ..base }
        } else {
            Row::fresh(base.changes)
        };
        if !self.commit_alone(seat, row) {
            self.world[seat].phase = Phase::InDoubt(attempt);
        } else if self.planted(Trap::FenceReleases) {
            self.count_as_committed(seat, attempt);
        } else {
            self.world[seat] = Instance::HATCHING;
        }
    }
}
