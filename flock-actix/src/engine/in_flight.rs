//! Tracks a bird instance's calls in progress: the handler has returned, but its asynchronous
//! answer isn't ready yet.
//!
//! - `open_calls`: counts those calls, for an instance that ends.
//! - `crash_exemptions`: whether a crash has interrupted a message that Flock itself repeats.
//! - `foreign_fields`: the fields of the instance's snapshot that this build doesn't know.
//! - `mailbox_probe`: whether messages wait at the actor's `Addr`.
//! - `panic_watch`: whether a follower's repeated message has caused a crash.

pub(crate) mod crash_exemptions;
pub(crate) mod foreign_fields;
pub(crate) mod mailbox_probe;
mod open_calls;
pub(crate) mod panic_watch;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::task::Waker;

use flock_proto::{BirdState, MessageId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::base::error::CallError;
use crate::base::runtime::tasks::detach;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::freeze_detector::FreezeCount;
use crate::cluster::delivery::inbox::Pick;
use crate::cluster::delivery::reply::AnswerTo;
use crate::engine::ancestry::Ancestry;
use crate::engine::in_flight::crash_exemptions::CrashExemptions;
use crate::engine::in_flight::foreign_fields::ForeignFields;
use crate::engine::in_flight::mailbox_probe::MailboxProbe;
use crate::engine::in_flight::open_calls::{GroupId, NO_MESSAGE, OpenCalls};
use crate::engine::in_flight::panic_watch::PanicWatch;

/// The [`InFlight`] of one instance, created when it is first needed. Most birds never need it,
/// because they answer all calls at once.
pub(crate) type LazyInFlight = OnceCell<Rc<InFlight>>;

/// State shared by a bird instance and the tasks that await its asynchronous answers. Used on one
/// thread only.
#[derive(Default)]
pub(crate) struct InFlight {
    pub(crate) open: OpenCalls,
    /// Whether the instance ended without a crash.
    ended_without_crash: Cell<bool>,
    is_interrupted: Cell<bool>,
    /// Whether the bird's state may have changed since the last checkpoint. Set when the bird
    /// handles a message or completes an asynchronous answer.
    pub(crate) touched: Cell<bool>,
    /// Which messages the instance still takes while it ends.
    pub(crate) admits: Cell<Admits>,
    /// How many futures Flock itself has spawned since the actor's set-up.
    pub(crate) markers: Cell<usize>,
    /// How many `ResponseActFuture`s of calls and casts were spawned since then.
    pub(crate) response_futures: Cell<usize>,
    /// Whether the bird goes to sleep although it has work of its own.
    pub(crate) gives_up_work: Cell<bool>,
    pub(crate) mailbox_probe: MailboxProbe,
    /// How often the process had been frozen when the instance began to hatch. Set only if its species rehatches.
    pub(crate) freezes: Cell<FreezeCount>,
    on_interrupt: Notify,
    /// The task to wake when an asynchronous answer is ready.
    pub(crate) on_answer: Cell<Option<Waker>>,
    /// Snapshots from duplicate instances of this bird, for example from the other side of a
    /// network partition. They are merged before the next message is handled.
    pub(crate) merges: RefCell<Vec<BirdState>>,
    /// The snapshots that the species hasn't merged, and that may replace its state when this instance has ended.
    pub(crate) rivals: RefCell<Vec<BirdState>>,
    /// Set only if the species migrates.
    pub(crate) ancestry: RefCell<Ancestry>,
    pub(crate) foreign_fields: RefCell<Option<Box<ForeignFields>>>,
    /// Set during the first turn of a follower's repeated message.
    pub(crate) panic_watch: Cell<Option<Rc<PanicWatch>>>,
    pub(crate) crash_exemptions: CrashExemptions,
}

/// Which messages an instance takes from its mailbox while it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Admits {
    #[default]
    Nothing,
    /// Only the reminders that were fired at this instance.
    Reminders,
    /// All but the messages of which a call is still open from an earlier round of `supervision::drain`.
    QuickMessages,
    /// This many further messages.
    Next(u32),
    Everything,
}

impl InFlight {
    /// Spawns a task that awaits `answer` and passes it to `answer_to`. `guards`, such as the
    /// handler's span, are dropped then.
    pub(crate) fn answer_later<R: Serialize + DeserializeOwned + 'static>(
        self: &Rc<Self>,
        message: MessageId,
        answer: oneshot::Receiver<R>,
        answer_to: AnswerTo<R>,
        guards: impl Sized + 'static,
    ) {
        let guard = self.begin_call(message);
        detach(async move {
            let _guards = guards;
            answer_to.finish(guard.answer(async { answer.await.ok() }).await);
        });
    }

    /// Counts a call with this message as in progress until the returned guard is dropped.
    pub(crate) fn begin_call(self: &Rc<Self>, message: MessageId) -> InFlightGuard {
        InFlightGuard(self.clone(), self.open.begin(message))
    }

    /// Like [`Self::begin_call`], for work that isn't a call.
    pub(crate) fn begin(self: &Rc<Self>) -> InFlightGuard {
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
        entry.home.freeze_detector.freeze_count(entry.home.now()) != self.freezes.get()
    }

    /// Whether an ending instance takes this message. `is_firing` says if it is a fired reminder.
    pub(crate) fn pick(&self, info: &CallInfo, is_firing: bool) -> Pick {
        match self.admits.get() {
            Admits::Nothing => Pick::Stop,
            Admits::Next(count) => {
                self.admits.set(if count > 1 { Admits::Next(count - 1) } else { Admits::Nothing });
                Pick::Take
            }
            _ if is_firing => Pick::Take,
            Admits::Reminders => Pick::Skip,
            // Casts must keep their order, and their sender can't wait for one before it sends the next. So nothing
            // may overtake a cast.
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
        self.ended_without_crash.set(true);
    }

    /// Takes [`Self::ended`] back, because a supervised actor starts again.
    pub(crate) fn resumed(&self) {
        self.ended_without_crash.set(false);
    }

    /// Fails all calls in progress with `Interrupted`.
    pub(crate) fn interrupt_calls(&self) {
        self.ended_without_crash.set(true);
        self.is_interrupted.set(true);
        self.on_interrupt.notify_waiters();
    }
}

/// A guard that counts one call as in progress.
pub(crate) struct InFlightGuard(Rc<InFlight>, GroupId);

impl InFlightGuard {
    /// Waits for the call's answer, unless the instance interrupts its calls. `sent` resolves to `None` if the
    /// handler was dropped.
    pub(crate) async fn answer<R>(
        &self,
        sent: impl Future<Output = Option<R>>,
    ) -> Result<R, CallError> {
        let Self(in_flight, _) = self;
        let interruption = async {
            if !in_flight.is_interrupted.get() {
                in_flight.on_interrupt.notified().await;
            }
        };
        tokio::select! {
            biased;
            answer = sent => answer.ok_or_else(|| {
                if in_flight.ended_without_crash.get() { CallError::Interrupted } else { CallError::Crashed }
            }),
            () = interruption => Err(CallError::Interrupted),
        }
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let Self(in_flight, group) = self;
        in_flight.open.finish(*group);
        in_flight.touched.set(true);
        if let Some(pump) = in_flight.on_answer.take() {
            pump.wake();
        }
    }
}
