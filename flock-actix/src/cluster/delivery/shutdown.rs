//! Whether this nest has left its flock, is shut down, or has run out of time to leave.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, Input, Time};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::runtime::lock;
use crate::base::runtime::watched::Watched;
use crate::cluster::delivery::DataPlane;

#[derive(Default)]
pub(crate) struct Shutdown {
    /// Set once the core has told the other nests that this one has left. It then answers no lookup of a bird.
    left: AtomicBool,
    closed: AtomicBool,
    /// Set to `true` if this nest takes too long to leave the flock. Its birds then end without
    /// finishing their calls.
    cut_short: Watched<bool>,
    /// Set when a leave begins: until when its birds may wait for their own work.
    work_until: Watched<Option<Instant>>,
    /// When the leave runs out of time. The core postpones that while queued birds keep moving.
    leave_deadline: Mutex<Time>,
    /// Set while the last nest of a flock ends its birds. See `last_words`.
    is_ending_birds: Watched<bool>,
    /// How many [`LeaveDelay`]s exist.
    delays: Mutex<usize>,
    left_behind: watch::Sender<Option<Arc<BTreeSet<BirdName>>>>,
}

/// Tells at the end of a leave which birds no nest has taken over. The nest's threads run until this is dropped.
pub(crate) type LeftBehind = watch::Receiver<Option<Arc<BTreeSet<BirdName>>>>;

/// Keeps a leaving nest in its flock until it is dropped, or until the time for the leave is up.
pub(crate) struct LeaveDelay(Arc<DataPlane>);

impl LeaveDelay {
    pub(crate) fn new(plane: &Arc<DataPlane>) -> Self {
        let delay = Self(plane.clone());
        delay.count(1);
        delay
    }

    fn count(&self, change: isize) {
        let mut count = lock(&self.0.shutdown.delays);
        let was_any = *count > 0;
        *count = count.saturating_add_signed(change);
        if was_any != (*count > 0) {
            self.0.nest.submit(Input::DelayLeave(!was_any));
        }
    }
}

impl Drop for LeaveDelay {
    fn drop(&mut self) {
        self.count(-1);
    }
}

impl DataPlane {
    /// Resolves when a leave has used three quarters of the time that it had left. If the core has postponed the
    /// leave's deadline meanwhile, the wait begins again.
    pub(crate) async fn leave_runs_short(&self) {
        self.shutdown.work_until.wait_for(Option::is_some).await;
        loop {
            let deadline = *lock(&self.shutdown.leave_deadline);
            tokio::time::sleep(deadline.since(self.now()) / 4 * 3).await;
            if deadline == *lock(&self.shutdown.leave_deadline) {
                return;
            }
        }
    }
}

impl Shutdown {
    pub(crate) fn limit_work(&self, until: Instant) {
        self.work_until.set(Some(until));
    }

    /// Until when birds may wait for their own work, if a leave has begun.
    pub(crate) fn work_limit(&self) -> Option<Instant> {
        *self.work_until.borrow()
    }

    pub(crate) fn extend_leave(&self, until: Time) {
        let mut deadline = lock(&self.leave_deadline);
        *deadline = until.max(*deadline);
    }

    /// How much longer the leave may take. Zero if none has begun.
    pub(crate) fn time_to_leave(&self, now: Time) -> Duration {
        lock(&self.leave_deadline).since(now)
    }

    pub(super) fn is_delayed(&self) -> bool {
        *lock(&self.delays) > 0
    }

    /// Resolves once a leaving nest needs the rest of its time to move its birds' states.
    pub(crate) async fn no_time_for_work(&self) {
        self.work_until.wait_for(Option::is_some).await;
        let until = *self.work_until.borrow();
        tokio::time::sleep_until(until.unwrap_or_else(Instant::now)).await;
    }

    pub(crate) fn set_ending_birds(&self, is_ending: bool) {
        self.is_ending_birds.set(is_ending);
    }

    pub(super) fn is_ending_birds(&self) -> bool {
        *self.is_ending_birds.borrow()
    }

    pub(super) async fn birds_ended(&self) {
        self.is_ending_birds.wait_for(|is_ending| !is_ending).await;
    }

    pub(crate) fn watch_left_behind(&self) -> LeftBehind {
        self.left_behind.subscribe()
    }

    /// Resolves when all [`LeftBehind`]s and [`LeaveDelay`]s are dropped. The core ignores the latter if no nest stays.
    pub(crate) async fn tell_left_behind(&self, birds: &[BirdName]) {
        self.left_behind.send_replace(Some(Arc::new(birds.iter().cloned().collect())));
        self.left_behind.closed().await;
        while self.is_delayed() && !*self.cut_short.borrow() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    pub(crate) fn note_left(&self) {
        self.left.store(true, Ordering::Release);
    }

    pub(super) fn has_left(&self) -> bool {
        self.left.load(Ordering::Acquire)
    }

    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.set_ending_birds(false);
    }

    pub(crate) fn hurry(&self) {
        self.cut_short.set(true);
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Resolves at `deadline`, or earlier if this nest takes too long to leave the flock. In that
    /// case all birds must end at once.
    pub(crate) async fn out_of_time(&self, deadline: Instant) {
        tokio::select! {
            biased;
            () = self.cut_short() => {}
            () = tokio::time::sleep_until(deadline) => {}
        }
    }

    /// Resolves if this nest takes too long to leave the flock.
    pub(crate) async fn cut_short(&self) {
        self.cut_short.wait_for(|cut| *cut).await;
    }
}
