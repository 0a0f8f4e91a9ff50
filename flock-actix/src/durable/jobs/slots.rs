//! The slots of one type of job on a nest. An attempt runs only while it holds one.
//!
//! - `rota`: decides who gets the next slot. `waiters`: one bird's places in it.

pub(crate) mod rota;
pub(super) mod waiters;

use std::any::TypeId;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use crate::durable::format::wake_at::Queue;
use crate::durable::jobs::limits::journal::Journal;
use crate::durable::jobs::limits::limit::Limits;
use crate::durable::jobs::limits::wire::Share;
use crate::durable::jobs::slots::rota::{Applicant, Key, Rota, Ticket};
use crate::durable::jobs::stored::type_name;
use crate::durable::jobs::streak::Streak;
use crate::runtime::{lock, tasks};

/// How long a slot rests after many failures.
const REST: Duration = Duration::from_secs(1);

/// How long a slot waits for a bird that waits for its store. A locked row would otherwise keep the slots
/// of its bird from all others.
pub(super) const SLOT_WAITS_FOR: Duration = Duration::from_millis(500);

/// A type of job that a species can start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobKind {
    /// The wire name of its `Done`.
    pub(crate) message: &'static str,
    pub(crate) type_id: TypeId,
    pub(crate) at_once: usize,
    pub(crate) limits: Limits,
}

/// The slots of one type of job, which all species share.
#[derive(Debug)]
pub(crate) struct Slots {
    pub(crate) name: &'static str,
    pub(crate) kind: JobKind,
    rota: Mutex<Rota>,
    pub(crate) journal: Option<Arc<Journal>>,
    /// The keys that an attempt has put off, until the other nests are told.
    announcements: Mutex<Vec<(Key, i64)>>,
    /// Wakes the task that talks to the other nests.
    pub(super) news: Notify,
    /// Set from the granter's request for a report until that is sent.
    pub(super) must_report: AtomicBool,
    /// Set while that task waits for an answer.
    pub(super) is_talking: AtomicBool,
    pub(super) counts: Counts,
}

/// The figures for metrics and health.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) succeeded: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) put_off: AtomicU64,
    pub(crate) given_up: AtomicU64,
    /// Counted where the job goes on, because nobody reads the metrics of a nest that has ended.
    pub(crate) cut_off: AtomicU64,
    pub(crate) streak: Streak,
}

/// A place in the rota. Once it [is granted](Self::is_granted), it lets one attempt run until it is dropped.
pub(crate) struct Slot {
    pub(crate) of: Arc<Slots>,
    pub(super) key: Key,
    ticket: Ticket,
}

impl Slots {
    pub(super) fn new(kind: JobKind) -> Self {
        Self {
            name: type_name(kind.message),
            kind,
            rota: Rota::new(kind.at_once, kind.limits).into(),
            journal: Journal::new(type_name(kind.message), kind.limits),
            announcements: Mutex::default(),
            news: Notify::new(),
            must_report: AtomicBool::new(false),
            is_talking: AtomicBool::new(false),
            counts: Counts::default(),
        }
    }

    fn enter(self: &Arc<Self>, applicant: Applicant, waker: &Waker) -> Slot {
        let key = applicant.key.clone();
        Slot { of: self.clone(), key, ticket: self.change(|rota| rota.enter(applicant, waker)) }
    }

    pub(super) async fn take(self: &Arc<Self>, applicant: Applicant) -> Slot {
        let slot = self.enter(applicant, Waker::noop());
        poll_fn(|task| if slot.is_granted(task.waker()) { Poll::Ready(()) } else { Poll::Pending })
            .await;
        slot
    }

    /// No job of this key begins before this time. Returns whether that is news.
    pub(super) fn put_off(&self, key: &Key, until: i64) -> bool {
        let is_news = self.change(|rota| rota.put_off(key, until));
        self.news.notify_one();
        is_news
    }

    pub(super) fn take_announcements(&self) -> Vec<(Key, i64)> {
        std::mem::take(&mut lock(&self.announcements))
    }

    /// See [`Rota::pass_time`].
    pub(crate) fn pass_time(&self, now: i64) -> Option<i64> {
        self.change(|rota| rota.pass_time(now))
    }

    pub(super) fn set_paused(&self, is_paused: bool) {
        self.change(|rota| rota.set_paused(is_paused));
    }

    pub(super) fn grant(&self, keys: &[Key]) {
        self.change(|rota| rota.grant(keys));
    }

    /// See [`Rota::take_shares`].
    pub(super) fn take_shares(&self, wants_all: bool) -> Vec<(Key, Share)> {
        lock(&self.rota).take_shares(wants_all)
    }

    pub(super) fn has_changes(&self) -> bool {
        lock(&self.rota).has_changes()
    }

    pub(crate) fn wants_more(&self) -> bool {
        lock(&self.rota).wants_more()
    }

    pub(super) fn has_enough_of(&self, queue: Queue) -> bool {
        // Without a key of its own, each bird is one.
        lock(&self.rota).has_enough_of(queue, queue == Queue::of_type(self.kind.message))
    }

    pub(crate) fn is_paused(&self) -> bool {
        lock(&self.rota).is_paused()
    }

    /// See [`Rota::lags`].
    pub(crate) fn lags(&self, now: i64) -> bool {
        lock(&self.rota).lags(now)
    }

    /// How many birds wait here while they are awake.
    pub(crate) fn waiting(&self) -> usize {
        lock(&self.rota).waiting()
    }

    /// Each attempt that runs, with the time at which it began.
    pub(super) fn running(&self) -> Vec<(Applicant, i64)> {
        lock(&self.rota).running().map(|(applicant, since)| (applicant.clone(), since)).collect()
    }

    #[cfg(feature = "testing")]
    pub(crate) fn has_waiter(&self, key: &str, bird: &flock_proto::BirdName) -> bool {
        lock(&self.rota).has_waiter(key, bird)
    }

    /// Whether no waiter gets a slot unless an attempt ends, or the test's time passes.
    #[cfg(feature = "testing")]
    pub(crate) fn is_settled(&self) -> bool {
        use std::sync::atomic::Ordering::SeqCst;
        let is_busy = || self.must_report.load(SeqCst) || self.is_talking.load(SeqCst);
        !self.has_changes()
            && lock(&self.announcements).is_empty()
            && !lock(&self.rota).has_resting_slot()
            && !is_busy()
    }

    fn change<R>(&self, change: impl FnOnce(&mut Rota) -> R) -> R {
        let mut rota = lock(&self.rota);
        let result = change(&mut rota);
        let wakers = std::mem::take(&mut rota.wakers);
        let has_changes = rota.has_changes();
        drop(rota);
        wakers.into_iter().for_each(Waker::wake);
        if has_changes {
            self.news.notify_one();
        }
        result
    }
}

impl Slot {
    fn is_granted(&self, waker: &Waker) -> bool {
        lock(&self.of.rota).poll(self.ticket, &self.key, waker)
    }

    /// Call this just before the job's code runs.
    pub(super) fn begin(&self, now: i64) {
        self.of.journal.iter().for_each(|journal| journal.note_start(&self.key, now));
        self.of.change(|rota| rota.begin(self.ticket, now));
    }

    /// No job of this slot's key begins before this time, on any nest.
    pub(super) fn put_key_off(&self, until: i64) {
        if self.of.put_off(&self.key, until) {
            lock(&self.of.announcements).push((self.key.clone(), until));
            self.of.news.notify_one();
        }
    }

    /// Frees the slot of an attempt that has come to its end. `may_pass` says whether it has failed with
    /// an error that may pass.
    pub(super) fn free(self, may_pass: bool) {
        if lock(&self.of.rota).must_rest(self.ticket, &self.key, may_pass) {
            tasks::spawn(async move {
                sleep(REST).await;
                drop(self);
            });
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.of.change(|rota| rota.leave(self.ticket, &self.key));
    }
}
