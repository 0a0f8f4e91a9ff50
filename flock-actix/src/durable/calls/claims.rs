//! Lets a durable bird handle each keyed call, each outbox message and each row of the inbox once.
//!
//! A message that has no receipt yet makes a *claim*. The turn of its handler redeems the claim: it
//! writes the receipt, so that the receipt commits with the handler's changes or not at all.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bird::handlers::Handlers;
use crate::codec::{self, Format};
use crate::delivery::reply::ReplyTo;
use crate::durable::calls::repeats::was_sent_as;
use crate::durable::calls::terms::{Refusal, Terms, Wrapped};
use crate::durable::format::receipts::{CallReceipt, OutboxReceipt};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::durable::turns::receipts::Known;
use crate::error::CallError;
use crate::error::amounts::Size;
use crate::runtime::bugs::{Bug, planted};
use crate::store::Receipt;
use crate::store::inbox::RowId;

/// The answers `false` and `true`, encoded.
const FATES: [&[u8]; 2] = [&[0xc2], &[0xc3]];

/// An answer without its type.
pub(crate) trait Encode {
    fn encode(&self) -> Result<Bytes, CallError>;
}

impl<R: Serialize + DeserializeOwned> Encode for R {
    fn encode(&self) -> Result<Bytes, CallError> {
        let encoded = codec::encode_for("the answer", Format::Extended, self)?;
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
pub(crate) enum Claim {
    Call { key: Bytes, digest: u64, rules: KeyRules },
    Outbox { key: Bytes, number: u64 },
    Inbox(RowId),
}

/// What becomes of a wrapped message.
pub(crate) enum Ruling {
    Handle(Option<Claim>),
    /// The caller gets this through [`answer`].
    Answer(Result<Bytes, CallError>),
}

/// Decides whether the handler runs. The bird must know the message's receipt.
pub(crate) fn judge(
    wrapped: &Wrapped<'_>,
    handlers: &Handlers,
    rules: KeyRules,
    turns: &Turns,
) -> Result<Ruling, CallError> {
    let Some(key) = wrapped.terms.receipt_key() else { return Ok(Ruling::Handle(None)) };
    let Some(Known::Value(receipt)) = turns.parts().receipts.get(&key) else {
        return Err(Refusal::StillRunning.into());
    };
    let counters = &turns.gate().storage().client.counters;
    let (number, after) = match wrapped.terms {
        Terms::Outbox { number, after, .. } => (number, Some(after)),
        Terms::Withdrawal { number, .. } => (number, None),
        Terms::Inbox(row) if receipt.is_none() || planted(Bug::ForgottenRows) => {
            return Ok(Ruling::Handle(Some(Claim::Inbox(row))));
        }
        Terms::Inbox(row) => {
            // The row is gone, unless somebody has put it back.
            Claim::Inbox(row).redeem(turns, Ok(fate(true)));
            return Ok(Ruling::Answer(Ok(fate(true))));
        }
        Terms::Once { .. } | Terms::Fresh | Terms::Reading => {
            let digest = digest(wrapped, handlers, receipt.as_ref());
            let Some(receipt) = receipt else {
                return Ok(Ruling::Handle(Some(Claim::Call { key, digest, rules })));
            };
            counters.repeated_calls.fetch_add(1, Ordering::Relaxed);
            let outcome = first_outcome(&receipt, digest).unwrap_or_else(|| {
                // A rival may still run the handler. This commit keeps it from storing its answer.
                let receipt = CallReceipt { digest, outcome: Some(Err(CallError::Unfinished)) };
                put(turns, key, receipt.encode(rules.life));
                Err(CallError::Unfinished)
            });
            return Ok(Ruling::Answer(outcome));
        }
    };
    let receipt = OutboxReceipt::decode(receipt.as_ref())?;
    match (receipt.fate_of(number), after) {
        (Some(is_handled), _) => {
            counters.repeated_messages.fetch_add(after.is_some().into(), Ordering::Relaxed);
            Ok(Ruling::Answer(Ok(fate(is_handled))))
        }
        (None, Some(after)) if receipt.allows(after) => {
            Ok(Ruling::Handle(Some(Claim::Outbox { key, number })))
        }
        (None, Some(_)) => Err(Refusal::OutOfOrder.into()),
        (None, None) => {
            put(turns, key, OutboxReceipt { number, is_withdrawn: true }.encode());
            Ok(Ruling::Answer(Ok(fate(false))))
        }
    }
}

/// Tells this message from all others, whatever its terms. It is the digest in the `receipt` of its key,
/// if that is from the same message in another build.
pub(crate) fn digest(wrapped: &Wrapped<'_>, handlers: &Handlers, receipt: Option<&Bytes>) -> u64 {
    let skipped = handlers.with_id(wrapped.message).map_or(&[][..], |it| it.not_compared);
    let own = codec::digest_without(wrapped.payload, skipped) ^ wrapped.message.0;
    let stored = receipt.and_then(|it| CallReceipt::decode(it).ok()).map(|it| it.digest);
    stored.filter(|stored| *stored != own && was_sent_as(handlers, wrapped, *stored)).unwrap_or(own)
}

/// What a repeat of a keyed call gets. `None` if the handler has begun, and not finished.
pub(crate) fn first_outcome(receipt: &Bytes, digest: u64) -> Option<Result<Bytes, CallError>> {
    match CallReceipt::decode(receipt) {
        Ok(receipt) if receipt.digest == digest => receipt.outcome,
        Ok(CallReceipt {
            outcome: gone @ Some(Err(CallError::Erased | CallError::Discarded)),
            ..
        }) => gone,
        Ok(_) => Some(Err(CallError::KeyReused)),
        Err(error) => Some(Err(error)),
    }
}

const fn fate(is_handled: bool) -> Bytes {
    Bytes::from_static(FATES[is_handled as usize])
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
pub(crate) struct Claimed {
    pub(crate) claim: Claim,
    pub(crate) reply: ReplyTo,
    pub(crate) since: u64,
}

impl Claimed {
    /// Ends the first turn of a handler that takes several. An outbox message is delivered with this turn.
    pub(crate) fn begin(self, turns: &Turns) -> Option<Self> {
        let Claim::Call { key, digest, rules } = &self.claim else {
            self.finish(turns, None);
            return None;
        };
        put(turns, key.clone(), CallReceipt { digest: *digest, outcome: None }.encode(rules.life));
        if let Err(error) = turns.end_call(End::Keep) {
            self.reply.send(Err(error));
            return None;
        }
        turns.parts().receipts.set_running(key, true);
        Some(self)
    }

    /// Ends the turn in which the result of a hand-written handler is known. It is `None` if the handler
    /// was interrupted.
    pub(crate) fn finish(self, turns: &Turns, result: Option<&dyn Encode>) {
        if turns.is_halted() {
            return self.reply.send(Err(CallError::Interrupted));
        }
        let outcome = match (&self.claim, result) {
            (Claim::Outbox { .. } | Claim::Inbox(_), _) => Ok(fate(true)),
            (Claim::Call { rules, .. }, Some(it)) => rules.encode(it, "the call was handled, but"),
            (Claim::Call { .. }, None) => Err(CallError::Unfinished),
        };
        self.claim.redeem(turns, outcome.clone());
        answer(turns, self.since, self.reply, outcome);
    }

    /// Ends the turn of a method, and returns whether its changes are kept. The `Err` of a keyed call
    /// is its answer, and gets a receipt. A call that exceeds a limit gets none, nor does an outbox
    /// message or a row of the inbox whose turn is undone.
    pub(crate) fn finish_method(
        self,
        turns: &Turns,
        result: &dyn Encode,
        error: Option<String>,
    ) -> bool {
        let has_failed = error.is_some();
        let mut outcome = match (&self.claim, error) {
            (Claim::Call { rules, .. }, _) => rules.encode(result, "the call is undone, because"),
            (Claim::Outbox { .. } | Claim::Inbox(_), None) => Ok(fate(true)),
            (Claim::Outbox { .. } | Claim::Inbox(_), Some(why)) => Err(Refusal::Undone(why).into()),
        };
        if has_failed || outcome.is_err() {
            outcome = turns.end_call(End::Undo).and(outcome);
        }
        if outcome.is_ok() {
            self.claim.redeem(turns, outcome.clone());
            outcome = turns.end_call(End::KeepOrUndo).and(outcome);
        }
        let is_kept = !has_failed && outcome.is_ok();
        let reply = self.reply;
        turns.hold(self.since, Box::new(move |committed| reply.send(committed.and(outcome))));
        is_kept
    }
}

impl Claim {
    /// Writes the receipt in the open turn.
    fn redeem(self, turns: &Turns, outcome: Result<Bytes, CallError>) {
        match self {
            Self::Call { key, digest, rules } => {
                turns.parts().receipts.set_running(&key, false);
                put(turns, key, CallReceipt { digest, outcome: Some(outcome) }.encode(rules.life));
            }
            Self::Outbox { key, number } => {
                put(turns, key, OutboxReceipt { number, is_withdrawn: false }.encode());
            }
            Self::Inbox(row) => turns.change(|parts, _| parts.receipts.take_row(row)),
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
