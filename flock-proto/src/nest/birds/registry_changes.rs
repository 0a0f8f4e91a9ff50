//! Reacts to changes of the registry: reports events, answers requests, and marks the changed names
//! to be checked.
//!
//! A nest that compares registries sees that a name has another bird, but doesn't learn why. It
//! assumes a stop, and deletes the old bird's reminders. The new bird inherits them only if the old
//! one may have vanished without a stop:
//!
//! - A conflict: the new bird's record was rewritten, as it is when a conflict is settled.
//! - An idle end: a call had started the old bird, and it runs or sleeps on this nest, or did so in
//!   the last minute.
//!
//! If the name is free, it assumes a stop, too, unless a call has started the bird and it runs here.
//! That bird may have ended as idle on the other side of a partition, so it keeps running.

use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::io::Io;
use crate::placement::eligibility::Builds;
use crate::registry::{Change, Grounding, Halt, Record, Registration, StartedBy};
use crate::{BirdName, Cause, Dot, Effect, Event, Fence, Route};

impl Birds {
    /// Handles changes that were caused by other nests' operations.
    pub(super) fn on_changes(&mut self, io: &mut Io, changes: impl IntoIterator<Item = Change>) {
        for change in changes {
            if self.matters(io, &change) {
                self.on_change(io, change, false);
            }
        }
    }

    /// Whether this nest must handle a change. Most changes are starts of birds that other nests
    /// own, and there may be millions of them. They are skipped, unless somebody listens to events.
    pub(super) fn matters(&self, io: &Io, change: &Change) -> bool {
        let Change { name, hash, before, after, conflict, .. } = change;
        let is_start =
            before.is_none() && after.is_some_and(|bird| !bird.is_halted) && conflict.is_none();
        !is_start || self.has_listeners || self.concerns(io, name, *hash)
    }

    /// Handles the change of one name. `own` is true if this nest issued the operation that caused
    /// the change.
    pub(super) fn on_change(&mut self, io: &mut Io, change: Change, own: bool) {
        if change.changes_diversion && !own {
            self.on_diversion_changed(io, &change.name, change.hash);
        }
        let Change { name, hash, before, after, cause, fence, stopped_at, conflict, .. } = change;
        if after.is_some_and(|bird| bird.is_halted) && !self.registry.is_stopping(hash, &name) {
            self.grounded.get_or_insert_with(&name, || io.now());
        } else if before.is_some_and(|bird| bird.is_halted)
            && self.grounded.remove(&name).is_some()
            && self.owns(io, &name, hash)
        {
            // Casts may wait for the bird. After a stop, they must not reach the next bird of this name.
            self.callers.insert(name.clone(), None);
        }
        let is_freed = before.filter(|_| after.is_none() && cause.is_none());
        let may_have_idled = is_freed.is_some_and(|old| self.may_have_idled(io, &name, old.birth));
        let cause = if may_have_idled { Some(Cause::Idle) } else { cause };
        let is_idle = cause == Some(Cause::Idle);
        // `ended` is the bird that this change has ended for good, if any. An idle bird hasn't
        // ended for good, and neither has the loser of a conflict.
        let has_lost = |birth| {
            cause.is_none() && (conflict.is_some() || self.may_have_successor(&name, birth))
        };
        let ended = before.map(|old| old.birth).filter(|birth| !is_idle && !has_lost(*birth));
        if let Some(at) = stopped_at {
            self.demand.note_stopped(io.now(), &io.config, &name, at);
        }
        if after.is_some()
            && self.demand.remembers_stop(&name)
            && let Some(record) = self.registry.winner(&name)
            && before.is_none_or(|old| old.birth != record.birth)
        {
            self.demand.note_successor(&record, io.view());
        }
        if let Some(Registration { birth, .. }) = before.filter(|_| cause.is_some() && !is_idle) {
            let bird = self.instances.bird_mut(&name);
            if let Some(bird) = bird.filter(|bird| bird.birth == birth) {
                // `has_ended_for_good` also ends a durable bird in its store, so only a stop sets
                // it for such a bird. What has happened to another instance, such as a failed
                // hatch, must not set it.
                let is_durable = io.me.hosting.rules(bird.species).durable;
                bird.has_ended_for_good |= cause == Some(Cause::Stopped) || !is_durable;
            }
            self.instances.suspended.note_end(&name, birth);
            self.requests.note_start_stopped(&name, birth);
        }
        if is_idle || conflict.is_some() {
            self.requests.executed.forget_starts(&name);
        }
        self.copies.forget_stopped(&self.registry, &name);
        if !io.view().is_uniform() {
            self.forget_route(io, &name);
        }
        match (before, after) {
            (None, Some(_)) => {
                if self.has_listeners {
                    io.report(Event::Started(name.clone()));
                }
                if !own {
                    self.report_lost_instance(io, &name);
                }
            }
            (Some(Registration { birth, .. }), None) => {
                if cause == Some(Cause::HatchFailed) && !own {
                    // Fail the start requests on this nest that wait for the bird to hatch.
                    let (requests, cx) = &mut self.requests_with(io);
                    requests.fail_start(
                        cx,
                        (&name, birth),
                        None,
                        "its first hatch failed on another nest",
                    );
                }
                if cause == Some(Cause::Ended) && !own {
                    let (requests, cx) = &mut self.requests_with(io);
                    requests.finish_starts(cx, &name, birth);
                }
                // The cause is unknown if the removal was found by comparing registries. Report it
                // as a stop.
                let cause = cause.unwrap_or(Cause::Stopped);
                let is_restored = !own
                    && (self.restore_if_running(io, &name, &cause, fence)
                        || (is_idle && self.restore_for_reminders(io, &name)));
                if is_restored {
                    self.reminders.announce(io, &name);
                } else {
                    if !own {
                        self.fences.on_removed(io.now(), &io.config, &self.instances, &name, birth);
                    }
                    io.report(Event::Ended(name.clone(), cause));
                }
            }
            (Some(old), Some(new)) if !old.is_halted && new.is_halted => {
                let grounding =
                    self.registry.winner(&name).and_then(|winner| winner.halt?.into_grounding());
                if let Some(Grounding { reason, crashes }) = grounding {
                    io.report(Event::Grounded { bird: name.clone(), reason, crashes });
                }
            }
            (Some(old), Some(new)) if old.is_halted && !new.is_halted => {
                io.report(Event::Revived(name.clone()));
            }
            _ => {}
        }
        if before.zip(after).is_some_and(|(old, new)| old.birth != new.birth) {
            self.report_lost_instance(io, &name);
        }
        self.reminders.prune(io.now(), &self.registry, &name, ended);
        self.demand.backups.drop_unneeded(&self.reminders, &name);
        if let Some((winner, loser)) = conflict {
            self.fences.on_conflict(io, &mut self.instances, &name, winner);
            let is_new = move |birth: &Dot| before.is_none_or(|old| old.birth != *birth);
            let starters = [winner, loser].into_iter().filter(is_new).map(|birth| birth.origin);
            let (winner, loser) =
                (io.peers().nest_name(winner.origin), io.peers().nest_name(loser.origin));
            let is_same_bird = self
                .registry
                .winner(&name)
                .is_some_and(|winner| winner.started_by == StartedBy::Call);
            if !is_same_bird && !self.registry.siblings(&name).iter().any(Record::is_stopping) {
                let conflict = Event::Conflict { bird: name.clone(), winner, loser };
                self.conflict_reports.add(io, &self.agreement, conflict, starters);
            }
        }
        // Skip names that don't concern this nest. Most changed names belong to other nests.
        if self.concerns(io, &name, hash) {
            self.dirty.insert_at(hash, name);
        }
    }

    /// Handles another nest's change of a bird's diversion. If a member has diverted a bird that it
    /// runs, the new owner needs only that member's seal.
    fn on_diversion_changed(&mut self, io: &Io, name: &BirdName, hash: u64) {
        if io.view().builds() != Builds::Separated {
            return;
        }
        let Some(record) = self.registry.winner_at(hash, name) else { return };
        let is_by_member = record.needs().diversion().is_some_and(|diversion| {
            diversion.by == record.dot.origin && self.diversions.writers.contains(&diversion.by)
        });
        if !is_by_member {
            self.agreement.note_changed_diversions();
        }
    }

    /// Whether this bird runs here, and another nest may have removed its record as idle. A stop of
    /// such a bird waits for its instance, unless the two nests were cut off from each other. A
    /// durable bird needs no such care, because its store has its state.
    fn may_have_idled(&self, io: &Io, name: &BirdName, birth: Dot) -> bool {
        self.instances.bird(name).is_some_and(|bird| {
            let rules = io.me.hosting.rules(bird.species);
            let is_removable = bird.started_by == StartedBy::Call && rules.idle_after.is_some();
            bird.birth == birth && bird.is_alive() && is_removable && !rules.durable
        })
    }

    /// Whether the name's present bird may have replaced the bird `birth` without a stop, and so
    /// inherits its reminders. A nest that compares registries doesn't learn why a record is gone.
    fn may_have_successor(&self, name: &BirdName, birth: Dot) -> bool {
        let Some(successor) = self.registry.winner(name) else { return false };
        let instance = self.instances.bird(name).filter(|instance| instance.birth == birth);
        if instance.is_some_and(|instance| instance.has_ended_for_good) {
            return false;
        }
        // The nest that settles a conflict rewrites the winner's record. A start after a stop doesn't.
        let may_have_won = successor.dot != successor.birth;
        // A nest that lacked the reminders may have removed the record as idle.
        let former =
            instance.map(|instance| instance.record(name)).or_else(|| self.demand.backup_of(name));
        may_have_won
            || former
                .is_some_and(|former| former.birth == birth && former.started_by == StartedBy::Call)
    }

    /// Invalidates the driver's cached route for a name, because the owner may have changed.
    fn forget_route(&self, io: &mut Io, name: &BirdName) {
        // Names in `callers` get a new route anyway.
        if !self.callers.contains_key(name) && !self.instances.is_here(name) {
            io.emit(Effect::Route { name: name.clone(), route: Route::Outdated });
        }
    }

    /// Whether this nest must check a name when its record changes. Future ownership doesn't matter
    /// here: when a later view gives this nest new names, it checks all of them.
    fn concerns(&self, io: &Io, name: &BirdName, hash: u64) -> bool {
        self.owns(io, name, hash)
            || self.instances.is_here(name)
            || self.instances.offers.contains_key(name)
            || self.callers.contains_key(name)
            || self.requests.concern(name)
            || self.demand.concerns(name)
            || self.demand.remembers_stop(name)
            || self.unplaced.contains(name)
            || self.fences.lost_instance(name).is_some()
    }

    /// Restores a bird's record if the bird still runs here, although another instance of it has
    /// ended itself or failed to hatch. For example, the bird may have shut down as idle on one
    /// side of a partition while it was busy on the other. Returns whether the record was restored.
    fn restore_if_running(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        cause: &Cause,
        fence: Fence,
    ) -> bool {
        let bird = self.instances.bird(name).filter(|bird| bird.is_alive());
        let bird = bird.filter(|bird| match cause {
            Cause::HatchFailed => bird.has_hatched,
            cause => matches!(cause, Cause::Ended | Cause::Idle),
        });
        let Some(record) = bird.map(|bird| bird.record(name)) else { return false };
        let nest = io.peers().nest_name(record.birth.origin);
        let stamp = io.stamp();
        let change = self.registry.re_add(&record, stamp);
        if *cause != Cause::Idle {
            io.report(Event::Conflict { bird: name.clone(), winner: nest.clone(), loser: nest });
        }
        if let Some(bird) = self.instances.birds.get_mut(name) {
            bird.has_ended_for_good = false;
        }
        self.standby.renew_checkpoint(io, &self.instances, name);
        self.fences.raise(io, &mut self.instances, name, fence);
        self.dirty.insert(change.name);
        true
    }

    /// Restores the record of a bird that another nest has removed as idle, because that nest
    /// didn't know of the reminders that the bird has here. Returns whether the record was
    /// restored.
    fn restore_for_reminders(&mut self, io: &mut Io, name: &BirdName) -> bool {
        if !self.reminders.has_reminders(name) {
            return false;
        }
        let ending = self.instances.bird(name).filter(|bird| !bird.has_ended_for_good);
        let record = ending.map(|bird| bird.record(name)).or_else(|| self.demand.backup_of(name));
        let Some(record) = record else { return false };
        // The bird doesn't run, so use a low-priority timestamp. Any bird that has got the name
        // meanwhile then wins.
        self.registry.re_add(&record, io.stamp().yielding());
        true
    }

    pub(super) fn on_own_change(&mut self, io: &mut Io, change: impl IntoIterator<Item = Change>) {
        for change in change {
            self.on_change(io, change, true);
        }
        self.replication.flush_many(io, &self.registry);
    }

    /// Schedules a check of all names for which something is waiting here, for example calls,
    /// offered birds or requests. Running birds aren't checked.
    pub(super) fn check_waiting_names(&mut self) {
        for table in
            [Table::Listed, Table::Offers, Table::Suspended, Table::Callers, Table::Requests]
        {
            self.passes.begin(table);
        }
        self.check_on_hold();
    }

    /// Schedules a check of all names that have an instance here, that this nest can't run, or for
    /// which calls, offers or requests are waiting.
    pub(super) fn check_local_names(&mut self) {
        for table in [Table::Unplaced, Table::Instances, Table::Sleepers] {
            self.passes.begin(table);
        }
        self.check_waiting_names();
    }

    /// Schedules another check of the names in `on_hold`. This nest owns these names, but wasn't
    /// yet allowed to hatch or stop their birds.
    pub(crate) fn check_on_hold(&mut self) {
        self.passes.begin(Table::OnHold);
    }

    /// Schedules a check of all names in the registry, to find birds that aren't running anywhere
    /// and must hatch.
    pub(super) fn check_all_names(&mut self) {
        self.check_local_names();
        self.agreement.scan_all();
    }

    /// Replaces all records of a name with a copy of the winning record. `halt` says whether
    /// the bird is halted from now on.
    pub(super) fn rewrite(&mut self, io: &mut Io, name: &BirdName, halt: Option<Halt>) {
        let stamp = io.stamp();
        let change = self.registry.overwrite(name, stamp, halt);
        self.on_own_change(io, change);
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::birds::registry_changes::*;
    use crate::nest::instances::instance::{Instance, InstancePhase};
    use crate::nest::instances::lineage::Lineage;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::wire::InstanceId;
    use crate::{Arguments, Config, EndWhy, Hlc, SpeciesId, SpeciesRules};

    /// How a durable bird ends if another nest removes its record while it hatches here.
    fn end_after(cause: Cause) -> Option<EndWhy> {
        let species = SpeciesId(1);
        let mut io = Io::with_peers(1, Config::default());
        io.me.hosting.species.insert(species, SpeciesRules { durable: true, ..Default::default() });
        let mut birds = Birds::new(io.registry(), Requests::new(1));
        let name = bird("a");
        birds.registry.start(&name, species, b"", 1, Hlc(1));
        let instance = Instance {
            birth: birds.registry.last_dot(),
            species,
            started_by: StartedBy::Request(1),
            args: Arguments::default(),
            fence: Fence(1),
            lineage: Lineage::new(InstanceId(io.id(), Fence(1))),
            phase: InstancePhase::Hatching,
            has_hatched: false,
            first: false,
            has_ended_for_good: false,
        };
        birds.instances.birds.insert(name.clone(), Box::new(instance));
        let change = birds.registry.remove(&name, cause);
        birds.on_changes(&mut io, change);
        birds.consider(&mut io, &name, name.hash64());
        io.effects().iter().find_map(|effect| match effect {
            Effect::End { why, .. } => Some(*why),
            _ => None,
        })
    }

    #[test]
    fn a_hatch_that_fails_on_another_nest_leaves_a_durable_bird_in_its_store() {
        assert_eq!(end_after(Cause::HatchFailed), Some(EndWhy::Unregistered));
        assert_eq!(end_after(Cause::Stopped), Some(EndWhy::Stopped));
    }
}
