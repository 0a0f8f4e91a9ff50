//! Builds a view's indexes, and the statistics of its columns. The view's filler does this, and no query
//! waits for it.
//!
//! Health lists only an index that the view asks for. For the rest, a warning is enough, because a program
//! may never use SQL.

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

/// What the store builds for SQL.
#[derive(Clone, Copy, Debug)]
enum Target {
    Statistics,
    RequestedIndex(Index),
    IdIndex(Index),
}

pub(super) struct Indexer {
    storage: Arc<Storage>,
    view: Declaration,
    turn: BuildTurn,
    build_at: Instant,
    backoff: Backoff,
    /// What the log has said that the view lacks.
    warned_of: Vec<&'static str>,
}

impl Indexer {
    pub(super) fn new(storage: Arc<Storage>, view: Declaration, turn: BuildTurn) -> Self {
        let build_at = Instant::now();
        Self { storage, view, turn, build_at, backoff: BACKOFF, warned_of: Vec::new() }
    }

    pub(super) async fn run(mut self) {
        loop {
            let pause = self.look().await.unwrap_or_else(|error| {
                // Queries and fills report a store that fails.
                tracing::debug!("can't look for a view's indexes: {error}");
                LOOK_EVERY
            });
            sleep(pause).await;
        }
    }

    /// Builds what is lacking, if that is due. Returns the pause before the next look.
    async fn look(&mut self) -> Result<Duration, StoreError> {
        let lacking = self.lacking().await?;
        if !lacking.iter().any(|target| matches!(target, Target::RequestedIndex(_))) {
            self.report(None);
        }
        if lacking.is_empty() {
            return Ok(LOOK_WHEN_DONE_EVERY);
        }
        if Instant::now() >= self.build_at {
            self.build(&lacking).await;
        }
        Ok(LOOK_EVERY)
    }

    /// The statistics come first, so that the planner never chooses among indexes without them.
    async fn lacking(&self) -> Result<Vec<Target>, StoreError> {
        let views = views_of(&*self.storage.store)?;
        let requested = self.view.indexes.iter().copied().map(Target::RequestedIndex);
        let mut all = vec![Target::Statistics];
        all.extend(requested.chain(self.view.id_index.map(Target::IdIndex)));
        let mut lacking = Vec::new();
        for target in all {
            let exists = match &target {
                Target::Statistics => views.has_statistics(self.view.columns).await?,
                Target::RequestedIndex(index) | Target::IdIndex(index) => {
                    views.has_index(index).await?
                }
            };
            if !exists {
                lacking.push(target);
            }
        }
        Ok(lacking)
    }

    async fn build(&mut self, lacking: &[Target]) {
        let mut has_failed = false;
        let mut of_requested = None;
        for target in lacking {
            let Err(error) = self.build_one(target).await else { continue };
            has_failed = true;
            match target {
                Target::RequestedIndex(_) => of_requested = of_requested.or(Some(error)),
                Target::IdIndex(_) => self.warn("an index on its id", &error),
                Target::Statistics => self.warn("statistics for its columns", &error),
            }
        }
        if has_failed {
            self.build_at = Instant::now() + self.backoff.advance();
        }
        self.report(of_requested);
    }

    async fn build_one(&self, target: &Target) -> Result<(), StoreError> {
        let _turn = self.turn.0.lock().await;
        let views = views_of(&*self.storage.store)?;
        match target {
            Target::Statistics => views.build_statistics(self.view.columns).await,
            Target::RequestedIndex(index) | Target::IdIndex(index) => {
                views.build_index(index).await
            }
        }
    }

    fn report(&self, error: Option<StoreError>) {
        let why = error.map(|error| Advice::with_error(LACKS_INDEX, error));
        self.storage.views.report(self.view.name, Trouble::LacksIndex, why);
    }

    fn warn(&mut self, lacking: &'static str, error: &StoreError) {
        if !self.warned_of.contains(&lacking) {
            self.warned_of.push(lacking);
            let view = self.view.name;
            tracing::warn!(
                "SQL on the view {view} may be slow, because it lacks {lacking}: {error}"
            );
        }
    }
}
