//! The reminders of all birds: a last-writer-wins map with tombstones, replicated to every nest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use xxhash_rust::xxh3::xxh3_64;

use crate::wire::ReminderEntry;
use crate::{BirdName, Time};

/// The number of buckets for anti-entropy, each with its own digest. The hash of the bird's name
/// selects a reminder's bucket.
pub(super) const BUCKETS: u16 = 4096;

/// A replicated reminder and its local timer.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) entry: ReminderEntry,
    /// When to fire the reminder, if the bird runs here. [`Time::NEVER`] while the reminder's
    /// handler is running.
    pub(super) fire_at: Time,
}

#[derive(Debug, Default)]
pub(super) struct ReminderMap {
    /// Keyed by `(hash(bird name), hash(bird name + reminder key))`.
    entries: BTreeMap<(u64, u64), Stored>,
    /// One digest per bucket; empty until the first entry arrives. Tombstones are excluded, because
    /// nests drop them at different times.
    digests: Vec<u64>,
    pub(super) digest: u64,
    /// The keys of the entries that aren't tombstones.
    live: BTreeSet<(u64, u64)>,
    /// For each tombstone: its arrival time, its key in `entries`, and the timestamp of its
    /// version.
    tombstones: VecDeque<(Time, (u64, u64), crate::Hlc)>,
    /// Pending timers as `(fire_at, key in entries)`. A timer is removed when it expires.
    timers: BTreeSet<(Time, (u64, u64))>,
}

fn id_of(bird: &BirdName, key: &BirdName) -> (u64, u64) {
    (bird.hash64(), xxh3_64([bird.as_str(), key.as_str()].join("\0").as_bytes()))
}

impl ReminderMap {
    /// The number of reminders, without tombstones.
    pub(super) fn count(&self) -> usize {
        self.live.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a reminder or its tombstone.
    pub(super) fn get(&self, bird: &BirdName, key: &BirdName) -> Option<&ReminderEntry> {
        self.entries.get(&id_of(bird, key)).map(|it| &it.entry)
    }

    /// The reminders of one bird, without tombstones.
    pub(super) fn of(&self, bird: &BirdName) -> impl Iterator<Item = &Stored> {
        let ids = self.live.range((bird.hash64(), 0)..=(bird.hash64(), u64::MAX));
        ids.filter_map(|id| self.entries.get(id)).filter(move |it| it.entry.bird == *bird)
    }

    /// Stores an entry, unless the same or a later version is known.
    pub(super) fn merge(&mut self, entry: ReminderEntry, now: Time) -> bool {
        let id = id_of(&entry.bird, &entry.key);
        if self.entries.get(&id).is_some_and(|old| old.entry.version() >= entry.version()) {
            return false;
        }
        self.remove_id(id);
        let fire_at = Time::from_micros(entry.due);
        if entry.is_live() {
            self.toggle(id, &entry);
            self.live.insert(id);
            self.timers.insert((fire_at, id));
        } else {
            self.tombstones.push_back((now, id, entry.set));
        }
        self.entries.insert(id, Stored { entry, fire_at });
        true
    }

    /// Removes an entry without leaving a tombstone.
    pub(super) fn remove(&mut self, entry: &ReminderEntry) {
        self.remove_id(id_of(&entry.bird, &entry.key));
    }

    fn remove_id(&mut self, id: (u64, u64)) {
        if let Some(old) = self.entries.remove(&id)
            && self.live.remove(&id)
        {
            self.toggle(id, &old.entry);
            self.timers.remove(&(old.fire_at, id));
        }
    }

    /// Adds an entry to the digests, or removes it from them.
    fn toggle(&mut self, id: (u64, u64), entry: &ReminderEntry) {
        let fields = [id.1, entry.set.0, entry.due, entry.birth.origin.0, entry.birth.seq];
        let digest = xxh3_64(fields.map(u64::to_le_bytes).as_flattened());
        self.digests.resize(BUCKETS.into(), 0);
        self.digest ^= digest;
        if let Some(bucket) = self.digests.get_mut((id.0 >> BUCKET_SHIFT) as usize) {
            *bucket ^= digest;
        }
    }

    pub(super) fn digest_of(&self, bucket: u16) -> u64 {
        self.digests.get(usize::from(bucket)).copied().unwrap_or(0)
    }

    /// The reminders and tombstones in a bucket.
    pub(super) fn bucket(&self, bucket: u16) -> impl Iterator<Item = &ReminderEntry> {
        let from = self.entries.range((u64::from(bucket) << BUCKET_SHIFT, 0)..);
        from.take_while(move |(id, _)| id.0 >> BUCKET_SHIFT == bucket.into())
            .map(|(_, it)| &it.entry)
    }

    /// Sets this nest's local timer for a reminder to `until`.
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
            if self.entries.get(&id).is_some_and(|it| it.entry.set == set && !it.entry.is_live()) {
                self.entries.remove(&id);
            }
        }
    }
}

const BUCKET_SHIFT: u32 = u64::BITS - BUCKETS.ilog2();
