//! Removes all versions of a view for an operator. The nest needs the store, but not the view.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::Shown;
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::durable::storage::Storage;
use crate::durable::storage::client::within;
use crate::durable::views::operators::view_of_backfill;
use crate::ops::inspector::{Inspector, STORE_DEADLINE, State};
use crate::store::views::{ListedView, QUERY_LIMIT, ViewId};

/// How long a request waits for the result. After that, the removal goes on in the background.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// The longest pause between two steps, and the pause after one that has failed.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// A step gives way to the locks of commits, so it may fail although the store works.
const ATTEMPTS: u32 = 5;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) name: String,
    /// Whether to remove a view that a nest has.
    #[serde(default)]
    force: bool,
}

/// Only after `Interrupted` may rows have been removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RemovalError {
    #[error("this nest has no store that keeps views; ask one that has")]
    NoStore,
    #[error("the store has no view of this name")]
    NoSuchView,
    #[error(
        "a nest has this view, and would fill it again while its queries fail; set `force` for that"
    )]
    InUse,
    #[error("the store can't be read: {0}")]
    Unreadable(String),
    #[error("the removal has stopped, so repeat it: {0}")]
    Interrupted(String),
}

struct Removal {
    state: Arc<State>,
    storage: Arc<Storage>,
}

impl Inspector {
    /// Returns whether the view is gone. If not, this nest goes on, and logs the end.
    pub(crate) async fn remove_view(&self, request: &Request) -> Result<bool, RemovalError> {
        let plane = self.flock.plane();
        let name = request.name.clone();
        let storage = self.flock.storage().ok_or(RemovalError::NoStore)?;
        let list = storage.store.views().ok_or(RemovalError::NoStore)?.list(&storage.flock);
        let mut versions = within(STORE_DEADLINE, list).await.map_err(RemovalError::Unreadable)?;
        versions.retain(|version| {
            version.name == name || view_of_backfill(&version.name) == Some(&name)
        });
        if versions.is_empty() {
            return Err(RemovalError::NoSuchView);
        }
        if !request.force && versions.iter().any(ListedView::is_in_use) {
            return Err(RemovalError::InUse);
        }
        let removal = Removal { state: self.state.clone(), storage: storage.clone() };
        let (done, outcome) = oneshot::channel();
        plane.spawn(async move {
            let Err(outcome) = done.send(removal.run(&versions).await) else { return };
            let end = outcome.map_or_else(|error| error.to_string(), |()| "it is removed".into());
            tracing::info!(target: "flock_actix::audit", "the view {}: {}", Shown(&name), Shown(&end));
        });
        match timeout(ANSWER_WITHIN, outcome).await {
            Ok(Ok(outcome)) => outcome.map(|()| true),
            Ok(Err(_)) => Err(RemovalError::Interrupted("its task has ended".into())),
            Err(_) => Ok(false),
        }
    }
}

impl Removal {
    async fn run(&self, versions: &[ListedView]) -> Result<(), RemovalError> {
        // All versions are deactivated first. Removing one can take minutes, and a nest might begin to use another
        // meanwhile.
        for version in versions {
            self.step(version.id, !version.is_active).await?;
        }
        for version in versions {
            while !self.step(version.id, true).await? {}
        }
        Ok(())
    }

    /// Commits may have to wait for a step. So each is followed by a pause, which limits all removals of a nest
    /// together to a third of the time.
    async fn step(&self, view: ViewId, has_begun: bool) -> Result<bool, RemovalError> {
        let views = self.storage.store.views().ok_or(RemovalError::NoStore)?;
        let _guard = self.state.removal_lock.lock().await;
        let mut attempt = 1;
        loop {
            let begun = Instant::now();
            match within(QUERY_LIMIT, views.remove(&self.storage.flock, view, has_begun)).await {
                Ok(is_done) => {
                    sleep(MAX_PAUSE.min(2 * begun.elapsed())).await;
                    return Ok(is_done);
                }
                Err(why) if attempt == ATTEMPTS => return Err(RemovalError::Interrupted(why)),
                Err(_) => sleep(MAX_PAUSE).await,
            }
            attempt += 1;
        }
    }
}
