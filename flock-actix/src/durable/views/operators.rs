//! The progress and the problems of views, for health, metrics and the admin API.

#![cfg_attr(not(feature = "ctl"), allow(dead_code, reason = "most callers are optional"))]

use std::time::Duration;

use crate::base::collections::SortedMap;
use crate::base::error::advice::Advice;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::durable::storage::client::within;
#[cfg(feature = "http")]
pub(crate) use crate::durable::views::backfill::view_of as view_of_backfill;
#[cfg(feature = "http")]
pub(crate) use crate::durable::views::restored::{RestoredBird, left_to_fill};
use crate::store::views::{Progress, QUERY_LIMIT, ViewId};

pub(crate) fn troubles(storage: &Storage) -> Vec<(&'static str, Advice)> {
    lock(&storage.views.troubles).iter().map(|((view, _), why)| (*view, why.clone())).collect()
}

/// This nest's views, each with the number of birds that were missing at the last count.
pub(crate) fn missing(plane: &DataPlane, storage: &Storage) -> Vec<(&'static str, Option<u64>)> {
    let views = &storage.views;
    // Refreshes the counts in the background for the next call, so that no call waits for the store.
    if views.declarations().next().is_some() {
        renew(plane, storage);
    }
    let progress = views.progress.last().unwrap_or_default();
    views
        .declarations()
        .map(|view| (view.name, progress.get(&view.id).map(|counted| counted.missing)))
        .collect()
}

/// The progress of all views of the flock. Waits at most `timeout` for a count.
pub(crate) async fn progress(
    plane: &DataPlane,
    storage: &Storage,
    timeout: Duration,
) -> Result<SortedMap<ViewId, Progress>, String> {
    renew(plane, storage);
    Ok(storage.views.progress.within(timeout).await?.unwrap_or_default())
}

/// Begins a count for `storage.views.progress`, if one is due.
fn renew(plane: &DataPlane, storage: &Storage) {
    let store = storage.store.clone();
    let flock = storage.flock.clone();
    let count = async move {
        let mut all = SortedMap::new();
        let Some(views) = store.views() else { return Ok(all) };
        for view in within(QUERY_LIMIT, views.list(&flock)).await? {
            let progress = within(QUERY_LIMIT, views.progress(&flock, view.id)).await?;
            all.extend(progress.map(|progress| (view.id, progress)));
        }
        Ok(all)
    };
    if let Some(task) = storage.views.progress.renewal(count) {
        plane.spawn(task);
    }
}
