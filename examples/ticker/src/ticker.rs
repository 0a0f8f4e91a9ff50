//! The bird: one ticker for each user, which knows the user's position in a series of prices.

use actix::prelude::*;
use flock_actix::{Bird, CallError, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::store;

/// Asks for the price after a position, or for a new price. A repeated call with the same position
/// gets the same price, so callers can retry.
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

/// Calls a user's ticker, and starts the ticker if it doesn't exist.
pub(crate) async fn call(flock: &Flock, user: &str, next: Next) -> anyhow::Result<Tick> {
    let answer = match flock.bird::<Ticker>(user)?.send(next).await {
        Err(CallError::NoSuchBird) => {
            flock.start_or_get::<Ticker>(user, ()).await?.0.send(next).await
        }
        answer => answer,
    };
    answer?.map_err(anyhow::Error::msg)
}

pub(crate) struct Ticker {
    user: String,
    /// The position of the newest price.
    position: i64,
}

bird!(Ticker as "ticker" { Next });

impl Actor for Ticker {
    type Context = Context<Self>;
}

impl Bird for Ticker {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let user = bird.name().to_string();
        Ok(Self { position: store::load(user.clone()).await?, user })
    }
}

impl Handler<Next> for Ticker {
    type Result = ResponseFuture<Result<Tick, String>>;

    fn handle(&mut self, Next { after }: Next, _: &mut Context<Self>) -> Self::Result {
        // A client may go back to prices that it missed, but can't skip ahead.
        let position = after.unwrap_or(self.position).clamp(0, self.position) + 1;
        self.position = self.position.max(position);
        let user = self.user.clone();
        Box::pin(async move {
            let cents = price(&user, position);
            // Save before answering, so that the next instance knows every position that was sent.
            store::save(user, position).await.map_err(|error| format!("{error:#}"))?;
            Ok(Tick { position, cents })
        })
    }
}

/// An invented price. A real service would read this position of its price feed.
fn price(user: &str, position: i64) -> i64 {
    10_000 + user.bytes().fold(position, |hash, byte| (hash * 31 + i64::from(byte)) % 997)
}
