//! The calls of [`until_some`](crate::Outgoing::until_some) whose method has no outcome yet.
//!
//! The bird keeps them, and runs their methods again when it has changed. So a waiter costs nothing while the
//! bird stays as it is, and it sees the last state of a bird that deletes itself.
//!
//! Where the bird can't run a method again, it *releases* the call: it sends the answer without an outcome, and
//! the caller asks again. An instance that ends releases all calls, so they hold up no move.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::bird::any_actor::AnyActor;
use crate::delivery::boxed_call::BoxedCall;
use crate::delivery::call_info::CallInfo;
use crate::delivery::envelope::{EncodedCall, Envelope, Payload};
use crate::delivery::reply::ReplyTo;
use crate::durable::calls::claims::Encode;
use crate::durable::calls::terms::Pending;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::error::CallError;

/// How long a caller waits for one answer before it asks again.
pub(crate) const ASK_EVERY: Duration = Duration::from_secs(5);

/// How long a call stays open after the next one is sent. The bird thus always has one of them, and the answer
/// has time for its commit.
pub(crate) const OVERLAP: Duration = Duration::from_secs(4);

/// The largest message that a bird keeps, in bytes. A call with a larger one is released at each change.
const MAX_MESSAGE: usize = 4096;

/// How many calls one bird keeps back.
const MAX_PARKED: usize = 10_000;

pub(crate) const ONLY_READS: &str =
    "`until_some` repeats its call, so that must go to a method that only reads";

#[derive(Default)]
pub(crate) struct Parked {
    calls: RefCell<VecDeque<Call>>,
    /// Set while the method of a waiter runs.
    asked: Cell<Option<Box<Question>>>,
}

/// What the bird needs to run a waiter's method again.
pub(super) struct Question {
    info: CallInfo,
    message: Option<Payload>,
    pending: Pending,
    /// The caller has sent its next call by then.
    renewed_at: Time,
    /// Whether the actor was stopping before the method ran.
    was_stopping: bool,
}

struct Call {
    question: Box<Question>,
    reply: ReplyTo,
    /// The encoded answer without an outcome.
    answer: Bytes,
    /// The bird's version that the method has seen.
    version: u64,
}

impl Question {
    pub(super) fn new(call: &EncodedCall, pending: Pending) -> Box<Self> {
        let message = (call.body.len() <= MAX_MESSAGE).then(|| call.body.clone());
        let renewed_at = call.reply.plane.now() + ASK_EVERY;
        Box::new(Self { info: call.info, message, pending, renewed_at, was_stopping: false })
    }

    fn stays_open_after(&self, answer: &Bytes) -> bool {
        let pending = match self.pending {
            Pending::None => None::<()>.encode(),
            Pending::OkNone => Ok::<_, ()>(None::<()>).encode(),
        };
        pending.as_ref() == Ok(answer)
    }
}

impl Parked {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.borrow().is_empty()
    }

    /// Runs the method of a waiter. Its answer must go to [`Self::finish`].
    pub(super) fn ask(
        &self,
        mut question: Box<Question>,
        call: BoxedCall,
        actor: &mut dyn AnyActor,
    ) {
        question.was_stopping = actor.is_stopping();
        self.asked.set(Some(question));
        actor.handle(Envelope::Encoded(call));
        // The question is still here if the message was refused.
        self.asked.take();
    }

    #[inline]
    pub(super) fn take_question(&self) -> Option<Box<Question>> {
        self.asked.take()
    }

    /// Ends the turn of the method, and answers or parks its call.
    #[cold]
    pub(super) fn finish(
        &self,
        turns: &Turns,
        question: Box<Question>,
        reply: ReplyTo,
        answer: &dyn Encode,
        is_stopping: bool,
    ) {
        let version = turns.version();
        let has_stopped = is_stopping && !question.was_stopping;
        if turns.parts().change_bird() || has_stopped {
            turns.end(End::Undo);
            turns.hold(
                version,
                Box::new(|_| reply.fail(CallError::NotEncodable(ONLY_READS.into()))),
            );
            if has_stopped {
                turns.undo_stop();
            }
            return;
        }
        match turns.end_call(End::Keep).and_then(|()| answer.encode()) {
            Ok(answer) if question.stays_open_after(&answer) => {
                self.park(Call { question, reply, answer, version });
            }
            outcome => send_when_committed(turns, reply, outcome),
        }
    }

    fn park(&self, call: Call) {
        let now = call.reply.plane.now();
        let is_full = || self.calls.borrow().len() >= MAX_PARKED;
        let overlap = if is_full() { Duration::ZERO } else { OVERLAP };
        self.answer_while(|parked| parked.question.renewed_at + overlap <= now);
        if is_full() {
            call.reply.fail(CallError::Overloaded);
        } else {
            self.calls.borrow_mut().push_back(call);
        }
    }

    /// Runs the methods again that have seen an earlier version.
    #[cold]
    pub(crate) fn review(&self, turns: &Turns, actor: &mut dyn AnyActor) {
        let version = turns.version();
        while may_read(turns, actor)
            && let Some(call) = self.next_if(|call| call.version < version)
        {
            let Call { question, reply, answer, .. } = call;
            let is_open = reply.plane.now() < question.renewed_at + OVERLAP;
            let Some(body) = question.message.clone().filter(|_| is_open) else {
                reply.send(Ok(answer));
                continue;
            };
            let call = EncodedCall { info: question.info, body, held: None, reply, parent: None };
            self.ask(question, BoxedCall::new(|| call), actor);
        }
    }

    /// Lets the callers ask again that have seen an earlier version. Those of a deleted bird would reach the
    /// next bird of its name, so they stay for a last review.
    pub(crate) fn release(&self, turns: &Turns) {
        if !self.is_empty() && !is_deleted(turns) {
            self.answer_while(|call| call.version < turns.version());
        }
    }

    /// If the bird has deleted itself, tells the waiters that are left that no outcome will come.
    pub(crate) fn close(&self, turns: &Turns) {
        if !self.is_empty() && is_deleted(turns) {
            for call in self.calls.take() {
                send_when_committed(turns, call.reply, Err(CallError::NoSuchBird));
            }
            turns.publish();
        }
    }

    fn next_if(&self, is_meant: impl Fn(&Call) -> bool) -> Option<Call> {
        self.calls.borrow_mut().pop_front_if(|call| is_meant(call))
    }

    fn answer_while(&self, is_over: impl Fn(&Call) -> bool) {
        std::iter::from_fn(|| self.next_if(&is_over))
            .for_each(|call| call.reply.send(Ok(call.answer)));
    }
}

fn is_deleted(turns: &Turns) -> bool {
    matches!(turns.machine().why_halted(), Some(Halt::Deleted))
}

/// Whether a method would see the newest sealed version, and wouldn't run within an `AtomicResponse`.
fn may_read(turns: &Turns, actor: &dyn AnyActor) -> bool {
    let is_free = !turns.is_halted() && (actor.is_stopping() || !actor.is_waiting());
    let has_changes = turns.parts().change_bird();
    (is_free || is_deleted(turns)) && !has_changes && !turns.machine().is_guarded()
}

fn send_when_committed(turns: &Turns, reply: ReplyTo, outcome: Result<Bytes, CallError>) {
    turns.hold(turns.version(), Box::new(move |committed| reply.send(committed.and(outcome))));
}

impl Drop for Parked {
    fn drop(&mut self) {
        self.answer_while(|_| true);
    }
}
