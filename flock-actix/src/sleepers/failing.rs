//! Searches this nest's slots for work that fails, whether its birds are awake or asleep. It reads the
//! store's index of `wake_at`, and only a few of the rows.
//!
//! On its way it meets the rows in the queues of jobs that this build doesn't know, as after a rollback.
//! No other search finds those, so it wakes them. Their birds then report the jobs as failing.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId, reminder_backoff};
use tokio::time::{Instant, sleep};

use crate::delivery::species::Species;
use crate::durable::failing::{FailingWork, Found, may_fail};
use crate::durable::jobs::queue::Queue;
use crate::durable::record::Record;
use crate::durable::reminders::micros;
use crate::durable::storage::{Operation, Storage};
use crate::sleepers::pace::{INTERVAL, Pace};
use crate::sleepers::share;
use crate::store::{DueQuery, StoreError, WakeUp};

/// The pause between two searches. It is longer if a search would otherwise take more than a
/// [`SHARE_OF_TIME`]th of the time.
const SEARCH_EVERY: Duration = Duration::from_secs(5);
const SHARE_OF_TIME: u32 = 30;

const PAGE: usize = 1024;

/// How many birds of a species are listed, and how many rows are read to find them. Further rows that may
/// fail are counted as if they did.
const MAX_LISTED: usize = 100;
const MAX_READ: usize = 400;

/// Reads the parts of the index that can have the failing work of a species.
pub(crate) struct Scan<'a> {
    storage: &'a Storage,
    /// The last is read first.
    queries: Vec<DueQuery>,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(storage: &'a Storage, species: &str, slots: Range<u16>) -> Self {
        let queued = Queue::query(species, slots, Queue::ALL, PAGE);
        // A reminder that fails is due within its longest pause.
        let horizon = micros(reminder_backoff(u32::MAX) + SEARCH_EVERY);
        let until = storage.system_time().saturating_add(horizon);
        Self { storage, queries: vec![queued.clone(), DueQuery { after: None, until, ..queued }] }
    }

    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<WakeUp>>, StoreError> {
        let Some(query) = self.queries.pop() else { return Ok(None) };
        let page =
            self.storage.run(Operation::Read, |store, flock| store.due(flock, &query)).await?;
        if page.len() >= PAGE {
            self.queries.push(DueQuery { after: page.last().cloned(), ..query });
        }
        Ok(Some(page))
    }
}

pub(super) async fn keep_searching(pace: Arc<Pace>) {
    let durable = || pace.plane.all_species().filter(|species| species.rules.durable);
    // So that the metrics have each series from the start.
    durable().for_each(|species| pace.storage.failing.set(species.name, Found::default()));
    let mut pause = SEARCH_EVERY;
    loop {
        sleep(pause).await;
        if pace.plane.is_closed() {
            return;
        }
        let (begun, mut has_failed) = (Instant::now(), false);
        for species in durable() {
            // While the store fails, the last findings stand.
            match search(&pace, species).await {
                Ok(found) => pace.storage.failing.set(species.name, found),
                Err(_) => has_failed = true,
            }
        }
        let took = if has_failed { Duration::ZERO } else { begun.elapsed() };
        pause = (took * SHARE_OF_TIME).clamp(SEARCH_EVERY, SEARCH_EVERY * 24);
    }
}

async fn search(pace: &Pace, species: &Species) -> Result<Found, StoreError> {
    let (Pace { plane, storage, .. }, id) = (pace, SpeciesId::of(species.name));
    let mut scan = Scan::new(storage, species.name, share::slots(&plane.view(), id));
    let (mut found, mut read) = (Found::default(), 0);
    loop {
        let seen = plane.hlc();
        let Some(page) = scan.next_page().await? else { break };
        for WakeUp { at, name } in page {
            if may_fail(at) && read < MAX_READ && found.birds < MAX_LISTED {
                read += 1;
                add(&mut found, storage, &name).await?;
            } else if may_fail(at) {
                (found.birds, found.lasting) = (found.birds + 1, found.lasting + 1);
            }
            if is_unattended(species, at, storage.system_time()) {
                pace.wake(name, id, seen, INTERVAL).await;
            }
        }
    }
    let now = storage.system_time();
    found.work.sort_by_key(|it| (!it.is_lasting(now), it.since_ms));
    found.work.truncate(MAX_LISTED);
    Ok(found)
}

async fn add(found: &mut Found, storage: &Storage, name: &BirdName) -> Result<(), StoreError> {
    let Some(row) = storage.load(name).await? else { return Ok(()) };
    // A row that can't be read is reported when its bird is due.
    let work = Record::decode(&row.record).map(|record| FailingWork::in_row(&row, &record));
    let (work, now) = (work.unwrap_or_default(), storage.system_time());
    found.birds += usize::from(!work.is_empty());
    found.lasting += usize::from(work.iter().any(|it| it.is_lasting(now)));
    found.work.extend(work);
    Ok(())
}

/// Whether a row should wake, but is in a queue that no other search of this nest looks at.
fn is_unattended(species: &Species, wake_at: i64, now: i64) -> bool {
    match Queue::of_row(wake_at) {
        None => false,
        Some(Queue::FAILING) => species.jobs.is_empty() && Queue::time_of(wake_at) <= now,
        Some(queue) => !species.jobs.iter().any(|it| Queue::of_type(it.message) == queue),
    }
}
