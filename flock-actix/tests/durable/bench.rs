//! The flock and the store that the tests run on.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::store::{
    Bounds, Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, PreviewsWithKeys,
    Receipt, Row, Status, Store, StoreError, StoreErrorKind, StoreFuture, WakeUp, Write,
};
use flock_actix::testing::{MemoryStore, TestFlock};
use flock_actix::watching::{Event, Events};
use flock_actix::{BirdRef, Builder, Flock};
use tokio::sync::Notify;

use crate::birds::{Do, List, Step, Vault};
use crate::clerk::Clerk;
use crate::till::Till;
pub(crate) use crate::waiting::eventually;

/// A timeout that is long enough even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) const HOUR: Duration = Duration::from_secs(3600);

/// An idle time after which birds are soon asleep.
pub(crate) const SOON: Duration = Duration::from_millis(40);

/// What birds have done, apart from their state.
#[derive(Clone, Default)]
pub(crate) struct Diary(Arc<Mutex<Vec<String>>>);

impl Diary {
    pub(crate) fn note(&self, line: impl Into<String>) {
        self.0.lock().unwrap().push(line.into());
    }

    pub(crate) fn lines(&self, prefix: &str) -> Vec<String> {
        self.0.lock().unwrap().iter().filter(|line| line.starts_with(prefix)).cloned().collect()
    }

    pub(crate) async fn has(&self, prefix: &str, count: usize) {
        eventually(async || self.lines(prefix).len() >= count).await;
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Commits {
    #[default]
    Pass,
    /// They wait before they are applied.
    Wait,
    /// They are applied, and wait before they are confirmed.
    LandAndWait,
    /// They fail as on a full disk.
    Fail,
}

/// A store whose commits a test can hold up. Reads always pass.
#[derive(Clone, Debug, Default)]
pub(crate) struct Valve {
    pub(crate) memory: MemoryStore,
    commits: Arc<Mutex<Commits>>,
    /// Not a `watch` channel, which would wake the commits in a random order.
    is_set: Arc<Notify>,
    held: Arc<AtomicUsize>,
    /// How long a commit takes to reach the store.
    distance: Duration,
    lacks_capabilities: bool,
    /// The bird whose row another transaction has locked.
    pub(crate) locked: Arc<Mutex<Option<&'static str>>>,
    /// How many commits that lock has refused.
    locked_out: Arc<AtomicUsize>,
    /// Whether nests can't renew their rows, and so take the store for lost.
    pub(crate) refuses_nests: Arc<AtomicBool>,
    /// The name of each row that was asked for.
    pub(crate) loaded: Arc<Mutex<Vec<BirdName>>>,
    /// How often nests have asked for due rows.
    pub(crate) polls: Arc<AtomicUsize>,
    /// How often the receipts of birds were looked up or listed.
    pub(crate) receipt_reads: Arc<AtomicUsize>,
    /// The writes of the last commit.
    pub(crate) last: Arc<Mutex<Vec<Write>>>,
    pub(crate) last_receipt: Arc<Mutex<Bytes>>,
}

impl Valve {
    pub(crate) fn without_capabilities() -> Self {
        Self { lacks_capabilities: true, ..Self::default() }
    }

    pub(crate) fn set(&self, commits: Commits) {
        *self.commits.lock().unwrap() = commits;
        self.is_set.notify_waiters();
    }

    pub(crate) fn commits(&self) -> Commits {
        *self.commits.lock().unwrap()
    }

    /// Waits until a commit is held up.
    pub(crate) async fn holds(&self) {
        eventually(async || self.held.load(Ordering::SeqCst) > 0).await;
    }

    /// Waits until a commit has failed because of the locked row.
    pub(crate) async fn locks_out(&self) {
        eventually(async || self.locked_out.load(Ordering::SeqCst) > 0).await;
    }

    async fn wait_while(&self, state: Commits) {
        loop {
            let is_set = self.is_set.notified();
            if self.commits() != state {
                return;
            }
            self.held.fetch_add(1, Ordering::SeqCst);
            is_set.await;
            self.held.fetch_sub(1, Ordering::SeqCst);
        }
    }

    fn count_receipt_read(&self, name: &BirdName) {
        let is_bird = !name.as_str().starts_with("flock.");
        self.receipt_reads.fetch_add(is_bird.into(), Ordering::SeqCst);
    }

    pub(crate) async fn row(&self, name: &str) -> Option<Row> {
        self.memory.load("test", &[BirdName::new(name).unwrap()]).await.unwrap().pop()
    }

    /// Writes a note for the whole flock, as another nest would.
    pub(crate) async fn note(&self, key: &[u8], value: &[u8]) {
        let name = BirdName::new("flock.flags").unwrap();
        let seen = self.row(name.as_str()).await.map(|row| row.stamp);
        let row = Row::new(name, "flock.flags".into(), 1, Status::Deleted, None, Bytes::new());
        let mut write = Write::new(seen, row);
        let receipt = Receipt { value: value.to_vec().into(), life: 1000 * HOUR };
        write.changes.receipts.insert(key.to_vec().into(), receipt);
        assert_eq!(self.memory.commit("test", &[write]).await, Ok(vec![true]));
    }

    /// Pauses or resumes a type of job, and waits until the nests have read that.
    pub(crate) async fn set_paused(&self, job_type: &str, is_paused: bool) {
        self.note(format!("p{job_type}").as_bytes(), &[1, is_paused.into()]).await;
        tokio::time::sleep(Duration::from_secs(6)).await;
    }

    /// Writes a row again with another stamp, as another instance would.
    pub(crate) async fn overwrite(&self, mut row: Row) {
        let seen = self.row(row.name.as_str()).await.map(|row| row.stamp);
        row.stamp = seen.unwrap_or(0).wrapping_add(1 << 40);
        assert_eq!(self.memory.commit("test", &[Write::new(seen, row)]).await, Ok(vec![true]));
    }
}

impl Store for Valve {
    fn capabilities(&self) -> Capabilities {
        if self.lacks_capabilities { Capabilities::NONE } else { self.memory.capabilities() }
    }

    fn open(&self) -> StoreFuture<'_, ()> {
        self.memory.open()
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.loaded.lock().unwrap().extend_from_slice(names);
        self.memory.load(flock, names)
    }

    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        self.loaded.lock().unwrap().extend_from_slice(names);
        self.memory.preview_with_keys(flock, names, bounds, most_keys)
    }

    fn views(&self) -> Option<&dyn flock_actix::store::views::ViewStore> {
        self.memory.views().filter(|_| !self.lacks_capabilities)
    }

    fn inbox(&self) -> Option<&dyn flock_actix::store::inbox::InboxStore> {
        self.memory.inbox().filter(|_| !self.lacks_capabilities)
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        Box::pin(async move {
            if !self.distance.is_zero() {
                tokio::time::sleep(self.distance).await;
            }
            self.wait_while(Commits::Wait).await;
            if self.commits() == Commits::Fail {
                return Err(StoreError::new(StoreErrorKind::Unavailable, "the disk is full"));
            }
            let locked = *self.locked.lock().unwrap();
            if let Some(write) = writes.iter().find(|write| Some(write.row.name.as_str()) == locked)
            {
                self.locked_out.fetch_add(1, Ordering::SeqCst);
                let error = StoreError::new(StoreErrorKind::Unavailable, "its row is locked");
                return Err(error.due_to([write.row.name.clone()]));
            }
            *self.last.lock().unwrap() = writes.to_vec();
            for key in writes.iter().flat_map(|write| write.changes.receipts.keys()) {
                *self.last_receipt.lock().unwrap() = key.clone();
            }
            let accepted = self.memory.commit(flock, writes).await;
            self.wait_while(Commits::LandAndWait).await;
            accepted
        })
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.memory.entries(flock, name, after, limit)
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        wanted.first().inspect(|(name, _)| self.count_receipt_read(name));
        self.memory.receipts(flock, wanted)
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        keys: (&'a [u8], &'a [u8]),
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        self.count_receipt_read(name);
        self.memory.list_receipts(flock, name, keys, bounds)
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.polls.fetch_add(1, Ordering::SeqCst);
        self.memory.due(flock, query)
    }

    fn any_due<'a>(
        &'a self,
        flock: &'a str,
        queries: &'a [DueQuery],
    ) -> StoreFuture<'a, Vec<bool>> {
        self.polls.fetch_add(1, Ordering::SeqCst);
        self.memory.any_due(flock, queries)
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        self.memory.list(flock, species, after, limit)
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        if self.refuses_nests.load(Ordering::SeqCst) {
            return Box::pin(std::future::pending());
        }
        self.memory.announce(flock, nest)
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.memory.withdraw(flock, id)
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.memory.nests(flock)
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        self.memory.expire(flock, older_than)
    }
}

/// Nests with the species [`List`], [`Vault`], [`Clerk`] and [`Till`], on a [`Valve`].
pub(crate) struct Bench {
    pub(crate) flock: TestFlock,
    pub(crate) store: Valve,
    pub(crate) diary: Diary,
}

impl Bench {
    pub(crate) async fn new(nests: usize) -> Self {
        Self::with(nests, |nest| nest).await
    }

    /// All birds go to sleep as soon as they are idle.
    pub(crate) async fn sleepy(nests: usize) -> Self {
        Self::with(nests, |nest| nest.idle_after::<List>(SOON).idle_after::<Vault>(SOON)).await
    }

    pub(crate) async fn with(
        nests: usize,
        more: impl Fn(Builder) -> Builder + Send + Sync + 'static,
    ) -> Self {
        let (store, diary) = (Valve::default(), Diary::default());
        let shared = (store.clone(), diary.clone());
        let flock = TestFlock::with(nests, move |nest| {
            let nest = nest.store(shared.0.clone()).data(shared.1.clone());
            more(nest.species::<List>().species::<Vault>().species::<Clerk>().species::<Till>())
        });
        Self { flock: flock.await, store, diary }
    }

    /// Two nests on one store. The second has the returned valve, and is this far from the store.
    pub(crate) async fn with_second_valve(distance: Duration) -> (Self, Valve) {
        let second = Arc::new(OnceLock::<Valve>::new());
        let shared = second.clone();
        let describe = move |nest: Builder| match shared.get() {
            Some(valve) => nest.store(valve.clone()),
            None => nest,
        };
        let mut bench = Self::with(1, describe).await;
        let valve = Valve { memory: bench.store.memory.clone(), distance, ..Valve::default() };
        second.set(valve.clone()).unwrap();
        bench.flock.start_nest("nest-1").await;
        bench.flock.agree().await;
        (bench, valve)
    }

    pub(crate) async fn id_on(&self, nest: &str) -> u64 {
        let home = |id| self.nest(0).nest_for::<List>(&format!("list-{id}"), &[]);
        let find = |nest| (0..100).find(|id| home(*id).is_ok_and(|name| name.as_str() == nest));
        eventually(async || find("nest-0").and(find("nest-1")).is_some()).await;
        find(nest).unwrap()
    }

    pub(crate) fn till(&self, nest: usize, id: u64) -> BirdRef<Till> {
        self.nest(nest).by_id::<Till>(id).unwrap()
    }

    pub(crate) fn nest(&self, number: usize) -> &Flock {
        self.flock.nest(number)
    }

    pub(crate) fn list(&self, nest: usize, id: u64) -> BirdRef<List> {
        self.nest(nest).by_id::<List>(id).unwrap()
    }

    pub(crate) fn clerk(&self, nest: usize, id: u64) -> BirdRef<Clerk> {
        self.nest(nest).by_id::<Clerk>(id).unwrap()
    }

    /// The problems of all nests, as operators read them.
    pub(crate) fn problems(&self) -> String {
        let problems = self.flock.nests().flat_map(|nest| nest.health().problems);
        problems.map(|problem| problem.to_string() + "\n").collect()
    }

    /// The sum of a metric over all nests.
    pub(crate) async fn metric(&self, name: &str) -> f64 {
        let mut sum = 0.0;
        for nest in self.flock.nests() {
            let text = nest.metrics().await;
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            sum += value.expect("the metric exists").parse::<f64>().unwrap();
        }
        sum
    }

    /// Waits until a commit has failed that began after this call.
    pub(crate) async fn another_commit_fails(&self) {
        let errors = async || self.metric("flock_store_errors_total{operation=\"commit\"}").await;
        let before = errors().await;
        eventually(async || errors().await > before + 1.0).await;
    }

    /// Cuts two nests off from each other, and waits until each has declared the other dead.
    pub(crate) async fn partition(&self) {
        self.flock.partition(&[0], &[1]);
        for nest in self.flock.nests() {
            eventually(async || nest.nests().await.len() == 1).await;
        }
    }

    /// Waits until the registry is empty on all nests.
    pub(crate) async fn all_asleep(&self) {
        for nest in self.flock.nests() {
            eventually(async || nest.count().await == 0).await;
        }
    }
}

/// Runs these steps in one turn, and returns the list.
pub(crate) async fn run<const N: usize>(
    list: &BirdRef<List>,
    steps: [Step; N],
) -> Result<Vec<u64>, CallError> {
    list.send(Do(steps.into())).deadline(PATIENCE).await
}

pub(crate) async fn push(list: &BirdRef<List>, number: u64) -> Result<Vec<u64>, CallError> {
    run(list, [Step::Push(number)]).await
}

pub(crate) async fn read(list: &BirdRef<List>) -> Vec<u64> {
    run(list, []).await.expect("the list can be read")
}

pub(crate) async fn until(events: &mut Events, wanted: impl Fn(&Event) -> bool) {
    let wait = async { while !wanted(&events.recv().await.expect("the nest runs")) {} };
    tokio::time::timeout(PATIENCE, wait).await.expect("the event occurs in time");
}

/// Waits for an event whose text has these words.
pub(crate) async fn until_told(events: &mut Events, words: &str) {
    until(events, |event| event.to_string().contains(words)).await;
}

/// Whether a future is still pending after the other tasks and threads have had time to finish it.
pub(crate) async fn is_held(future: &mut (impl Future + Unpin)) -> bool {
    tokio::time::timeout(Duration::from_millis(100), future).await.is_err()
}
