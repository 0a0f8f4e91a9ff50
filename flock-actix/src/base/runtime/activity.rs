//! Records what each worker thread is doing, for the watchdog, and times its handlers. Every call updates
//! the record, so an update must be cheap: it takes a few relaxed stores to memory that no other thread writes.

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use flock_proto::{MessageId, SpeciesId};

use crate::base::runtime::handler_times::{HandlerId, HandlerTimes, Start};

thread_local! {
    static ACTIVITY: OnceCell<Arc<Activity>> = const { OnceCell::new() };
}

/// What a worker thread is doing.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// Incremented whenever a bird's code or a message handler starts to run.
    steps: AtomicU64,
    /// Incremented by [`note_progress`].
    task_steps: AtomicU64,
    /// The name hash of the bird that is currently running, or 0 if there is none.
    bird: AtomicU64,
    species: AtomicU64,
    /// The type of the message that the bird is handling, or 0 if there is none.
    message: AtomicU64,
    /// The sequence number of the last watchdog ping that this thread answered.
    pub(crate) answered: AtomicU64,
    pub(crate) times: HandlerTimes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    steps: u64,
    task_steps: u64,
    pub(crate) bird: u64,
    pub(crate) species: u64,
    pub(crate) message: u64,
}

impl Activity {
    /// Makes the current thread record its activity in `self`. Further calls on the same thread
    /// have no effect.
    pub(crate) fn record(self: Arc<Self>) {
        ACTIVITY.with(|activity| _ = activity.set(self));
    }

    /// Copies the record. The copy isn't atomic, because the worker may write at the same time.
    /// Trust it only if two consecutive copies are equal.
    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot {
            steps: self.steps.load(Relaxed),
            task_steps: self.task_steps.load(Relaxed),
            bird: self.bird.load(Relaxed),
            species: self.species.load(Relaxed),
            message: self.message.load(Relaxed),
        }
    }

    #[inline]
    fn step(&self) {
        // Only this thread writes, so no atomic increment is needed.
        self.steps.store(self.steps.load(Relaxed).wrapping_add(1), Relaxed);
    }
}

/// Identifies a bird in the activity record of its thread.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningBird {
    bird: u64,
    species: SpeciesId,
}

impl RunningBird {
    /// `bird` is the hash of the bird's name.
    #[inline]
    pub(crate) const fn new(bird: u64, species: SpeciesId) -> Self {
        Self { bird, species }
    }

    /// Calls `run`, recording this bird as the thread's current activity. `run` must not panic.
    #[inline]
    pub(crate) fn run<R>(self, run: impl FnOnce() -> R) -> R {
        ACTIVITY.with(|activity| {
            let Some(activity) = activity.get() else { return run() };
            activity.step();
            activity.species.store(self.species.0, Relaxed);
            activity.bird.store(self.bird, Relaxed);
            let result = run();
            activity.bird.store(0, Relaxed);
            activity.message.store(0, Relaxed);
            result
        })
    }
}

#[inline]
pub(crate) fn handling<R>(handler: HandlerId, run: impl FnOnce() -> R) -> R {
    // `ACTIVITY.with` around `run` would be compiled again for each message.
    begin_message(handler.1);
    let result = timed(handler, run);
    end_message();
    result
}

/// Adds the time of `run` to that of the handler, also if it panics.
#[inline]
pub(crate) fn timed<R>(handler: HandlerId, run: impl FnOnce() -> R) -> R {
    let _timer = cfg!(feature = "metrics").then(|| Timer { handler, start: Start::now() });
    run()
}

struct Timer {
    handler: HandlerId,
    start: Start,
}

impl Drop for Timer {
    #[inline]
    fn drop(&mut self) {
        if !self.start.is_now() {
            add_time(self.handler, self.start);
        }
    }
}

#[cold]
fn add_time(handler: HandlerId, start: Start) {
    let _ = ACTIVITY.try_with(|activity| {
        if let Some(activity) = activity.get() {
            activity.times.add(handler, start);
        }
    });
}

#[inline]
fn begin_message(message: MessageId) {
    let _ = ACTIVITY.try_with(|activity| {
        if let Some(activity) = activity.get() {
            activity.step();
            activity.message.store(message.0, Relaxed);
        }
    });
}

#[inline]
fn end_message() {
    let _ = ACTIVITY.try_with(|activity| {
        if let Some(activity) = activity.get() {
            activity.message.store(0, Relaxed);
        }
    });
}

/// Shows the watchdog that the thread goes on with the tasks or the futures of a bird, and so isn't blocked.
pub(crate) fn note_progress() {
    let _ = ACTIVITY.try_with(|activity| {
        if let Some(Activity { task_steps, .. }) = activity.get().map(Arc::as_ref) {
            task_steps.store(task_steps.load(Relaxed).wrapping_add(1), Relaxed);
        }
    });
}

/// How often a bird's code or a handler has begun to run on this thread.
#[cfg(feature = "turmoil")]
pub(crate) fn steps() -> u64 {
    ACTIVITY.with(|activity| activity.get().map_or(0, |activity| activity.steps.load(Relaxed)))
}

/// The message whose handler is running, or has panicked in this call of [`RunningBird::run`].
pub(crate) fn message() -> Option<MessageId> {
    let message = ACTIVITY.with(|activity| Some(activity.get()?.message.load(Relaxed)));
    message.filter(|id| *id != 0).map(MessageId)
}

/// The hash of the name of the bird whose code is running.
pub(crate) fn bird() -> Option<u64> {
    let bird = ACTIVITY.try_with(|activity| Some(activity.get()?.bird.load(Relaxed)));
    bird.ok()?.filter(|hash| *hash != 0)
}

pub(crate) fn runs_bird() -> bool {
    bird().is_some()
}
