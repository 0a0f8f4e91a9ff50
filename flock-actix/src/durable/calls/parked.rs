//! The calls of [`until_some`](crate::Outgoing::until_some) whose method has returned `None`.
//!
//! The bird keeps that answer back until it has changed. The caller then asks again. So a waiter costs
//! nothing while the bird stays as it is, and it holds up no move: an instance that ends answers them all.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::delivery::reply::ReplyTo;
use crate::durable::calls::claims::Encode;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::error::CallError;

/// How long a caller waits for one answer before it asks again.
pub(crate) const ASK_EVERY: Duration = Duration::from_secs(5);

/// How many calls one bird keeps back.
const MAX_PARKED: usize = 10_000;

pub(crate) const ONLY_READS: &str =
    "`until_some` repeats its call, so that must go to a method that only reads";

#[derive(Default)]
pub(crate) struct Parked(RefCell<VecDeque<Call>>);

struct Call {
    reply: ReplyTo,
    /// The encoded `None`.
    answer: Bytes,
    /// The bird's version that the method has seen.
    version: u64,
    /// The caller has given up by then.
    until: Time,
}

impl Parked {
    /// Ends the turn of the method, and answers or parks its call.
    #[cold]
    pub(super) fn finish(
        &self,
        turns: &Turns,
        reply: ReplyTo,
        answer: &dyn Encode,
        is_stopping: bool,
    ) {
        let version = turns.version();
        if turns.parts().change_bird() || is_stopping {
            turns.end(End::Undo);
            turns.hold(
                version,
                Box::new(|_| reply.fail(CallError::NotEncodable(ONLY_READS.into()))),
            );
            if is_stopping {
                turns.undo_stop();
            }
            return;
        }
        match turns.end_call(End::Keep).and_then(|()| answer.encode()) {
            Ok(answer) if None::<()>.encode().as_ref() == Ok(&answer) => {
                let now = turns.gate().storage().clocks.now();
                self.answer_while(|it| it.until <= now);
                let mut calls = self.0.borrow_mut();
                match calls.len() {
                    MAX_PARKED.. => reply.fail(CallError::Overloaded),
                    _ => calls.push_back(Call { reply, answer, version, until: now + ASK_EVERY }),
                }
            }
            outcome => {
                turns.hold(version, Box::new(move |committed| reply.send(committed.and(outcome))))
            }
        }
    }

    /// Lets the callers ask again that have seen an earlier version.
    pub(crate) fn release(&self, version: u64) {
        self.answer_while(|it| it.version < version);
    }

    fn answer_while(&self, is_over: impl Fn(&Call) -> bool) {
        let next = || self.0.borrow_mut().pop_front_if(|it| is_over(it));
        std::iter::from_fn(next).for_each(|it| it.reply.send(Ok(it.answer)));
    }
}

impl Drop for Parked {
    fn drop(&mut self) {
        self.answer_while(|_| true);
    }
}
