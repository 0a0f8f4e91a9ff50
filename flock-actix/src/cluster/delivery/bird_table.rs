//! The table of bird names that the data plane knows. Each name has a mailbox that outlives the
//! bird's instances.

use std::sync::{Arc, Mutex};

use flock_proto::BirdName;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry as TableEntry;

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::order::queues::Fate;

const SHARDS: usize = 64;

/// All entries, sharded to reduce lock contention. Each entry already holds its key and hash, so a
/// `HashTable` uses less memory than a `HashMap`.
pub(crate) struct BirdTable(Vec<Mutex<HashTable<Arc<BirdEntry>>>>);

impl BirdTable {
    pub(super) fn new() -> Self {
        Self((0..SHARDS).map(|_| Mutex::default()).collect())
    }

    // Select the shard by the middle bits of the hash. The `HashTable` inside each shard already
    // uses the low and the high bits.
    fn shard(&self, hash: u64) -> Option<&Mutex<HashTable<Arc<BirdEntry>>>> {
        self.0.get((hash >> 32) as usize % SHARDS)
    }

    /// Finds the entry of a name. Entries and the data plane form a reference cycle, which
    /// `DataPlane::close` breaks by removing all entries.
    #[inline]
    pub(crate) fn find(&self, name: &str, hash: u64) -> Option<Arc<BirdEntry>> {
        lock(self.shard(hash)?).find(hash, |entry| entry.name.as_str() == name).cloned()
    }

    /// Finds the name with this hash.
    pub(crate) fn name_of(&self, hash: u64) -> Option<BirdName> {
        Some(lock(self.shard(hash)?).find(hash, |entry| entry.hash == hash)?.name.clone())
    }

    /// Returns the entry of a name, and whether it is new. A new entry is added in the given phase.
    pub(super) fn find_or_insert(
        &self,
        home: &Arc<DataPlane>,
        name: &BirdName,
        phase: BirdPhase,
    ) -> (Arc<BirdEntry>, bool) {
        let new = BirdEntry::new(home, name.clone(), phase);
        let Some(shard) = self.shard(new.hash) else { return (new, true) };
        let mut entries = lock(shard);
        match entries.entry(new.hash, |entry| entry.name == *name, |entry| entry.hash) {
            TableEntry::Occupied(found) => (found.get().clone(), false),
            TableEntry::Vacant(slot) => {
                slot.insert(new.clone());
                (new, true)
            }
        }
    }

    /// Sets an entry's phase. `BirdPhase::Gone` also removes the entry. If the new phase holds no messages, those in the
    /// mailbox go to the queue for their route in the same step, so that no later message can overtake them.
    ///
    /// First calls `applies` with the shard and the entry locked. If it returns `false`, this
    /// function makes no further change.
    pub(super) fn enter(
        &self,
        entry: &Arc<BirdEntry>,
        phase: BirdPhase,
        fate: Fate,
        applies: impl FnOnce(&mut State) -> bool,
    ) {
        let Some(shard) = self.shard(entry.hash) else { return };
        let mut entries = lock(shard);
        let unqueued = entry.with(|state| {
            if state.phase == BirdPhase::Gone || !applies(state) {
                return Vec::new();
            }
            let was_waiting = std::mem::replace(&mut state.phase, phase).awaits_bird();
            if state.phase == BirdPhase::Gone {
                state.instance = None;
                if let Ok(slot) = entries.find_entry(entry.hash, |other| Arc::ptr_eq(other, entry))
                {
                    slot.remove();
                }
            }
            if !state.phase.is_away() || state.inbox.is_empty() {
                return Vec::new();
            }
            let mut messages = state.inbox.take();
            if was_waiting {
                messages.sort_by_key(|message| message.info().number);
            }
            messages.iter_mut().for_each(|message| message.end_course(!was_waiting));
            entry.home.queues.add_older(entry.name.as_str(), Some((entry.clone(), fate)), messages)
        });
        drop(entries);
        entry.fail_all(unqueued, &CallError::Leaving);
    }

    /// Removes an entry if `applies` returns `true`. Its messages are routed again.
    pub(super) fn remove(&self, entry: &Arc<BirdEntry>, applies: impl FnOnce(&mut State) -> bool) {
        self.enter(entry, BirdPhase::Gone, Fate::Reroute, applies);
    }

    /// Whether `holds` returns `true` for any entry. It must not run user code.
    pub(super) fn any(&self, holds: impl Fn(&mut State) -> bool) -> bool {
        self.0.iter().any(|shard| lock(shard).iter().any(|entry| holds(&mut lock(&entry.state))))
    }

    pub(crate) fn entries(&self) -> Vec<Arc<BirdEntry>> {
        self.0.iter().flat_map(|shard| lock(shard).iter().cloned().collect::<Vec<_>>()).collect()
    }
}
