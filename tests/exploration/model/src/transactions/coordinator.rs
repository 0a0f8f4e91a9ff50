//! The steps of a coordinator. A request to a bird and its reply are one step.
//!
//! Three courses of the real code need no step of their own:
//!
//! - To its birds, a coordinator that frees them while it waits for a stuck one is one that `Dies` while it takes.
//! - The verdict `Unknown` for a bird with a locked row acts as `LosesVerdict` does.
//! - A bird that was only read checks its row after it is free. That passes only if it would have in `Collects`.

use super::world::{Attempt, BIRDS, Coordinator, Phase, Seat, Stage, Verdict};
use super::{Action, Party, Step, Trap};
use crate::space::Next;

const LAST: u8 = BIRDS as u8 - 1;

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Takes(Seat),
    Collects(u8),
    Commits,
    /// Sends the group, and learns no outcome.
    TimesOut,
    GivesUp,
    Tells,
    LosesVerdict,
    Answers,
    /// Dies or is cancelled, perhaps during a commit. The caller repeats the transaction.
    Dies,
}

impl Step<'_> {
    pub(super) fn offer_coordinator(&self, who: u8, next: &mut Next<Action>) {
        let action = |act| Action(Party::Coordinator(who, act));
        let fault = |act| (self.world.budget.faults > 0).then(|| action(act));
        let coordinator = &self.world.coordinators[usize::from(who)];
        match coordinator.stage {
            Stage::Taking(taken) => {
                let is_reversed = who == 1 && self.planted(Trap::UnorderedTakes);
                let seats = Seat::of(if is_reversed { LAST - taken } else { taken });
                let free = seats.filter(|&seat| self.world[seat].phase == Phase::Free);
                next.due.extend(free.map(|seat| action(Act::Takes(seat))));
            }
            Stage::Collecting(bird) => next.due.push(action(Act::Collects(bird))),
            Stage::Committing if coordinator.is_overdue => next.due.push(action(Act::GivesUp)),
            Stage::Committing => {
                next.due.push(action(Act::Commits));
                next.chance.extend(fault(Act::TimesOut));
                next.chance.extend(coordinator.is_in_doubt.then(|| action(Act::GivesUp)));
            }
            Stage::Telling(..) => {
                next.due.push(action(Act::Tells));
                next.chance.extend(fault(Act::LosesVerdict));
            }
            Stage::Answering => next.due.push(action(Act::Answers)),
            Stage::Done => {}
        }
        if !matches!(coordinator.stage, Stage::Taking(0) | Stage::Done) {
            next.chance.extend(fault(Act::Dies));
        }
    }

    pub(super) fn coordinator_acts(&mut self, who: u8, act: Act) {
        let mut coordinator = self.world.coordinators[usize::from(who)];
        if matches!(act, Act::TimesOut | Act::LosesVerdict | Act::Dies) {
            self.world.budget.faults -= 1;
        }
        match act {
            Act::Takes(seat) => self.take(&mut coordinator, seat),
            Act::Collects(bird) => self.collect(&mut coordinator, bird),
            Act::Commits => {
                if self.commit_group(coordinator.group) {
                    coordinator.enter(Stage::Telling(Verdict::Committed, 0));
                } else {
                    self.give_up(&mut coordinator);
                }
            }
            Act::TimesOut => {
                self.world.late.push(coordinator.group);
                coordinator.is_in_doubt = true;
            }
            Act::GivesUp => self.give_up(&mut coordinator),
            Act::Tells => self.tell(&mut coordinator, true),
            Act::LosesVerdict => self.tell(&mut coordinator, false),
            Act::Answers => self.answer(&mut coordinator),
            Act::Dies => {
                if coordinator.stage == Stage::Committing && !coordinator.is_overdue {
                    self.world.late.push(coordinator.group);
                }
                self.repeat(&mut coordinator);
            }
        }
        self.world.coordinators[usize::from(who)] = coordinator;
    }

    /// The instance of this bird that still listens to the attempt.
    fn held(&self, attempt: Attempt, bird: u8) -> Option<Seat> {
        let phases = [Phase::Held(attempt), Phase::HandedOver(attempt)];
        Seat::of(bird).find(|&seat| phases.contains(&self.world[seat].phase))
    }

    fn take(&mut self, coordinator: &mut Coordinator, seat: Seat) {
        let Stage::Taking(taken) = coordinator.stage else { return };
        if !self.admits(seat) {
            return;
        }
        if seat.bird == self.scene.home && self.finds_receipt(coordinator.group.attempt) {
            coordinator.enter(Stage::Answering);
            coordinator.unconfirmed = [!self.planted(Trap::UncheckedRepeats); BIRDS];
        } else {
            self.world[seat].phase = Phase::Held(coordinator.group.attempt);
            coordinator.stage =
                if taken == LAST { Stage::Collecting(0) } else { Stage::Taking(taken + 1) };
        }
    }

    fn finds_receipt(&self, attempt: Attempt) -> bool {
        // Both first attempts may have begun before any commit.
        let was_early = self.planted(Trap::EarlyLookUp) && attempt.number == 0;
        !was_early && self.scene.plan(attempt.who).key.is_some_and(|key| self.world.receipts[key])
    }

    fn collect(&mut self, coordinator: &mut Coordinator, bird: u8) {
        let attempt = coordinator.group.attempt;
        let Some(seat) = self.held(attempt, bird) else { return self.give_up(coordinator) };
        let commits = self.scene.plan(attempt.who).key.is_some();
        if commits {
            coordinator.group.writes[usize::from(bird)] = self.hand_over(seat, attempt);
        } else if self.planted(Trap::UncheckedReads) || self.check_row(seat) {
            coordinator.group.writes[usize::from(bird)].seen.changes =
                self.world[seat].base.changes;
            self.world[seat].phase = Phase::Free;
        } else {
            return self.give_up(coordinator);
        }
        if bird < LAST {
            coordinator.stage = Stage::Collecting(bird + 1);
        } else if commits {
            coordinator.stage = Stage::Committing;
        } else {
            self.note_read(coordinator.group);
            coordinator.enter(Stage::Done);
        }
    }

    fn give_up(&self, coordinator: &mut Coordinator) {
        let may_land = coordinator.is_in_doubt && !self.planted(Trap::UnknownIsAborted);
        coordinator
            .enter(Stage::Telling(if may_land { Verdict::Unknown } else { Verdict::Aborted }, 0));
    }

    fn tell(&mut self, coordinator: &mut Coordinator, arrives: bool) {
        let Stage::Telling(verdict, bird) = coordinator.stage else { return };
        match self.held(coordinator.group.attempt, bird).filter(|_| arrives) {
            Some(seat) => self.hear(seat, verdict),
            None => {
                coordinator.unconfirmed[usize::from(bird)] = !self.planted(Trap::NoConfirmation)
            }
        }
        match verdict {
            _ if bird < LAST => coordinator.stage = Stage::Telling(verdict, bird + 1),
            Verdict::Committed => coordinator.stage = Stage::Answering,
            Verdict::Aborted | Verdict::Unknown => self.repeat(coordinator),
        }
    }

    fn answer(&mut self, coordinator: &mut Coordinator) {
        for (bird, is_unconfirmed) in self.world.birds.iter_mut().zip(coordinator.unconfirmed) {
            // With a rival, the message may reach the instance that won't survive.
            bird.instances[0].must_check |= is_unconfirmed && !bird.has_rival();
        }
        self.note_answer(coordinator.group.attempt.who);
        coordinator.enter(Stage::Done);
    }

    fn repeat(&self, coordinator: &mut Coordinator) {
        coordinator.group.attempt.number += 1;
        let may_repeat = coordinator.group.attempt.number
            < self.scene.attempts[usize::from(coordinator.group.attempt.who)];
        coordinator.enter(if may_repeat { Stage::Taking(0) } else { Stage::Done });
    }
}

impl Coordinator {
    /// Begins a stage that needs nothing of the earlier ones. Forgetting merges equivalent states.
    fn enter(&mut self, stage: Stage) {
        *self = Self { stage, ..Self::new(self.group.attempt) };
        if stage == Stage::Done {
            self.group.attempt.number = 0;
        }
    }
}
