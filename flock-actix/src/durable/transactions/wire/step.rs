//! The steps that a coordinator sends to a held bird.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::durable::transactions::members::MemberOutcomes;
use crate::durable::transactions::wire::{KeyedAnswer, MethodCall, Verdict, with_encoded};

/// The names of the variants are part of the format.
///
/// `is_shared` says that the round has several members. A bird then answers a failure with the member at fault, so
/// that the others can go on. A sole member gets the error itself.
#[derive(Serialize, Deserialize)]
pub(in crate::durable::transactions) enum Step {
    /// Answered with a `KeyState` for each key.
    LookUp(Vec<Bytes>),
    /// Runs a method. All earlier members that use the bird have ended. Answered with a `MethodAnswer`.
    Call {
        member: usize,
        outcomes: MemberOutcomes,
        call: MethodCall,
    },
    /// Asks for the bird's write, which is to contain these receipts. Answered with `Handed`.
    HandOver {
        outcomes: MemberOutcomes,
        receipts: Vec<KeyedAnswer>,
        is_shared: bool,
    },
    /// Ends a round that only reads. Answered with an optional `Checked`.
    Check {
        outcomes: MemberOutcomes,
        is_shared: bool,
    },
    /// Extends the bird's lease.
    Renew,
    End(Verdict),
}

impl Step {
    /// Encodes this step for the hold with this ticket.
    pub(in crate::durable::transactions) fn with_encoded<R>(
        self,
        ticket: u64,
        then: impl FnOnce(&[u8]) -> R,
    ) -> R {
        with_encoded(&(ticket, self), then)
    }
}
