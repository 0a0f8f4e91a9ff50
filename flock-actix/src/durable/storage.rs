//! The store of one nest, with everything that the nest's durable birds share.

mod committer;
pub(crate) mod gate;
mod held_up;
pub(crate) mod history;
mod loader;
mod outage;
mod queues;
mod reads;
pub(crate) mod trust;
pub(crate) mod version;

use std::fmt;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, Event, Histogram, NestName, Time};
use tokio::time::{sleep, timeout};

use crate::directory::Directory;
use crate::durable::failing::Findings;
use crate::durable::format::time::since_1970;
use crate::durable::jobs::slots::NestJobs;
use crate::durable::life::row_end::AnnouncedDeletions;
use crate::durable::outbox::backlog::Backlog;
use crate::durable::storage::committer::{Abandoned, Committer};
use crate::durable::storage::held_up::Summary;
use crate::durable::storage::history::{History, Witnesses};
use crate::durable::storage::loader::Loader;
pub(crate) use crate::durable::storage::outage::Operation;
use crate::durable::storage::outage::Outage;
use crate::durable::storage::queues::Lane;
use crate::durable::storage::reads::Reads;
use crate::durable::storage::trust::Trust;
use crate::durable::strays::KnownStrays;
use crate::durable::views::kept::NestViews;
use crate::durable::warnings::Warnings;
use crate::runtime::clock::{Clock, SystemClock};
use crate::runtime::host::Host;
use crate::runtime::lock;
use crate::runtime::panics::caught;
#[cfg(feature = "testing")]
use crate::runtime::test_time::NestTime;
use crate::runtime::threads::Executor;
use crate::store::{Bounds, Receipt, Row, Store, StoreError, StoreErrorKind, StoreFuture};

/// How long calls and requests wait for a store that fails. A database that restarts is usually
/// back by then. Afterwards they fail with the store's error, well before their deadline.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);

/// The pause before a failed read is repeated.
pub(crate) const READ_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// An operation without a result for this long is dropped. The stores of this crate give up sooner,
/// unless it makes progress.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(30);

/// An operation gets one more second for this many bytes.
const SLOWEST_BYTES_PER_SECOND: usize = 64 << 10;

/// The size of a page of receipts.
const LISTED_BYTES: usize = 1 << 20;

/// What an operation asks of the store, with its number of bytes if that is known.
#[derive(Clone, Copy)]
pub(super) enum Effort {
    Small(usize),
    /// It may take long although the store works.
    Large(usize),
    /// It may also fail although the store works.
    Apart(usize),
}

pub(crate) struct Storage {
    pub(crate) flock: String,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) directory: Option<Arc<Directory>>,
    pub(crate) trust: Trust,
    pub(crate) history: History,
    pub(crate) counters: StoreCounters,
    pub(super) committer: Committer,
    pub(crate) outboxes: Backlog,
    pub(crate) jobs: NestJobs,
    pub(crate) failing: Findings,
    pub(crate) strays: KnownStrays,
    pub(crate) views: NestViews,
    pub(crate) deletions: AnnouncedDeletions,
    pub(super) warnings: Warnings,
    /// When this nest opened the store, by its own clock.
    pub(crate) opened: Time,
    pub(crate) reads: Reads,
    pub(super) witnesses: Arc<Loader<Witnesses>>,
    outage: Mutex<Outage>,
    clock: Clock,
    system_clock: SystemClock,
    agreed_ahead: AtomicI64,
    report: Box<dyn Fn(Event) + Send + Sync>,
}

/// The figures for metrics.
#[derive(Debug, Default)]
pub(crate) struct StoreCounters {
    pub(crate) commit_times: Mutex<Histogram>,
    pub(crate) rows_written: AtomicU64,
    pub(crate) rows_read: AtomicU64,
    /// Failed operations, indexed by [`Operation`].
    pub(crate) errors: [AtomicU64; 2],
    pub(crate) superseded: AtomicU64,
    pub(crate) reminders: AtomicU64,
    pub(crate) repeated_calls: AtomicU64,
    pub(crate) repeated_messages: AtomicU64,
    pub(crate) delivered_messages: AtomicU64,
    pub(crate) undelivered_messages: AtomicU64,
}

impl Storage {
    pub(crate) fn new(
        flock: String,
        (store, directory): (Arc<dyn Store>, Option<Arc<Directory>>),
        (clock, system_clock): (Clock, SystemClock),
        report: impl Fn(Event) + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            flock,
            store,
            directory,
            trust: Trust::default(),
            history: History::default(),
            counters: StoreCounters::default(),
            committer: Committer::default(),
            outboxes: Backlog::default(),
            jobs: NestJobs::default(),
            failing: Findings::default(),
            strays: KnownStrays::default(),
            views: NestViews::default(),
            deletions: AnnouncedDeletions::default(),
            warnings: Warnings::default(),
            opened: clock.now(),
            reads: Reads::new(),
            witnesses: Loader::new(),
            outage: Mutex::default(),
            clock,
            system_clock,
            agreed_ahead: AtomicI64::new(0),
            report: Box::new(report),
        })
    }

    /// Starts the tasks that commit and load. They end with the thread, or after [`Self::close`].
    pub(crate) fn start(self: &Arc<Self>, commits_on: &Executor, loads_on: &Executor) {
        for lane in Lane::ALL {
            commits_on.spawn(Committer::run(self.clone(), lane));
        }
        loads_on.spawn(History::watch(Arc::downgrade(self)));
        loads_on.spawn(self.witnesses.clone().run(self.clone()));
        self.reads.start(self, loads_on);
    }

    /// Gives up all commits and loads, because the nest shuts down. No commit begins after this
    /// call. The answers that were held are dropped with the returned value.
    pub(crate) fn close(&self) -> Abandoned {
        self.witnesses.close();
        self.reads.close();
        self.committer.close()
    }

    /// The time by the nest's own clock, which never jumps.
    #[inline]
    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// Like [`Self::now`], to compute the age of something from the time `then`. Whatever is from before
    /// a jump of a test's time counts as very old.
    #[cfg_attr(not(feature = "testing"), expect(unused_variables, reason = "no time jumps"))]
    pub(crate) fn now_after(&self, then: Time) -> Time {
        #[cfg(feature = "testing")]
        if self.test_time().is_some_and(|it| it.has_jumped_since(then)) {
            return Time::NEVER;
        }
        self.now()
    }

    #[cfg(feature = "testing")]
    pub(crate) const fn test_time(&self) -> Option<&Arc<NestTime>> {
        self.system_clock.test.as_ref()
    }

    /// The time by which reminders are due, in microseconds since 1970.
    pub(crate) fn system_time(&self) -> i64 {
        since_1970(self.system_clock.calendar())
    }

    /// The time for work that is due at once. It ignores that the system clock was set ahead until
    /// a peer confirms it. The work would otherwise wait for that time once the clock is corrected.
    pub(crate) fn earliest_time(&self) -> i64 {
        let agreed = self.now().shifted(self.agreed_ahead.load(Ordering::Relaxed));
        #[cfg(feature = "testing")]
        let agreed = match self.test_time() {
            Some(_) => {
                agreed.shifted(self.system_clock.calendar().ahead_of(self.system_clock.read()))
            }
            None => agreed,
        };
        self.system_time().min(since_1970(agreed))
    }

    /// Notes how many microseconds the time that the nests agree on is ahead of [`Self::now`].
    pub(crate) fn set_agreed_time(&self, ahead: i64) {
        self.agreed_ahead.store(ahead, Ordering::Relaxed);
    }

    /// A nest on this store that can't read records of this format. It couldn't run such a bird, and
    /// would lose its outbox when deleting it.
    pub(crate) fn nest_before_format(&self, format: u8) -> Option<NestName> {
        self.directory.as_ref()?.nest_before_format(format)
    }

    pub(crate) const fn host(&self) -> &Host {
        &self.system_clock.host
    }

    /// Whether a test is moving the time, so that nothing may wait for real time to pass.
    pub(crate) fn is_time_simulated(&self) -> bool {
        #[cfg(feature = "testing")]
        return self.test_time().is_some_and(|it| it.shared.calendar().stands_at.is_some());
        #[cfg(not(feature = "testing"))]
        false
    }

    pub(crate) fn random(&self) -> u64 {
        self.system_clock.host.seed(&self.flock)
    }

    pub(crate) fn report(&self, event: Event) {
        (self.report)(event);
    }

    /// How many birds wait for their commit to begin.
    pub(crate) fn backlog(&self) -> usize {
        self.committer.len()
    }

    /// The birds whose commits fail or wait alone.
    pub(crate) fn held_up(&self) -> Option<Summary> {
        self.committer.held_up.summary(self.now())
    }

    /// What is wrong with the store at the moment, if anything.
    pub(crate) fn problem(&self) -> Option<String> {
        lock(&self.outage).problem(self.now())
    }

    /// The store's error, if this operation has been failing for longer than calls wait.
    pub(crate) fn lasting_error(&self, operation: Operation) -> Option<StoreError> {
        let (error, since) = lock(&self.outage).error_of(operation)?.clone();
        (self.now().since(since) >= PATIENCE).then_some(error)
    }

    /// Runs an operation of the store, and records how it ended. The future must run to its end.
    pub(crate) async fn run<'a, T>(
        &'a self,
        operation: Operation,
        begin: impl FnOnce(&'a dyn Store, &'a str) -> StoreFuture<'a, T>,
    ) -> Result<T, StoreError> {
        self.run_with(operation, Effort::Small(0), begin).await
    }

    pub(super) async fn run_with<'a, T>(
        &'a self,
        operation: Operation,
        effort: Effort,
        begin: impl FnOnce(&'a dyn Store, &'a str) -> StoreFuture<'a, T>,
    ) -> Result<T, StoreError> {
        let (Effort::Small(bytes) | Effort::Large(bytes) | Effort::Apart(bytes)) = effort;
        let limit =
            OPERATION_TIMEOUT + Duration::from_secs((bytes / SLOWEST_BYTES_PER_SECOND) as u64);
        if let Effort::Small(_) = effort {
            lock(&self.outage).begin(operation, self.now());
        }
        let era = self.history.era(self);
        // The store may be the user's code. Its panic must not end the task that serves all birds.
        let mut future = std::pin::pin!(async { begin(&*self.store, &self.flock).await });
        let future = std::future::poll_fn(|cx| match caught(|| future.as_mut().poll(cx)) {
            Ok(polled) => polled.map(Ok),
            Err(panic) => Poll::Ready(Err(format!("the store {panic}"))),
        });
        let late = |_| Err(format!("the store hasn't answered for {limit:?}"));
        let result = timeout(limit, future).await.unwrap_or_else(late);
        let result =
            result.unwrap_or_else(|why| Err(StoreError::new(StoreErrorKind::OutcomeUnknown, why)));
        let error = result.as_ref().err();
        self.history.note_operation(self, era, error);
        self.counters.errors[operation as usize]
            .fetch_add(error.is_some().into(), Ordering::Relaxed);
        let event = self.note_end(operation, effort, error);
        event.into_iter().for_each(|event| self.report(event));
        result
    }

    fn note_end(
        &self,
        operation: Operation,
        effort: Effort,
        error: Option<&StoreError>,
    ) -> Option<Event> {
        let (mut outage, now) = (lock(&self.outage), self.now());
        if let Effort::Small(_) = effort {
            outage.end(operation, now);
        }
        // Such a commit is reported with its bird, unless a smaller batch succeeds.
        let has_culprits = error.is_some_and(|it| it.culprits().is_some());
        match (effort, operation) {
            (Effort::Apart(_), _) => None,
            (_, Operation::Commit) if has_culprits => None,
            _ => outage.note(operation, now, error),
        }
    }

    /// Reads a bird's row. The read begins after this call, so it sees all earlier commits.
    pub(crate) async fn load(&self, name: &BirdName) -> Result<Option<Row>, StoreError> {
        match self.reads.preview(name).await? {
            Some(preview) => self.reads.complete(preview).await,
            None => Ok(None),
        }
    }

    /// Reads receipts of a bird, in the order of the keys. The reads begin after this call.
    pub(crate) async fn receipts(
        &self,
        name: &BirdName,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, StoreError> {
        let reads = keys.iter().map(|key| self.reads.receipts.load((name.clone(), key.clone())));
        let mut values = Vec::with_capacity(keys.len());
        for read in reads.collect::<Vec<_>>() {
            values.push(read.await?);
        }
        Ok(values)
    }

    pub(crate) async fn receipt(
        &self,
        name: &BirdName,
        key: Bytes,
    ) -> Result<Option<Bytes>, StoreError> {
        self.reads.receipts.load((name.clone(), key)).await
    }

    /// Reads the first of a bird's receipts whose keys lie between two others. Empty if there are none.
    pub(crate) async fn list_receipts(
        &self,
        name: &BirdName,
        keys: (&[u8], &[u8]),
        most: usize,
    ) -> Result<Vec<(Bytes, Receipt)>, StoreError> {
        let bounds = Bounds::new(most, LISTED_BYTES);
        let read = || {
            self.run_with(Operation::Read, Effort::Large(LISTED_BYTES), move |store, flock| {
                store.list_receipts(flock, name, keys, bounds)
            })
        };
        self.patiently(read).await
    }

    /// Like [`Self::load`], but tries again for as long as [`PATIENCE`] lasts.
    pub(crate) async fn load_patiently(&self, name: &BirdName) -> Result<Option<Row>, StoreError> {
        self.patiently(|| self.load(name)).await
    }

    /// Repeats a read that fails, for as long as [`PATIENCE`] lasts.
    pub(crate) async fn patiently<T, F>(&self, read: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let until = self.now() + PATIENCE;
        loop {
            match read().await {
                Err(_) if self.now() < until => sleep(READ_AGAIN_AFTER).await,
                read => return read,
            }
        }
    }
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Storage").field("flock", &self.flock).finish_non_exhaustive()
    }
}
