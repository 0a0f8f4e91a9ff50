//! Lets a durable bird handle each keyed call and each outbox message once.
//!
//! A message that has no receipt yet makes a *claim*. The turn of its handler redeems the claim: it
//! writes the receipt, so that the receipt commits with the handler's changes or not at all.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, Format};
use crate::delivery::boxed_call::BoxedCall;
use crate::delivery::reply::{Claim, ReplyTo};
use crate::durable::calls::terms::{Terms, Wrapped};
use crate::durable::receipts::{CallReceipt, Known, OutboxReceipt};
use crate::durable::turns::Turns;
use crate::error::CallError;

/// The answers `false` and `true`, encoded.
const FATES: [&[u8]; 2] = [&[0xc2], &[0xc3]];

/// A message whose handler may run.
pub(crate) struct Unwrapped {
    pub(crate) call: BoxedCall,
    /// Whether a panic of the handler doesn't count towards the restart limit. Otherwise Flock's own
    /// repeats would ground the bird.
    pub(crate) is_excused: bool,
}

/// What becomes of a wrapped message.
enum Verdict {
    Handle(Option<Claim>),
    /// The caller gets this once all that the bird has changed so far is committed.
    Answer(Result<Bytes, CallError>),
}

/// Takes the terms off a message, or answers it without its handler. The bird must know the receipt.
pub(crate) fn unwrap(mut call: BoxedCall, turns: &Turns) -> Option<Unwrapped> {
    let (since, wrapped) = (turns.version(), Wrapped::read(&call.body));
    let verdict = wrapped.ok_or(CallError::NotHeard).and_then(|it| judge(&it, &call.reply, turns));
    match (verdict, wrapped) {
        (Ok(Verdict::Handle(claim)), Some(Wrapped { terms, message, payload })) => {
            let is_excused =
                matches!(terms, Terms::Outbox { .. } | Terms::Once { has_crashed: true, .. });
            let head = call.body.len() - payload.len();
            call.body.drain(..head);
            (call.info.message, call.reply.claim) = (message, claim.map(Box::new));
            return Some(Unwrapped { call, is_excused });
        }
        (Ok(Verdict::Answer(outcome)), _) => answer(turns, since, call.into_reply(), outcome),
        (verdict, _) => call.into_reply().fail(verdict.err().unwrap_or(CallError::NotHeard)),
    }
    None
}

fn judge(wrapped: &Wrapped<'_>, reply: &ReplyTo, turns: &Turns) -> Result<Verdict, CallError> {
    let Some(key) = wrapped.terms.receipt_key() else { return Ok(Verdict::Handle(None)) };
    // The sender asks again after this error, which is all that a repeat needs while the handler runs.
    let Some(Known::Value(receipt)) = turns.receipts().get(&key) else {
        return Err(CallError::Overloaded);
    };
    let counters = &turns.gate().storage().counters;
    let (number, after) = match wrapped.terms {
        Terms::Outbox { number, after, .. } => (number, Some(after)),
        Terms::Withdrawal { number, .. } => (number, None),
        Terms::Once { .. } | Terms::Fresh => {
            let digest = digest(wrapped);
            let Some(receipt) = receipt else {
                return Ok(Verdict::Handle(Some(Claim::Call { key, digest })));
            };
            counters.repeated_calls.fetch_add(1, Ordering::Relaxed);
            let outcome = first_outcome(&receipt, digest).unwrap_or_else(|| {
                // A rival may still run the handler. This commit keeps it from storing its answer.
                let receipt = CallReceipt { digest, outcome: Some(Err(CallError::Unfinished)) };
                turns.put_receipt(key, receipt.encode(reply.plane.settings.keep_keys_for));
                Err(CallError::Unfinished)
            });
            return Ok(Verdict::Answer(outcome));
        }
    };
    let receipt = OutboxReceipt::decode(receipt.as_ref())?;
    match (receipt.fate_of(number), after) {
        (Some(is_handled), _) => {
            counters.repeated_messages.fetch_add(after.is_some().into(), Ordering::Relaxed);
            Ok(Verdict::Answer(Ok(fate(is_handled))))
        }
        (None, Some(after)) if receipt.allows(after) => {
            Ok(Verdict::Handle(Some(Claim::Outbox { key, number })))
        }
        (None, Some(_)) => Err(CallError::Overloaded),
        (None, None) => {
            turns.put_receipt(key, OutboxReceipt { number, is_withdrawn: true }.encode());
            Ok(Verdict::Answer(Ok(fate(false))))
        }
    }
}

/// Tells this message from all others.
pub(crate) fn digest(wrapped: &Wrapped<'_>) -> u64 {
    codec::digest(wrapped.payload) ^ wrapped.message.0
}

/// What a repeat of a keyed call gets. `None` if the handler has begun, and not finished.
pub(crate) fn first_outcome(receipt: &Bytes, digest: u64) -> Option<Result<Bytes, CallError>> {
    match CallReceipt::decode(receipt) {
        Ok(receipt) if receipt.digest == digest => receipt.outcome,
        Ok(_) => Some(Err(CallError::KeyReused)),
        Err(error) => Some(Err(error)),
    }
}

const fn fate(is_handled: bool) -> Bytes {
    Bytes::from_static(FATES[is_handled as usize])
}

/// Ends the open turn, and sends `outcome` when that is committed.
fn answer(turns: &Turns, since: u64, reply: ReplyTo, outcome: Result<Bytes, CallError>) {
    match turns.end_turn_of_call() {
        Ok(()) => turns.hold(since, move |verdict| reply.send(verdict.and(outcome))),
        Err(error) => reply.fail(error),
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
        let Claim::Call { key, digest } = &self.claim else {
            self.redeem(turns, Ok(fate(true)));
            return None;
        };
        let receipt = CallReceipt { digest: *digest, outcome: None };
        turns.put_receipt(key.clone(), receipt.encode(self.reply.plane.settings.keep_keys_for));
        if let Err(error) = turns.end_turn_of_call() {
            self.reply.fail(error);
            return None;
        }
        turns.receipts().set_running(key, true);
        Some(self)
    }

    /// Ends the turn in which the handler's result is known.
    pub(crate) fn finish<R: Serialize + DeserializeOwned>(
        self,
        turns: &Turns,
        outcome: Result<R, CallError>,
    ) {
        let limit = self.reply.plane.settings.snapshot_bytes;
        let outcome = match self.claim {
            Claim::Outbox { .. } => Ok(fate(true)),
            Claim::Call { .. } => {
                outcome.or(Err(CallError::Unfinished)).and_then(|it| encode(&it, limit))
            }
        };
        self.redeem(turns, outcome);
    }

    fn redeem(self, turns: &Turns, outcome: Result<Bytes, CallError>) {
        let Self { claim, reply, since } = self;
        if turns.is_halted() {
            return reply.fail(CallError::Interrupted);
        }
        match claim {
            Claim::Call { key, digest } => {
                turns.receipts().set_running(&key, false);
                let receipt = CallReceipt { digest, outcome: Some(outcome.clone()) };
                turns.put_receipt(key, receipt.encode(reply.plane.settings.keep_keys_for));
            }
            Claim::Outbox { key, number } => {
                turns.put_receipt(key, OutboxReceipt { number, is_withdrawn: false }.encode());
            }
        }
        answer(turns, since, reply, outcome);
    }
}

fn encode<R: Serialize + DeserializeOwned>(answer: &R, limit: usize) -> Result<Bytes, CallError> {
    let encoded = codec::encode_for("the answer", Format::Extended, answer)?;
    match encoded.0.len() {
        length if length <= limit => Ok(Bytes::copy_from_slice(&encoded.0)),
        length => Err(CallError::NotEncodable(format!(
            "the call was handled, but its answer has {length} bytes, more than the {limit} that \
             `Builder::snapshot_bytes` allows a keyed call to store"
        ))),
    }
}
