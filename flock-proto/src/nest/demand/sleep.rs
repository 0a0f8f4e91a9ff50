//! Idle birds. A bird is *asleep* if it has a registry record but no instance, and nothing needs
//! it.
//!
//! The registry doesn't say which birds are asleep. If a species may sleep, the owner hatches its
//! birds only when needed: for a call, a request, a reminder, or a snapshot to restore. A sleeping
//! bird is removed from the registry if it has no reminders here, and a call can bring it back: it
//! was started on demand, or a store keeps it. If this nest has taken such a bird over and never ran
//! it, the bird is an *orphan*. It may have been busy, so it stays for its idle time first.

use std::time::Duration;

use crate::bugs::{Bug, planted};
use crate::nest::Nest;
use crate::nest::demand::first_call::ON_DEMAND;
use crate::registry::Record;
use crate::{BirdName, Cause, Fence, NestId, Time, Why, wire};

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
    /// Set if the bird is an orphan: the time at which it counts as idle.
    orphan_until: Option<Time>,
}

impl Nest {
    /// Decides whether to hatch a bird that this nest owns. The bird must be neither running nor
    /// moving. Returns the reason to hatch, or `None` to let the bird sleep.
    pub(crate) fn wake_or_sleep(&mut self, record: &Record) -> Option<Why> {
        let (name, rules) = (&record.name, self.io.me.hosting.rules(record.species));
        let Some(idle_after) = rules
            .idle_after
            .filter(|_| !self.merges.has_leftovers(name) && !self.copies.contains(name))
        else {
            return Some(Why::NestLost);
        };
        let is_recreated = record.token == ON_DEMAND || rules.durable;
        let is_removable =
            is_recreated && (!self.reminders.has_reminders(name) || planted(Bug::IdleDeletes));
        let sleeper = self.demand.asleep.get(name);
        let orphan_until = match sleeper {
            Some(sleeper) => sleeper.orphan_until,
            None => is_removable.then(|| self.io.now() + idle_after),
        };
        // A started bird has a row for certain only once it has run here. It may have been asleep
        // since before its species became durable.
        let may_lack_row = rules.durable && record.token != ON_DEMAND && sleeper.is_none();
        if may_lack_row
            || self.ownership.has_callers(name)
            || self.requests.is_hatch_awaited(name)
            || self.reminders.wakes(&self.io, record.species, name)
        {
            let is_lost = orphan_until.is_some() && self.may_have_lost_nest(record);
            return Some(if is_lost { Why::NestLost } else { Why::Wake });
        }
        if is_removable && orphan_until.is_none() {
            if self.may_remove_sleepers() && !self.keeps_off_plain_hosts(record) {
                self.demand.asleep.remove(name);
                self.reminders.push_reminders(&mut self.io, &self.registry, &mut self.replication);
                // After a partition the bird may have a record from each side.
                let mut records = self.registry.siblings(name);
                records.retain(|it| (it.token, it.species) == (record.token, record.species));
                records.sort_by_key(|it| it.birth == record.birth);
                for Record { birth, .. } in records {
                    let change = self.registry.remove_birth(name, birth, Cause::Idle);
                    self.on_own_change(change);
                }
                return None;
            }
            self.demand.removals_wait = true;
        }
        let sleeper = Sleeper { record: record.clone(), until: Time::NEVER, orphan_until };
        self.demand.asleep.insert(name.clone(), sleeper);
        None
    }

    /// Whether an orphan may come from a nest that is gone. If not, its record came here before its
    /// first hatch, or while its removal was postponed.
    fn may_have_lost_nest(&self, record: &Record) -> bool {
        self.io.view().member(record.birth.origin).is_none()
            || !self.io.peers().lost(self.registry.vector()).is_empty()
    }

    /// Whether idle birds may be removed from the registry. False while this nest may be missing
    /// some of their reminders, for example during a partition.
    fn may_remove_sleepers(&self) -> bool {
        let is_healing = self.io.now() < self.demand.healed_at;
        self.io.view().has_profiles()
            && self.reminders.knows_all_reminders(self.io.view())
            && !is_healing
            && !self.is_cut()
    }

    /// Whether this record must stay, because a nest without a store would start the bird anew.
    fn keeps_off_plain_hosts(&self, record: &Record) -> bool {
        record.needs().is_durable() && self.io.peers().plain_hosts(record.species).next().is_some()
    }

    /// Whether a former member is unreachable, but may still be running.
    pub(crate) fn is_cut(&self) -> bool {
        self.replication.may_any_come_back(self.io.peers())
            && self.io.peers().lost(self.registry.vector()).iter().any(|it| !it.has_ended)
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
            sleeper.until = sleeper.until.min(self.io.now() + self.io.config.aftermath);
        }
    }

    pub(crate) fn check_sleepers(&mut self) {
        self.dirty.extend(self.demand.asleep.keys().cloned());
    }

    pub(super) fn maintain_sleepers(&mut self) {
        let now = self.io.now();
        self.demand.asleep.retain(|name, sleeper| {
            if sleeper.orphan_until.take_if(|until| *until <= now).is_some() {
                self.dirty.insert(name.clone());
            }
            now < sleeper.until
        });
        if self.is_cut() {
            self.demand.healed_at = now + HEALS_WITHIN;
        }
        let may_remove = self.may_remove_sleepers() && !self.io.peers().has_plain_hosts();
        if may_remove && std::mem::take(&mut self.demand.removals_wait) {
            self.check_sleepers();
        }
    }

    /// Restores a sleeping bird's record after another nest removed it as idle, but only if the
    /// bird has reminders. Returns whether the record was restored.
    pub(crate) fn restore_sleeper(&mut self, name: &BirdName) -> bool {
        let sleeper = self.demand.asleep.get(name).filter(|_| self.reminders.has_reminders(name));
        let Some(record) = sleeper.map(|it| it.record.clone()) else { return false };
        let stamp = self.io.stamp().yielding();
        self.registry.re_add(&record, stamp);
        true
    }

    /// Whether this nest owns the bird, and the bird is asleep.
    pub fn is_asleep(&self, name: &BirdName) -> bool {
        self.demand.asleep.get(name).is_some_and(|it| it.until == Time::NEVER)
    }

    /// Handles the end of an idle instance. `called` is true if calls have arrived meanwhile.
    pub(crate) fn on_idled(&mut self, name: BirdName, fence: Fence, called: bool) {
        let Some(mut bird) = self.take_bird(&name, fence) else { return };
        self.io.counters.idle_ends += 1;
        self.merges.keep_after_idle(self.io.now(), &self.io.config, &name, &mut bird.lineage);
        self.standby.repeat_forgets(self.io.now(), &self.io.config, &name);
        if self.io.now() < self.demand.healed_at || self.is_cut() {
            // Remember this instance, because another instance of the bird may be running on the
            // other side of a partition.
            self.fences.note_lost_fence(self.io.now(), &self.io.config, bird.life(&name));
        }
        if called {
            self.ownership.add_callers(&name);
        }
        let sleeper =
            Sleeper { record: bird.record(&name), until: Time::NEVER, orphan_until: None };
        self.demand.asleep.insert(name.clone(), sleeper);
        self.forget_instance(bird.life(&name), Vec::new(), true);
    }

    pub(crate) fn on_reminders(&mut self, from: NestId, frame: wire::Reminders) {
        for name in self.reminders.receive_reminders(
            &mut self.io,
            &self.registry,
            &mut self.replication,
            from,
            frame,
        ) {
            // A sleeping bird that has lost its last reminder may leave the registry.
            if self.is_asleep(&name) {
                self.dirty.insert(name);
            }
        }
    }
}
