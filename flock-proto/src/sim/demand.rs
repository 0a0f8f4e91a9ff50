//! Simulates birds that start on their first call, shut down when idle, and set reminders.

use std::time::Duration;

use bytes::Bytes;

use crate::sim::World;
use crate::sim::host::{CallEnd, Envelope, Later, State};
use crate::sim::world::SPECIES;
use crate::wire::{ReminderEntry, ReminderValue};
use crate::{
    BirdName, Fence, Firing, FirstCall, Hlc, Input, ReminderAction, ReminderRequest, ReqId,
};

/// The duration of an idle bird's shutdown, and of a reminder's handler.
const BUSY_FOR: Duration = Duration::from_millis(20);

impl World {
    /// Lets birds start on their first call and shut down when idle. Call this before any nest
    /// boots.
    pub const fn set_on_demand(&mut self) {
        self.variety.on_demand = true;
    }

    /// Builds a request to start the message's recipient on demand. Returns `None` if the message
    /// must not start the bird. For example, the message may be older than `stopped`, the time at
    /// which the bird was stopped.
    pub(super) fn first_call(
        &self,
        host: usize,
        envelope: &Envelope,
        stopped: Hlc,
    ) -> Option<FirstCall> {
        let may =
            self.variety.on_demand && !self.build(host).lacks_species && envelope.made > stopped;
        let (name, made) = (envelope.name.clone(), envelope.made);
        may.then(|| FirstCall { name, species: SPECIES, args: Bytes::new().into(), made })
    }

    /// Randomly decides whether a new bird fails to hatch. On-demand birds never fail this way,
    /// because their tests expect every call to be answered.
    pub(super) fn fails_by_chance(&mut self) -> bool {
        self.rng.one_in(self.failing_hatches) && !self.variety.on_demand
    }

    /// Fails the calls that waited for an on-demand bird whose first hatch has failed.
    pub(super) fn fail_first_calls(&mut self, host: usize, name: &BirdName) {
        let entry = self.hosts[host].process.table.get_mut(name).filter(|_| self.variety.on_demand);
        for envelope in entry.map(|entry| std::mem::take(&mut entry.queue)).unwrap_or_default() {
            self.reply(host, &envelope, CallEnd::NoSuchBird);
        }
    }

    /// Begins an idle shutdown of a bird. Does nothing unless the bird is running on this host.
    pub fn idle(&mut self, host: usize, name: &BirdName) {
        let entry = self.hosts[host].process.table.get_mut(name);
        if let Some(entry) = entry.filter(|entry| entry.state == State::Running) {
            (entry.state, entry.is_idle) = (State::Ending, true);
            self.saved.extend(entry.memory.numbers());
            let idled = Later::Idled(name.clone(), entry.first_fence);
            self.later(BUSY_FOR, host, idled);
        }
    }

    /// Begins an idle shutdown of each instance of a bird.
    pub(super) fn idle_anywhere(&mut self, name: &BirdName) {
        for host in self.checks.hosts_of(name) {
            if !self.is_frozen(host) {
                self.idle(host, name);
            }
        }
    }

    /// Makes each instance of a bird set a new reminder, which must fire: see `check/reminders.rs`.
    pub(super) fn remind_anywhere(&mut self, name: &BirdName, after: Duration) {
        for host in self.checks.hosts_of(name) {
            if !self.is_frozen(host) {
                let key = self.checks.reminders.next_key();
                let req = self.remind(host, name, &key, after, Duration::ZERO);
                let birth = self.birth_of(host, name);
                self.checks.reminders.expect(req, name.clone(), birth, key);
            }
        }
    }

    pub(super) fn on_idled(&mut self, host: usize, name: BirdName, fence: Fence) {
        let entry = self.hosts[host].process.table.get_mut(&name);
        let Some(entry) =
            entry.filter(|entry| entry.state.has_instance() && entry.first_fence == fence)
        else {
            return;
        };
        let (queue, birth) = (std::mem::take(&mut entry.queue), entry.birth);
        let called = !queue.is_empty();
        self.drop_instance(host, &name);
        birth.into_iter().for_each(|birth| self.checks.remembered.give_up(birth));
        self.checks.on_idle_end(&name);
        *self.events.entry("idled").or_default() += 1;
        if called {
            let kept = super::host::HostedBird {
                queue,
                state: State::Kept,
                ..super::host::HostedBird::default()
            };
            self.hosts[host].process.table.insert(name.clone(), kept);
        }
        self.feed(host, Input::Idled { name, fence, called });
    }

    /// Makes the bird on this host set a reminder, with the delay `after` and the period `every`.
    /// If `every` is zero, the reminder fires once.
    pub fn remind(
        &mut self,
        host: usize,
        name: &BirdName,
        key: &BirdName,
        after: Duration,
        every: Duration,
    ) -> ReqId {
        let (due, every) = ((self.local(host) + after).as_micros(), every.as_micros() as u64);
        let action = ReminderAction::Set { key: key.clone(), due, every, value: None };
        self.ask_about_reminders(host, name, action)
    }

    /// Makes the bird on this host set a reminder with a value. The handler returns as many errors
    /// as the value's first byte says.
    pub fn remind_with(
        &mut self,
        host: usize,
        name: &BirdName,
        key: &BirdName,
        after: Duration,
        value: Bytes,
    ) -> ReqId {
        let due = (self.local(host) + after).as_micros();
        let value = Some(ReminderValue::new("due", value));
        self.ask_about_reminders(
            host,
            name,
            ReminderAction::Set { key: key.clone(), due, every: 0, value },
        )
    }

    /// Makes the bird on this host set, cancel or list reminders.
    pub fn ask_about_reminders(
        &mut self,
        host: usize,
        name: &BirdName,
        action: ReminderAction,
    ) -> ReqId {
        let fence = self.hosts[host].process.table.get(name).map_or(Fence(0), |entry| entry.fence);
        let (req, deadline) = (self.next_req(), self.local(host) + Duration::from_secs(5));
        let request = ReminderRequest { req, name: name.clone(), fence, action, deadline };
        self.feed(host, Input::Reminder(Box::new(request)));
        req
    }

    pub(super) fn begin_reminder(&mut self, host: usize, fired: Box<ReminderEntry>) {
        self.later(BUSY_FOR, host, Later::Reminded(fired));
    }

    pub(super) fn finish_reminder(&mut self, host: usize, fired: Box<ReminderEntry>) {
        let entry = self.hosts[host].process.table.get(&fired.bird);
        let runs = entry
            .is_some_and(|entry| entry.state == State::Running && entry.birth == Some(fired.birth));
        let fails =
            |value: &ReminderValue| value.bytes.first().is_some_and(|&n| value.errors < n.into());
        let outcome = if !runs {
            Firing::Undelivered
        } else if fired.value.as_deref().is_some_and(fails) {
            Firing::Failed
        } else {
            self.reminded.push((fired.bird.clone(), fired.key.clone()));
            Firing::Handled
        };
        self.feed(host, Input::Reminded { fired, outcome });
    }
}
