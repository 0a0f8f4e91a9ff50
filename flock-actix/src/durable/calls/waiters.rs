//! The calls of [`until_some`](crate::calls::Outgoing::until_some) whose method has no outcome yet. These calls are the
//! bird's waiters.
//!
//! The bird keeps them, and runs their methods again when it has changed. So a waiter costs nothing while the
//! bird stays as it is, and it sees the last state of a bird that deletes itself.
//!
//! If the bird can't run a method again, it sends the last answer, which has no outcome, and the caller then calls
//! again. An instance that ends does that for all its waiters, so they never delay a move.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::base::error::CallError;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::{EncodedCall, Envelope, Payload};
use crate::cluster::delivery::reply::ReplyTo;
use crate::durable::calls::deduplication::Encode;
use crate::durable::calls::terms::Pending;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::engine::bird::any_actor::AnyActor;

/// How long a caller waits for one answer before it asks again.
pub(crate) const RENEW_EVERY: Duration = Duration::from_secs(5);

/// How long a call stays open after the next one is sent. The bird thus always has one of them, and the answer
/// has time for its commit.
pub(crate) const OVERLAP: Duration = Duration::from_secs(4);

/// The largest message that a bird keeps, in bytes. A call with a larger one is answered at each change, and its
/// caller calls again.
const MAX_MESSAGE: usize = 4096;

/// How many calls one bird keeps back.
const MAX_WAITERS: usize = 10_000;

pub(crate) const ONLY_READS: &str =
    "`until_some` repeats its call, so that must go to a method that only reads";

#[derive(Default)]
pub(crate) struct Waiters {
    calls: RefCell<VecDeque<Waiter>>,
    /// Set while the method of a waiter runs.
    running: Cell<Option<Box<WaiterMethod>>>,
}

/// What the bird needs to run a waiter's method again.
pub(super) struct WaiterMethod {
    info: CallInfo,
    message: Option<Payload>,
    pending: Pending,
    /// The caller has sent its next call by then.
    renewed_at: Time,
    /// Whether the actor was stopping before the method ran.
    was_stopping: bool,
}

struct Waiter {
    method: Box<WaiterMethod>,
    reply: ReplyTo,
    /// The encoded answer without an outcome.
    answer: Bytes,
    /// The bird's version that the method has seen.
    version: u64,
}

impl WaiterMethod {
    pub(super) fn new(call: &EncodedCall, pending: Pending) -> Box<Self> {
        let message = (call.body.len() <= MAX_MESSAGE).then(|| call.body.clone());
        let renewed_at = call.reply.plane.now() + RENEW_EVERY;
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

impl Waiters {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.borrow().is_empty()
    }

    /// Runs the method of a waiter. Its answer must go to [`Self::finish`].
    pub(super) fn run_method(
        &self,
        mut method: Box<WaiterMethod>,
        call: BoxedCall,
        actor: &mut dyn AnyActor,
    ) {
        method.was_stopping = actor.is_stopping();
        self.running.set(Some(method));
        actor.handle(Envelope::Encoded(call));
        // The method is still here if the message was refused.
        self.running.take();
    }

    #[inline]
    pub(super) fn take_running_method(&self) -> Option<Box<WaiterMethod>> {
        self.running.take()
    }

    /// Ends the turn of the method, and either answers its call or keeps it waiting.
    #[cold]
    pub(super) fn finish(
        &self,
        turns: &Turns,
        method: Box<WaiterMethod>,
        reply: ReplyTo,
        answer: &dyn Encode,
        is_stopping: bool,
    ) {
        let version = turns.version();
        let has_stopped = is_stopping && !method.was_stopping;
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
            Ok(answer) if method.stays_open_after(&answer) => {
                self.add(Waiter { method, reply, answer, version });
            }
            outcome => send_when_committed(turns, reply, outcome),
        }
    }

    fn add(&self, call: Waiter) {
        let now = call.reply.plane.now();
        let is_full = || self.calls.borrow().len() >= MAX_WAITERS;
        let overlap = if is_full() { Duration::ZERO } else { OVERLAP };
        self.answer_while(|waiter| waiter.method.renewed_at + overlap <= now);
        if is_full() {
            call.reply.fail(CallError::Overloaded);
        } else {
            self.calls.borrow_mut().push_back(call);
        }
    }

    /// Runs the method of each waiter again that has only seen an earlier version.
    #[cold]
    pub(crate) fn run_again(&self, turns: &Turns, actor: &mut dyn AnyActor) {
        let version = turns.version();
        while may_read(turns, actor)
            && let Some(call) = self.next_if(|call| call.version < version)
        {
            let Waiter { method, reply, answer, .. } = call;
            let is_open = reply.plane.now() < method.renewed_at + OVERLAP;
            let Some(body) = method.message.clone().filter(|_| is_open) else {
                reply.send(Ok(answer));
                continue;
            };
            let call =
                EncodedCall { info: method.info, body, unhandled: None, reply, parent: None };
            self.run_method(method, BoxedCall::new(|| call), actor);
        }
    }

    /// Answers the waiters that have only seen an earlier version, so that their callers call again.
    ///
    /// The waiters of a deleted bird stay, because a new call would reach the next bird of this name. Their methods
    /// run once more on the deleted bird's last state.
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

    fn next_if(&self, is_meant: impl Fn(&Waiter) -> bool) -> Option<Waiter> {
        self.calls.borrow_mut().pop_front_if(|call| is_meant(call))
    }

    fn answer_while(&self, is_over: impl Fn(&Waiter) -> bool) {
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

impl Drop for Waiters {
    fn drop(&mut self) {
        self.answer_while(|_| true);
    }
}
