//! A nest's way to the real store, with the faults that no signal to a process can cause.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::store::views::ViewStore;
use flock_actix::store::{
    Bounds, Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Preview,
    PreviewsWithKeys, Row, Store, StoreError, StoreErrorKind, StoreFuture, StoreSource, WakeUp,
    Write,
};

use crate::nest::lock;
use crate::protocol::{Link, Settings};

/// How long a commit whose confirmation is lost takes to fail. Other nests can build on it meanwhile.
const HANG: Duration = Duration::from_millis(200);

/// [`Link::Lossy`] loses the confirmation of one in this many commits.
const LOSES_ONE_IN: u64 = 4;

#[derive(Clone, Debug)]
pub(crate) struct StoreLink {
    store: Arc<dyn Store>,
    is_stranger: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    link: Link,
    lossy_commits: u64,
    residents_read: u64,
}

impl StoreLink {
    pub(crate) fn new(settings: &Settings) -> Result<Self, StoreError> {
        let store = StoreSource::from(&settings.store).into_store()?;
        Ok(Self { store, is_stranger: settings.is_stranger, state: Arc::default() })
    }

    pub(crate) fn set(&self, link: Link) {
        lock(&self.state).link = link;
    }

    pub(crate) fn lost_confirmations(&self) -> u64 {
        lock(&self.state).lossy_commits / LOSES_ONE_IN
    }

    pub(crate) fn residents_read(&self) -> u64 {
        lock(&self.state).residents_read
    }

    fn count_residents(&self, names: &[BirdName]) {
        let residents = names.iter().filter(|name| name.as_str().starts_with("resident"));
        lock(&self.state).residents_read += residents.count() as u64;
    }

    fn loses_confirmation(&self) -> bool {
        let mut state = lock(&self.state);
        state.lossy_commits += u64::from(state.link == Link::Lossy);
        state.link == Link::Lossy && state.lossy_commits.is_multiple_of(LOSES_ONE_IN)
    }

    fn pass<'a, T>(
        &'a self,
        operation: impl FnOnce(&'a dyn Store) -> StoreFuture<'a, T>,
    ) -> StoreFuture<'a, T> {
        if lock(&self.state).link == Link::Down {
            return Box::pin(async {
                Err(StoreError::new(StoreErrorKind::Unavailable, "the link is down"))
            });
        }
        operation(&*self.store)
    }

    /// The flock under which this nest is in the table of nests.
    const fn listed_as<'a>(&self, flock: &'a str) -> &'a str {
        if self.is_stranger { "strangers" } else { flock }
    }
}

impl Store for StoreLink {
    fn open(&self) -> StoreFuture<'_, ()> {
        self.pass(|store| store.open())
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.pass(|store| store.load(flock, names))
    }

    fn preview<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<Preview>> {
        self.count_residents(names);
        self.pass(move |store| store.preview(flock, names, bounds))
    }

    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        self.count_residents(names);
        self.pass(move |store| store.preview_with_keys(flock, names, bounds, most_keys))
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        Box::pin(async move {
            let accepted = self.pass(|store| store.commit(flock, writes)).await?;
            if self.loses_confirmation() {
                tokio::time::sleep(HANG).await;
                return Err(StoreError::new(StoreErrorKind::OutcomeUnknown, "the link broke"));
            }
            Ok(accepted)
        })
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.pass(|store| store.entries(flock, name, after, limit))
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.pass(|store| store.receipts(flock, wanted))
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.pass(|store| store.due(flock, query))
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        self.pass(|store| store.list(flock, species, after, limit))
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        self.pass(|store| store.announce(self.listed_as(flock), nest))
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.pass(|store| store.withdraw(self.listed_as(flock), id))
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.pass(|store| store.nests(self.listed_as(flock)))
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        self.pass(|store| store.expire(flock, older_than))
    }

    fn capabilities(&self) -> Capabilities {
        self.store.capabilities()
    }

    fn views(&self) -> Option<&dyn ViewStore> {
        self.store.views()
    }

    fn inbox(&self) -> Option<&dyn flock_actix::store::inbox::InboxStore> {
        self.store.inbox()
    }

    fn reconnects(&self) -> u64 {
        self.store.reconnects()
    }
}
