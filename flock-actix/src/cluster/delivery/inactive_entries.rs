//! The entries of the bird table that have no running instance. A periodic check fails their overdue
//! calls, retries unanswered lookups, and removes expired entries.

use std::sync::{Arc, Mutex};

use crate::base::runtime::lock;
use crate::cluster::delivery::bird_entry::BirdEntry;

/// The list is `None` once it is closed. Each entry holds the data plane, which holds this list. An
/// entry that was added after the last check would therefore keep the whole nest in memory.
pub(super) struct InactiveEntries(Mutex<Option<Vec<Arc<BirdEntry>>>>);

impl InactiveEntries {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }

    pub(super) fn add(&self, entries: impl IntoIterator<Item = Arc<BirdEntry>>) {
        if let Some(list) = &mut *lock(&self.0) {
            list.extend(entries);
        }
    }

    pub(super) fn entries(&self) -> Vec<Arc<BirdEntry>> {
        lock(&self.0).clone().unwrap_or_default()
    }

    pub(super) fn take(&self) -> Vec<Arc<BirdEntry>> {
        lock(&self.0).as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(super) fn close(&self) {
        *lock(&self.0) = None;
    }
}
