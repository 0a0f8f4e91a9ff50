//! The store that the nests of a scenario share, and its faults.
//!
//! An operation travels to the store and back, so it may take effect after its nest has died or has
//! given it up. The scenario applies the operations between its steps.
//!
//! - `tables`: the content of the store, which can go back in time.
//! - `views`, `inbox`: the operations on these.
//! - `held_commits`: holds up the commits of a host.

mod held_commits;
mod inbox;
mod tables;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::store::inbox::{Order, Pick};
use flock_actix::store::{
    Bounds, Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, PreviewsWithKeys,
    Receipt, Row, SLOTS, Status, Store, StoreError, StoreErrorKind, StoreFuture, WakeUp, Write,
};
use flock_actix::testing::{Insertion, MemoryStore};
use flock_proto::Rng;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::ledger;
use super::node::FLOCK;
use held_commits::HeldCommits;
use tables::Tables;

/// The longest way to a healthy store or back, in milliseconds.
const LATENCY: u64 = 4;

/// How long after its failure a write may still be applied, in milliseconds.
const LATE: u64 = 3_000;

/// How long after it was applied a write may fail, in milliseconds.
pub(super) const HANG: u64 = 1_500;

/// How long a commit waits for a locked row before it fails, in milliseconds, as in PostgreSQL.
const LOCK_WAIT: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The way to the store and the way back each take up to this many milliseconds.
    Slow(u64),
    /// Operations fail without an effect.
    Away,
    /// Half of the operations fail. A write that fails was applied, will be applied, or never is.
    LosesAnswers,
    /// Half of the writes are applied at once, and fail much later.
    Hangs,
}

type Operation = Box<dyn FnOnce(&mut Tables) + Send>;

/// What is between the nests and the store.
#[derive(Default)]
struct Transit {
    /// The operations that travel to the store, by their time of arrival and their number.
    operations: BTreeMap<(u64, u64), Operation>,
    sent: u64,
    /// Each host's fault, and when it ends.
    faults: BTreeMap<String, (Fault, u64)>,
    /// Until this time, a failover keeps all hosts from the store.
    away_until: u64,
    /// The names whose last commit was a deletion.
    erased: BTreeSet<String>,
    /// The host whose commit each bird has had last.
    writers: BTreeMap<String, String>,
    held: HeldCommits,
    /// The bird whose row another transaction has locked.
    locked: Option<String>,
    /// The store takes this long for each row of a commit, and works on one commit at a time.
    millis_per_row: u64,
    busy_until: u64,
}

/// The store, as the scenario sees it.
pub(super) struct Server {
    client: Client,
    tables: Tables,
}

impl Server {
    pub(super) fn new() -> Self {
        Self { client: Client::default(), tables: Tables::new() }
    }

    pub(super) fn client(&self, host: &str) -> Client {
        Client { host: host.into(), ..self.client.clone() }
    }

    /// Applies the operations that have arrived.
    pub(super) fn step(&mut self) {
        let now = ledger::now();
        let next = || {
            let mut transit = self.client.transit();
            transit
                .operations
                .first_entry()
                .filter(|entry| entry.key().0 <= now)
                .map(|entry| entry.remove())
        };
        while let Some(operation) = next() {
            operation(&mut self.tables);
        }
    }

    /// Fails over to a standby that lacks the changes from the time `since` on. It answers after
    /// `away` milliseconds. The operations that are on their way are lost.
    pub(super) fn go_back(&mut self, since: u64, away: u64) {
        ledger::note("store", format_args!("goes back to {since} ms, and is away for {away} ms"));
        self.tables.go_back(since);
        let mut transit = self.client.transit();
        transit.operations.clear();
        transit.away_until = ledger::now() + away;
    }

    /// Loses the changes from the time `since` on, and lets no operation fail.
    pub(super) fn restore(&mut self, since: u64) {
        ledger::note("store", format_args!("is restored to {since} ms"));
        self.tables.go_back(since);
    }

    pub(super) fn fail(&self, rng: &mut Rng, mut hosts: Vec<&str>) {
        let fault = match rng.below(5) {
            0 => Fault::Slow(20 + rng.below(900)),
            1 => Fault::Away,
            2 => Fault::Hangs,
            _ => Fault::LosesAnswers,
        };
        if rng.one_in(3) {
            hosts = rng.pick(&hosts).copied().into_iter().collect();
        }
        let longest = if rng.one_in(4) { 12_000 } else { 3_000 };
        let millis = 200 + rng.below(longest);
        ledger::did(|did| did.store_faults += 1);
        hosts.iter().for_each(|host| self.client(host).inject(fault, millis));
    }

    pub(super) fn set_millis_per_row(&self, millis: u64) {
        self.client.transit().millis_per_row = millis;
    }

    /// Locks the row of this bird, and no other. Each commit that has it fails as a whole.
    pub(super) fn lock_row(&self, bird: Option<String>) {
        ledger::note("store", format_args!("has locked {bird:?}"));
        self.client.transit().locked = bird;
    }

    pub(super) fn last_writer(&self, bird: &str) -> Option<String> {
        self.client.transit().writers.get(bird).cloned()
    }

    /// Some birds of these species whose rows have a reminder, a job or a message.
    pub(super) fn birds_with_work(&mut self, species: &[&str]) -> Vec<String> {
        let due = species.iter().flat_map(|name| {
            let query = DueQuery::new((*name).into(), 0..SLOTS, i64::MAX, None, 3);
            let due = self.tables.apply(false, |rows| async move { rows.due(FLOCK, &query).await });
            due.expect("a store in memory doesn't fail")
        });
        due.map(|wake_up| wake_up.name.to_string()).collect()
    }

    /// Inserts a row into the inbox, in a transaction that stays open.
    pub(super) fn insert(&mut self, [bird, method, args]: [String; 3]) -> Insertion {
        let insert = move |rows: MemoryStore| async move {
            Ok(rows.insert_into_inbox(FLOCK, &bird, &method, &args))
        };
        self.tables.apply(false, insert).expect("a store in memory doesn't fail")
    }

    /// Deletes the oldest row that this bird has in the inbox, and returns its arguments.
    pub(super) fn drop_head(&mut self, bird: String) -> Option<String> {
        let drop_head = move |rows: MemoryStore| async move {
            let inbox = rows.inbox().expect("the store in memory has an inbox");
            let heads = inbox.heads(FLOCK, &Pick::Newest, usize::MAX).await?;
            let head = heads.into_iter().find(|head| head.bird == bird);
            inbox.apply(FLOCK, &Order::Erase(bird), 1).await?;
            Ok(head.map(|head| head.args))
        };
        let args = self.tables.apply(true, drop_head).expect("a store in memory doesn't fail")?;
        ledger::note("store", format_args!("drops the row {args}"));
        Some(args)
    }

    /// Ends all faults.
    pub(super) fn clear_up(&self) {
        self.client.transit().faults.clear();
    }
}

impl Drop for Server {
    /// A commit that is on its way holds a client, and thereby itself.
    fn drop(&mut self) {
        self.client.transit().operations.clear();
        self.lose_held_commits();
    }
}

/// The store, as the nests of one host see it.
#[derive(Clone, Default)]
pub(super) struct Client {
    host: String,
    /// Whether this client has a table of nests to itself.
    is_stranger: bool,
    transit: Arc<Mutex<Transit>>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("host", &self.host).finish_non_exhaustive()
    }
}

impl Client {
    pub(super) fn for_a_stranger(&self) -> Self {
        Self { host: "unknown".into(), is_stranger: true, transit: self.transit.clone() }
    }

    pub(super) fn inject(&self, fault: Fault, millis: u64) {
        ledger::note("store", format_args!("{fault:?} for {} for {millis} ms", self.host));
        self.transit().faults.insert(self.host.clone(), (fault, ledger::now() + millis));
    }

    pub(super) fn has_erased(&self, name: &str) -> bool {
        self.transit().erased.contains(name)
    }

    fn fault(&self) -> Option<Fault> {
        let transit = self.transit();
        let mut faults = [(Fault::Away, transit.away_until)]
            .into_iter()
            .chain(transit.faults.get(&self.host).copied());
        faults.find(|(_, until)| ledger::now() < *until).map(|(fault, _)| fault)
    }

    /// The flock under which this client's nests are listed.
    fn listed_as(&self, flock: &str) -> String {
        if self.is_stranger { "strangers" } else { flock }.into()
    }

    /// Returns how long a commit of this many rows takes, with its wait for earlier ones.
    fn book_work(&self, rows: usize) -> Duration {
        let mut transit = self.transit();
        let now = ledger::now();
        transit.busy_until = transit.busy_until.max(now) + transit.millis_per_row * rows as u64;
        Duration::from_millis(transit.busy_until - now)
    }

    fn note_verdict(&self, write: &Write, is_accepted: bool) {
        let verb = if is_accepted { "accepts" } else { "refuses" };
        let (name, status) = (&write.row.name, write.row.status);
        ledger::note("store", format_args!("{verb} {name} from {}: {status:?}", self.host));
        if !is_accepted {
            return ledger::did(|did| did.refused_writes += 1);
        }
        ledger::committed(write);
        self.transit().writers.insert(name.to_string(), self.host.clone());
        match status {
            Status::Deleted => self.transit().erased.insert(name.to_string()),
            _ => self.transit().erased.remove(name.as_str()),
        };
    }

    fn transit(&self) -> MutexGuard<'_, Transit> {
        self.transit.lock().expect("no panic happens under this lock")
    }

    /// Sends an operation to the store. `lost` is its error if the answer is lost.
    fn run<T, F>(
        &self,
        lost: StoreErrorKind,
        operation: impl FnOnce(MemoryStore) -> F + Clone + Send + 'static,
    ) -> StoreFuture<'_, T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        self.travel(lost, move |tables| tables.apply(lost == WRITE, operation))
    }

    fn travel<T: Send + 'static>(
        &self,
        lost: StoreErrorKind,
        operation: impl FnOnce(&mut Tables) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        Box::pin(async move {
            let fault = self.fault();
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
                Some(Fault::Hangs) if lost == WRITE && ledger::below(2) == 0 => {
                    drop(self.send(there, operation));
                    sleep(Duration::from_millis(ledger::below(HANG))).await;
                    lost
                }
                _ => match self.send(there, operation).await {
                    Ok(answer) => {
                        sleep(Duration::from_millis(back)).await;
                        return answer;
                    }
                    Err(_) => lost,
                },
            };
            sleep(Duration::from_millis(1 + there + back)).await;
            Err(StoreError::new(failure, "a simulated fault"))
        })
    }

    fn send<T: Send + 'static>(
        &self,
        millis: u64,
        operation: impl FnOnce(&mut Tables) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (answer, answered) = oneshot::channel();
        let mut transit = self.transit();
        transit.sent += 1;
        let key = (ledger::now() + millis, transit.sent);
        // The send fails if the nest has stopped waiting.
        transit.operations.insert(key, Box::new(|tables| drop(answer.send(operation(tables)))));
        answered
    }
}

const READ: StoreErrorKind = StoreErrorKind::Unavailable;
const WRITE: StoreErrorKind = StoreErrorKind::OutcomeUnknown;

impl Store for Client {
    fn capabilities(&self) -> Capabilities {
        MemoryStore::new().capabilities()
    }

    fn views(&self) -> Option<&dyn flock_actix::store::views::ViewStore> {
        Some(self)
    }

    fn inbox(&self) -> Option<&dyn flock_actix::store::inbox::InboxStore> {
        Some(self)
    }

    fn open(&self) -> StoreFuture<'_, ()> {
        self.run(READ, move |rows| async move { rows.open().await })
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        let (flock, names) = (flock.to_owned(), names.to_vec());
        self.run(READ, move |rows| async move { rows.load(&flock, &names).await })
    }

    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        let flock = flock.to_owned();
        let names = names.to_vec();
        self.run(READ, move |rows| async move {
            rows.preview_with_keys(&flock, &names, bounds, most_keys).await
        })
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        let locked = self.transit().locked.clone();
        if let Some(write) =
            writes.iter().find(|write| Some(write.row.name.as_str()) == locked.as_deref())
        {
            return Box::pin(async move {
                sleep(Duration::from_millis(LOCK_WAIT)).await;
                let error = StoreError::new(StoreErrorKind::Unavailable, "a row is locked");
                Err(error.due_to([write.row.name.clone()]))
            });
        }
        let work = self.book_work(writes.len());
        let (flock, writes, client) = (flock.to_owned(), Arc::<[_]>::from(writes), self.clone());
        let commit = self.send_commit(move |tables| {
            let batch = writes.clone();
            let accepted =
                tables.apply(true, move |rows| async move { rows.commit(&flock, &batch).await })?;
            writes
                .iter()
                .zip(&accepted)
                .for_each(|(write, is_accepted)| client.note_verdict(write, *is_accepted));
            Ok(accepted)
        });
        Box::pin(async move {
            if !work.is_zero() {
                sleep(work).await;
            }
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
        self.run(READ, move |rows| async move { rows.entries(&flock, &name, &after, limit).await })
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        let (flock, wanted) = (flock.to_owned(), wanted.to_vec());
        self.run(READ, move |rows| async move { rows.receipts(&flock, &wanted).await })
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        keys: (&'a [u8], &'a [u8]),
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        let flock = flock.to_owned();
        let name = name.clone();
        let keys = (keys.0.to_vec(), keys.1.to_vec());
        self.run(READ, move |rows| async move {
            rows.list_receipts(&flock, &name, (&keys.0, &keys.1), bounds).await
        })
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        let (flock, query) = (flock.to_owned(), query.clone());
        self.run(READ, move |rows| async move { rows.due(&flock, &query).await })
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let (flock, species, after) = (flock.to_owned(), species.to_owned(), after.cloned());
        self.run(READ, move |rows| async move {
            rows.list(&flock, &species, after.as_ref(), limit).await
        })
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        let (flock, nest) = (self.listed_as(flock), nest.clone());
        self.run(WRITE, move |rows| async move { rows.announce(&flock, &nest).await })
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        let flock = self.listed_as(flock);
        self.run(WRITE, move |rows| async move { rows.withdraw(&flock, id).await })
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        let flock = self.listed_as(flock);
        self.run(READ, move |rows| async move { rows.nests(&flock).await })
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        self.run(WRITE, move |rows| async move { rows.expire(&flock, older_than).await })
    }
}
