//! The store that keeps durable birds.

use std::sync::Arc;
use std::time::Duration;

use crate::store::{Store, StoreErrorKind, StoreSource};
use crate::{Builder, StartError};

/// How long a starting nest tries to reach a store that is away. A database that starts together
/// with the service needs a few seconds.
const OPEN_WITHIN: Duration = Duration::from_secs(10);

const OPEN_EVERY: Duration = Duration::from_millis(250);

impl Builder {
    /// Sets the store for [durable](crate::Stored) birds: a URL, or a [`Store`] of your own. All
    /// nests of a flock that have a store need the same one.
    ///
    /// | URL | feature | for |
    /// |---|---|---|
    /// | `sqlite:hotel.db` | `sqlite` | the nests of one machine |
    /// | `postgres://user:password@host/database` | `postgres` | nests on several machines |
    ///
    /// The first nest creates the tables. If the store is away, [`join`](Self::join) tries for
    /// 10 s, and then fails with [`StartError::Store`].
    pub fn store(mut self, store: impl Into<StoreSource>) -> Self {
        self.store = Some(store.into());
        self
    }

    /// Checks that durable species have a store, and returns the store without connecting to it.
    pub(super) fn check_store(&self) -> Result<Option<Arc<dyn Store>>, StartError> {
        match (&self.store, self.species.values().find(|it| it.rules.durable)) {
            (Some(source), _) => source.clone().into_store().map(Some).map_err(StartError::Store),
            (None, Some(species)) => Err(StartError::NoStore(species.name)),
            (None, None) => Ok(None),
        }
    }
}

/// Opens the store. Must run on a tokio runtime.
pub(super) async fn open(store: Arc<dyn Store>) -> Result<(), StartError> {
    let begun = tokio::time::Instant::now();
    loop {
        let Err(error) = store.open().await else { return Ok(()) };
        let may_pass =
            matches!(error.kind(), StoreErrorKind::Unavailable | StoreErrorKind::OutcomeUnknown);
        if !may_pass || begun.elapsed() >= OPEN_WITHIN {
            return Err(StartError::Store(error));
        }
        tokio::time::sleep(OPEN_EVERY).await;
    }
}
