//! Requests about birds that a store keeps: stopping, deleting, erasing, listing and reading them.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Input};
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, oneshot};

use crate::api::request::Request;
use crate::base::error::RequestError;
use crate::cluster::control::DEADLINE;
use crate::durable::format::record::Record;
use crate::durable::storage::Storage;
use crate::durable::storage::client::RETRY_WINDOW;
use crate::durable::transactions::scope;
use crate::durable::unique_values::operators::ClaimsLeft;
use crate::engine::bird::{Bird, Durable, field_rules};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::deferred_casts::Deferral;
use crate::engine::flock::Flock;
use crate::engine::versions::{OldState, versioned};
use crate::ops::repair::end_request::{EndRequest, runs_without_store};
use crate::ops::repair::erasure;
use crate::store::{Capabilities, ListedBird, Status};

/// The most birds that [`Flock::stored_birds`] returns at a time.
const MAX_PAGE: usize = 10_000;

/// How many names of a bulk request are looked up or stopped at a time.
const AT_ONCE: usize = 256;

/// # Deleting and reading stored birds
impl Flock {
    /// Stops a bird as [`stop`](Self::stop) does, and erases its state, maps, view rows and kept copies. The unique
    /// values (*claims*) that it owns are freed.
    ///
    /// This also works for a [durable](crate::Stored) bird that was stopped before, or whose row can't be read. The
    /// replies to its calls with an idempotency key stay until they expire: see [`erase`](Self::erase).
    ///
    /// One request deletes at most once, and doesn't begin to do so after its deadline.
    ///
    /// # Errors
    /// - [`NoSuchBird`](RequestError::NoSuchBird): neither a bird nor a state has this name.
    /// - [`NoStore`](RequestError::NoStore): this nest has no store.
    /// - [`Store`](RequestError::Store): the store fails. The bird may have been stopped.
    /// - The errors of `stop`.
    pub fn delete(&self, name: &str) -> Request {
        self.delete_with_key(name, None)
    }

    pub(crate) fn delete_with_key(&self, name: &str, key: Option<String>) -> Request {
        let (flock, name) = (self.without_shutdown_guard(), BirdName::new(name));
        Request::new(move |within| async move {
            let (name, storage) = (name?, flock.require_storage()?);
            scope::refuse_request(&name)?;
            let deadline = storage.clocks.now() + within;
            let request = EndRequest { flock: flock.clone(), storage, name, deadline };
            flock.run_detached(within, async move { request.delete(key.as_deref()).await }).await
        })
    }

    /// [Deletes](Self::delete) a bird, and also erases its stored replies and its rows in the [inbox](crate::inbox)
    /// table. Use it when a person asks to be forgotten. It also works for a bird that was deleted before.
    ///
    /// [Idempotency keys](crate::calls::Outgoing::once) still prevent a second effect: a retry fails with
    /// [`CallError::Erased`](crate::calls::CallError::Erased). So the keys and the bird's name stay in the store until
    /// the keys expire. Backups and the database's own files may keep more.
    ///
    /// A sleeping bird is woken first, so that the nests can refuse the calls and transactions that began before the
    /// erasure. If it must not hatch, delete it first.
    ///
    /// The bird's unique values ([claims](crate::transactions::Transaction::claim)) are freed. Claims whose owner is
    /// only the bird's id stay, because another species may have the same ids. Flock logs a warning for those, after
    /// reading up to 10,240 claims for up to 2 s. It skips the rest of a kind once 256 in a row belong to birds, so it
    /// can miss the last few that an id owns.
    ///
    /// After an error, retry the request. It continues where it has stopped.
    ///
    /// # Errors
    /// - [`MessagesLeft`](RequestError::MessagesLeft): its outbox isn't empty by the deadline.
    /// - [`ItemsLeft`](RequestError::ItemsLeft): the store is still removing its logs at the deadline.
    /// - [`StoreLacks`](RequestError::StoreLacks): the store can't list receipts.
    /// - [`Store`](RequestError::Store): also if the store still has kept copies of the bird afterwards.
    /// - The errors of `delete`, but `NoSuchBird` only if the store has no trace of the name.
    pub fn erase(&self, name: &str) -> Request {
        let flock = self.without_shutdown_guard();
        let name = BirdName::new(name);
        Request::new(move |within| async move {
            flock.erase_within(name?, None, within).await.map(drop)
        })
    }

    pub(crate) async fn erase_within(
        &self,
        name: BirdName,
        key: Option<String>,
        within: Duration,
    ) -> Result<ClaimsLeft, RequestError> {
        let storage = self.require_storage()?;
        scope::refuse_request(&name)?;
        let capabilities = storage.store.capabilities();
        capabilities.require(Capabilities::COPIES).map_err(RequestError::StoreLacks)?;
        let deadline = storage.clocks.now() + within;
        let request = EndRequest { flock: self.without_shutdown_guard(), storage, name, deadline };
        self.run_detached(within, erasure::erase(request, key)).await
    }

    /// Returns a page of the birds of a species that the store keeps, awake, asleep or stopped. The
    /// page has up to `limit` birds, but at most 10,000, in the order of their names. Pass the last
    /// name as `after` to get the next page.
    ///
    /// # Errors
    /// [`NoStore`](RequestError::NoStore), [`Store`](RequestError::Store), or
    /// [`BadName`](RequestError::BadName) for `after`.
    pub async fn stored_birds<B: Bird>(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<ListedBird>, RequestError> {
        let (storage, after) = (self.require_storage()?, after.map(BirdName::new).transpose()?);
        let list = async move {
            let (after, limit) = (after.as_ref(), limit.min(MAX_PAGE));
            let page =
                storage.client.read(|store, flock| store.list(flock, B::SPECIES, after, limit));
            page.await.map_err(RequestError::Store)
        };
        self.run_detached(DEADLINE, list).await
    }

    /// Reads the state of a bird from the store, as it was last committed. The bird isn't woken, and
    /// no nest needs to run its species. An older state is [upgraded](crate::state::Versioned) in memory only.
    ///
    /// Returns `None` if the bird has never stored a state, or was deleted. A stopped bird has its state.
    ///
    /// # Errors
    /// [`NoStore`](RequestError::NoStore), [`Store`](RequestError::Store), or
    /// [`UnreadableState`](RequestError::UnreadableState) if the state isn't a `T`, has a higher
    /// version, seems to have a [renamed](Bird::REFUSES_RENAMES) field, or belongs to another species.
    pub async fn stored_state<T: DeserializeOwned + 'static>(
        &self,
        bird: &BirdRef<impl Durable>,
    ) -> Result<Option<T>, RequestError> {
        let state = self.stored_old_state(bird).await?;
        let state = state.map(|state| versioned::read(state, OldState::decode));
        state.transpose().map_err(|error| RequestError::UnreadableState(format!("{error:#}")))
    }

    async fn stored_old_state<B: Bird>(
        &self,
        bird: &BirdRef<B>,
    ) -> Result<Option<OldState>, RequestError> {
        let (storage, name) = (self.require_storage()?, bird.name().clone());
        let load = async move { storage.reads.load(&name).await.map_err(RequestError::Store) };
        let row = self.run_detached(DEADLINE, load).await?;
        let record = match row.filter(|row| row.status != Status::Deleted) {
            None => Ok(None),
            Some(row) if row.species == B::SPECIES => Record::decode(&row.record).map(Some),
            Some(row) => Err(format!("its species is {:?}, not {:?}", row.species, B::SPECIES)),
        };
        let state = record.map_err(RequestError::UnreadableState)?.and_then(|record| record.state);
        Ok(state.map(|state| OldState::new(state, self.plane().decoder(field_rules::of::<B>()))))
    }

    pub(crate) fn require_storage(&self) -> Result<Arc<Storage>, RequestError> {
        self.storage().cloned().ok_or(RequestError::NoStore)
    }

    /// Runs a request on a thread of the nest, because the caller's runtime may have no timers. At the deadline the
    /// caller gets `TimedOut`, but the request isn't cancelled, because an operation on the store must run to its
    /// end.
    pub(crate) fn run_detached<
        T: Send + 'static,
        F: Future<Output = Result<T, RequestError>> + Send + 'static,
    >(
        &self,
        within: Duration,
        request: F,
    ) -> impl Future<Output = Result<T, RequestError>> + use<T, F> {
        let (outcome, ended) = oneshot::channel();
        self.plane().spawn(async move {
            let mut request = std::pin::pin!(request);
            let in_time = tokio::time::timeout(within, &mut request).await;
            let is_late = in_time.is_err();
            // The send fails if the caller has stopped waiting.
            let _ = outcome.send(in_time.unwrap_or(Err(RequestError::TimedOut)));
            if is_late {
                let _ = request.await;
            }
        });
        scope::note_query();
        async {
            ended.await.unwrap_or(Err(RequestError::Closed)).inspect_err(|error| match error {
                RequestError::Store(cause) => scope::note_outage(cause),
                RequestError::TimedOut | RequestError::Closed => scope::note_outage(error),
                _ => {}
            })
        }
    }

    /// Stops birds on a nest that has a store, and returns the outcome of each. `None` if this nest
    /// has no store.
    pub(super) async fn stop_with_store<T>(
        &self,
        names: &[(BirdName, T)],
        within: Duration,
    ) -> Option<Vec<Result<(), RequestError>>> {
        let (storage, flock) = (self.require_storage().ok()?, self.without_shutdown_guard());
        for (name, _) in names {
            if scope::is_in_body() && self.may_be_durable(&storage, name).await {
                return Some(vec![scope::refuse_request(name); names.len()]);
            }
        }
        let deadline = storage.clocks.now() + within;
        let stop = |(name, _): &(BirdName, T)| {
            let (flock, storage, name) = (flock.clone(), storage.clone(), name.clone());
            EndRequest { flock, storage, name, deadline }.stop()
        };
        Some(self.run_each(names.iter().map(stop).collect(), within).await)
    }

    async fn may_be_durable(&self, storage: &Storage, name: &BirdName) -> bool {
        let wanted = name.clone();
        let registered = self.core().inspect(move |nest| Some(nest.find(&wanted)?.species));
        match registered.await.flatten() {
            Some(species) if self.plane().view().is_durable(species) => true,
            Some(species) if runs_without_store(self, species) => false,
            _ => !matches!(storage.reads.preview(name).await, Ok(None)),
        }
    }

    /// Checks whether sleeping birds already have these names. Returns the error, if any, for the start of each
    /// name. The list may be shorter than `names`.
    ///
    /// - A durable bird makes this check itself when it hatches. Here its start is refused only within a
    ///   transaction.
    /// - For other species, the check is skipped while the store fails, because they don't depend on the store.
    pub(super) async fn check_names<B: Bird, T>(
        &self,
        names: &[(BirdName, T)],
    ) -> Vec<Option<RequestError>> {
        if B::DURABLE {
            return names.iter().map(|(name, _)| scope::refuse_request(name).err()).collect();
        }
        let storage = self.storage().filter(|storage| storage.client.problem().is_none());
        let Some(storage) = storage else { return Vec::new() };
        let species_of = |(name, _): &(BirdName, T)| {
            let (storage, name) = (storage.clone(), name.clone());
            async move {
                let row = storage.reads.load(&name).await.map_err(RequestError::Store)?;
                Ok(row.filter(|row| row.status == Status::Live).map(|row| row.species))
            }
        };
        let stored = self.run_each(names.iter().map(species_of).collect(), RETRY_WINDOW).await;
        let taken = |species| RequestError::AlreadyExists {
            species: Some(species),
            nest: self.plane().name.clone(),
        };
        stored.into_iter().map(|species| species.ok().flatten().map(taken)).collect()
    }

    /// Runs requests, [`AT_ONCE`] at a time. One deadline covers them all.
    async fn run_each<T: Send + 'static>(
        &self,
        requests: Vec<impl Future<Output = Result<T, RequestError>> + Send + 'static>,
        within: Duration,
    ) -> Vec<Result<T, RequestError>> {
        let (window, deadline) = (Arc::new(Semaphore::new(AT_ONCE)), self.plane().now() + within);
        let mut running = Vec::with_capacity(requests.len());
        for request in requests {
            let permit = window.clone().acquire_owned().await;
            let left = deadline.since(self.plane().now());
            let (outcome, ended) = oneshot::channel();
            running.push(ended);
            if left.is_zero() {
                drop(outcome.send(Err(RequestError::TimedOut)));
                continue;
            }
            let request = self.run_detached(left, request);
            // The send fails if the caller has stopped waiting.
            self.plane().spawn(async move { drop((outcome.send(request.await), permit)) });
        }
        let mut outcomes = Vec::with_capacity(running.len());
        for ended in running {
            outcomes.push(ended.await.unwrap_or(Err(RequestError::Closed)));
        }
        outcomes
    }

    /// A stop takes another way than casts, and must not overtake them. Returns how much of `within` is left.
    pub(super) async fn await_casts(&self, birds: &[BirdName], within: Duration) -> Duration {
        let plane = self.plane();
        if !plane.casts.has_anyone_sent() {
            return within;
        }
        let began = plane.now();
        let deferred = |bird: &BirdName| Deferral::of_call(bird.hash64(), false).ok().flatten();
        if let Some(deferral) = birds.iter().find_map(deferred) {
            tokio::select! {
                biased;
                () = deferral.flushed() => {}
                () = plane.side.pause(within / 4) => {}
            }
        }
        self.parts().flush_router(within / 4).await;
        plane.await_casts(birds, plane.settings.drain_timeout.min(within / 2)).await;
        within.saturating_sub(plane.now().since(began))
    }

    pub(crate) async fn stop_registered(
        &self,
        name: BirdName,
        within: Duration,
    ) -> Result<(), RequestError> {
        self.request(within, move |req, deadline| Input::Stop { req, name, deadline }).await
    }
}
