//! The reminders of all birds: a last-writer-wins map with tombstones, replicated to every nest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use xxhash_rust::xxh3::xxh3_64;

use crate::nest::reminders::digests::{Digests, Id, bucket_of, first_id_in};
use crate::wire::ReminderEntry;
use crate::{BirdName, Time};

/// A replicated reminder and its local timer.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) entry: ReminderEntry,
    /// When to fire the reminder, if the bird runs here. [`Time::NEVER`] while the reminder's
    /// handler is running.
    pub(super) fire_at: Time,
    /// How often this nest has failed to deliver this version of the entry. Not replicated: the
    /// cause may be this nest, so the bird's next nest starts with a short pause.
    undelivered: u32,
}

#[derive(Debug, Default)]
pub(super) struct ReminderMap {
    entries: BTreeMap<Id, Stored>,
    digests: Digests,
    /// The keys of the entries that aren't tombstones.
    live: BTreeSet<Id>,
    /// How many of these are marks.
    marks: usize,
    /// For each tombstone: its arrival time, its key in `entries`, and the timestamp of its
    /// version.
    tombstones: VecDeque<(Time, Id, crate::Hlc)>,
    /// Pending timers as `(fire_at, key in entries)`. A timer is removed when it expires.
    timers: BTreeSet<(Time, Id)>,
}

fn id_of(bird: &BirdName, key: &BirdName) -> Id {
    (bird.hash64(), xxh3_64([bird.as_str(), key.as_str()].join("\0").as_bytes()))
}

impl ReminderMap {
    /// The number of reminders and marks, without tombstones.
    pub(crate) fn count(&self) -> usize {
        self.live.len()
    }

    pub(super) const fn marks(&self) -> usize {
        self.marks
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a reminder or its tombstone.
    pub(crate) fn get(&self, bird: &BirdName, key: &BirdName) -> Option<&ReminderEntry> {
        self.entries.get(&id_of(bird, key)).map(|held| &held.entry)
    }

    /// The reminders of one bird, without tombstones.
    pub(super) fn of(&self, bird: &BirdName) -> impl Iterator<Item = &Stored> {
        let ids = self.live.range((bird.hash64(), 0)..=(bird.hash64(), u64::MAX));
        ids.filter_map(|id| self.entries.get(id)).filter(move |held| held.entry.bird == *bird)
    }

    /// All reminders, without tombstones.
    #[cfg(feature = "testing")]
    pub(super) fn all(&self) -> impl Iterator<Item = &Stored> {
        self.live.iter().filter_map(|id| self.entries.get(id))
    }

    /// Stores an entry, unless the same or a later version is known.
    pub(crate) fn merge(&mut self, entry: ReminderEntry, now: Time) -> bool {
        let id = id_of(&entry.bird, &entry.key);
        if self.entries.get(&id).is_some_and(|old| old.entry.version() >= entry.version()) {
            return false;
        }
        self.remove_id(id);
        let retry_at = entry.value.as_ref().map_or(0, |value| value.retry_at);
        let fire_at = Time::from_micros(entry.due.max(retry_at));
        if entry.is_live() {
            self.digests.toggle(id, &entry);
            self.live.insert(id);
            self.marks += usize::from(entry.is_mark);
            self.timers.insert((fire_at, id));
        } else {
            self.tombstones.push_back((now, id, entry.set));
        }
        self.entries.insert(id, Stored { entry, fire_at, undelivered: 0 });
        true
    }

    /// Removes an entry without leaving a tombstone.
    pub(crate) fn remove(&mut self, entry: &ReminderEntry) {
        self.remove_id(id_of(&entry.bird, &entry.key));
    }

    fn remove_id(&mut self, id: Id) {
        if let Some(old) = self.entries.remove(&id)
            && self.live.remove(&id)
        {
            self.digests.toggle(id, &old.entry);
            self.marks -= usize::from(old.entry.is_mark);
            self.timers.remove(&(old.fire_at, id));
        }
    }

    pub(super) const fn digests(&self) -> &Digests {
        &self.digests
    }

    /// The reminders and tombstones in a bucket, without those below the id `from`.
    pub(super) fn bucket(
        &self,
        bucket: u16,
        from: Id,
    ) -> impl Iterator<Item = (Id, &ReminderEntry)> {
        let from = self.entries.range(first_id_in(bucket).max(from)..);
        from.take_while(move |(id, _)| bucket_of(**id) == bucket)
            .map(|(id, held)| (*id, &held.entry))
    }

    /// Counts a delivery that didn't reach the end of the handler. Returns how many there were.
    pub(super) fn count_undelivered(&mut self, entry: &ReminderEntry) -> u32 {
        self.entries.get_mut(&id_of(&entry.bird, &entry.key)).map_or(0, |stored| {
            stored.undelivered = stored.undelivered.saturating_add(1);
            stored.undelivered
        })
    }

    pub(super) fn postpone(&mut self, entry: &ReminderEntry, until: Time) {
        let id = id_of(&entry.bird, &entry.key);
        if let Some(stored) = self.entries.get_mut(&id) {
            self.timers.remove(&(std::mem::replace(&mut stored.fire_at, until), id));
            self.timers.insert((until, id));
        }
    }

    pub(super) fn next_timer(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |(at, _)| *at)
    }

    /// Removes the earliest expired timer, and returns the name of its bird.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<BirdName> {
        let (_, id) = (self.next_timer() <= now).then(|| self.timers.pop_first())??;
        let stored = self.entries.get_mut(&id)?;
        // Use the earliest possible time, so that the reminder stays due even if the clock is set
        // back.
        stored.fire_at = Time::default();
        Some(stored.entry.bird.clone())
    }

    /// Drops expired tombstones. `is_old` receives each tombstone's arrival time.
    pub(super) fn drop_tombstones(&mut self, is_old: impl Fn(Time) -> bool) {
        while let Some((_, id, set)) = self.tombstones.pop_front_if(|(at, ..)| is_old(*at)) {
            if self
                .entries
                .get(&id)
                .is_some_and(|held| held.entry.set == set && !held.entry.is_live())
            {
                self.entries.remove(&id);
            }
        }
    }
}
