//! Tracks a bird instance's calls in progress: the handler has returned, but its asynchronous
//! answer isn't ready yet.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::task::Waker;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::delivery::reply::AnswerTo;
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
}

impl InFlight {
    /// Stores the snapshot of the bird's state, or why it couldn't be taken.
    pub(crate) fn take(&self, state: Result<Bytes, String>) {
        self.wanted.set(false);
        self.taken.set(Some(state));
        self.news.notify_one();
    }

    /// Spawns a task that awaits `answer` and passes it to `answer_to`. The handler's `span` stays
    /// open until then.
    pub(crate) fn follow<R: Serialize + DeserializeOwned + 'static>(
        self: &Rc<Self>,
        answer: oneshot::Receiver<R>,
        answer_to: AnswerTo<R>,
        span: Option<tracing::Span>,
    ) {
        let flight = self.begin();
        actix_rt::spawn(async move {
            let (in_flight, _span) = (&flight.0, span);
            let cut = async {
                if !in_flight.cut.get() {
                    in_flight.cut_short.notified().await;
                }
            };
            tokio::select! {
                biased;
                answer = answer => answer_to.finish(answer.map_err(|_| match in_flight.gentle.get() {
                    true => CallError::Interrupted,
                    false => CallError::Crashed,
                })),
                () = cut => answer_to.finish(Err(CallError::Interrupted)),
            }
        });
    }

    /// Counts one call as in progress until the returned guard is dropped.
    pub(crate) fn begin(self: &Rc<Self>) -> Flight {
        self.count.set(self.count.get() + 1);
        Flight(self.clone())
    }

    /// Whether a call is in progress, or a snapshot still has to be merged.
    pub(crate) fn has_work(&self) -> bool {
        self.count.get() > 0 || !self.merges.borrow().is_empty()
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
