//! Tracks a bird instance's calls in progress: the handler has returned, but its asynchronous
//! answer isn't ready yet.
//!
//! - `open_calls`: counts those calls, for an instance that ends.
//! - `excuses`: whether a crash has interrupted a message that Flock itself repeats.
//! - `blame`: whether a follower's repeated message has caused a crash.

pub(crate) mod blame;
pub(crate) mod excuses;
mod open_calls;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::task::Waker;

use flock_proto::{BirdState, MessageId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::ancestry::Ancestry;
use crate::delivery::bird_entry::BirdEntry;
use crate::delivery::call_info::CallInfo;
use crate::delivery::inbox::Pick;
use crate::delivery::pulse::Thaw;
use crate::delivery::reply::AnswerTo;
use crate::error::CallError;
use crate::in_flight::blame::Blame;
use crate::in_flight::excuses::Excuses;
use crate::in_flight::open_calls::{GroupId, NO_MESSAGE, OpenCalls};
use crate::runtime::tasks::spawn_local;

/// The [`InFlight`] of one instance, created when it is first needed. Most birds never need it,
/// because they answer all calls at once.
pub(crate) type LazyInFlight = OnceCell<Rc<InFlight>>;

/// State shared by a bird instance and the tasks that await its asynchronous answers. Used on one
/// thread only.
#[derive(Default)]
pub(crate) struct InFlight {
    pub(crate) open: OpenCalls,
    /// Whether the instance ended without a crash.
    gentle: Cell<bool>,
    cut: Cell<bool>,
    /// Whether the bird's state may have changed since the last checkpoint. Set when the bird
    /// handles a message or completes an asynchronous answer.
    pub(crate) touched: Cell<bool>,
    /// Which messages the instance still takes while it ends.
    pub(crate) admits: Cell<Admits>,
    /// When the instance began to hatch. Set only if its species rehatches.
    pub(crate) thaw: Cell<Thaw>,
    cut_short: Notify,
    /// The task to wake when an asynchronous answer is ready.
    pub(crate) on_answer: Cell<Option<Waker>>,
    /// Snapshots from duplicate instances of this bird, for example from the other side of a
    /// network partition. They are merged before the next message is handled.
    pub(crate) merges: RefCell<Vec<BirdState>>,
    /// Those that the species hasn't merged, and that may replace its state when this instance has ended.
    pub(crate) rivals: RefCell<Vec<BirdState>>,
    /// Set only if the species migrates.
    pub(crate) ancestry: RefCell<Ancestry>,
    /// Set during the first turn of a follower's repeated message.
    pub(crate) blame: Cell<Option<Rc<Blame>>>,
    pub(crate) excuses: Excuses,
}

/// Which messages an instance takes from its mailbox while it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Admits {
    #[default]
    Nothing,
    /// Only the reminders that were fired at this instance.
    Reminders,
    /// All but the messages of which a call is still open from an earlier round.
    QuickMessages,
    Everything,
}

impl InFlight {
    /// Spawns a task that awaits `answer` and passes it to `answer_to`. `guards`, such as the
    /// handler's span, are dropped then.
    pub(crate) fn follow<R: Serialize + DeserializeOwned + 'static>(
        self: &Rc<Self>,
        message: MessageId,
        answer: oneshot::Receiver<R>,
        answer_to: AnswerTo<R>,
        guards: impl Sized + 'static,
    ) {
        let flight = self.begin_call(message);
        spawn_local(async move {
            let _guards = guards;
            answer_to.finish(flight.answer(async { answer.await.ok() }).await);
        });
    }

    /// Counts a call with this message as in progress until the returned guard is dropped.
    pub(crate) fn begin_call(self: &Rc<Self>, message: MessageId) -> Flight {
        Flight(self.clone(), self.open.begin(message))
    }

    /// Like [`Self::begin_call`], for work that isn't a call.
    pub(crate) fn begin(self: &Rc<Self>) -> Flight {
        self.begin_call(NO_MESSAGE)
    }

    /// How many calls are in progress. A reminder counts as one.
    pub(crate) fn calls(&self) -> u32 {
        self.open.count()
    }

    /// Whether a call is in progress, or something still has to be merged.
    pub(crate) fn has_work(&self) -> bool {
        self.calls() > 0 || !self.merges.borrow().is_empty()
    }

    /// Whether the process was frozen since the instance began to hatch.
    pub(crate) fn was_frozen(&self, entry: &BirdEntry) -> bool {
        entry.home.pulse.thaw(entry.home.now()) != self.thaw.get()
    }

    /// Whether an ending instance takes this message. `is_firing` says if it is a fired reminder.
    pub(crate) fn pick(&self, info: &CallInfo, is_firing: bool) -> Pick {
        match self.admits.get() {
            Admits::Nothing => Pick::Stop,
            _ if is_firing => Pick::Take,
            Admits::Reminders => Pick::Skip,
            // The sender of a cast can't wait for it, and relies on its order.
            Admits::QuickMessages if self.open.is_slow(info.message) => {
                if info.is_call {
                    Pick::Skip
                } else {
                    Pick::Stop
                }
            }
            Admits::QuickMessages | Admits::Everything => Pick::Take,
        }
    }

    /// Records that the instance ended without a crash. Callers whose answers are lost from now on
    /// get `Interrupted` instead of `Crashed`.
    pub(crate) fn ended(&self) {
        self.gentle.set(true);
    }

    /// Takes [`Self::ended`] back, because a supervised actor starts again.
    pub(crate) fn resumed(&self) {
        self.gentle.set(false);
    }

    /// Fails all calls in progress with `Interrupted`.
    pub(crate) fn cut(&self) {
        self.gentle.set(true);
        self.cut.set(true);
        self.cut_short.notify_waiters();
    }
}

/// A guard that counts one call as in progress.
pub(crate) struct Flight(Rc<InFlight>, GroupId);

impl Flight {
    /// Waits for the call's answer, unless the instance cuts its calls short. `sent` resolves to
    /// `None` if the handler was dropped.
    pub(crate) async fn answer<R>(
        &self,
        sent: impl Future<Output = Option<R>>,
    ) -> Result<R, CallError> {
        let Self(in_flight, _) = self;
        let cut = async {
            if !in_flight.cut.get() {
                in_flight.cut_short.notified().await;
            }
        };
        tokio::select! {
            biased;
            answer = sent => answer.ok_or_else(|| {
                if in_flight.gentle.get() { CallError::Interrupted } else { CallError::Crashed }
            }),
            () = cut => Err(CallError::Interrupted),
        }
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        let Self(in_flight, group) = self;
        in_flight.open.finish(*group);
        in_flight.touched.set(true);
        if let Some(pump) = in_flight.on_answer.take() {
            pump.wake();
        }
    }
}
