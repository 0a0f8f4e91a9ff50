//! Lets a durable bird handle each keyed call, each outbox message and each row of the inbox once.
//!
//! A message that has no receipt yet gets a [`PendingReceipt`]. The turn of its handler writes that, so the receipt
//! commits with the handler's changes or not at all.
//!
//! A handler of several turns writes a receipt without an answer in its first turn. If a repeat
//! finds that receipt and no such handler, it replaces the receipt by the error `Unfinished`. If
//! the handler still runs in a rival, that commit keeps the rival from storing another answer.
//!
//! A receiver has one receipt for a whole outbox: the number of the last message that it has
//! handled. Each message names the one before it. For example, the receipt says 4. The receiver
//! acknowledges number 4 without running the handler, refuses a message that follows 5, and handles
//! the one that follows 4.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec;
use crate::base::error::CallError;
use crate::base::error::amounts::Size;
use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::delivery::reply::ReplyTo;
use crate::durable::calls::refusal::{self, encode_is_handled};
use crate::durable::calls::repeats::KeyedMessage;
use crate::durable::calls::terms::{CallMode, Wrapped};
use crate::durable::format::receipts::{CallReceipt, OutboxReceipt, ShortFormsReceipt};
use crate::durable::storage::gate::{Release, Urgency};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::durable::turns::receipts::KnownReceipt;
use crate::engine::bird::handlers::Handlers;
use crate::store::Receipt;
use crate::store::inbox::RowId;

/// An answer without its type.
pub(crate) trait Encode {
    fn encode(&self) -> Result<Bytes, CallError>;
}

impl<R: Serialize + DeserializeOwned> Encode for R {
    fn encode(&self) -> Result<Bytes, CallError> {
        let encoded = codec::encode_for("the answer", self)?;
        Ok(Bytes::copy_from_slice(&encoded.0))
    }
}

/// The nest's settings for keyed calls.
#[derive(Clone, Copy)]
pub(crate) struct KeyRules {
    pub(crate) life: Duration,
    pub(crate) max_answer: usize,
}

/// The receipt that a handler must leave.
pub(crate) enum PendingReceipt {
    Call(PendingCallReceipt),
    Outbox { key: Bytes, number: u64 },
    Inbox(RowId),
}

pub(crate) struct PendingCallReceipt {
    key: Bytes,
    digest: u64,
    short_forms: Option<Box<ShortFormsReceipt>>,
    rules: KeyRules,
}

/// What becomes of a wrapped message.
pub(crate) enum Decision {
    Handle(Option<PendingReceipt>),
    /// The caller gets this through [`answer`].
    Answer(Result<Bytes, CallError>),
}

/// Decides whether the handler runs. The bird must know the message's receipt.
///
/// Fails with `Overloaded`, after which the sender tries again, while the handler of an earlier attempt still runs, or
/// the message before this one in its outbox hasn't arrived.
pub(crate) fn decide(
    wrapped: &Wrapped<'_>,
    handlers: &Handlers,
    rules: KeyRules,
    turns: &Turns,
) -> Result<Decision, CallError> {
    let Some(key) = wrapped.mode.receipt_key() else { return Ok(Decision::Handle(None)) };
    let Some(KnownReceipt::Value(receipt)) = turns.parts().receipts.get(&key) else {
        return Err(CallError::Overloaded);
    };
    let counters = &turns.gate().storage().client.counters;
    let (number, after) = match wrapped.mode {
        CallMode::Outbox { number, after, .. } => (number, Some(after)),
        CallMode::Withdrawal { number, .. } => (number, None),
        CallMode::Inbox(row) if receipt.is_none() || planted(Bug::ForgottenRows) => {
            return Ok(Decision::Handle(Some(PendingReceipt::Inbox(row))));
        }
        CallMode::Inbox(row) => {
            // The row is gone, unless somebody has put it back.
            turns.change(|parts, _| parts.receipts.take_row(row));
            return Ok(Decision::Answer(Ok(encode_is_handled(true))));
        }
        CallMode::Once { .. } | CallMode::Fresh | CallMode::Reading(_) | CallMode::Hold { .. } => {
            let message = KeyedMessage::new(wrapped, handlers);
            let Some(receipt) = receipt else {
                let short_forms = message.short_forms().map(Box::new);
                let pending_receipt =
                    PendingCallReceipt { key, digest: message.digest, short_forms, rules };
                return Ok(Decision::Handle(Some(PendingReceipt::Call(pending_receipt))));
            };
            counters.repeated_calls.fetch_add(1, Ordering::Relaxed);
            let first = CallReceipt::decode(&receipt)?;
            let digest = first.digest;
            let short_forms = turns.parts().receipts.value(&ShortFormsReceipt::key(&key));
            let outcome = message.outcome(first, short_forms.as_deref()).unwrap_or_else(|| {
                // A rival may still run the handler. This commit keeps it from storing its answer.
                let receipt = CallReceipt { digest, outcome: Some(Err(CallError::Unfinished)) };
                put(turns, key, receipt.encode(rules.life));
                Err(CallError::Unfinished)
            });
            return Ok(Decision::Answer(outcome));
        }
    };
    let receipt = OutboxReceipt::decode(receipt.as_ref())?;
    match (receipt.was_handled(number), after) {
        (Some(is_handled), _) => {
            counters.repeated_messages.fetch_add(after.is_some().into(), Ordering::Relaxed);
            Ok(Decision::Answer(Ok(encode_is_handled(is_handled))))
        }
        (None, Some(after)) if receipt.allows(after) => {
            Ok(Decision::Handle(Some(PendingReceipt::Outbox { key, number })))
        }
        (None, Some(_)) => Err(CallError::Overloaded),
        (None, None) => {
            put(turns, key, OutboxReceipt { number, is_withdrawn: true }.encode());
            Ok(Decision::Answer(Ok(encode_is_handled(false))))
        }
    }
}

fn put(turns: &Turns, key: Bytes, receipt: Receipt) {
    turns.change(|parts, _| parts.receipts.put(key, receipt));
}

/// Ends the open turn, and sends `outcome` when that is committed. `since` is the bird's version
/// before the call.
pub(crate) fn answer(turns: &Turns, since: u64, reply: ReplyTo, outcome: Result<Bytes, CallError>) {
    match turns.end_call(End::Keep) {
        Ok(()) => turns.hold(since, Box::new(move |committed| reply.send(committed.and(outcome)))),
        Err(error) => reply.send(Err(error)),
    }
}

/// A message whose handler has begun. `since` is the bird's version before that.
pub(crate) struct RunningHandler {
    pub(crate) pending_receipt: PendingReceipt,
    pub(crate) reply: ReplyTo,
    pub(crate) since: u64,
}

impl RunningHandler {
    /// Ends the first turn of a handler that takes several. An outbox message is delivered with this turn.
    pub(crate) fn begin(self, turns: &Turns) -> Option<Self> {
        let PendingReceipt::Call(call) = &self.pending_receipt else {
            self.finish(turns, None);
            return None;
        };
        call.write(turns, None);
        if let Err(error) = turns.end_call(End::Keep) {
            self.reply.send(Err(error));
            return None;
        }
        turns.parts().receipts.set_running(&call.key, true);
        Some(self)
    }

    /// Ends the turn in which the result of a hand-written handler is known. It is `None` if the handler
    /// was interrupted.
    pub(crate) fn finish(self, turns: &Turns, result: Option<&dyn Encode>) {
        if turns.is_halted() {
            return self.reply.send(Err(CallError::Interrupted));
        }
        let outcome = match (&self.pending_receipt, result) {
            (PendingReceipt::Outbox { .. } | PendingReceipt::Inbox(_), _) => {
                Ok(encode_is_handled(true))
            }
            (PendingReceipt::Call(call), Some(result)) => {
                call.rules.encode(result, "the call was handled, but")
            }
            (PendingReceipt::Call(_), None) => Err(CallError::Unfinished),
        };
        self.pending_receipt.write(turns, outcome.clone());
        answer(turns, self.since, self.reply, outcome);
    }

    /// Ends the turn of a method, and returns whether its changes are kept.
    ///
    /// The `Err` of a keyed call is its answer, and gets a receipt. These get no receipt:
    ///
    /// - a call whose `Err` follows from a temporary refusal (`is_transient`),
    /// - a call that exceeds a limit,
    /// - an outbox message or a row of the inbox whose turn is undone.
    pub(crate) fn finish_method(
        self,
        turns: &Turns,
        result: &dyn Encode,
        error: Option<String>,
        is_transient: bool,
    ) -> bool {
        let has_failed = error.is_some();
        let needs_receipt = !has_failed || matches!(self.pending_receipt, PendingReceipt::Call(_));
        let urgency = match self.pending_receipt {
            PendingReceipt::Outbox { .. } => Urgency::CanWait,
            PendingReceipt::Call(_) | PendingReceipt::Inbox(_) => Urgency::Urgent,
        };
        let mut outcome = match (&self.pending_receipt, error) {
            (_, Some(why)) if is_transient => Err(refusal::transient(&why)),
            (PendingReceipt::Call(call), _) => {
                call.rules.encode(result, "the call is undone, because")
            }
            (PendingReceipt::Outbox { .. } | PendingReceipt::Inbox(_), None) => {
                Ok(encode_is_handled(true))
            }
            (PendingReceipt::Outbox { .. } | PendingReceipt::Inbox(_), Some(why)) => {
                refusal::encode_undone(&why)
            }
        };
        if has_failed || outcome.is_err() {
            outcome = turns.end_call(End::Undo).and(outcome);
        }
        if needs_receipt && outcome.is_ok() {
            self.pending_receipt.write(turns, outcome.clone());
            outcome = turns.end_call(End::KeepOrUndo).and(outcome);
        }
        let is_kept = !has_failed && outcome.is_ok();
        let reply = self.reply;
        let release: Release = Box::new(move |committed| reply.send(committed.and(outcome)));
        turns.hold_with(urgency, self.since, release);
        is_kept
    }
}

impl PendingReceipt {
    /// Writes the receipt in the open turn.
    fn write(self, turns: &Turns, outcome: Result<Bytes, CallError>) {
        match self {
            Self::Call(call) => {
                turns.parts().receipts.set_running(&call.key, false);
                call.write(turns, Some(outcome));
            }
            Self::Outbox { key, number } => {
                put(turns, key, OutboxReceipt { number, is_withdrawn: false }.encode());
            }
            Self::Inbox(row) => turns.change(|parts, _| parts.receipts.require_row(row)),
        }
    }
}

impl PendingCallReceipt {
    fn write(&self, turns: &Turns, outcome: Option<Result<Bytes, CallError>>) {
        let life = self.rules.life;
        put(turns, self.key.clone(), CallReceipt { digest: self.digest, outcome }.encode(life));
        if let Some(forms) = &self.short_forms {
            put(turns, ShortFormsReceipt::key(&self.key), forms.encode(life));
        }
    }
}

impl KeyRules {
    /// `effect` begins the error for an answer that is too large.
    fn encode(self, answer: &dyn Encode, effect: &str) -> Result<Bytes, CallError> {
        let encoded = answer.encode()?;
        match (encoded.len(), self.max_answer) {
            (length, limit) if length <= limit => Ok(encoded),
            (length, limit) => Err(CallError::NotEncodable(format!(
                "{effect} its answer has {}, more than the {} that \
                 `Builder::snapshot_bytes` allows a keyed call to store",
                Size(length),
                Size(limit)
            ))),
        }
    }
}
