//! The bird. Each user has one ticker, which tracks the user's position in a series of prices.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::bird;
use flock_actix::birds::{Bird, Hatching, OnDemand};
use serde::{Deserialize, Serialize};

use crate::store::Store;

/// A ticker ends this long after its last client has disconnected.
pub(crate) const IDLE_AFTER: Duration = Duration::from_secs(30);

/// Requests the price that follows position `after`. With `None`, requests the first price that the
/// ticker hasn't sent yet.
///
/// Callers can safely retry with the same position, because they get the same price again.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Tick, String>")]
pub(crate) struct Next {
    pub(crate) after: Option<i64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Tick {
    pub(crate) position: i64,
    pub(crate) cents: i64,
}

pub(crate) struct Ticker {
    store: Store,
    user: String,
    /// The position of the newest price.
    position: i64,
}

bird!(Ticker as "ticker" { Next });

impl Actor for Ticker {
    type Context = Context<Self>;
}

impl Bird for Ticker {
    type Args = String;

    async fn hatch(user: String, bird: &Hatching) -> anyhow::Result<Self> {
        let store = bird.data::<Store>()?.clone();
        Ok(Self { position: store.load(user.clone()).await?, store, user })
    }
}

impl OnDemand for Ticker {
    fn args(user: &str) -> Option<String> {
        Some(user.into())
    }
}

impl Handler<Next> for Ticker {
    type Result = ResponseFuture<Result<Tick, String>>;

    fn handle(&mut self, Next { after }: Next, _: &mut Context<Self>) -> Self::Result {
        // A client may go back to prices that it missed, but can't skip ahead.
        let position = after.unwrap_or(self.position).clamp(0, self.position) + 1;
        self.position = self.position.max(position);
        let (store, user) = (self.store.clone(), self.user.clone());
        Box::pin(async move {
            let cents = price(&user, position);
            // Save before answering, so that the next instance knows every position that was sent.
            store.save(user, position).await.map_err(|error| format!("{error:#}"))?;
            Ok(Tick { position, cents })
        })
    }
}

/// A made-up price. A real service would look up `position` in its price feed.
fn price(user: &str, position: i64) -> i64 {
    10_000 + user.bytes().fold(position, |hash, byte| (hash * 31 + i64::from(byte)) % 997)
}
