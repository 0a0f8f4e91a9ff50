//! What a coordinator and its birds send each other. `docs/internals/wire.md` specifies it.
//!
//! Structs travel as arrays.
//!
//! - `step`: what a held bird is told to do. `sent_write`: the write that it hands over.

mod sent_write;
mod step;

use std::cell::Cell;

use bytes::Bytes;
use flock_proto::{Hlc, NestId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::codec::decode;
use crate::base::error::{CallError, TransactionRefusal};
use crate::cluster::delivery::reply::ReplyTo;
use crate::durable::transactions::members::Members;
pub(super) use crate::durable::transactions::wire::sent_write::SentWrite;
pub(super) use crate::durable::transactions::wire::step::Step;

/// A bird's answer to a request or a step that it can't serve now. For example, its hold has ended, or it takes no
/// further member in this round. The transaction then tries again.
pub(super) const STEP_REFUSED: CallError = CallError::Interrupted;

/// The payload of a round's request for a bird. A transaction that acquires the bird for itself sends none.
#[derive(Serialize, Deserialize)]
pub(crate) struct RoundRequest {
    pub(super) only_reads: bool,
    /// For a try: the members' keys that this bird keeps.
    pub(super) keys: Vec<Bytes>,
}

impl RoundRequest {
    pub(super) fn payload(&self) -> Vec<u8> {
        encode(self)
    }

    pub(crate) fn of(payload: &[u8]) -> Option<Self> {
        if payload.is_empty() { None } else { decode(payload).ok() }
    }
}

/// Where the steps for a held bird go.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Address {
    pub(super) nest: NestId,
    /// The hash of its name, which selects the link to its thread.
    pub(super) bird: u64,
    pub(super) ticket: u64,
}

/// The answer to a request for a bird.
#[derive(Serialize, Deserialize)]
pub(super) enum Taken {
    Held(Address),
    /// The key has this receipt, so the bird stays free.
    Receipt(Bytes),
    /// The answer to a [`RoundRequest`].
    Shared(Address, Sharing),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Sharing {
    /// When a bird of this name was last stopped. A transaction that began before that is meant for the stopped bird.
    pub(super) last_stop: Option<Hlc>,
    /// Whether the bird knows that no key of the request has a receipt.
    pub(super) has_new_keys: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum KeyState {
    New,
    Receipt(Bytes),
    /// The store hasn't answered, or a handler with this key still runs.
    Unknown,
}

#[derive(Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "nearly every answer is a write")]
pub(super) enum Handed {
    /// With the members that have changed the bird.
    Write(SentWrite, Members),
    /// This member's turn can't be stored. The bird has undone all turns.
    /// Only a round with several members gets this answer.
    FailedBy(usize),
}

#[derive(Serialize, Deserialize)]
pub(super) struct MethodCall {
    pub(super) message: u64,
    pub(super) payload: Bytes,
    pub(super) trace: Option<Bytes>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct MethodAnswer {
    pub(super) answer: Bytes,
    pub(super) is_err: bool,
    /// How long the method has run.
    pub(super) micros: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct KeyedAnswer {
    pub(super) key: Bytes,
    pub(super) digest: u64,
    pub(super) answer: Bytes,
}

/// The answer to [`Step::Check`], unless the bird is simply free.
#[derive(Serialize, Deserialize)]
pub(super) enum Checked {
    /// The bird is free, but defers its messages until [`Step::End`].
    AwaitsVerdict,
    /// The member with this number has changed the bird in a round that may only read.
    /// Only a round with several members gets this answer.
    FailedBy(usize),
}

/// What has become of one attempt's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    Committed,
    /// They have not landed, and never will.
    Aborted,
    Unknown,
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    with_encoded(value, <[u8]>::to_vec)
}

/// Encodes into a buffer of this thread, so that a step allocates nothing.
fn with_encoded<R>(value: &impl Serialize, then: impl FnOnce(&[u8]) -> R) -> R {
    const MAX_KEPT: usize = 16 << 10;
    thread_local!(static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) });
    // A hold may be dropped while its thread ends, and the buffer is gone.
    let mut buffer = BUFFER.try_with(Cell::take).unwrap_or_default();
    buffer.clear();
    rmp_serde::encode::write(&mut buffer, value).expect("these types have only plain data");
    let result = then(&buffer);
    if buffer.capacity() <= MAX_KEPT {
        let _ = BUFFER.try_with(|kept| kept.set(buffer));
    }
    result
}

/// A refusal has no error code, so it travels as an answer.
pub(super) fn answer<T: Serialize>(reply: ReplyTo, outcome: Result<T, CallError>) {
    let answer = match outcome {
        Ok(value) => Ok(value),
        Err(CallError::Transaction(refusal)) => Err(refusal),
        Err(error) => return reply.fail(error),
    };
    with_encoded(&answer, |answer| reply.send_slice(answer));
}

/// If this is dropped, it refuses the step. A plain reply would report a crash.
pub(super) struct PendingReply(pub(super) Option<ReplyTo>);

impl PendingReply {
    pub(super) fn send<T: Serialize>(&mut self, outcome: Result<T, CallError>) {
        if let Some(reply) = self.0.take() {
            answer(reply, outcome);
        }
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        self.send::<()>(Err(STEP_REFUSED));
    }
}

pub(super) fn not_stored(error: impl ToString) -> CallError {
    CallError::NotStored { reason: error.to_string() }
}

pub(super) fn read_answer<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    Ok(decode::<Result<T, TransactionRefusal>>(bytes)??)
}
