//! Counts the birds in the store. That reads every name, so requests share a recent count.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::base::collections::SortedMap;
use crate::base::documents::nests::{Count, Named, StoredBirds};
use crate::engine::flock::Flock;
use crate::ops::inspector::sleepers::{page, split_by_registry};
use crate::ops::inspector::{Inspector, Query};
use crate::store::Status;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Counts {
    pub(super) species: SortedMap<String, Count>,
    /// When the count began, in milliseconds since 1970.
    time_ms: Option<i64>,
}

impl Inspector {
    /// The answer to `/api/stored`.
    pub(crate) async fn stored_document(&self) -> Result<Value, String> {
        let counts = self.stored_counts().await?;
        let (counting, Counts { species, time_ms }) =
            (counts.is_none(), counts.unwrap_or_default());
        let species = species.into_iter().map(|(name, figures)| Named { name, figures }).collect();
        Ok(json!(StoredBirds { species, counting, time_ms }))
    }

    /// `None` until a count has ended.
    pub(super) async fn stored_counts(&self) -> Result<Option<Counts>, String> {
        if self.durable_host(None).is_none() {
            return Ok(Some(Counts::default()));
        }
        self.ask_store(Query::StoredCounts(self.durable_species().await)).await
    }

    pub(super) async fn count_stored(
        &self,
        species: Vec<String>,
        time_budget: Duration,
    ) -> Result<Option<Counts>, String> {
        let counts = &self.state.stored_counts;
        if let Some(task) = counts.renewal(count(self.flock.without_shutdown_guard(), species)) {
            self.flock.plane().spawn(task);
        }
        // Only a quarter of the time, because the lists of birds and views wait for this after their own work.
        counts.within(time_budget / 4).await
    }
}

async fn count(flock: Flock, species: Vec<String>) -> Result<Counts, String> {
    let time_ms = flock.storage().map(|storage| storage.clocks.system_time() / 1000);
    let mut counts = Counts { time_ms, ..Counts::default() };
    for species in species {
        let (mut count, mut cursor) = (Count::default(), Some(String::new()));
        while let Some(after) = cursor {
            let (birds, next) = page(&flock, &species, &after).await?;
            count.stored += birds.len();
            let (_, birds) = split_by_registry(&flock, birds).await?;
            let stopped = birds.iter().filter(|bird| bird.status == Status::Stopped).count();
            count.stopped += stopped;
            count.asleep += birds.len() - stopped;
            cursor = next;
        }
        counts.species.insert(species, count);
    }
    Ok(counts)
}
