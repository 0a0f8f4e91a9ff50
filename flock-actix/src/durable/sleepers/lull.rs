//! Lets an idle nest skip most of its polls for due rows, without waking a bird later.
//!
//! The nest asks whether any row becomes due in the next two seconds. If none does, only a row that is
//! written meanwhile can. Its bird is awake then, and looks after its own work until it falls asleep or
//! loses its nest. All nests hear of both, and poll again at once.
//!
//! The exception is a row that is written without its bird, as by an operator on another nest. The next
//! look ahead finds that row.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::Fingerprint;
use tokio::time::{Instant, timeout};

use crate::control::core_handle::Core;
use crate::durable::format::time::micros;
use crate::durable::sleepers::pace::Pace;
use crate::durable::sleepers::search::{POLL_EVERY, Search};
use crate::durable::storage::trust::Epoch;

/// How many polls one look ahead replaces.
const SKIPPED_POLLS: u32 = 8;

/// A lull begins when nothing has happened for this long. For ten seconds after a heal, the registry
/// doesn't show that birds fall asleep. The nest is in doubt for the first five of them.
const BEGINS_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Lull {
    pace: Arc<Pace>,
    core: Arc<Core>,
    signs: Option<Signs>,
    begins_at: Instant,
}

/// A change in any of these makes the last look ahead worthless.
#[derive(PartialEq, Eq)]
struct Signs {
    registry_news: u64,
    members: Fingerprint,
    trust: Epoch,
    /// Changes if the store may have gone back.
    era: u64,
    rows_written: u64,
}

impl Lull {
    pub(super) fn new(pace: Arc<Pace>, core: Arc<Core>) -> Self {
        Self { pace, core, signs: None, begins_at: Instant::now() }
    }

    /// Returns when a poll for these searches may find a row. Outside a lull, that is at once.
    pub(super) async fn wait(&mut self, searches: &[&Search]) {
        let signs = self.read_signs();
        if let Some(signs) = signs.as_ref().filter(|_| signs == self.signs) {
            if Instant::now() < self.begins_at {
                return;
            }
            while self.skip_polls(signs, searches).await {}
        }
        self.signs = signs;
        self.begins_at = Instant::now() + BEGINS_AFTER;
    }

    /// Looks ahead, and waits for as long as the answer holds. Returns whether the lull goes on.
    async fn skip_polls(&self, signs: &Signs, searches: &[&Search]) -> bool {
        let storage = &self.pace.storage;
        let horizon =
            storage.clocks.system_time().saturating_add(micros(POLL_EVERY * SKIPPED_POLLS));
        let queries: Vec<_> =
            searches.iter().map(|search| search.first_page_at(horizon, &self.pace)).collect();
        let found = storage.client.read(|store, flock| store.any_due(flock, &queries)).await;
        if found != Ok(vec![false; queries.len()]) {
            return false;
        }
        for _ in 0..SKIPPED_POLLS {
            let _ = timeout(POLL_EVERY, self.core.registry_news.after(signs.registry_news)).await;
            let has_same_share = searches
                .iter()
                .zip(&queries)
                .all(|(search, asked)| search.slots(&self.pace) == asked.slots);
            if !has_same_share || self.read_signs().as_ref() != Some(signs) {
                return false;
            }
            // The store may have been slow, or the clock was set ahead.
            if storage.clocks.system_time() >= horizon {
                break;
            }
        }
        true
    }

    /// `None` if this nest may miss the news of another, or has shut down.
    fn read_signs(&self) -> Option<Signs> {
        let Pace { plane, storage, .. } = &*self.pace;
        Some(Signs {
            trust: storage.client.trust.epoch(plane.now()).filter(|_| !plane.is_closed())?,
            registry_news: self.core.registry_news.count(),
            members: plane.view().fingerprint(),
            era: storage.client.era(),
            rows_written: storage.client.counters.rows_written.load(Ordering::Relaxed),
        })
    }
}
