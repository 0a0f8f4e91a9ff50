//! The steps of a request that stops or deletes a bird, on a nest that has a store.
//!
//! Normally the nest that runs the bird writes the row when it stops the bird, and the name stays registered until
//! then. The requesting nest writes the row only if that didn't happen. If a new instance starts in between, the
//! request stops that one first, so a busy bird can't starve it.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId, Time};
use xxhash_rust::xxh3::xxh3_64;

use crate::base::error::RequestError;
use crate::durable::format::record::Record;
use crate::durable::life::row_end::{self, Goal, RowEnd};
use crate::durable::signals::deletions::Deletion;
use crate::durable::signals::{deletions, wake};
use crate::durable::storage::Storage;
use crate::durable::storage::client::RETRY_WINDOW;
use crate::engine::flock::Flock;
use crate::store::{Row, Status};

pub(crate) struct EndRequest {
    pub(crate) flock: Flock,
    pub(crate) storage: Arc<Storage>,
    pub(crate) name: BirdName,
    pub(crate) deadline: Time,
}

impl EndRequest {
    /// A sleeping bird is woken, so that the registry orders the stop against calls and starts.
    pub(crate) async fn stop(self) -> Result<(), RequestError> {
        let registered = self.registered().await?;
        if registered.is_some_and(|species| runs_without_store(&self.flock, species)) {
            return self.stop_registered().await;
        }
        let Some(row) = self.live_row().await? else { return self.stop_registered().await };
        if registered.is_none() {
            self.wake(&row).await?;
        }
        self.reach(Goal::Stop(Record::decode(&row.record).ok().map(|record| record.creation_id)))
            .await
    }

    /// Wakes a sleeping bird as `stop` does, so that no earlier call or transaction starts it again.
    pub(crate) async fn wake_and_delete(&self, key: Option<&str>) -> Result<(), RequestError> {
        if self.registered().await?.is_none()
            && let Some(row) = self.live_row().await?
        {
            self.wake(&row).await?;
        }
        self.delete(key).await
    }

    /// `key` makes the request idempotent for a day: a repeat doesn't delete a later bird with the same name.
    pub(crate) async fn delete(&self, key: Option<&str>) -> Result<(), RequestError> {
        let Self { storage, name, .. } = self;
        let Some(key) = key else { return self.reach(Goal::Erase(storage.random())).await };
        let request = xxh3_64(key.as_bytes());
        if row_end::has_erased(storage, name, request).await.map_err(RequestError::Store)? {
            return Ok(());
        }
        self.reach(Goal::Erase(request)).await
    }

    async fn live_row(&self) -> Result<Option<Row>, RequestError> {
        let row = self.storage.reads.load_with_retries(&self.name).await;
        Ok(row.map_err(RequestError::Store)?.filter(|row| row.status == Status::Live))
    }

    async fn wake(&self, row: &Row) -> Result<(), RequestError> {
        let plane = self.flock.plane();
        let species = SpeciesId::of(&row.species);
        let within = RETRY_WINDOW.min(self.time_left()? / 2);
        // If the bird doesn't wake, this request writes its row.
        let _ = wake::wake(plane, &self.name, species, plane.hlc(), within).await;
        Ok(())
    }

    async fn reach(&self, goal: Goal) -> Result<(), RequestError> {
        let mut end = RowEnd::new(&self.storage, &self.name, goal, self.deadline);
        let was_running = self.stop_and_write(goal, &mut end).await;
        if let Some(species) = &end.replaced {
            self.check_instance(SpeciesId::of(species)).await?;
        }
        (was_running? || end.has_effect).then_some(()).ok_or(RequestError::NoSuchBird)
    }

    /// Returns whether the registry had a bird to stop.
    async fn stop_and_write(&self, goal: Goal, end: &mut RowEnd<'_>) -> Result<bool, RequestError> {
        let mut was_running = false;
        let mut announce_within = RETRY_WINDOW;
        if let Goal::Erase(_) = goal {
            self.flock
                .plane()
                .drop_waiting_casts(&self.name, RETRY_WINDOW.min(self.time_left()? / 4))
                .await;
        }
        loop {
            if let Goal::Erase(request) = goal
                && let Some(species) = self.registered().await?
                && self.flock.plane().view().is_durable(species)
            {
                let within = announce_within.min(self.time_left()? / 2);
                let deletion =
                    Deletion { name: &self.name, species, request, deadline: self.deadline };
                // This fails for a bird that is stuck or can't hatch.
                let _ =
                    deletions::announce(self.flock.plane(), &self.storage, deletion, within).await;
            }
            match self.stop_registered().await {
                Ok(()) => was_running = true,
                Err(RequestError::NoSuchBird) => {}
                Err(error) => return Err(error),
            }
            if end.attempt().await? {
                return Ok(was_running);
            }
            announce_within = announce_within.saturating_mul(2);
        }
    }

    /// A call may have hatched the bird from the old row just before that was replaced.
    async fn check_instance(&self, species: SpeciesId) -> Result<(), RequestError> {
        let within = self.time_left().unwrap_or_default().max(RETRY_WINDOW);
        let is_checked = wake::check_row(self.flock.plane(), &self.name, species, within).await;
        is_checked.then_some(()).ok_or(RequestError::TimedOut)
    }

    async fn stop_registered(&self) -> Result<(), RequestError> {
        self.flock.stop_registered(self.name.clone(), self.time_left()?).await
    }

    /// The species of the bird that has the name in the registry.
    async fn registered(&self) -> Result<Option<SpeciesId>, RequestError> {
        let name = self.name.clone();
        let species = self.flock.core().inspect(move |nest| Some(nest.find(&name)?.species));
        species.await.ok_or(RequestError::Closed)
    }

    fn time_left(&self) -> Result<Duration, RequestError> {
        let left = self.deadline.since(self.storage.clocks.now());
        if left.is_zero() { Err(RequestError::TimedOut) } else { Ok(left) }
    }
}

/// Whether the species is known not to be durable. False if no nest has it, because only the store can tell then.
pub(crate) fn runs_without_store(flock: &Flock, species: SpeciesId) -> bool {
    let view = flock.plane().view();
    let mut profiles = view.members().iter().map(|member| &member.profile);
    !view.is_durable(species) && profiles.any(|profile| profile.species.contains(&species))
}
