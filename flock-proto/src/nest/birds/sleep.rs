//! Lets idle birds sleep, wakes them, and removes their records.

use crate::bugs::{Bug, planted};
use crate::nest::birds::Birds;
use crate::nest::demand::Demand;
use crate::nest::demand::sleep::Sleeper;
use crate::nest::io::Io;
use crate::registry::{Record, StartedBy};
use crate::wire::InstanceKey;
use crate::{BirdName, Cause, Fence, NestId, Time, Why, wire};

impl Birds {
    /// Handles the end of an idle instance. `called` is true if calls have arrived meanwhile.
    pub(crate) fn on_idled(&mut self, io: &mut Io, name: BirdName, fence: Fence, called: bool) {
        let Some(mut bird) = self.take_bird(io, &name, fence) else { return };
        io.counters.idle_ends += 1;
        self.reminders.unmark(io, &name);
        self.merges.keep_after_idle(io, &name, &mut bird.lineage);
        self.standby.repeat_forgets(io, &name);
        let is_cut = io.now() < self.demand.healed_at
            || Demand::is_cut(io.peers(), &self.registry, &self.replication);
        if is_cut {
            // Remember this instance, because another instance of the bird may be running on the
            // other side of a partition.
            self.fences.note_lost_fence(io.now(), &io.config, bird.key(&name));
        }
        if called {
            self.callers.insert(name.clone(), None);
        }
        // A durable bird learns of its rivals from the store.
        let last_fence =
            (is_cut && !io.me.hosting.rules(bird.species).durable).then_some(bird.fence);
        let sleeper = Sleeper {
            record: bird.record(&name),
            until: Time::NEVER,
            orphan_until: None,
            last_fence,
        };
        self.demand.asleep.insert(name.clone(), sleeper);
        self.forget_instance(io, bird.key(&name), Vec::new(), true);
    }

    /// Call this when a partition heals. The other side must learn of the instances that have gone to sleep meanwhile,
    /// however long ago that was.
    pub(super) fn recall_idle_ends(&mut self, io: &Io) {
        for (name, sleeper) in self.demand.asleep.iter() {
            if let Some(fence) = sleeper.last_fence {
                let instance =
                    InstanceKey { name: name.clone(), birth: sleeper.record.birth, fence };
                self.fences.note_lost_fence(io.now(), &io.config, instance);
            }
        }
    }

    /// Decides whether to hatch a bird that this nest owns. The bird must be neither running nor
    /// moving. Returns the reason to hatch, or `None` to let the bird sleep.
    pub(super) fn wake_or_sleep(&mut self, io: &mut Io, record: &Record) -> Option<Why> {
        let (name, rules) = (&record.name, io.me.hosting.rules(record.species));
        let Some(idle_after) = rules
            .idle_after
            .filter(|_| !self.merges.has_leftovers(name) && !self.copies.contains(name))
            .filter(|_| !self.reminders.is_marked(name))
        else {
            return Some(Why::NestLost);
        };
        let is_recreated = record.started_by == StartedBy::Call || rules.durable;
        let is_removable =
            is_recreated && (!self.reminders.has_reminders(name) || planted(Bug::IdleDeletes));
        let sleeper = self.demand.asleep.get(name);
        let last_fence = sleeper.and_then(|sleeper| sleeper.last_fence);
        let orphan_until = match sleeper {
            Some(sleeper) => sleeper.orphan_until,
            None => is_removable.then(|| io.now() + idle_after),
        };
        // A durable bird that a request has started may have no row in the store, unless it has run
        // on this nest. It may have been asleep since before its species became durable.
        let may_lack_row =
            rules.durable && record.started_by != StartedBy::Call && sleeper.is_none();
        if may_lack_row
            || self.callers.contains_key(name)
            || self.requests.is_hatch_awaited(name)
            || self.reminders.wakes(io, record.species, name)
        {
            let is_lost = orphan_until.is_some()
                && Demand::may_have_lost_nest(io.peers(), &self.registry, record);
            return Some(if is_lost { Why::NestLost } else { Why::Wake });
        }
        if is_removable && orphan_until.is_none() {
            if self.demand.may_remove_sleepers(
                io,
                &self.registry,
                &self.replication,
                &self.reminders,
            ) && !Demand::keeps_off_non_durable_hosts(io.peers(), record)
            {
                self.demand.asleep.remove(name);
                self.reminders.push(io, &self.registry, &mut self.replication);
                // After a partition the bird may have a record from each side.
                let mut records = self.registry.siblings(name);
                records.retain(|other| {
                    (other.started_by, other.species) == (record.started_by, record.species)
                });
                records.sort_by_key(|other| other.birth == record.birth);
                for Record { birth, .. } in records {
                    let change = self.registry.remove_birth(name, birth, Cause::Idle);
                    self.replication.note_wake_or_sleep(io, record.species);
                    self.on_own_change(io, change);
                }
                return None;
            }
            self.demand.removals_wait = true;
        }
        let sleeper =
            Sleeper { record: record.clone(), until: Time::NEVER, orphan_until, last_fence };
        self.demand.asleep.insert(name.clone(), sleeper);
        None
    }

    pub(super) fn on_reminders(&mut self, io: &mut Io, from: NestId, frame: wire::Reminders) {
        for name in self.reminders.receive(io, &self.registry, &mut self.replication, from, frame) {
            // A sleeping bird that has lost its last reminder may leave the registry, and one that
            // has got a mark must hatch.
            if self.demand.is_asleep(&name) {
                self.dirty.insert(name);
            }
        }
    }
}
