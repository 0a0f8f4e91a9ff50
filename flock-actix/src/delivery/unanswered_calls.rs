//! Tracks a bird instance's calls in progress: the handler has returned, but its asynchronous
//! answer isn't ready yet.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::task::Waker;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::delivery::reminders_in_progress::RemindersInProgress;
use crate::delivery::reply::AnswerTo;
use crate::durable::turns::Turns;
use crate::error::CallError;

/// The [`InFlight`] of one instance, created when it is first needed. Most birds never need it,
/// because they answer all calls at once.
pub(crate) type LazyInFlight = OnceCell<Rc<InFlight>>;

/// State shared by a bird instance and the tasks that await its asynchronous answers. Used on one
/// thread only.
#[derive(Default)]
pub(crate) struct InFlight {
    count: Cell<u32>,
    /// Whether the instance ended without a crash.
    gentle: Cell<bool>,
    cut: Cell<bool>,
    /// Whether the bird's state may have changed since the last checkpoint. Set when the bird
    /// handles a message or completes an asynchronous answer.
    pub(crate) touched: Cell<bool>,
    /// Whether a snapshot of the bird's state is to be taken.
    pub(crate) wanted: Cell<bool>,
    /// Notified when an asynchronous answer or the requested snapshot is ready. An instance waits
    /// for this notification while it shuts down.
    news: Notify,
    cut_short: Notify,
    /// The task to wake when an asynchronous answer is ready.
    pub(crate) on_answer: Cell<Option<Waker>>,
    /// Snapshots from duplicate instances of this bird, for example from the other side of a
    /// network partition. They are merged before the next message is handled.
    pub(crate) merges: RefCell<Vec<Bytes>>,
    /// The snapshot that was requested through `wanted`, or why it couldn't be taken.
    pub(crate) taken: Cell<Option<Result<Bytes, String>>>,
    pub(crate) reminders: RemindersInProgress,
    /// Set if the bird is durable.
    pub(crate) turns: Option<Rc<Turns>>,
}

impl InFlight {
    pub(crate) fn durable(turns: Rc<Turns>) -> Rc<Self> {
        Rc::new(Self { turns: Some(turns), ..Self::default() })
    }

    /// Stores the snapshot of the bird's state, or why it couldn't be taken.
    pub(crate) fn take(&self, state: Result<Bytes, String>) {
        self.wanted.set(false);
        self.taken.set(Some(state));
        self.news.notify_one();
    }

    /// Spawns a task that awaits `answer` and passes it to `answer_to`. `guards`, such as the
    /// handler's span, are dropped then.
    pub(crate) fn follow<R: Serialize + DeserializeOwned + 'static>(
        self: &Rc<Self>,
        answer: oneshot::Receiver<R>,
        answer_to: AnswerTo<R>,
        guards: impl Sized + 'static,
    ) {
        let flight = self.begin();
        actix_rt::spawn(async move {
            let _guards = guards;
            answer_to.finish(flight.answer(async { answer.await.ok() }).await);
        });
    }

    /// Counts one call as in progress until the returned guard is dropped.
    pub(crate) fn begin(self: &Rc<Self>) -> Flight {
        self.count.set(self.count.get() + 1);
        Flight(self.clone())
    }

    /// How many calls are in progress. A reminder counts as one.
    pub(crate) fn calls(&self) -> u32 {
        self.count.get()
    }

    /// Whether a call is in progress, or something still has to be merged or committed.
    pub(crate) fn has_work(&self) -> bool {
        self.count.get() > 0
            || !self.merges.borrow().is_empty()
            || self.turns.as_ref().is_some_and(|turns| !turns.is_committed())
    }

    /// Resolves when no call is in progress.
    pub(crate) async fn idle(&self) {
        while self.count.get() > 0 {
            self.news.notified().await;
        }
    }

    /// Resolves when the snapshot has been taken.
    pub(crate) async fn was_taken(&self) {
        while self.wanted.get() {
            self.news.notified().await;
        }
    }

    /// Records that the instance ended without a crash. Callers whose answers are lost from now on
    /// get `Interrupted` instead of `Crashed`.
    pub(crate) fn ended(&self) {
        self.gentle.set(true);
    }

    /// Fails all calls in progress with `Interrupted`.
    pub(crate) fn cut(&self) {
        self.gentle.set(true);
        self.cut.set(true);
        self.cut_short.notify_waiters();
    }
}

/// A guard that counts one call as in progress.
pub(crate) struct Flight(Rc<InFlight>);

impl Flight {
    /// Waits for the call's answer, unless the instance cuts its calls short. `sent` resolves to
    /// `None` if the handler was dropped.
    pub(crate) async fn answer<R>(
        &self,
        sent: impl Future<Output = Option<R>>,
    ) -> Result<R, CallError> {
        let Self(in_flight) = self;
        let cut = async {
            if !in_flight.cut.get() {
                in_flight.cut_short.notified().await;
            }
        };
        tokio::select! {
            biased;
            answer = sent => answer.ok_or_else(|| match in_flight.gentle.get() {
                true => CallError::Interrupted,
                false => CallError::Crashed,
            }),
            () = cut => Err(CallError::Interrupted),
        }
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        let Self(in_flight) = self;
        in_flight.count.set(in_flight.count.get() - 1);
        in_flight.touched.set(true);
        in_flight.news.notify_one();
        if let Some(pump) = in_flight.on_answer.take() {
            pump.wake();
        }
    }
}
