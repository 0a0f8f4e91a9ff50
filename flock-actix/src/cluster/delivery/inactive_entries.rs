//! The entries of the bird table that have no running instance. A periodic check fails their overdue
//! calls, retries unanswered lookups, and removes expired entries.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::Time;

use crate::base::runtime::lock;
use crate::cluster::delivery::bird_entry::BirdEntry;

/// The pause after a check, for each entry in the list. While many birds move, the list has tens of thousands of entries.
/// Checking them every few milliseconds would leave their thread no time to route messages.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(5);

pub(super) struct InactiveEntries {
    /// `None` once the list is closed. Each entry holds the data plane, which holds this list. An
    /// entry that was added after the last check would therefore keep the whole nest in memory.
    list: Mutex<Option<Vec<Arc<BirdEntry>>>>,
    next_check: Mutex<Time>,
}

impl InactiveEntries {
    pub(super) fn new() -> Self {
        Self { list: Mutex::new(Some(Vec::new())), next_check: Mutex::default() }
    }

    pub(super) fn add(&self, entries: impl IntoIterator<Item = Arc<BirdEntry>>) {
        if let Some(list) = &mut *lock(&self.list) {
            list.extend(entries);
        }
    }

    pub(super) fn entries(&self) -> Vec<Arc<BirdEntry>> {
        lock(&self.list).clone().unwrap_or_default()
    }

    /// Takes all entries for a check, unless the pause after the last one isn't over.
    pub(super) fn take_if_due(&self, now: Time) -> Option<Vec<Arc<BirdEntry>>> {
        let mut next_check = lock(&self.next_check);
        let entries =
            lock(&self.list).as_mut().filter(|_| now >= *next_check).map(std::mem::take)?;
        *next_check = now + PAUSE_PER_ENTRY * entries.len() as u32;
        Some(entries)
    }

    pub(super) fn close(&self) {
        *lock(&self.list) = None;
    }
}
