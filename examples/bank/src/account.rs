//! The bird: approves or declines the payments of one account, one at a time.

use actix::prelude::*;
use anyhow::Result;
use flock_actix::{Bird, CallError, Fence, FenceHandle, Flock, Hatching, bird};

use crate::store;
use crate::transfer::{Outcome, Transfer};

/// Calls the payer's bird, and starts the bird if it doesn't exist.
pub(crate) async fn call(flock: &Flock, transfer: Transfer) -> Result<Outcome> {
    let name = format!("account-{}", transfer.payer);
    let answer = match flock.bird::<Account>(&name)?.send(transfer.clone()).await {
        Err(CallError::NoSuchBird) => {
            flock.start_or_get::<Account>(&name, ()).await?.0.send(transfer).await
        }
        answer => answer,
    };
    answer?.map_err(anyhow::Error::msg)
}

pub(crate) struct Account {
    fence: FenceHandle,
    funds: Option<Funds>,
}

/// The account has at least `cents` while `fence` is the newest token: other birds only add money.
struct Funds {
    cents: i64,
    fence: Fence,
}

bird!(Account as "account", fenced { Transfer });

impl Actor for Account {
    type Context = Context<Self>;
}

impl Bird for Account {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> Result<Self> {
        Ok(Self { fence: bird.fence(), funds: None })
    }
}

impl Handler<Transfer> for Account {
    // Atomic, because the next decision needs the balance after this transfer.
    type Result = AtomicResponse<Self, Result<Outcome, String>>;

    fn handle(&mut self, transfer: Transfer, _: &mut Context<Self>) -> Self::Result {
        // After an error, `funds` stays empty, because the write may or may not have happened.
        let payment = pay(transfer, self.fence.now(), self.funds.take());
        AtomicResponse::new(Box::pin(payment.into_actor(self).map(|result, account, _| {
            let (outcome, funds) = result.map_err(|error| format!("{error:#}"))?;
            account.funds = funds;
            Ok(outcome)
        })))
    }
}

async fn pay(
    transfer: Transfer,
    fence: Fence,
    funds: Option<Funds>,
) -> Result<(Outcome, Option<Funds>)> {
    // Read the balance if the token has changed, because another instance may have spent money
    // during a partition. Also read it before declining, because money may have arrived.
    let approved = funds.is_some_and(|funds| funds.fence == fence && funds.cents >= transfer.cents)
        || store::claim(transfer.payer, fence).await?.is_some_and(|cents| cents >= transfer.cents);
    let (outcome, balance) = store::record(&transfer, approved, fence).await?;
    Ok((outcome, balance.map(|cents| Funds { cents, fence })))
}
