//! Builds the indexes that a view asks for. The view's filler does this, and no query waits for it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::durable::storage::Storage;
use crate::durable::views::kept::Trouble;
use crate::durable::views::recompute::views_of;
use crate::error::advice::Advice;
use crate::runtime::backoff::Backoff;
use crate::store::StoreError;
use crate::store::views::{Declaration, Index};

const LACKS_INDEX: &str = "SQL lacks an index that it asks for, so queries read all its rows. \
                           Remove the error's cause, and the nest tries again.";

const LOOK_EVERY: Duration = Duration::from_secs(5);
const LOOK_WHEN_DONE_EVERY: Duration = Duration::from_secs(60);

/// A build that fails may have read the whole table, so the pause after it grows.
const BACKOFF: Backoff = Backoff::new(LOOK_EVERY, Duration::from_secs(600));

/// Lets a nest build one index at a time.
#[derive(Clone, Default)]
pub(super) struct BuildTurn(Arc<Mutex<()>>);

pub(super) struct Indexer {
    storage: Arc<Storage>,
    view: Declaration,
    turn: BuildTurn,
    build_at: Instant,
    backoff: Backoff,
}

impl Indexer {
    pub(super) fn new(storage: Arc<Storage>, view: Declaration, turn: BuildTurn) -> Self {
        Self { storage, view, turn, build_at: Instant::now(), backoff: BACKOFF }
    }

    pub(super) async fn run(mut self) {
        loop {
            match self.lacking().await {
                Ok(lacking) if lacking.is_empty() => {
                    self.report(None);
                    sleep(LOOK_WHEN_DONE_EVERY).await;
                    continue;
                }
                Ok(lacking) if Instant::now() >= self.build_at => self.build(&lacking).await,
                Ok(_) => {}
                // Queries and fills report a store that fails.
                Err(error) => tracing::debug!("can't look for a view's indexes: {error}"),
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn lacking(&self) -> Result<Vec<&'static Index>, StoreError> {
        let mut lacking = Vec::new();
        for index in self.view.indexes {
            if !views_of(&*self.storage.store)?.has_index(index).await? {
                lacking.push(index);
            }
        }
        Ok(lacking)
    }

    async fn build(&mut self, lacking: &[&Index]) {
        let mut error = None;
        for index in lacking {
            error = error.or(self.build_one(index).await.err());
        }
        if error.is_some() {
            self.build_at = Instant::now() + self.backoff.advance();
        }
        self.report(error);
    }

    async fn build_one(&self, index: &Index) -> Result<(), StoreError> {
        let _turn = self.turn.0.lock().await;
        views_of(&*self.storage.store)?.build_index(index).await
    }

    fn report(&self, error: Option<StoreError>) {
        let why = error.map(|it| Advice::with_error(LACKS_INDEX, it));
        self.storage.views.report(self.view.name, Trouble::LacksIndex, why);
    }
}
