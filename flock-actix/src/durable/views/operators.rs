//! Counts the birds that the flock's views lack, for the metrics and the JSON API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::store::StoreFuture;
use crate::store::views::QUERY_LIMIT;

/// Begins a count for `storage.views.progress`, if one is due.
pub(crate) fn renew(plane: &DataPlane, storage: &Arc<Storage>) {
    let store = storage.store.clone();
    let flock = storage.flock.clone();
    let count = async move {
        let mut all = BTreeMap::new();
        let Some(views) = store.views() else { return Ok(all) };
        for view in within(QUERY_LIMIT, views.list(&flock)).await? {
            let progress = within(QUERY_LIMIT, views.progress(&flock, view.id)).await?;
            all.extend(progress.map(|it| (view.id, it)));
        }
        Ok(all)
    };
    if let Some(task) = storage.views.progress.renewal(count) {
        plane.spawn(task);
    }
}

/// Unlike `Storage::run`, this takes no failure for an outage: looking must not fail any call.
pub(crate) async fn within<T>(limit: Duration, operation: StoreFuture<'_, T>) -> Result<T, String> {
    let result = tokio::time::timeout(limit, operation).await;
    result.map_err(|_| "the store didn't answer in time")?.map_err(|error| error.to_string())
}
