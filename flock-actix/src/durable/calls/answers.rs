//! Ends the turns of a durable bird's handlers, and passes their answers through its gate.

use std::any::Any;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, ThreadId};

use actix::{Actor, ResponseActFuture, ResponseFuture};
use flock_proto::MessageId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::bird::method::{Returned, note_stop};
use crate::delivery::reply::AnswerTo;
use crate::durable::calls::claims::Claimed;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::error::CallError;
use crate::in_flight::InFlight;
use crate::runtime::around::{self, PollWith};

/// Ends the turn of a handler that has answered at once. `since` is the bird's version before it.
/// If the handler has called `ctx.stop()`, its answer waits for that, too.
#[inline]
pub(crate) fn finish<R: Serialize + DeserializeOwned + Send + 'static>(
    (turns, since): (&Turns, u64),
    is_stopping: bool,
    mut answer_to: AnswerTo<R>,
    outcome: Result<R, CallError>,
) {
    if let Some((claim, reply)) = answer_to.take_claim() {
        return Claimed { claim, reply, since }.finish(turns, outcome);
    }
    match turns.end_call(End::Keep).and(outcome) {
        Ok(answer) if is_stopping => hold(turns, since, answer_to, answer),
        outcome => pass(turns, since, answer_to, outcome),
    }
}

/// Like [`finish`], for a method.
#[inline]
pub(crate) fn finish_method<R: Serialize + DeserializeOwned + Send + 'static>(
    (turns, since): (&Turns, u64),
    is_stopping: bool,
    mut answer_to: AnswerTo<R>,
    Returned { answer, error }: Returned<R>,
) {
    note_stop(turns, is_stopping);
    let is_kept = if let Some((claim, reply)) = answer_to.take_claim() {
        Claimed { claim, reply, since }.finish_method(turns, &answer, error)
    } else {
        let ended = turns.end_call(End::of_method(error.is_some()));
        let is_kept = error.is_none() && ended.is_ok();
        match ended {
            Ok(()) if is_stopping => hold(turns, since, answer_to, answer),
            Ok(()) => pass(turns, since, answer_to, Ok(answer)),
            Err(error) if answer_to.is_call() => answer_to.finish(Err(error)),
            Err(error) => tracing::warn!(bird = %turns.gate().name(), "a cast has failed: {error}"),
        }
        is_kept
    };
    if is_stopping && !is_kept {
        turns.undo_stop();
    }
}

fn hold<R: Serialize + DeserializeOwned + Send + 'static>(
    turns: &Turns,
    since: u64,
    answer_to: AnswerTo<R>,
    answer: R,
) {
    turns.hold(since, move |verdict| answer_to.finish(verdict.map(|()| answer)));
}

#[inline]
fn pass<R: Serialize + DeserializeOwned + Send + 'static>(
    turns: &Turns,
    since: u64,
    answer_to: AnswerTo<R>,
    outcome: Result<R, CallError>,
) {
    match outcome {
        Ok(answer) if !turns.is_committed() && answer_to.is_call() => {
            hold(turns, since, answer_to, answer)
        }
        outcome => answer_to.finish(outcome),
    }
}

/// Ends the turn of a handler whose answer comes later, and spawns a task that passes the answer on.
/// The answer waits for the newest version at that time.
pub(crate) fn follow<R: Serialize + DeserializeOwned + Send + 'static>(
    (in_flight, turns): (&Rc<InFlight>, &Rc<Turns>),
    (message, since): (MessageId, u64),
    (mut answer, mut answer_to): (oneshot::Receiver<R>, AnswerTo<R>),
    saw_undone: Option<Rc<Cell<bool>>>,
    span: Option<tracing::Span>,
) {
    let claimed = answer_to.take_claim().map(|(claim, reply)| Claimed { claim, reply, since });
    let claimed = claimed.and_then(|claimed| claimed.begin(turns));
    if let Err(error) = turns.end_call(End::Keep) {
        return answer_to.finish(Err(error));
    }
    let pass = move |turns: &Turns, outcome| match claimed {
        Some(claimed) => claimed.finish(turns, outcome),
        None => pass(turns, since, answer_to, outcome),
    };
    let news = Arc::new(News::default());
    let appearance = TurnWaker::new(turns, &Waker::from(news.clone()));
    // `unconstrained` makes the poll register the waker even if the task has used up its budget.
    let waker = Waker::from(appearance.clone());
    let mut unconstrained = tokio::task::unconstrained(&mut answer);
    if let Poll::Ready(sent) = Pin::new(&mut unconstrained).poll(&mut Context::from_waker(&waker)) {
        return pass(turns, sent.map_err(|_| CallError::Interrupted));
    }
    let (flight, turns) = (in_flight.begin_call(message), turns.clone());
    actix_rt::spawn(async move {
        let _span = span;
        let sent = async {
            news.0.notified().await;
            answer.try_recv().ok()
        };
        let outcome = flight.answer(sent).await.and_then(|answer| {
            turns.end(End::Keep);
            let is_undone = turns.machine().was_discarded(appearance.turn.load(Ordering::Relaxed))
                || saw_undone.is_some_and(|it| it.get());
            if is_undone { Err(turns.machine().error_for_discarded(since)) } else { Ok(answer) }
        });
        pass(&turns, outcome);
        turns.publish();
    });
}

/// If `response` is a future in an `Option`, returns a flag that is set when a turn that was undone has
/// woken it. A long poll gets its answer through a channel from another turn, and must share that turn's
/// fate.
///
/// A `ResponseFuture` runs apart from the bird, and so outlives the panics of other calls. An actor
/// future outlives only the turns of methods.
pub(crate) fn watch_future<B: Actor, R: 'static>(
    turns: &Rc<Turns>,
    response: &mut dyn Any,
) -> Option<Rc<Cell<bool>>> {
    if !response.is::<Option<ResponseFuture<R>>>()
        && !response.is::<Option<ResponseActFuture<B, R>>>()
    {
        return None;
    }
    let saw_undone = Rc::new(Cell::new(false));
    let (turns, flag, mut waker) = (turns.clone(), saw_undone.clone(), None::<Arc<TurnWaker>>);
    let mut watch = move |poll: PollWith<'_, R>, task: &mut Context<'_>| {
        let woken_in = waker.as_ref().map_or(0, |it| it.turn.load(Ordering::Relaxed));
        flag.set(flag.get() || turns.machine().was_discarded(woken_in));
        waker.take_if(|it| !it.task.will_wake(task.waker()));
        let waker = waker.get_or_insert_with(|| TurnWaker::new(&turns, task.waker()));
        poll(&mut Context::from_waker(&Waker::from(waker.clone())))
    };
    if let Some(response) = response.downcast_mut::<Option<ResponseFuture<R>>>() {
        let mut future = response.take()?;
        *response = Some(Box::pin(poll_fn(move |task| {
            watch(&mut |task| future.as_mut().poll(task), task)
        })));
    } else {
        around::each_poll::<B, R>(response.downcast_mut()?, watch);
    }
    Some(saw_undone)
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
struct News(Notify);

impl Wake for News {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}
