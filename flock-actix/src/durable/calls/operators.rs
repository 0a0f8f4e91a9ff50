//! Finds the keyed calls whose effects a restore discards.
//!
//! Their receipts must not keep their answers, which would say that the effect stands. Nor may they go,
//! because a repeat would double the jobs and messages that the restore leaves. So they get a final error.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::durable::format::receipts::CallReceipt;
use crate::durable::format::time::micros;
use crate::durable::storage::Storage;
use crate::error::CallError;
use crate::store::{Changes, StoreError};

/// How many receipts one commit replaces, at least.
pub(crate) const AT_ONCE: usize = 8192;

const PAGE: usize = 2048;

/// The time of a receipt comes from the store's clock, and that of a copy from a nest's. A call within
/// this time before the copy counts as discarded, too.
const DOUBT: Duration = Duration::from_secs(1);

/// The calls whose effects are in the values that a restore puts back.
pub(crate) enum Standing<'a> {
    /// Those before this time, in microseconds since 1970.
    Before(i64),
    /// Those whose receipts have these keys.
    Listed(&'a BTreeSet<Bytes>),
}

/// Returns the changes to the receipts of the other calls. If it has [`AT_ONCE`] or more, further ones
/// may be left.
pub(crate) async fn find(
    storage: &Storage,
    name: &BirdName,
    standing: &Standing<'_>,
    key_life: Duration,
) -> Result<Changes, StoreError> {
    let (first, end) = CallReceipt::KEYS;
    let mut after = Bytes::from_static(first);
    let mut changes = Changes::default();
    while changes.receipts.len() < AT_ONCE {
        let page = storage.reads.list_receipts(name, (&after, end), PAGE).await?;
        let now = storage.clocks.system_time();
        let Some((last, _)) = page.last() else { break };
        after = last.clone();
        for (key, receipt) in page {
            let age = key_life.saturating_sub(receipt.life);
            let stands = match standing {
                Standing::Before(time) => now - micros(age) < time - micros(DOUBT),
                Standing::Listed(keys) => keys.contains(&key),
            };
            let outcome = CallReceipt::decode(&receipt.value).ok().and_then(|it| it.outcome);
            if !stands && !matches!(outcome, Some(Err(CallError::Erased | CallError::Discarded))) {
                changes.receipts.insert(key, CallReceipt::DISCARDED.encode(receipt.life));
            }
        }
    }
    Ok(changes)
}
