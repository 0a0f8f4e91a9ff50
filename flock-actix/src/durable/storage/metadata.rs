//! Small values that belong to the whole flock, such as flags and the pauses of jobs.
//!
//! They are stored as the receipts of one name that has no bird. So they need no table, and exports have them.
//! They need a store that can list receipts.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::time::timeout;

use crate::durable::storage::Storage;
use crate::durable::storage::client::OperationClass;
use crate::durable::storage::outage::Operation;
use crate::store::{
    Bounds, Capabilities, Receipt, Row, Status, Store, StoreError, StoreErrorKind, Write,
};

/// The name that has the receipts. Its row is a deletion marker.
const OWNER: &str = "flock.flags";

/// All nests write the marker with this stamp, so the store refuses none of them.
const STAMP: i64 = 1;

const LIFE: Duration = Duration::from_hours(24 * 365 * 100);

const PAGE: Bounds = Bounds::new(1000, 1 << 20);
const READ_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct MetadataEntry {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    pub(crate) life: Duration,
}

impl MetadataEntry {
    /// An entry that stays until it is replaced. If `is_kept` is `false`, it expires at once, which deletes its key.
    pub(crate) const fn new(key: Bytes, value: Bytes, is_kept: bool) -> Self {
        Self { key, value, life: if is_kept { LIFE } else { Duration::ZERO } }
    }
}

pub(crate) fn are_kept(store: &dyn Store) -> bool {
    store.capabilities().contains(Capabilities::COPIES)
}

pub(crate) async fn commit(
    storage: &Storage,
    entries: Vec<MetadataEntry>,
) -> Result<(), StoreError> {
    let writes = [write(storage.reads.load(&owner()).await?, entries)];
    let commit =
        storage.client.run_with(Operation::Commit, OperationClass::Small(0), |store, flock| {
            store.commit(flock, &writes)
        });
    check_accepted(&commit.await?)
}

/// `stored` is the row that the store has for the [`owner`].
pub(super) fn write(stored: Option<Row>, entries: Vec<MetadataEntry>) -> Write {
    let marker = stored.filter(|row| row.status == Status::Deleted);
    let row = Row::new(owner(), OWNER.into(), STAMP, Status::Deleted, None, Bytes::new());
    let mut write = Write::new(marker.map(|marker| marker.stamp), row);
    for MetadataEntry { key, value, life } in entries {
        write.changes.receipts.insert(key, Receipt { value, life });
    }
    write
}

pub(super) fn check_accepted(accepted: &[bool]) -> Result<(), StoreError> {
    if accepted == [true] {
        return Ok(());
    }
    let why = format!("the store has refused a note; no bird may have the name {OWNER}");
    Err(StoreError::new(StoreErrorKind::Unavailable, why))
}

pub(crate) async fn read(storage: &Storage, key: Bytes) -> Result<Option<Bytes>, StoreError> {
    storage.reads.receipt(&owner(), key).await
}

/// Returns the first entries between these keys.
///
/// This reads the store directly and not through `Client`, which would report a failure as an outage. No call waits for it.
pub(crate) async fn page(
    store: &dyn Store,
    flock: &str,
    keys: (&[u8], &[u8]),
) -> Result<Vec<(Bytes, Receipt)>, StoreError> {
    if !are_kept(store) {
        return Ok(Vec::new());
    }
    let late = |_| StoreError::new(StoreErrorKind::Unavailable, "the store doesn't answer");
    timeout(READ_WITHIN, store.list_receipts(flock, &owner(), keys, PAGE)).await.map_err(late)?
}

pub(super) fn owner() -> BirdName {
    BirdName::new(OWNER).expect("the constant is a valid name")
}
