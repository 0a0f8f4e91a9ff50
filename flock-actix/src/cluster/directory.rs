//! The store's table of nests, through which nests find each other and prove that they share a
//! store. Uses `store` and `runtime`.
//!
//! Each nest writes a row with a random id before it dials or accepts, and names that id in its
//! handshakes. A peer that can't see the row has another store. An id of the store itself wouldn't
//! do, because a copy of a file has the same one. A copy also has the rows of the original's nests, so
//! both nests must look, or else one must see the other's row being renewed.
//!
//! The table never decides who is alive: its rows are only addresses to try.
//!
//! - `listing`: what one reading of the table shows.
//! - `row_id`: what the id of a row says about its nest.
//! - `other_versions`: keeps a nest from starting beside those of another wire version.
//! - `acceptance`: whether the nests of the store have accepted this one.
//! - `upkeep`: reports failures to renew this nest's row, and to remove expired data.

pub(crate) mod acceptance;
mod listing;
pub(crate) mod other_versions;
pub(crate) mod row_id;
mod upkeep;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use flock_proto::NestName;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::base::runtime::lock;
use crate::cluster::directory::acceptance::Acceptance;
pub(crate) use crate::cluster::directory::listing::Listing;
use crate::cluster::directory::upkeep::Upkeep;
use crate::store::{
    ListedNest, MARKER_LIFE, NestRow, Store, StoreError, StoreErrorKind, StoreFuture,
};

/// How often a nest renews its row, and how often it reads the table.
const RENEW_EVERY: Duration = Duration::from_secs(2);

/// The pause after a failed renewal. It is short, so that all nests notice the end of an outage together.
const RENEW_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// The pause after each reading of the table, so that handshakes can't flood the store.
const MIN_PAUSE: Duration = Duration::from_millis(10);

/// How often a nest removes old rows of nests, deletion markers and receipts. A store works on that
/// for up to 2 s at a time, which must keep up with the keyed calls.
const EXPIRE_EVERY: Duration = Duration::from_secs(5);

/// After this long, an operation counts as failed. A user's store may have no timeout of its own.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// How long a handshake waits for the store. Both nests may wait in turn, and a handshake has 3 s.
const PROVE_WITHIN: Duration = Duration::from_secs(1);

/// How long a nest that shuts down waits for the removal of its row. A row that stays does no harm.
const WITHDRAW_WITHIN: Duration = Duration::from_secs(1);

/// The longest span for [`Directory::lost_nests`].
const DEPARTURES_KEPT_FOR: Duration = Duration::from_mins(10);

/// This nest's row in the table, and what it has read of the others.
#[derive(Debug)]
pub(crate) struct Directory {
    store: Arc<dyn Store>,
    flock: String,
    row: NestRow,
    /// When the row was first written.
    entered: OnceLock<Instant>,
    /// When this nest is last known to have written to the store.
    written: Mutex<Instant>,
    pub(crate) acceptance: Mutex<Acceptance>,
    pub(crate) upkeep: Mutex<Upkeep>,
    /// Whether the row was withdrawn. Locked during each write, so that no renewal overtakes the
    /// withdrawal.
    is_withdrawn: tokio::sync::Mutex<bool>,
    /// The last reading that succeeded.
    listing: Mutex<Arc<Listing>>,
    members: Mutex<Vec<NestName>>,
    /// When members have lately gone, and the ids of their rows if these were known.
    departures: Mutex<Vec<(Instant, Option<u64>)>>,
    /// How many readings have begun. They don't overlap.
    readings: AtomicU64,
    /// The number of the last reading that has finished, and whether it succeeded.
    last_reading: Mutex<(u64, bool)>,
    /// Not a `watch` channel, which wakes its receivers in an order that a simulation can't repeat.
    reading_finished: Notify,
    reading_wanted: Notify,
}

/// Whether a peer's row is in this nest's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreProof {
    Found,
    Missing,
    /// The store is unavailable or slow.
    Postponed,
}

impl Directory {
    pub(crate) fn new(store: Arc<dyn Store>, flock: String, row: NestRow) -> Self {
        Self {
            store,
            flock,
            row,
            entered: OnceLock::new(),
            written: Mutex::new(Instant::now()),
            acceptance: Mutex::default(),
            upkeep: Mutex::default(),
            is_withdrawn: tokio::sync::Mutex::new(false),
            listing: Mutex::default(),
            members: Mutex::default(),
            departures: Mutex::default(),
            readings: AtomicU64::new(0),
            last_reading: Mutex::new((0, true)),
            reading_finished: Notify::new(),
            reading_wanted: Notify::new(),
        }
    }

    /// The id of this nest's row.
    pub(crate) const fn id(&self) -> u64 {
        self.row.id
    }

    /// The last reading of the table that succeeded.
    pub(crate) fn listing(&self) -> Arc<Listing> {
        lock(&self.listing).clone()
    }

    /// The names in the other nests' rows that were fresh at the last reading that succeeded. This
    /// nest's own name is among them if another process has it, or had it a moment ago.
    pub(crate) fn fresh_nests(&self) -> Arc<[NestName]> {
        lock(&self.listing).names.clone()
    }

    pub(crate) fn set_members(&self, members: impl Iterator<Item = NestName>) {
        let members: Vec<_> = members.filter(|name| name.as_str() != self.row.name).collect();
        let mut known = lock(&self.members);
        if *known != members {
            let listing = self.listing();
            let gone = known.iter().filter(|name| !members.contains(name));
            let mut departures = lock(&self.departures);
            departures.retain(|(at, _)| at.elapsed() < DEPARTURES_KEPT_FOR);
            departures.extend(gone.map(|name| (Instant::now(), listing.id_of(name))));
        }
        *known = members;
    }

    /// Notes that a write of this nest has just succeeded.
    pub(crate) fn note_write(&self) {
        *lock(&self.written) = Instant::now();
    }

    /// The time since this nest's last successful write to the store. It attempts one every two seconds.
    pub(crate) fn unwritten_for(&self) -> Duration {
        lock(&self.written).elapsed()
    }

    /// The rows' ids of the nests that have left or died, or have lost the flock or the store, within this span.
    /// `None` stands for a nest whose row is unknown.
    pub(crate) fn lost_nests(&self, span: Duration) -> Vec<Option<u64>> {
        let mut lost =
            Vec::from_iter(self.listing().lost_nests(span, &lock(&self.members)).map(Some));
        lost.extend(
            lock(&self.departures).iter().filter(|(at, _)| at.elapsed() < span).map(|(_, id)| id),
        );
        lost
    }

    /// The row's id of the nest that reads the inbox: the lowest among the members with inbox methods.
    pub(crate) fn inbox_reader(&self) -> Option<u64> {
        let own = row_id::has_inbox(self.row.id).then_some(self.row.id);
        self.listing().with_inbox(&lock(&self.members)).chain(own).min()
    }

    pub(crate) fn reads_inbox(&self) -> bool {
        self.inbox_reader() == Some(self.row.id)
    }

    /// A nest of another wire version that has written its row since this nest started, and still runs. It may
    /// have been frozen when this nest checked.
    pub(crate) fn running_other_version(&self) -> Option<NestRow> {
        self.listing().other_version_after(*self.entered.get()?).cloned()
    }

    /// Writes this nest's row, and then reads the others. Because of this order, of two nests that
    /// start together at least one finds the other.
    pub(crate) async fn enter(&self) -> Result<Vec<ListedNest>, StoreError> {
        self.announce().await?;
        self.entered.get_or_init(Instant::now);
        self.read().await.map(|listing| listing.rows())
    }

    /// Renews this nest's row, reads the table and removes old rows, for ever. Passes each reading
    /// to `on_listing`.
    pub(crate) async fn maintain(&self, mut on_listing: impl FnMut(&Listing)) {
        // Only at debug level. If the store is unavailable, the commits that wait for it report that.
        let log = |result: Result<(), StoreError>| {
            if let Err(error) = result {
                tracing::debug!(%error, "can't use the store's table of nests");
            }
        };
        // Three loops, because a write that waits for the disk must not delay a handshake.
        let renew = async {
            let mut pause = RENEW_EVERY;
            loop {
                sleep(pause).await;
                let renewed = self.announce().await;
                pause = if renewed.is_ok() { RENEW_EVERY } else { RENEW_AGAIN_AFTER };
                lock(&self.upkeep).on_renewal(renewed.as_ref().err());
                log(renewed);
            }
        };
        let read = async {
            loop {
                let _ = timeout(RENEW_EVERY, self.reading_wanted.notified()).await;
                log(self.read().await.map(|listing| on_listing(&listing)));
                lock(&self.upkeep).on_other_version(self.running_other_version().as_ref());
                sleep(MIN_PAUSE).await;
            }
        };
        let expire = async {
            loop {
                let expired = in_time(self.store.expire(&self.flock, MARKER_LIFE)).await;
                lock(&self.upkeep).on_expiry(expired.as_ref().err());
                lock(&self.upkeep).on_warning(self.store.warning());
                log(expired);
                sleep(EXPIRE_EVERY).await;
            }
        };
        tokio::join!(renew, read, expire);
    }

    /// Looks for the row with this id. Needs [`maintain`](Self::maintain) to run, but doesn't call
    /// the store itself, so the control thread may await it.
    pub(crate) async fn prove(&self, id: u64) -> StoreProof {
        let is_found = || self.listing().has(id);
        if is_found() {
            return StoreProof::Found;
        }
        // Only a reading that begins now counts. The row may be younger than the one in progress.
        let begun = self.readings.load(Ordering::SeqCst);
        self.reading_wanted.notify_one();
        let next = async {
            loop {
                let finished = self.reading_finished.notified();
                let (number, has_succeeded) = *lock(&self.last_reading);
                if number > begun {
                    return has_succeeded;
                }
                finished.await;
            }
        };
        match timeout(PROVE_WITHIN, next).await {
            _ if is_found() => StoreProof::Found,
            Ok(true) => StoreProof::Missing,
            _ => StoreProof::Postponed,
        }
    }

    /// Removes this nest's row for good.
    pub(crate) async fn withdraw(&self) {
        let withdrawn = async {
            let mut is_withdrawn = self.is_withdrawn.lock().await;
            *is_withdrawn = true;
            self.store.withdraw(&self.flock, self.row.id).await
        };
        if !matches!(timeout(WITHDRAW_WITHIN, withdrawn).await, Ok(Ok(()))) {
            tracing::debug!("this nest's row stays in the store until it expires");
        }
    }

    async fn announce(&self) -> Result<(), StoreError> {
        let is_withdrawn = self.is_withdrawn.lock().await;
        if *is_withdrawn {
            return Ok(());
        }
        in_time(self.store.announce(&self.flock, &self.row)).await.inspect(|()| self.note_write())
    }

    async fn read(&self) -> Result<Arc<Listing>, StoreError> {
        let number = self.readings.fetch_add(1, Ordering::SeqCst) + 1;
        let begun = Instant::now();
        let rows = in_time(self.store.nests(&self.flock)).await;
        let listing = rows.map(|rows| Arc::new(Listing::new(rows, &self.row, begun)));
        if let Ok(listing) = &listing {
            *lock(&self.listing) = listing.clone();
            lock(&self.acceptance).on_listing(listing.addresses(), begun);
        }
        *lock(&self.last_reading) = (number, listing.is_ok());
        self.reading_finished.notify_waiters();
        listing
    }
}

/// Fails an operation that the store doesn't answer.
pub(crate) async fn in_time<T>(operation: StoreFuture<'_, T>) -> Result<T, StoreError> {
    timeout(ANSWER_WITHIN, operation).await.unwrap_or_else(|_| {
        let text = format!("the store didn't answer within {ANSWER_WITHIN:?}");
        Err(StoreError::new(StoreErrorKind::OutcomeUnknown, text))
    })
}
