//! Ends the turns of a durable bird's handlers, and holds their answers until those turns are committed.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, ThreadId};

use flock_proto::MessageId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::base::error::CallError;
use crate::base::runtime::tasks::detach;
use crate::cluster::delivery::reply::AnswerTo;
use crate::durable::calls::deduplication::{PendingReceipt, RunningHandler};
use crate::durable::calls::methods::note_stop;
use crate::durable::calls::refusal;
use crate::durable::calls::waiters::Waiters;
use crate::durable::transactions::held_bird;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::engine::in_flight::InFlight;

pub(crate) trait Answer: Serialize + DeserializeOwned + Send + 'static {}

impl<R: Serialize + DeserializeOwned + Send + 'static> Answer for R {}

/// Knows the call whose handler runs.
pub(crate) struct Answers {
    turns: Rc<Turns>,
    /// The bird's version before the call.
    since: Cell<u64>,
    /// Set if the handler must leave a receipt.
    pending_receipt: RefCell<Option<PendingReceipt>>,
    pub(crate) waiters: Rc<Waiters>,
}

/// A handler that has returned without its answer.
pub(crate) struct DeferredAnswer<R> {
    pub(crate) message: MessageId,
    pub(crate) answer: oneshot::Receiver<R>,
    pub(crate) to: AnswerTo<R>,
    pub(crate) undone: Option<UndoWatcher>,
    pub(crate) span: Option<tracing::Span>,
}

impl Answers {
    pub(crate) fn new(turns: Rc<Turns>) -> Self {
        Self {
            turns,
            since: Cell::new(0),
            pending_receipt: RefCell::new(None),
            waiters: Rc::default(),
        }
    }

    #[inline]
    pub(crate) fn begin_call(&self) {
        self.since.set(self.turns.version());
    }

    /// Runs a handler that must leave this receipt.
    pub(super) fn with_pending_receipt(
        &self,
        pending_receipt: Option<PendingReceipt>,
        handle: impl FnOnce(),
    ) {
        self.pending_receipt.replace(pending_receipt);
        handle();
        // The receipt is still here if the message was refused.
        self.pending_receipt.take();
    }

    pub(crate) fn is_for_outbox(&self) -> bool {
        matches!(*self.pending_receipt.borrow(), Some(PendingReceipt::Outbox { .. }))
    }

    /// Ends the turn of a handler that has answered at once. If the handler has called `ctx.stop()`,
    /// its answer waits for that, too.
    #[inline]
    pub(crate) fn finish<R: Answer>(
        &self,
        mut to: AnswerTo<R>,
        outcome: Result<R, CallError>,
        is_stopping: bool,
    ) {
        if self.ends_as_read(is_stopping) {
            return to.finish(outcome);
        }
        let turns = &self.turns;
        if let Some(running) = self.take_pending_receipt(&mut to) {
            return running.finish(turns, outcome.as_ref().ok().map(|answer| answer as _));
        }
        let outcome = turns.end_call(End::Keep).and(outcome);
        hold_or_send(turns, self.since.get(), to, outcome, is_stopping);
    }

    /// Like [`Self::finish`], for a method.
    #[inline]
    pub(crate) fn finish_method<R: Answer>(
        &self,
        mut to: AnswerTo<R>,
        answer: R,
        error: Option<String>,
        is_stopping: bool,
    ) {
        if let Some(method) = self.waiters.take_running_method()
            && let AnswerTo::Nest(reply, _) = &mut to
        {
            return self.waiters.finish(&self.turns, method, reply.take(), &answer, is_stopping);
        }
        if self.ends_as_read(is_stopping) {
            return to.finish(Ok(answer));
        }
        let turns = &self.turns;
        let is_transient = turns.take_transient_refusal();
        if turns.machine().is_held()
            && let AnswerTo::Nest(reply, _) = &mut to
        {
            // A temporary error must not become the transaction's result, because its key would store that for good.
            // So the call fails instead, which ends the transaction without a result.
            if let Some(why) = error.as_deref().filter(|_| is_transient && !is_stopping) {
                return reply.take().fail(refusal::transient(why));
            }
            return held_bird::answer_method(
                turns,
                reply.take(),
                &answer,
                error.is_some(),
                is_stopping,
            );
        }
        note_stop(turns, is_stopping);
        let is_kept = if let Some(running) = self.take_pending_receipt(&mut to) {
            running.finish_method(turns, &answer, error, is_transient)
        } else {
            let ended = turns.end_call(End::of_method(error.is_some()));
            let is_kept = error.is_none() && ended.is_ok();
            match ended {
                Err(error) if !to.is_call() => warn_of_cast(turns, &error),
                ended => {
                    hold_or_send(turns, self.since.get(), to, ended.and(Ok(answer)), is_stopping)
                }
            }
            is_kept
        };
        if is_stopping && !is_kept {
            turns.undo_stop();
        }
    }

    /// The fast path for reads: ends the turn, if its answer may leave at once.
    #[inline]
    fn ends_as_read(&self, is_stopping: bool) -> bool {
        let turns = &self.turns;
        let is_read = turns.machine().is_quiet()
            && turns.is_committed()
            && !is_stopping
            && self.pending_receipt.borrow().is_none();
        is_read && turns.end(End::Keep).is_none()
    }

    /// If the message needs a receipt, returns what writes it. That also takes over the reply from `to`.
    fn take_pending_receipt<R>(&self, to: &mut AnswerTo<R>) -> Option<RunningHandler> {
        let pending_receipt = self.pending_receipt.take()?;
        let AnswerTo::Nest(reply, _) = to else { return None };
        Some(RunningHandler { pending_receipt, reply: reply.take(), since: self.since.get() })
    }

    /// Ends the turn of a handler whose answer comes later, and spawns a task that passes the answer on.
    /// The answer waits for the newest version at that time.
    pub(crate) fn finish_later<R: Answer>(
        &self,
        in_flight: &Rc<InFlight>,
        later: DeferredAnswer<R>,
    ) {
        let DeferredAnswer { message, mut answer, mut to, undone, span } = later;
        let turns = self.turns.clone();
        let since = self.since.get();
        let running = self.take_pending_receipt(&mut to).and_then(|running| running.begin(&turns));
        if let Err(error) = turns.end_call(End::Keep) {
            return to.finish(Err(error));
        }
        let hold_or_send = move |turns: &Turns, outcome: Result<R, CallError>| match running {
            Some(running) => running.finish(turns, outcome.as_ref().ok().map(|answer| answer as _)),
            None => hold_or_send(turns, since, to, outcome, false),
        };
        let notify = Arc::new(NotifyWaker::default());
        let turn_waker = TurnWaker::new(&turns, &Waker::from(notify.clone()));
        let waker = Waker::from(turn_waker.clone());
        // `unconstrained` makes the poll register the waker even if the task has used up its budget.
        let mut unconstrained = tokio::task::unconstrained(&mut answer);
        if let Poll::Ready(sent) =
            Pin::new(&mut unconstrained).poll(&mut Context::from_waker(&waker))
        {
            return hold_or_send(&turns, sent.map_err(|_| CallError::Interrupted));
        }
        let guard = in_flight.begin_call(message);
        let waiters = self.waiters.clone();
        detach(async move {
            let _span = span;
            let sent = async {
                notify.0.notified().await;
                answer.try_recv().ok()
            };
            let outcome = guard.answer(sent).await;
            turns.released().await;
            let outcome = outcome.and_then(|answer| {
                turns.end(End::Keep);
                let is_undone = turn_waker.was_undone(&turns)
                    || undone.is_some_and(|undone| undone.0.has_happened.get());
                if is_undone { Err(turns.machine().error_for_discarded(since)) } else { Ok(answer) }
            });
            hold_or_send(&turns, outcome);
            turns.publish();
            waiters.release(&turns);
        });
    }
}

/// Holds an answer, unless all that it could have seen is committed, and the casts of its turn have left.
fn hold_or_send<R: Answer>(
    turns: &Turns,
    since: u64,
    to: AnswerTo<R>,
    outcome: Result<R, CallError>,
    is_stopping: bool,
) {
    let is_early = || !turns.is_committed() || turns.has_deferred_casts();
    match outcome {
        Ok(answer) if is_stopping || (to.is_call() && is_early()) => {
            turns.hold(since, Box::new(move |committed| to.finish(committed.and(Ok(answer)))));
        }
        outcome => to.finish(outcome),
    }
}

#[cold]
fn warn_of_cast(turns: &Turns, error: &CallError) {
    tracing::warn!(bird = %turns.gate().name(), "a cast has failed: {error}");
}

/// Notices that a turn which was undone has woken the future of a handler. A long poll gets its answer through a
/// channel from another turn, and must fail if that turn is undone.
#[derive(Clone)]
pub(crate) struct UndoWatcher(Rc<Watch>);

struct Watch {
    turns: Rc<Turns>,
    waker: RefCell<Option<Arc<TurnWaker>>>,
    has_happened: Cell<bool>,
}

impl UndoWatcher {
    pub(crate) fn new(turns: &Rc<Turns>) -> Self {
        let turns = turns.clone();
        Self(Rc::new(Watch { turns, waker: RefCell::default(), has_happened: Cell::new(false) }))
    }

    /// Returns the waker for the next poll of the future.
    pub(crate) fn waker(&self, task: &Waker) -> Waker {
        let Watch { turns, waker, has_happened } = &*self.0;
        let mut waker = waker.borrow_mut();
        let woken_in = waker.as_ref().map_or(0, |waker| waker.turn.load(Ordering::Relaxed));
        has_happened.set(has_happened.get() || turns.machine().was_discarded(woken_in));
        waker.take_if(|waker| !waker.task.will_wake(task));
        Waker::from(waker.get_or_insert_with(|| TurnWaker::new(turns, task)).clone())
    }
}

/// A waker that notes the turn in which it was last woken.
///
/// The woken task runs only after the bird has yielded. By then a panic may have undone that turn.
/// But a channel calls its waker at once.
struct TurnWaker {
    turns: Arc<AtomicU64>,
    turn: AtomicU64,
    task: Waker,
    /// The bird's thread. A wake-up from another one has nothing to do with the open turn.
    thread: ThreadId,
}

impl TurnWaker {
    fn new(turns: &Turns, task: &Waker) -> Arc<Self> {
        Arc::new(Self {
            turns: turns.machine().discards.counter.clone(),
            turn: AtomicU64::new(0),
            task: task.clone(),
            thread: thread::current().id(),
        })
    }

    fn was_undone(&self, turns: &Turns) -> bool {
        turns.machine().was_discarded(self.turn.load(Ordering::Relaxed))
    }
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        if thread::current().id() == self.thread {
            self.turn.store(self.turns.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        self.task.wake_by_ref();
    }
}

/// Passes a wake-up on to a task that doesn't exist yet.
#[derive(Default)]
struct NotifyWaker(Notify);

impl Wake for NotifyWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}
