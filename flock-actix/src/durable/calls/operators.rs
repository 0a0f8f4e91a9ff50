//! What restores and erasures do with the receipts of keyed calls.

#![cfg_attr(not(feature = "ctl"), allow(dead_code, reason = "most callers are optional"))]

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::base::collections::SortedSet;
use crate::base::error::CallError;
use crate::durable::format::receipts::{CallReceipt, ChangedBirdReceipt, FROM_BIRDS};
use crate::durable::format::time::micros;
use crate::durable::storage::Storage;
use crate::store::{Capabilities, Changes, StoreError};

/// How many receipts one commit replaces, at least.
pub(crate) const AT_ONCE: usize = 8192;

const PAGE: usize = 2048;

/// The time of a receipt comes from the store's clock, and that of a copy from a nest's. A call within
/// this time before the copy counts as discarded, too.
const CLOCK_MARGIN: Duration = Duration::from_secs(1);

/// The calls whose effects are in the values that a restore puts back.
pub(crate) enum KeptCalls<'a> {
    /// Those before this time, in microseconds since 1970.
    Before(i64),
    /// Those whose receipts have these keys.
    Listed(&'a SortedSet<Bytes>),
}

/// Returns the changes to the receipts of the other calls. If it has [`AT_ONCE`] or more, further ones
/// may be left.
///
/// These receipts must not keep their answers, which would tell a repeat that the call's effect still exists. Nor may
/// they be removed, because a repeat would then run again, and double the jobs and messages that the restore leaves.
/// So they get a final error.
pub(crate) async fn discard(
    storage: &Storage,
    name: &BirdName,
    kept_calls: &KeptCalls<'_>,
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
            let is_kept = match kept_calls {
                KeptCalls::Before(time) => now - micros(age) < time - micros(CLOCK_MARGIN),
                KeptCalls::Listed(keys) => keys.contains(&key),
            };
            let outcome =
                CallReceipt::decode(&receipt.value).ok().and_then(|receipt| receipt.outcome);
            if !is_kept && !matches!(outcome, Some(Err(CallError::Erased | CallError::Discarded))) {
                changes.receipts.insert(key, CallReceipt::DISCARDED.encode(receipt.life));
            }
        }
    }
    Ok(changes)
}

/// Returns the changes that erase the next answers, and the key after which more may follow.
pub(crate) async fn erase_page(
    storage: &Storage,
    name: &BirdName,
    after: Option<&[u8]>,
) -> Result<Option<(Changes, Bytes)>, StoreError> {
    let (first, end) = CallReceipt::KEYS;
    let page = storage.reads.list_receipts(name, (after.unwrap_or(first), end), PAGE).await?;
    let Some((last, _)) = page.last().cloned() else { return Ok(None) };
    let mut changes = Changes::default();
    for (key, receipt) in page {
        // This receipt of a discarded transaction holds no answer to erase. It must stay, or a repeat of the
        // transaction would report success.
        if ChangedBirdReceipt::has_key(&key) && ChangedBirdReceipt::is_discarded(&receipt.value) {
            continue;
        }
        let erased = CallReceipt::ERASED.encode(receipt.life);
        changes.receipts.extend((erased != receipt).then_some((key, erased)));
    }
    Ok(Some((changes, last)))
}

/// Whether the bird has a receipt for an outbox or an ask. A stored record without `effects` notes these nowhere else.
pub(crate) async fn may_have_received(
    storage: &Storage,
    name: &BirdName,
) -> Result<bool, StoreError> {
    let can_list = storage.store.capabilities().contains(Capabilities::COPIES);
    for keys in FROM_BIRDS {
        if !can_list || !storage.reads.list_receipts(name, keys, 1).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
