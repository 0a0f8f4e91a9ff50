//! Continues the passes over whole tables, as far as the budget of the current step allows.

use std::sync::Arc;

use crate::collections::sweep::Sweep;
use crate::nest::birds::Birds;
use crate::nest::birds::passes::{Regrouping, Stage, Table};
use crate::nest::instances::instance::InstancePhase;
use crate::nest::io::Io;
use crate::{BirdName, Fence, View};

impl Birds {
    /// Whether the nest needs another step at once.
    pub(crate) fn has_unfinished_passes(&self) -> bool {
        !self.passes.0.is_empty()
            || self.regrouping.is_some()
            || self.agreement.has_unchecked()
            || self.agreement.outgoing.has_work()
            || self.diversions.unsearched.is_some()
    }

    #[inline]
    pub(super) fn continue_passes(&mut self, io: &mut Io) {
        while io.budget > 0
            && let Some((table, mut sweep)) = self.passes.0.pop_front()
        {
            let names = self.next_names(table, &mut sweep, &mut io.budget);
            if !sweep.is_done() {
                self.passes.0.push_back((table, sweep));
            }
            names.into_iter().for_each(|name| self.visit(io, table, name));
        }
    }

    fn next_names(&self, table: Table, sweep: &mut Sweep, budget: &mut usize) -> Vec<BirdName> {
        match table {
            Table::Instances | Table::Fences => sweep.next(&self.instances.birds, budget),
            Table::Suspended => sweep.next(&self.instances.suspended, budget),
            Table::Offers => sweep.next(&self.instances.offers, budget),
            Table::Away(to) => {
                let none = Default::default();
                sweep.next(self.instances.away.get(&to).unwrap_or(&none).as_map(), budget)
            }
            Table::Listed => sweep.next(self.elsewhere.all(), budget),
            Table::Callers => sweep.next(&self.callers, budget),
            Table::Requests => self.requests.next_names(sweep, budget),
            Table::Sleepers => sweep.next(&self.demand.asleep, budget),
            Table::Unplaced => sweep.next(self.unplaced.as_map(), budget),
            Table::OnHold => sweep.next(self.on_hold.as_map(), budget),
            Table::Diverting => sweep.next(&self.diversions.asked, budget),
            Table::Diverted => sweep.next(self.diversions.moving.as_map(), budget),
            Table::Checkpoints => self.standby.next_names(sweep, budget),
        }
    }

    fn visit(&mut self, io: &mut Io, table: Table, name: BirdName) {
        match table {
            Table::Fences => self.fences.renew(io, &mut self.instances, &name, Fence(0)),
            Table::Checkpoints => self.standby.ensure_copy(io, &self.instances, &name),
            Table::Diverted => self.remove_diversion(io, name),
            // Skip birds that are queued to move. The queue has them checked when their turn comes.
            Table::Diverting if self.moves.has_paused(&name) => {}
            Table::OnHold => {
                self.on_hold.remove(&name);
                self.dirty.insert(name);
            }
            _ => self.dirty.insert(name),
        }
    }

    /// Begins to group the local birds by their owners in a new ring.
    pub(super) fn begin_regrouping(&mut self, io: &mut Io, before: &Arc<View>) {
        // If all nests can host the same birds, a bird that this nest still owns needs no check.
        let may_skip = before.is_uniform() && io.view().is_uniform() && self.regrouping.is_none();
        let before = may_skip.then(|| before.clone());
        self.instances.away.clear();
        self.regrouping = Some(Regrouping { stage: Stage::Copies, sweep: Sweep::new(), before });
        self.continue_regrouping(io);
    }

    #[inline]
    pub(super) fn continue_regrouping(&mut self, io: &mut Io) {
        while let Some(mut pass) = self.regrouping.take() {
            let Regrouping { stage, sweep, before } = &mut pass;
            let budget = &mut io.budget;
            let (names, next) = match stage {
                Stage::Copies => (self.copies.next_names(sweep, budget), Some(Stage::Instances)),
                Stage::Instances => {
                    (sweep.next(&self.instances.birds, budget), Some(Stage::Unplaced))
                }
                Stage::Unplaced => {
                    (sweep.next(self.unplaced.as_map(), budget), Some(Stage::Suspended))
                }
                Stage::Suspended => (sweep.next(&self.instances.suspended, budget), None),
            };
            names.into_iter().for_each(|name| self.regroup(io, *stage, before.as_deref(), name));
            if !sweep.is_done() {
                self.regrouping = Some(pass);
                return;
            }
            self.regrouping = next.map(|stage| Regrouping { stage, sweep: Sweep::new(), ..pass });
            if next.is_none() {
                self.moves.note_away(self.instances.has_birds_to_move());
            }
        }
    }

    fn regroup(&mut self, io: &mut Io, stage: Stage, before: Option<&View>, name: BirdName) {
        if matches!(stage, Stage::Copies) {
            return self.release_orphaned_copies(io, &name);
        }
        let hash = name.hash64();
        let owner = self.owner_at(io, &name, hash);
        let stays = owner == Some(io.id()) && before.is_some_and(|view| view.owner(hash) == owner);
        if let Some(owner) = owner.filter(|owner| *owner != io.id())
            && self.instances.is_here(&name)
        {
            self.instances.away.entry(owner).or_default().insert(name.clone());
        }
        let is_at_rest = match self.instances.bird(&name) {
            Some(bird) => bird.phase == InstancePhase::Running && self.diversions.asked.is_empty(),
            None => true,
        };
        if !(stays && is_at_rest) {
            self.dirty.insert_at(hash, name);
        }
    }
}
