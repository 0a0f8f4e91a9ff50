//! Idle birds. A bird is *asleep* if it has a record but no instance, and nothing needs it.
//!
//! The registry doesn't say which birds are asleep. The owner of a bird whose species may sleep
//! hatches it only for a call, a request, a reminder or a state that must continue. The record of
//! a sleeping bird is removed if a call started the bird and it has no reminders.

use crate::bugs::{Bug, planted};
use crate::nest::demand::first_call::ON_DEMAND;
use crate::wire::Snapshot;
use crate::{BirdName, Cause, Fence, Nest, Record, Time, Why};

#[derive(Debug)]
pub(super) struct Sleeper {
    /// Needed if the other side of a partition removes the record although the bird has reminders.
    record: Record,
    /// When the entry expires. [`Time::NEVER`] while this nest owns the bird.
    until: Time,
}

impl Nest {
    /// Handles the end of an idle instance. `called` is true if calls have arrived meanwhile.
    pub(crate) fn on_idled(&mut self, name: BirdName, fence: Fence, called: bool) {
        let Some(bird) = self.take_bird(&name, fence) else { return };
        self.counters.idle_ends += 1;
        if !bird.lineage.past().is_empty() {
            let (past, until) = self.demand.merged.get_or_insert_with(&name, Default::default);
            past.extend(bird.lineage.past());
            *until = self.now + self.config.aftermath;
        }
        if called && !planted(Bug::LostWakeUps) {
            self.ownership.add_callers(&name);
        }
        self.demand
            .asleep
            .insert(name.clone(), Sleeper { record: bird.record(&name), until: Time::NEVER });
        self.forget_instance(bird.life(&name), Vec::new());
    }

    /// Whether an instance merged this state before it became idle. Other nests repeat such states.
    pub(crate) fn was_merged_before_idle(&self, name: &BirdName, state: &Snapshot) -> bool {
        self.demand
            .merged
            .get(name)
            .is_some_and(|(past, _)| past.iter().any(|it| it.covers(&state.moment())))
    }

    /// Decides about an owned bird that has no instance, and that no nest hands over. Returns why
    /// the bird must hatch, or `None` if it sleeps.
    pub(crate) fn wake_or_sleep(&mut self, record: &Record) -> Option<Why> {
        let name = &record.name;
        if !self.me.hosting.rules(record.species).sleeps || self.snapshots.has_state_of(name) {
            return Some(Why::NestLost);
        }
        if self.ownership.has_callers(name)
            || self.is_hatch_awaited(name)
            || self.has_due_reminder(name)
        {
            return Some(Why::Wake);
        }
        if record.token == ON_DEMAND && (!self.has_reminders(name) || planted(Bug::IdleDeletes)) {
            if self.may_remove_sleepers() {
                self.demand.asleep.remove(name);
                self.push_reminders();
                let change = self.registry.remove_birth(name, record.birth, Cause::Idle);
                self.on_own_change(change);
                return None;
            }
            self.demand.removals_wait = true;
        }
        self.demand
            .asleep
            .insert(name.clone(), Sleeper { record: record.clone(), until: Time::NEVER });
        None
    }

    /// False if a bird may have reminders that this nest doesn't know, for example on the other side
    /// of a partition.
    fn may_remove_sleepers(&self) -> bool {
        let is_cut = self.may_any_come_back() && self.lost_nests().iter().any(|it| !it.has_ended);
        self.view.has_profiles() && self.knows_all_reminders() && !is_cut
    }

    /// Updates a sleeping bird after its record or its owner may have changed.
    pub(crate) fn check_sleeper(&mut self, name: &BirdName, hash: u64) {
        let Some(sleeper) = self.demand.asleep.get(name) else { return };
        if !self.registry.is_alive(name, sleeper.record.birth) {
            self.demand.asleep.remove(name);
        } else if !self.owns(name, hash)
            && let Some(sleeper) = self.demand.asleep.get_mut(name)
        {
            sleeper.until = sleeper.until.min(self.now + self.config.aftermath);
        }
    }

    pub(crate) fn check_sleepers(&mut self) {
        self.dirty.extend(self.demand.asleep.keys().cloned());
    }

    pub(super) fn maintain_sleepers(&mut self) {
        let now = self.now;
        self.demand.asleep.retain(|_, sleeper| now < sleeper.until);
        if self.may_remove_sleepers() && std::mem::take(&mut self.demand.removals_wait) {
            self.check_sleepers();
        }
    }

    /// Restores a sleeping bird with reminders, which another nest has removed as idle. Returns
    /// whether it did.
    pub(crate) fn restore_sleeper(&mut self, name: &BirdName) -> bool {
        let sleeper = self.demand.asleep.get(name).filter(|_| self.has_reminders(name));
        let Some(record) = sleeper.map(|it| it.record.clone()) else { return false };
        let stamp = self.stamp().yielding();
        self.registry.re_add(&record, stamp);
        true
    }

    /// Whether this nest owns the bird, and the bird is asleep.
    pub fn is_asleep(&self, name: &BirdName) -> bool {
        self.demand.asleep.get(name).is_some_and(|it| it.until == Time::NEVER)
    }
}
