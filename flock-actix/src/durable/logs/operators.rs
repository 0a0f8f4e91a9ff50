//! Lists, erases and restores logs for operators.

#![cfg_attr(not(feature = "ctl"), allow(dead_code, reason = "most callers are optional"))]

use flock_proto::BirdName;
use serde_json::{Value, json};

use crate::base::codec::{self, NamedVersion, as_json};
use crate::base::documents::stored::{Item, Log};
use crate::durable::format::record::Record;
pub(crate) use crate::durable::logs::items::Items;
use crate::durable::logs::stored::LogHead;
pub(crate) use crate::durable::logs::stored::position_of;
use crate::durable::logs::{items, orphans};
use crate::durable::storage::Storage;
use crate::store::{Changes, Row, StoreError};

pub(crate) fn count(record: &Record) -> usize {
    record.logs.len()
}

/// Shows each log with its length, and up to `most` of its newest items.
pub(crate) async fn list(
    storage: &Storage,
    bird: &BirdName,
    record: &Record,
    most: usize,
    max_value: usize,
) -> Result<Vec<Value>, StoreError> {
    let mut all = Vec::new();
    for log in record.stored_logs() {
        let last = log.head.last(most.min(log.head.newest.into()) as u64);
        let newest = items::first(storage, bird, &log, last, most).await?.into_iter().rev();
        let newest = newest.map(|(key, item)| {
            let value = as_json::part(&item, max_value);
            Item { position: position_of(&key), value }
        });
        let length = log.head.end.saturating_sub(log.head.first);
        all.push(json!(Log { name: log.name().into(), length, newest: newest.collect() }));
    }
    Ok(all)
}

/// Like [`items::newest`], but waits for a store that fails.
pub(crate) async fn newest(
    storage: &Storage,
    row: &Row,
    known: Option<&Items>,
) -> Result<Option<Items>, StoreError> {
    storage.client.with_retries(|| items::newest(storage, row, known)).await
}

/// Whether the bird's logs may have stranded items of this version.
///
/// The heads of the logs normally list such versions, but version 0.1.4 has stored no such list. If it is empty, this goes by
/// the version numbers of the newest items, and can't compare their type.
pub(crate) fn may_have_version(
    record: Option<&Record>,
    newest: &Items,
    version: &NamedVersion,
) -> bool {
    let heads = record.iter().flat_map(|record| record.logs.values());
    let named: Vec<_> = heads.flat_map(|head| head.stranded.versions()).collect();
    if named.is_empty() {
        newest.iter().any(|(_, item)| codec::split_version(item).0 == version.number)
    } else {
        named.contains(version)
    }
}

/// Returns the changes that remove the logs of earlier birds with this name. `None` if the store has no such items.
pub(crate) async fn trash_orphans(
    storage: &Storage,
    bird: &BirdName,
    row: Option<&Row>,
) -> Result<Option<Changes>, StoreError> {
    let record = row.and_then(|row| Record::decode(&row.record).ok());
    let logs = orphans::find(storage, bird, record.as_ref()).await?;
    Ok((!logs.is_empty()).then(|| orphans::trashing(&logs)))
}

/// Removes the logs from a record whose items are gone. Returns whether it had any.
pub(crate) fn forget(record: &mut Record) -> bool {
    !std::mem::take(&mut record.logs).is_empty()
}

/// Makes the heads of an older `record` agree with the items that the store has now.
pub(crate) async fn recover(
    storage: &Storage,
    bird: &BirdName,
    record: &mut Record,
) -> Result<(), StoreError> {
    let found = orphans::find(storage, bird, None).await?;
    record
        .logs
        .retain(|name, head| found.iter().any(|log| log.name() == name && log.head.id == head.id));
    for log in found {
        let Some(head) = record.logs.get_mut(log.name()).filter(|head| head.id == log.head.id)
        else {
            continue;
        };
        // A binary search for the end.
        let mut unknown = log.head.positions();
        while !unknown.is_empty() {
            let middle = unknown.start.midpoint(unknown.end);
            if items::first(storage, bird, &log, middle..u64::MAX, 1).await?.is_empty() {
                unknown.end = middle;
            } else {
                unknown.start = middle + 1;
            }
        }
        let mut stranded = std::mem::take(&mut head.stranded);
        stranded.trim_before(log.head.first);
        *head = LogHead { end: unknown.end, newest: 1, stranded, ..log.head };
    }
    Ok(())
}
