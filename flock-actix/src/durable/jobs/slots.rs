//! Limits how many jobs of each type run on a nest, and counts them.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep};

use crate::durable::jobs::leave::Leave;
use crate::durable::jobs::stored::type_name;
use crate::runtime::lock;

/// After this many failed attempts in a row, each further one keeps its slot for [`REST`]. A provider
/// that is down often fails at once, and a backlog would then use all of the nest's time.
const FAILURES_BEFORE_REST: u32 = 32;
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
}

/// By the wire name of each species: the types of job whose results it takes, also under their former names.
pub(crate) type JobKinds = BTreeMap<&'static str, Vec<JobKind>>;

/// What the jobs of one nest share.
#[derive(Debug, Default)]
pub(crate) struct NestJobs {
    kinds: OnceLock<JobKinds>,
    types: Mutex<Vec<Arc<Slots>>>,
    pub(crate) leave: Leave,
}

/// The slots of one type of job, which all species share.
#[derive(Debug)]
pub(crate) struct Slots {
    pub(crate) name: &'static str,
    kind: JobKind,
    free: Arc<Semaphore>,
    /// How many birds wait here while they are awake.
    pub(crate) waiting: AtomicUsize,
    pub(crate) running: AtomicUsize,
    pub(crate) succeeded: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) given_up: AtomicU64,
    /// Counted where the job goes on, because nobody reads the metrics of a nest that has ended.
    pub(crate) cut_off: AtomicU64,
    failures_in_a_row: AtomicU32,
}

/// Lets one attempt run, until it is dropped.
pub(crate) struct Slot {
    pub(crate) of: Arc<Slots>,
    permit: Option<OwnedSemaphorePermit>,
}

/// A bird's place among those that wait for a slot.
struct Waiter {
    of: Arc<Slots>,
    permit: Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>>>>,
}

/// One bird's places: one for each type of which a job waits for a slot.
#[derive(Default)]
pub(super) struct Waiters {
    all: Vec<Waiter>,
    /// Set while the bird can't use a slot. It gives its places up when this time is over.
    held_back: Option<Pin<Box<Sleep>>>,
}

impl NestJobs {
    /// Call this once, before the first bird hatches.
    pub(crate) fn set_kinds(&self, kinds: JobKinds) {
        self.kinds.get_or_init(|| kinds);
    }

    pub(crate) fn kinds_of(&self, species: &str) -> &[JobKind] {
        self.kinds.get().and_then(|all| all.get(species)).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn slots(&self, kind: JobKind) -> Arc<Slots> {
        let mut types = lock(&self.types);
        if let Some(known) = types.iter().find(|it| it.kind.type_id == kind.type_id) {
            return known.clone();
        }
        let slots = Arc::new(Slots::new(kind));
        types.push(slots.clone());
        slots
    }

    #[cfg(feature = "metrics")]
    pub(crate) fn types(&self) -> Vec<Arc<Slots>> {
        lock(&self.types).clone()
    }
}

impl Slots {
    fn new(kind: JobKind) -> Self {
        Self {
            name: type_name(kind.message),
            kind,
            free: Arc::new(Semaphore::new(kind.at_once)),
            waiting: AtomicUsize::new(0),
            running: AtomicUsize::new(0),
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            given_up: AtomicU64::new(0),
            cut_off: AtomicU64::new(0),
            failures_in_a_row: AtomicU32::new(0),
        }
    }

    /// Returns a slot if one is free and no bird waits for it.
    pub(crate) fn try_take(self: &Arc<Self>) -> Option<Slot> {
        self.free.clone().try_acquire_owned().ok().map(|permit| self.slot(permit))
    }

    pub(super) async fn take(self: &Arc<Self>) -> Slot {
        let mut waiter = self.wait();
        poll_fn(|task| waiter.poll(task)).await
    }

    fn wait(self: &Arc<Self>) -> Waiter {
        self.waiting.fetch_add(1, Relaxed);
        Waiter { of: self.clone(), permit: Box::pin(self.free.clone().acquire_owned()) }
    }

    fn slot(self: &Arc<Self>, permit: OwnedSemaphorePermit) -> Slot {
        self.running.fetch_add(1, Relaxed);
        Slot { of: self.clone(), permit: Some(permit) }
    }

    /// Whether so few birds wait here that sleeping ones should wake and join them.
    pub(crate) fn wants_more(&self) -> bool {
        self.waiting.load(Relaxed) < self.kind.at_once
    }
}

impl Slot {
    /// Frees the slot of an attempt that has come to its end. `may_pass` says whether it has failed with
    /// an error that may pass.
    pub(crate) fn free(mut self, may_pass: bool) {
        let failures = &self.of.failures_in_a_row;
        if !may_pass {
            failures.store(0, Relaxed);
        } else if failures.fetch_add(1, Relaxed) >= FAILURES_BEFORE_REST {
            let permit = self.permit.take();
            tokio::spawn(async move {
                sleep(REST).await;
                drop(permit);
            });
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.of.running.fetch_sub(1, Relaxed);
    }
}

impl Waiters {
    /// Returns a slot, or else keeps a place. The task is then woken when the slot is there.
    pub(super) fn take(&mut self, slots: &Arc<Slots>, task: &mut Context<'_>) -> Option<Slot> {
        let at = match self.all.iter().position(|it| Arc::ptr_eq(&it.of, slots)) {
            Some(at) => at,
            None if let Some(slot) = slots.try_take() => return Some(slot),
            None => {
                self.all.push(slots.wait());
                self.all.len() - 1
            }
        };
        let Poll::Ready(slot) = self.all[at].poll(task) else { return None };
        self.all.swap_remove(at);
        Some(slot)
    }

    pub(super) fn retain(&mut self, is_needed: impl Fn(&Arc<Slots>) -> bool) {
        self.all.retain(|it| is_needed(&it.of));
    }

    pub(super) fn clear(&mut self) {
        self.all.clear();
    }

    /// Call this in each poll in which the bird can't use a slot, and [`Self::go_on`] in the others.
    pub(super) fn hold_back(&mut self, task: &mut Context<'_>) {
        if !self.all.is_empty() {
            let time = self.held_back.get_or_insert_with(|| Box::pin(sleep(SLOT_WAITS_FOR)));
            if time.as_mut().poll(task).is_ready() {
                self.all.clear();
            }
        }
    }

    pub(super) fn go_on(&mut self) {
        self.held_back = None;
    }
}

impl Waiter {
    /// Don't poll again after `Ready`.
    fn poll(&mut self, task: &mut Context<'_>) -> Poll<Slot> {
        match self.permit.as_mut().poll(task) {
            Poll::Ready(Ok(permit)) => Poll::Ready(self.of.slot(permit)),
            // The semaphore is never closed.
            Poll::Ready(Err(_)) | Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.of.waiting.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::jobs::slots::*;

    #[actix::test]
    async fn a_slot_rests_only_after_many_failures_in_a_row() {
        let kind = JobKind { message: "Done<Charge>", type_id: TypeId::of::<()>(), at_once: 1 };
        let slots = NestJobs::default().slots(kind);
        let attempt = |fails| slots.try_take().map(|slot| slot.free(fails)).is_some();
        let fail_often = || (0..FAILURES_BEFORE_REST).all(|_| attempt(true));
        assert!(fail_often() && attempt(false) && fail_often() && attempt(true));
        assert!(!attempt(false));
    }
}
