//! What happens to the parties: late commits, deaths, partitions, and the passing of time.

use super::world::{Instance, Row, Seat, Stage};
use super::{Action, Party, Step, Trap};
use crate::space::Next;

#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    LateCommitArrives(u8),
    /// The instance ends without a fence, because its nest dies or abandons a move.
    Kills(Seat),
    RivalAppears(u8),
    /// The other instance ends without a fence.
    PartitionLeaves(Seat),
    /// Half a marker's life passes, while any party may be frozen.
    TimePasses,
    MarkerExpires(u8),
}

impl Step<'_> {
    pub(super) fn offer_surroundings(&self, next: &mut Next<Action>) {
        let mut offer = |is_possible: bool, act| {
            next.chance.extend(is_possible.then_some(Action(Party::Surroundings(act))));
        };
        let budget = self.world.budget;
        (0..self.world.late.len() as u8).for_each(|at| offer(true, Act::LateCommitArrives(at)));
        offer(budget.pauses > 0, Act::TimePasses);
        for (bird, state) in (0..).zip(&self.world.birds) {
            offer(state.may_expire, Act::MarkerExpires(bird));
            offer(budget.faults > 0, Act::Kills(Seat { bird, is_rival: false }));
            offer(budget.rivals > 0 && !state.has_rival(), Act::RivalAppears(bird));
            Seat::of(bird).for_each(|seat| offer(state.has_rival(), Act::PartitionLeaves(seat)));
        }
    }

    pub(super) fn surroundings_act(&mut self, act: Act) {
        match act {
            Act::LateCommitArrives(at) => {
                let group = self.world.late.remove(at.into());
                self.commit_group(group);
            }
            Act::Kills(seat) => {
                self.world.budget.faults -= 1;
                self.take_over(seat);
            }
            Act::RivalAppears(bird) => {
                self.world.budget.rivals -= 1;
                self.take_over(Seat { bird, is_rival: true });
            }
            Act::PartitionLeaves(seat) => {
                let survivor = Instance { must_check: true, ..self.world[seat] };
                let owes_fence = *self.world.owes_fence(seat);
                let bird = &mut self.world.birds[usize::from(seat.bird)];
                bird.owes_fence = [owes_fence, false];
                bird.instances = [survivor, Instance::default()];
            }
            Act::TimePasses => self.pass_time(),
            Act::MarkerExpires(bird) => self.put(bird.into(), Row::NONE),
        }
    }

    fn take_over(&mut self, seat: Seat) {
        self.world[seat] = Instance::HATCHING;
        *self.world.owes_fence(seat) = true;
    }

    fn pass_time(&mut self) {
        self.world.budget.pauses -= 1;
        // The protocol assumes that no commit is on its way for so long.
        self.world.late.clear();
        for bird in &mut self.world.birds {
            bird.may_expire = bird.row.is_marker();
            bird.owes_fence = [false; 2];
        }
        let has_limit = !self.planted(Trap::LateGroups);
        for coordinator in &mut self.world.coordinators {
            coordinator.is_overdue = has_limit
                && matches!(
                    coordinator.stage,
                    Stage::Taking(1..) | Stage::Collecting(_) | Stage::Committing
                );
        }
    }
}
