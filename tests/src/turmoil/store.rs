//! The store that the nests of a scenario share, and its faults.
//!
//! An operation travels to the store and back, so it may take effect after its nest has died or has
//! given it up. The scenario applies the operations between its steps, on a runtime of the store's
//! own, because the clocks of the hosts' runtimes can't be compared.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flock_actix::BirdName;
use flock_actix::store::{
    Bytes, DueQuery, ListedBird, ListedNest, NestRow, Row, Store, StoreError, StoreErrorKind,
    StoreFuture, WakeUp, Write,
};
use flock_actix::testing::MemoryStore;
use flock_proto::Rng;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::ledger;

/// The longest way to a healthy store or back, in milliseconds.
const LATENCY: u64 = 4;

/// How long after its failure a write may still be applied, in milliseconds.
const LATE: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The way to the store and the way back each take up to this many milliseconds.
    Slow(u64),
    /// Operations fail without an effect.
    Away,
    /// Half of the operations fail. A write that fails was applied, will be applied, or never is.
    LosesAnswers,
}

type Operation = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What is between the nests and the store.
#[derive(Default)]
struct Way {
    /// The operations that travel to the store, by their time of arrival and their number.
    operations: BTreeMap<(u64, u64), Operation>,
    sent: u64,
    /// Each host's fault, and when it ends.
    faults: BTreeMap<String, (Fault, u64)>,
}

/// The store, as the scenario sees it.
pub(super) struct Server {
    client: Client,
    runtime: Runtime,
    begun: Instant,
}

impl Server {
    pub(super) fn new() -> Self {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime starts");
        let begun = runtime.block_on(async { Instant::now() });
        Self { client: Client::default(), runtime, begun }
    }

    /// The store for the nests of this host.
    pub(super) fn client(&self, host: &str) -> Client {
        Client { host: host.into(), ..self.client.clone() }
    }

    /// Applies the operations that have arrived.
    pub(super) fn step(&self) {
        let now = ledger::now();
        let next = || {
            let mut way = self.client.way();
            way.operations.first_entry().filter(|it| it.key().0 <= now).map(|it| it.remove())
        };
        while let Some(operation) = next() {
            self.runtime.block_on(async {
                tokio::time::advance(Duration::from_millis(now) - self.begun.elapsed()).await;
                operation.await;
            });
        }
    }

    /// Starts a fault for one of these hosts, or for all.
    pub(super) fn fail(&self, rng: &mut Rng, mut hosts: Vec<&str>) {
        let fault = match rng.below(4) {
            0 => Fault::Slow(20 + rng.below(900)),
            1 => Fault::Away,
            _ => Fault::LosesAnswers,
        };
        if rng.one_in(3) {
            hosts = rng.pick(&hosts).copied().into_iter().collect();
        }
        let longest = if rng.one_in(4) { 12_000 } else { 3_000 };
        let millis = 200 + rng.below(longest);
        ledger::note("store", format_args!("{fault:?} for {hosts:?} for {millis} ms"));
        ledger::did(|did| did.store_faults += 1);
        let until = ledger::now() + millis;
        self.client.way().faults.extend(hosts.iter().map(|&host| (host.into(), (fault, until))));
    }

    /// Ends all faults.
    pub(super) fn clear_up(&self) {
        self.client.way().faults.clear();
    }
}

/// The store, as the nests of one host see it.
#[derive(Clone, Default)]
pub(super) struct Client {
    host: String,
    rows: MemoryStore,
    way: Arc<Mutex<Way>>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("host", &self.host).finish_non_exhaustive()
    }
}

impl Client {
    fn way(&self) -> MutexGuard<'_, Way> {
        self.way.lock().expect("no panic happens under this lock")
    }

    /// Sends an operation to the store. `lost` is its error if the answer is lost.
    fn run<T, F>(
        &self,
        lost: StoreErrorKind,
        operation: impl FnOnce(MemoryStore) -> F,
    ) -> StoreFuture<'_, T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let operation = operation(self.rows.clone());
        Box::pin(async move {
            let fault = self.way().faults.get(&self.host).copied();
            let fault = fault.filter(|(_, until)| ledger::now() < *until).map(|(fault, _)| fault);
            let latency = if let Some(Fault::Slow(millis)) = fault { millis } else { LATENCY };
            let (there, back) = (ledger::below(latency), ledger::below(latency));
            let failure = match fault {
                Some(Fault::Away) => StoreErrorKind::Unavailable,
                Some(Fault::LosesAnswers) if ledger::below(2) == 0 => {
                    match ledger::below(4) {
                        0 => {}
                        1 => drop(self.send(there + ledger::below(LATE), operation)),
                        _ => drop(self.send(there, operation)),
                    }
                    lost
                }
                _ => {
                    let answer = self.send(there, operation).await;
                    sleep(Duration::from_millis(back)).await;
                    return answer.expect("the store outlives the nests");
                }
            };
            sleep(Duration::from_millis(1 + there + back)).await;
            Err(StoreError::new(failure, "a simulated fault"))
        })
    }

    fn send<T: Send + 'static>(
        &self,
        millis: u64,
        operation: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (answer, answered) = oneshot::channel();
        let mut way = self.way();
        way.sent += 1;
        let key = (ledger::now() + millis, way.sent);
        // The send fails if the nest has stopped waiting.
        way.operations.insert(key, Box::pin(async { drop(answer.send(operation.await)) }));
        answered
    }
}

const READ: StoreErrorKind = StoreErrorKind::Unavailable;
const WRITE: StoreErrorKind = StoreErrorKind::OutcomeUnknown;

impl Store for Client {
    fn open(&self) -> StoreFuture<'_, ()> {
        self.run(READ, |rows| async move { rows.open().await })
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        let (flock, names) = (flock.to_owned(), names.to_vec());
        self.run(READ, |rows| async move { rows.load(&flock, &names).await })
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        let (flock, writes, host) = (flock.to_owned(), writes.to_vec(), self.host.clone());
        let commit = self.run(WRITE, |rows| async move {
            let accepted = rows.commit(&flock, &writes).await?;
            for (Write { row, .. }, &is_accepted) in writes.iter().zip(&accepted) {
                let verb = if is_accepted { "accepts" } else { "refuses" };
                let (name, status) = (&row.name, row.status);
                ledger::note("store", format_args!("{verb} {name} from {host}: {status:?}"));
                ledger::did(|did| did.refused_writes += u64::from(!is_accepted));
            }
            Ok(accepted)
        });
        Box::pin(async move {
            let accepted = commit.await;
            if accepted.as_ref().is_err_and(|error| error.kind() == WRITE) {
                ledger::note(&self.host, "doesn't learn the outcome of a commit");
                ledger::did(|did| did.lost_answers += 1);
            }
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
        let (flock, name, after) = (flock.to_owned(), name.clone(), after.to_vec());
        self.run(READ, |rows| async move { rows.entries(&flock, &name, &after, limit).await })
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        let (flock, wanted) = (flock.to_owned(), wanted.to_vec());
        self.run(READ, |rows| async move { rows.receipts(&flock, &wanted).await })
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        let (flock, query) = (flock.to_owned(), query.clone());
        self.run(READ, |rows| async move { rows.due(&flock, &query).await })
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let (flock, species, after) = (flock.to_owned(), species.to_owned(), after.cloned());
        self.run(
            READ,
            |rows| async move { rows.list(&flock, &species, after.as_ref(), limit).await },
        )
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        let (flock, nest) = (flock.to_owned(), nest.clone());
        self.run(WRITE, |rows| async move { rows.announce(&flock, &nest).await })
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        self.run(WRITE, |rows| async move { rows.withdraw(&flock, id).await })
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        let flock = flock.to_owned();
        self.run(READ, |rows| async move { rows.nests(&flock).await })
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        self.run(WRITE, |rows| async move { rows.expire(&flock, older_than).await })
    }
}
