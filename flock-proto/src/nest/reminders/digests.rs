//! The digests by which nests compare their reminders.

use xxhash_rust::xxh3::xxh3_64;

use crate::wire::ReminderEntry;

/// The number of buckets for anti-entropy, each with its own digest. The hash of the bird's name
/// selects a reminder's bucket.
pub(super) const BUCKETS: u16 = 4096;
const BUCKET_SHIFT: u32 = u64::BITS - BUCKETS.ilog2();

/// Identifies a reminder: `(hash(bird name), hash(bird name + reminder key))`.
pub(super) type Id = (u64, u64);

pub(super) const fn bucket_of(id: Id) -> u16 {
    (id.0 >> BUCKET_SHIFT) as u16
}

pub(super) const fn first_id_in(bucket: u16) -> Id {
    ((bucket as u64) << BUCKET_SHIFT, 0)
}

/// The digests of a set of reminders. Tombstones are excluded, because nests drop them at different
/// times.
#[derive(Debug, Default)]
pub(super) struct Digests {
    /// Empty until the first entry arrives.
    buckets: Vec<u64>,
    pub(super) total: u64,
}

impl Digests {
    /// Adds an entry to the digests, or removes it from them.
    pub(super) fn toggle(&mut self, id: Id, entry: &ReminderEntry) {
        let (birth, errors) = (entry.birth, entry.errors().into());
        let fields = [id.1, entry.set.0, entry.due, birth.origin.0, birth.seq, errors];
        let digest = xxh3_64(fields.map(u64::to_le_bytes).as_flattened());
        self.buckets.resize(BUCKETS.into(), 0);
        self.total ^= digest;
        if let Some(bucket) = self.buckets.get_mut(usize::from(bucket_of(id))) {
            *bucket ^= digest;
        }
    }

    pub(super) fn of(&self, bucket: u16) -> u64 {
        self.buckets.get(usize::from(bucket)).copied().unwrap_or(0)
    }
}
