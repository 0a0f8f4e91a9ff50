//! Moves money from one account to another.
//!
//! Up to Flock 0.1.4, the bank transferred by outbox. `pay` and `refund` remain for what it has stored:
//!
//! - A deposit that is still in an outbox arrives once. Until then it is in neither balance, and counts in the
//!   payer's `on_their_way`.
//! - The repeat of a transfer by `pay` gets the first answer.

use flock_actix::BirdRef;
use flock_actix::calls::CallError;
use flock_actix::transactions::Transact;
use serde::{Deserialize, Serialize};

use crate::account::{Account, AccountCalls, Outcome};

pub(crate) struct Transfer {
    /// The idempotency key, which belongs to the payer.
    pub(crate) key: String,
    pub(crate) payer: BirdRef<Account>,
    pub(crate) payee: BirdRef<Account>,
    pub(crate) payee_id: u32,
    pub(crate) cents: i64,
}

/// A declined transfer is no `Err`, which would also undo its count.
#[derive(Serialize, Deserialize)]
enum NoError {}

impl Transfer {
    /// Both accounts change in one commit. A new service needs only this method.
    async fn transact(&self) -> Result<Outcome, CallError> {
        let Self { key, payer, payee, payee_id, cents } = self;
        let Ok(outcome) = payer
            .transaction("transfer", key, &(payee_id, cents))
            .with(payee)
            .run(async |tx| {
                let outcome = tx.call(payer.withdraw(*payee_id, *cents)).await;
                if outcome == Outcome::Paid {
                    tx.call(payee.deposit(*cents)).await;
                }
                Ok::<_, NoError>(outcome)
            })
            .await?;
        Ok(outcome)
    }

    /// Also answers the repeat of a transfer whose stored key belongs to a call of `pay`.
    /// Calls and transactions share a bird's keys, so at most one of the two takes effect.
    pub(crate) async fn make(&self) -> Result<Outcome, CallError> {
        match self.transact().await {
            Err(CallError::KeyReused) => {
                self.payer.pay(self.payee_id, self.cents).once(&self.key).await
            }
            outcome => outcome,
        }
    }
}
