//! Sets, fires and deletes reminders.
//!
//! A reminder belongs to one bird, identified by the operation that started it. Every nest deletes
//! the reminder when that bird's record is removed, so no reminder can bring a stopped bird back.
//!
//! A change is confirmed once one other member has it. The bird's nest fires a reminder as a local
//! call, and then writes a tombstone or the next due time. If the handler returns an error, the
//! entry gets the time of the next attempt. Any other failure postpones only this nest's timer.
//!
//! Tombstones are kept for a minute, or for up to an hour while an unreachable nest may return.

use crate::collections::name_sets::{NameList, NameSet};
use crate::nest::instances::Instances;
use crate::nest::instances::instance::InstancePhase;
use crate::nest::io::Io;
use crate::nest::reminders::Reminders;
use crate::nest::reminders::pages::{PAGE, fitting};
use crate::nest::replication::Replication;
use crate::registry::Registry;
use crate::wire::{Frame, ReminderEntry, ReminderValue};
use crate::{
    Answer, BirdName, Dot, Effect, Firing, Hlc, NestId, NestState, ReminderAction, ReminderRequest,
    ReqId, SpeciesId, Time, reminder_backoff, wire,
};

/// The maximum number of reminders that one bird can set.
pub const MAX_REMINDERS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct OpenRequests {
    /// Requests that wait until the local replica of the reminders is up to date.
    waiting: Vec<ReminderRequest>,
    /// Birds with overdue reminders, which can't fire until the local replica is up to date.
    delayed: NameSet,
    /// Changes to reminders that still have to be sent to a peer. Each change must be acknowledged
    /// by one peer.
    unsent: Vec<Unconfirmed>,
    /// Batches of reminder changes that wait for an ack: `(frame number, retry time, changes)`.
    sent: Vec<(u64, Time, Vec<Unconfirmed>)>,
    frames: u64,
}

#[derive(Debug)]
struct Unconfirmed {
    req: ReqId,
    deadline: Time,
    entry: ReminderEntry,
}

impl Reminders {
    pub(crate) fn reminder_count(&self) -> usize {
        self.map.count() - self.map.marks()
    }

    /// The reminders of a bird, the earliest first.
    pub(crate) fn reminders_of(&self, name: &BirdName) -> Vec<ReminderEntry> {
        let mut all: Vec<_> = self.map.of(name).map(|held| held.entry.clone()).collect();
        all.sort_unstable_by_key(|entry| entry.due);
        all
    }

    /// The bird of each reminder, and when this nest would fire it.
    #[cfg(feature = "testing")]
    pub(crate) fn times(&self) -> impl Iterator<Item = (&BirdName, Time)> {
        self.map
            .all()
            .filter(|held| !held.entry.is_mark)
            .map(|held| (&held.entry.bird, held.fire_at))
    }

    pub(crate) fn has_reminders(&self, name: &BirdName) -> bool {
        self.map.of(name).next().is_some()
    }

    fn has_due_reminder(&self, io: &Io, name: &BirdName) -> bool {
        self.map.of(name).any(|held| held.fire_at <= io.calendar_time())
    }

    pub(crate) fn on_request(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        instances: &Instances,
        dirty: &mut NameList,
        request: ReminderRequest,
    ) {
        self.requests.waiting.push(request);
        self.serve_reminder_requests(io, registry, instances, dirty);
    }

    #[inline]
    fn serve_reminder_requests(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        instances: &Instances,
        dirty: &mut NameList,
    ) {
        if !self.knows_all_reminders(io.view()) {
            return;
        }
        dirty.append(&mut self.requests.delayed);
        if self.requests.waiting.is_empty() {
            return;
        }
        for request in std::mem::take(&mut self.requests.waiting) {
            let (req, deadline) = (request.req, request.deadline);
            match self.entry_for(io, registry, instances, request) {
                Ok(entry) => {
                    self.fire_replaced(io, &entry);
                    self.write(io.now(), entry.clone());
                    self.requests.unsent.push(Unconfirmed { req, deadline, entry });
                }
                Err(answer) => io.answer(req, answer),
            }
        }
    }

    /// Fires the reminder that `new` replaces, if that reminder is due and hasn't fired yet.
    /// Otherwise a bird that sets its reminders in `hatch` would lose the one that woke it.
    fn fire_replaced(&self, io: &mut Io, new: &ReminderEntry) {
        let now = io.calendar_time();
        let old = self.map.of(&new.bird).find(|held| {
            held.entry.key == new.key
                && held.entry.due <= now.as_micros()
                && held.fire_at != Time::NEVER
        });
        if let Some(old) = old.filter(|old| new.is_live() && old.entry.birth == new.birth) {
            io.emit(Effect::Remind(Box::new(old.entry.clone())));
        }
    }

    /// Builds the reminder or tombstone to store for a request. If there is nothing to store, `Err`
    /// contains the reply: an error, or the requested list.
    fn entry_for(
        &self,
        io: &mut Io,
        registry: &Registry,
        instances: &Instances,
        request: ReminderRequest,
    ) -> Result<ReminderEntry, Answer> {
        let ReminderRequest { name, fence, action, .. } = request;
        let bird = instances.bird(&name).filter(|bird| fence >= bird.first_fence());
        let bird =
            bird.filter(|bird| !bird.has_ended_for_good && registry.is_alive(&name, bird.birth));
        let (birth, species) =
            bird.map(|bird| (bird.birth, bird.species)).ok_or(Answer::NoSuchBird)?;
        let (key, due, every, value) = match action {
            ReminderAction::List => {
                let mut all = self.reminders_of(&name);
                all.retain(|entry| !entry.is_mark);
                return Err(Answer::Reminders(all));
            }
            ReminderAction::Cancel { key } => (key, ReminderEntry::DELETED, 0, None),
            ReminderAction::Set { key, due, every, value } => {
                let others = self.map.of(&name).filter(|held| held.entry.key != key);
                if others.filter(|held| !held.entry.is_mark).count() >= MAX_REMINDERS {
                    return Err(Answer::TooManyReminders);
                }
                (key, due.min(ReminderEntry::NEVER - 1), every, value.map(Box::new))
            }
        };
        let set = self.next_stamp(io, &name, &key);
        Ok(ReminderEntry {
            bird: name,
            key,
            birth,
            species,
            set,
            due,
            every,
            value,
            is_mark: false,
        })
    }

    /// A timestamp that exceeds the old entry's, even if the old writer's clock was ahead.
    pub(super) fn next_stamp(&self, io: &mut Io, bird: &BirdName, key: &BirdName) -> Hlc {
        let after = self.map.get(bird, key).map_or(0, |old| old.set.0.saturating_add(1));
        io.stamp().max(Hlc(after))
    }

    /// Sends each batch of new reminder changes to a random member, and requests an ack.
    #[inline]
    fn request_confirmations(&mut self, io: &mut Io) {
        while !self.requests.unsent.is_empty() {
            let unsent = &mut self.requests.unsent;
            let count = fitting(unsent.iter().rev().map(|change| &change.entry));
            let changes = unsent.split_off(unsent.len() - count);
            let staying = Self::reminder_peers(io.peers())
                .filter(|member| member.state != NestState::Leaving);
            let holders: Vec<NestId> = staying.map(|member| member.id).collect();
            self.requests.frames += 1;
            let number = self.requests.frames;
            let holder = io.rng.pick(&holders);
            if let Some(&to) = holder {
                let entries = changes.iter().map(|change| change.entry.clone()).collect();
                let frame =
                    wire::Reminders { entries, ack: Some(number), ..wire::Reminders::default() };
                io.send(to, &Frame::Reminders(frame));
            }
            self.requests.sent.push((number, io.now() + io.config.retry_every, changes));
            if holder.is_none() {
                self.on_stored(io, number);
            }
        }
    }

    pub(crate) fn on_stored(&mut self, io: &mut Io, number: u64) {
        let stored =
            self.requests.sent.extract_if(.., |batch| batch.0 == number).flat_map(|batch| batch.2);
        io.effects().extend(
            stored.map(|change| Effect::Answer { req: change.req, answer: Answer::Stored }),
        );
    }

    /// Schedules a check of the birds whose reminders have become due, or whose turn to wake has
    /// come.
    #[inline]
    pub(crate) fn check(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        instances: &Instances,
        dirty: &mut NameList,
    ) {
        self.serve_reminder_requests(io, registry, instances, dirty);
        let now = io.calendar_time();
        dirty.extend(std::iter::from_fn(|| self.map.pop_due(now)).take(PAGE));
        let has_instance = |name: &BirdName| instances.bird(name).is_some();
        dirty.extend(self.wake_ups.take_turns(io.now(), has_instance));
    }

    /// Pushes changed reminders, retries unacknowledged changes, and pulls missing reminders.
    #[inline]
    pub(crate) fn replicate(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        replication: &mut Replication,
    ) {
        self.push(io, registry, replication);
        let (open, now) = (&mut self.requests, io.now());
        for change in open.sent.extract_if(.., |batch| batch.1 <= now).flat_map(|batch| batch.2) {
            if now < change.deadline {
                open.unsent.push(change);
            } else {
                io.answer(change.req, Answer::TimedOut);
            }
        }
        self.request_confirmations(io);
        self.pull(io);
    }

    #[inline]
    pub(crate) fn deadline(&self, io: &Io) -> Time {
        let retry = self.requests.sent.first().map_or(Time::NEVER, |batch| batch.1);
        // Cap the wait, so that `now + wait` can't overflow for a reminder in the far future.
        let wait = self.map.next_timer().since(io.calendar_time()).min(io.config.aftermath);
        retry.min(io.now() + wait).min(self.wake_ups.deadline(io.now()))
    }

    #[inline]
    pub(crate) fn fire(&mut self, io: &mut Io, instances: &Instances, name: &BirdName) {
        if self.map.count() == 0 || !self.has_due_reminder(io, name) {
            return;
        }
        let bird = instances.bird(name).filter(|bird| bird.phase == InstancePhase::Running);
        let Some(birth) = bird.map(|bird| bird.birth) else { return };
        if !self.knows_all_reminders(io.view()) {
            self.requests.delayed.insert(name.clone());
            return;
        }
        let now = io.calendar_time();
        let due = self.map.of(name).filter(|held| held.fire_at <= now && held.entry.birth == birth);
        let mut due: Vec<_> = due.map(|held| held.entry.clone()).collect();
        due.sort_unstable_by_key(|entry| entry.due);
        for entry in due {
            self.map.postpone(&entry, Time::NEVER);
            self.wake_ups.on_fired(entry.species, name, io.now());
            io.emit(Effect::Remind(Box::new(entry)));
        }
    }

    pub(crate) fn on_reminded(
        &mut self,
        io: &mut Io,
        dirty: &mut NameList,
        mut fired: ReminderEntry,
        outcome: Firing,
    ) {
        io.counters.reminders += u64::from(outcome != Firing::Undelivered);
        self.wake_ups.on_handled(fired.species, &fired.bird);
        if self.map.get(&fired.bird, &fired.key) != Some(&fired) {
            return;
        }
        let now = io.calendar_time();
        match (outcome, &mut fired.value) {
            (Firing::Handled, _) => {
                dirty.insert(fired.bird.clone());
                self.write(io.now(), after_firing(fired, now));
            }
            // Errors are replicated, so that the attempts and the pause go on after a move.
            (Firing::Failed, Some(value)) if value.errors < u32::MAX => {
                value.errors += 1;
                value.retry_at = (now + reminder_backoff(value.errors)).as_micros();
                self.write(io.now(), fired);
            }
            _ => {
                let failures = self.map.count_undelivered(&fired);
                self.map.postpone(&fired, now + reminder_backoff(failures));
            }
        }
    }

    /// Deletes or transfers the reminders left behind by earlier birds of this name.
    ///
    /// `ended` identifies a bird that was stopped or that ended itself. Its reminders are deleted.
    /// If an earlier bird is gone for another reason, such as a lost name conflict, the current
    /// bird inherits its reminders, provided that both have the same species.
    pub(crate) fn prune(
        &mut self,
        now: Time,
        registry: &Registry,
        name: &BirdName,
        ended: Option<Dot>,
    ) {
        if self.map.count() == 0 {
            return;
        }
        for entry in self.reminders_of(name) {
            if registry.is_alive(name, entry.birth) {
                continue;
            }
            self.map.remove(&entry);
            let passes = ended != Some(entry.birth);
            if let Some(successor) =
                registry.winner(name).filter(|winner| passes && winner.species == entry.species)
            {
                let set = Hlc(entry.set.0.saturating_add(1));
                self.write(now, ReminderEntry { birth: successor.birth, set, ..entry });
            }
        }
    }

    pub(crate) fn maintain(&mut self, io: &mut Io, replication: &Replication) {
        let now = io.now();
        let late = self.requests.waiting.extract_if(.., |waiting| waiting.deadline <= now);
        io.effects().extend(
            late.map(|waiting| Effect::Answer { req: waiting.req, answer: Answer::TimedOut }),
        );
        // Keep tombstones longer while a nest is missing: it could bring deleted reminders back.
        // Once the nest has returned, it needs some time to pull the tombstones.
        if replication.may_any_come_back(io.peers()) {
            self.rejoined_by = now + io.config.aftermath;
        }
        let is_missing = now < self.rejoined_by;
        let kept = if is_missing { io.config.retire_after } else { io.config.aftermath };
        self.map.drop_tombstones(|arrived| arrived + kept <= now);
        if io.state() == NestState::Leaving {
            self.lacking_reminders(io.peers())
                .into_iter()
                .for_each(|to| self.send_digest(io, to, false));
        }
    }

    /// Whether a sleeping bird must wake now for a reminder. If too many are waking, its name is
    /// checked again when its turn has come.
    pub(crate) fn wakes(&mut self, io: &Io, species: SpeciesId, name: &BirdName) -> bool {
        self.has_due_reminder(io, name) && self.wake_ups.admit(species, name, io.now())
    }
}

/// The entry that follows a handled reminder: its next period, or its tombstone.
fn after_firing(fired: ReminderEntry, now: Time) -> ReminderEntry {
    let late = now.as_micros().saturating_sub(fired.due);
    let due = late.checked_div(fired.every).map_or(ReminderEntry::DELETED, |missed| {
        fired.due.saturating_add(fired.every.saturating_mul(missed + 1))
    });
    let value = fired.value.filter(|_| due != ReminderEntry::DELETED);
    let value = value.map(|value| Box::new(ReminderValue { errors: 0, retry_at: 0, ..*value }));
    ReminderEntry { due, value, ..fired }
}
