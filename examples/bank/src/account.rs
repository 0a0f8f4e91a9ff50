//! The bird: approves or declines the payments of one account, one at a time.

use std::time::Duration;

use actix::prelude::*;
use anyhow::Result;
use flock_actix::{Bird, ById, CallError, Fence, FenceHandle, Flock, Gone, Hatching, bird};

use crate::store::Store;
use crate::transfer::{Outcome, Transfer};

/// An account's bird stops after this long without a payment. It has no state to save.
pub(crate) const IDLE_AFTER: Duration = Duration::from_secs(60);

/// Calls the payer's bird.
pub(crate) async fn call(flock: &Flock, transfer: Transfer) -> Result<Outcome> {
    match flock.by_id::<Account>(transfer.payer)?.send(transfer).await {
        Err(CallError::NoSuchBird) => Ok(Outcome::UnknownAccount),
        answer => answer?.map_err(anyhow::Error::msg),
    }
}

pub(crate) struct Account {
    store: Store,
    fence: FenceHandle,
    funds: Option<Funds>,
}

/// A cached balance, and the fencing token under which it was read.
///
/// The real balance is at least `cents`, because other accounts' birds can only add money to this
/// account. This stops being true once a newer fencing token exists: another instance of this bird
/// may then have spent money.
struct Funds {
    cents: i64,
    fence: Fence,
}

bird!(Account as "account", fenced { Transfer });

impl Actor for Account {
    type Context = Context<Self>;
}

impl Bird for Account {
    type Args = i32;

    async fn hatch(id: i32, bird: &Hatching) -> Result<Self> {
        let (store, fence) = (bird.data::<Store>()?.clone(), bird.fence().now());
        // If the account doesn't exist, return `Gone`. That ends the bird for good, so requests for
        // unknown accounts leave no birds behind.
        let cents = store.claim(id, fence).await?.ok_or(Gone)?;
        Ok(Self { store, fence: bird.fence(), funds: Some(Funds { cents, fence }) })
    }
}

impl ById for Account {
    const PREFIX: &str = "account-";
}

impl Handler<Transfer> for Account {
    // Atomic, because the next decision needs the balance after this transfer.
    type Result = AtomicResponse<Self, Result<Outcome, String>>;

    fn handle(&mut self, transfer: Transfer, _: &mut Context<Self>) -> Self::Result {
        // Take the cached balance, and store a new one only on success. After an error the balance
        // is unknown, because the write may or may not have happened.
        let payment = pay(self.store.clone(), transfer, self.fence.now(), self.funds.take());
        AtomicResponse::new(Box::pin(payment.into_actor(self).map(|result, account, _| {
            let (outcome, funds) = result.map_err(|error| format!("{error:#}"))?;
            account.funds = funds;
            Ok(outcome)
        })))
    }
}

async fn pay(
    store: Store,
    transfer: Transfer,
    fence: Fence,
    funds: Option<Funds>,
) -> Result<(Outcome, Option<Funds>)> {
    // Don't trust the cached balance if the fencing token has changed: another instance may have
    // spent money during a partition. Don't decline a transfer based on the cache either, because
    // money may have arrived since. In both cases, read the balance from the database.
    let approved = funds.is_some_and(|funds| funds.fence == fence && funds.cents >= transfer.cents)
        || store.claim(transfer.payer, fence).await?.is_some_and(|cents| cents >= transfer.cents);
    let (outcome, balance) = store.record(&transfer, approved, fence).await?;
    Ok((outcome, balance.map(|cents| Funds { cents, fence })))
}
