//! A transfer and its outcomes.

use actix::Message;
use serde::{Deserialize, Serialize};

/// Asks the payer's bird to pay. After an error the outcome is unknown: retry with the same key.
#[derive(Clone, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Outcome, String>")]
pub(crate) struct Transfer {
    /// The idempotency key.
    pub(crate) key: String,
    pub(crate) payer: i32,
    pub(crate) payee: i32,
    pub(crate) cents: i64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The money was moved, by this request or by an earlier one with the same key.
    Paid,
    /// The payer had insufficient funds. Every retry with this key is declined, too.
    Declined,
    /// A newer instance of the bird has claimed the account. This request changed nothing.
    Fenced,
    /// The key belongs to a different transfer. Nothing has changed.
    KeyReused,
    /// The payer or the payee doesn't exist. Nothing has changed.
    UnknownAccount,
}
