//! Idle birds. A bird is *asleep* if it has a registry record but no instance, and nothing needs
//! it.
//!
//! The registry doesn't say which birds are asleep. If a species may sleep, the owner hatches its
//! birds only when needed: for a call, a request, a reminder, or a snapshot to restore. A sleeping
//! bird is removed from the registry if it has no reminders here, and a call can bring it back: it
//! was started on demand, or a store keeps it.

use std::time::Duration;

use crate::bugs::{Bug, planted};
use crate::nest::demand::first_call::ON_DEMAND;
use crate::wire::Snapshot;
use crate::{BirdName, Cause, Fence, Nest, Record, Time, Why};

/// How long idle birds stay registered after a partition. Gossip reports a returning nest as alive
/// before that nest has sent its reminders.
const HEALS_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Sleeper {
    /// A backup of the bird's registry record, used to restore the record after a partition. The
    /// other side may have removed the idle bird because it didn't know about the bird's reminders.
    record: Record,
    /// When the entry expires. [`Time::NEVER`] while this nest owns the bird.
    until: Time,
}

impl Nest {
    /// Handles the end of an idle instance. `called` is true if calls have arrived meanwhile.
    pub(crate) fn on_idled(&mut self, name: BirdName, fence: Fence, called: bool) {
        let Some(mut bird) = self.take_bird(&name, fence) else { return };
        self.counters.idle_ends += 1;
        // These states were queued for merging after the instance had saved its own state. Store
        // them, which wakes the bird again to merge them.
        while let Some(state) = bird.lineage.dequeue().filter(|_| !planted(Bug::LateMerges)) {
            self.add_leftover(&name, state);
        }
        self.repeat_forgets(&name);
        if self.now < self.demand.healed_at {
            // Remember this instance, because another instance of the bird may be running on the
            // other side of a partition.
            self.note_idled(bird.life(&name));
        }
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

    /// Whether the bird had already merged this snapshot before it went to sleep. Peers may resend
    /// a snapshot, and it must not be merged twice.
    pub(crate) fn was_merged_before_idle(&self, name: &BirdName, state: &Snapshot) -> bool {
        self.demand
            .merged
            .get(name)
            .is_some_and(|(past, _)| past.iter().any(|it| it.covers(&state.moment())))
    }

    /// Decides whether to hatch a bird that this nest owns. The bird must be neither running nor
    /// moving. Returns the reason to hatch, or `None` to let the bird sleep.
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
        let is_durable = self.me.hosting.rules(record.species).durable;
        if is_durable && record.token != ON_DEMAND && !self.demand.asleep.contains_key(name) {
            // A started bird has a row for certain only once it has run here. It may have been
            // asleep since before its species became durable.
            return Some(Why::Wake);
        }
        let is_recreated = record.token == ON_DEMAND || is_durable;
        if is_recreated && (!self.has_reminders(name) || planted(Bug::IdleDeletes)) {
            if self.may_remove_sleepers() && !self.keeps_off_plain_hosts(record) {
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

    /// Whether idle birds may be removed from the registry. False while this nest may be missing
    /// some of their reminders, for example during a partition.
    fn may_remove_sleepers(&self) -> bool {
        let is_healing = self.now < self.demand.healed_at;
        self.view.has_profiles() && self.knows_all_reminders() && !is_healing && !self.is_cut()
    }

    /// Whether this record must stay, because a nest without a store would start the bird anew.
    fn keeps_off_plain_hosts(&self, record: &Record) -> bool {
        record.needs().is_durable() && self.plain_hosts(record.species).next().is_some()
    }

    /// Whether a former member is unreachable, but may still be running.
    fn is_cut(&self) -> bool {
        self.may_any_come_back() && self.lost_nests().iter().any(|it| !it.has_ended)
    }

    /// Updates the entry of a sleeping bird. Called when the bird's record or owner may have
    /// changed.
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
        if self.is_cut() {
            self.demand.healed_at = now + HEALS_WITHIN;
        }
        let may_remove = self.may_remove_sleepers() && !self.has_plain_hosts();
        if may_remove && std::mem::take(&mut self.demand.removals_wait) {
            self.check_sleepers();
        }
    }

    /// Restores a sleeping bird's record after another nest removed it as idle, but only if the
    /// bird has reminders. Returns whether the record was restored.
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
