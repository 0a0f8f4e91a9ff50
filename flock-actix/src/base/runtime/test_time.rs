//! The time that the nests of a `TestFlock` share, and what they tell `TestFlock::advance` about
//! their work.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, Time};
use slab::Slab;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::base::runtime::clock::SystemClock;
use crate::base::runtime::lock;
use crate::base::runtime::watched::Watched;

/// While the time is frozen, the pause after a transient error.
const RETRY_AFTER: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct TestTime {
    calendar: Watched<Calendar>,
    /// Counts the beginnings and ends of work on all nests.
    pub(crate) changes: watch::Sender<u64>,
    /// By outbox and receiver.
    refusals: Mutex<BTreeMap<(u64, BirdName), Refusal>>,
}

/// The wall-clock time that reminders and birds see in a test.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Calendar {
    /// How many microseconds the time is ahead of the machine's while it runs.
    pub(crate) ahead: i64,
    /// Set during `advance`.
    pub(crate) frozen_at: Option<Time>,
    /// Set during `advance`: the time at which it ends.
    pub(crate) advances_to: Option<Time>,
    /// Set during `advance_while_hanging`: the type of job whose attempts don't keep the time from advancing.
    pub(crate) hanging: Option<TypeId>,
    /// Grows with each change.
    pub(crate) step: u64,
}

/// A failed attempt at an outbox message, which isn't repeated until the time moves.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) why: String,
    /// The step in which the attempt began.
    pub(crate) step: u64,
    /// The latest time of the next attempt, as a value of [`Calendar::frozen_at`].
    pub(crate) retry_at: Time,
    /// Whether an attempt takes seconds of real time, so that none is made before `retry_at`.
    pub(crate) is_slow: bool,
}

impl TestTime {
    pub(crate) fn calendar(&self) -> Calendar {
        *self.calendar.borrow()
    }

    pub(crate) fn now(&self) -> Time {
        let Calendar { ahead, frozen_at, .. } = self.calendar();
        frozen_at.unwrap_or_else(|| SystemClock::default().read().shifted(ahead))
    }

    /// Freezes the time at this value, on its way to `end`.
    pub(crate) fn freeze_at(&self, time: Time, end: Time, hanging: Option<TypeId>) {
        self.calendar.change(|calendar| {
            calendar.frozen_at = Some(time);
            calendar.advances_to = Some(end);
            calendar.hanging = hanging;
            calendar.step += 1;
        });
    }

    /// Lets the time run on from where it was frozen. `now` is the machine's time.
    pub(crate) fn resume(&self, now: Time) {
        self.calendar.change(|calendar| {
            calendar.ahead =
                calendar.frozen_at.take().map_or(calendar.ahead, |at| at.ahead_of(now));
            calendar.advances_to = None;
            calendar.hanging = None;
            calendar.step += 1;
        });
        lock(&self.refusals).clear();
    }

    fn note_change(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn note_refusal(&self, outbox: u64, to: &BirdName, refusal: Refusal) {
        if refusal.step == self.calendar().step {
            lock(&self.refusals).insert((outbox, to.clone()), refusal);
            self.note_change();
        }
    }

    /// Why the messages to this receiver wait for a later time, if they do.
    pub(crate) fn refusal(&self, outbox: u64, to: &BirdName) -> Option<Refusal> {
        let Calendar { frozen_at, step, .. } = self.calendar();
        let (now, refusal) = (frozen_at?, lock(&self.refusals).get(&(outbox, to.clone()))?.clone());
        (refusal.step == step || (refusal.is_slow && now < refusal.retry_at)).then_some(refusal)
    }

    /// Waits between two attempts at a message: for `pause` while the time runs, and otherwise until
    /// its refusal no longer holds.
    pub(crate) async fn wait_for_attempt(&self, outbox: u64, to: &BirdName, pause: Duration) {
        let changed = self.calendar.changed();
        if self.refusal(outbox, to).is_none() {
            let pause = self.calendar().frozen_at.map_or(pause, |_| RETRY_AFTER);
            let _ = timeout(pause, changed).await;
        }
        loop {
            let changed = self.calendar.changed();
            if self.refusal(outbox, to).is_none() {
                return;
            }
            changed.await;
        }
    }

    /// Waits until the attempt's time is over. While the time is frozen, real time counts instead, unless the attempt
    /// is expected to hang.
    pub(crate) async fn time_out(&self, attempt: &PendingAttempt) {
        loop {
            let changed = self.calendar.changed();
            let is_expected = self.calendar().hanging == Some(attempt.job_type);
            let left = match attempt.times_out_at.since(self.now()) {
                Duration::ZERO => return,
                _ if is_expected => Duration::MAX,
                left => left,
            };
            if timeout(left, changed).await.is_err() {
                return;
            }
        }
    }

    /// Sleeps for `span`, but returns as soon as the time is frozen.
    pub(crate) async fn sleep(&self, span: Duration) {
        let _ =
            timeout(span, self.calendar.wait_for(|calendar| calendar.frozen_at.is_some())).await;
    }
}

/// The work in progress on one nest. The work of a killed nest vanishes with it.
#[derive(Debug, Default)]
pub(crate) struct NestTime {
    pub(crate) shared: Arc<TestTime>,
    work: Mutex<Slab<Item>>,
    /// When the time last jumped, by the nest's own clock.
    jumped_at: Mutex<Option<Time>>,
    has_cast: AtomicBool,
}

#[derive(Debug)]
struct Item {
    what: &'static str,
    bird: BirdName,
    pending: Option<PendingAttempt>,
}

/// An attempt at a job whose code has begun, and waits for something.
#[derive(Clone, Debug)]
pub(crate) struct PendingAttempt {
    pub(crate) job_type: TypeId,
    pub(crate) key: String,
    /// When the attempt times out, as a value of [`TestTime::now`].
    pub(crate) times_out_at: Time,
}

/// Work in progress. The time doesn't advance until this is dropped, unless it is an attempt that is expected to
/// hang.
pub(crate) struct WorkGuard(Arc<NestTime>, usize);

impl NestTime {
    pub(crate) fn new(shared: &Arc<TestTime>) -> Arc<Self> {
        Arc::new(Self { shared: shared.clone(), ..Self::default() })
    }

    pub(crate) fn begin(self: &Arc<Self>, what: &'static str, bird: &BirdName) -> WorkGuard {
        let key = lock(&self.work).insert(Item { what, bird: bird.clone(), pending: None });
        self.shared.note_change();
        WorkGuard(self.clone(), key)
    }

    /// Describes some work that keeps the time from advancing.
    pub(crate) fn work(&self) -> Option<String> {
        let calendar = self.shared.calendar();
        let work = lock(&self.work);
        let (_, item) = work.iter().find(|(_, item)| item.hanging(calendar).is_none())?;
        Some(format!("{} of {}", item.what, item.bird))
    }

    /// The attempts that are expected to hang, and have time left.
    pub(crate) fn hanging(&self) -> Vec<(BirdName, PendingAttempt)> {
        let calendar = self.shared.calendar();
        let with_bird = |item: &Item| Some((item.bird.clone(), item.hanging(calendar)?.clone()));
        lock(&self.work).iter().filter_map(|(_, item)| with_bird(item)).collect()
    }

    pub(crate) fn note_jump(&self, now: Time) {
        *lock(&self.jumped_at) = Some(now);
    }

    pub(crate) fn has_jumped_since(&self, time: Time) -> bool {
        *lock(&self.jumped_at) >= Some(time)
    }

    /// Notes that a cast is about to go over a link.
    pub(crate) fn note_cast(&self) {
        if !self.has_cast.swap(true, Ordering::SeqCst) {
            self.shared.note_change();
        }
    }

    /// Whether there was such a cast since the last call.
    pub(crate) fn take_cast(&self) -> bool {
        self.has_cast.swap(false, Ordering::SeqCst)
    }
}

impl Item {
    fn hanging(&self, calendar: Calendar) -> Option<&PendingAttempt> {
        let now = calendar.frozen_at?;
        let attempt = self.pending.as_ref()?;
        (calendar.hanging == Some(attempt.job_type) && now < attempt.times_out_at)
            .then_some(attempt)
    }
}

impl WorkGuard {
    pub(crate) fn time(&self) -> &TestTime {
        &self.0.shared
    }

    pub(crate) fn set_pending(&self, pending: Option<PendingAttempt>) {
        let Self(nest, key) = self;
        let mut work = lock(&nest.work);
        work[*key].pending = pending;
        nest.shared.note_change();
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        let Self(nest, key) = self;
        // Under the lock, so that whoever finds the work gone also sees the change.
        let mut work = lock(&nest.work);
        work.remove(*key);
        nest.shared.note_change();
    }
}
