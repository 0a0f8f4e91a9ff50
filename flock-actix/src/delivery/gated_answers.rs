//! Passes the answers of a durable bird through its gate.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, oneshot};

use crate::delivery::reply::AnswerTo;
use crate::delivery::unanswered_calls::InFlight;
use crate::durable::turns::Turns;
use crate::error::CallError;

/// Ends the turn of a handler that has answered at once. `since` is the bird's version before it.
/// If the handler has called `ctx.stop()`, its answer waits for that, too.
#[inline]
pub(crate) fn finish<R: Serialize + DeserializeOwned + Send + 'static>(
    (turns, since): (&Turns, u64),
    is_stopping: bool,
    answer_to: AnswerTo<R>,
    outcome: Result<R, CallError>,
) {
    match turns.end_turn_of_call().and(outcome) {
        Ok(answer) if is_stopping => hold(turns, since, answer_to, answer),
        outcome => pass(turns, since, answer_to, outcome),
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
    since: u64,
    (mut answer, answer_to): (oneshot::Receiver<R>, AnswerTo<R>),
    span: Option<tracing::Span>,
) {
    if let Err(error) = turns.end_turn_of_call() {
        return answer_to.finish(Err(error));
    }
    let appearance = Arc::new(Appearance {
        turns: turns.turn_counter().clone(),
        turn: AtomicU64::new(0),
        news: Notify::new(),
    });
    // `unconstrained` makes the poll register the waker even if the task has used up its budget.
    let waker = Waker::from(appearance.clone());
    let mut unconstrained = tokio::task::unconstrained(&mut answer);
    if let Poll::Ready(sent) = Pin::new(&mut unconstrained).poll(&mut Context::from_waker(&waker)) {
        return pass(turns, since, answer_to, sent.map_err(|_| CallError::Interrupted));
    }
    let (flight, turns) = (in_flight.begin(), turns.clone());
    actix_rt::spawn(async move {
        let _span = span;
        let sent = async {
            appearance.news.notified().await;
            answer.try_recv().ok()
        };
        let outcome = flight.answer(sent).await.and_then(|answer| {
            turns.end_turn();
            turns.check_turn(appearance.turn.load(Ordering::Relaxed)).map(|()| answer)
        });
        pass(&turns, since, answer_to, outcome);
        turns.publish();
    });
}

/// Notes the turn in which an answer appears.
///
/// The task that passes the answer on runs only after the bird has yielded. By then a panic may
/// have undone that turn. But the channel's waker runs at once.
struct Appearance {
    turns: Arc<AtomicU64>,
    turn: AtomicU64,
    news: Notify,
}

impl Wake for Appearance {
    fn wake(self: Arc<Self>) {
        self.turn.store(self.turns.load(Ordering::Relaxed), Ordering::Relaxed);
        self.news.notify_one();
    }
}
