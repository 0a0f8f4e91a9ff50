//! The tour's bird: a ticker streams prices to one connected user, and remembers its position in
//! the stream.

use actix::{Actor, Context, Handler, Message, ResponseFuture};
use flock_actix::{Bird, Hatching};
use serde::{Deserialize, Serialize};

use crate::store::{Store, StoreError};

/// Asks for the next price.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Tick, NotStored>")]
pub struct Next;

/// A price, and its position in the user's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tick {
    /// Position in the stream, starting at 1.
    pub position: u64,
    /// The price in cents.
    pub price: u64,
}

/// The error that a ticker returns instead of a price if it couldn't save its position.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NotStored(pub String);

impl std::fmt::Display for NotStored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<StoreError> for NotStored {
    fn from(e: StoreError) -> Self {
        Self(e.to_string())
    }
}

/// The stock symbol that a ticker follows. A ticker gets it as an argument each time it hatches.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Symbol(pub String);

/// Streams the prices of one symbol to one user.
#[derive(Debug)]
pub struct Ticker {
    name: String,
    symbol: Symbol,
    position: u64,
    store: Store,
}

impl Actor for Ticker {
    type Context = Context<Self>;
}

impl Bird for Ticker {
    type Args = Symbol;

    async fn hatch(symbol: Symbol, bird: &Hatching) -> anyhow::Result<Self> {
        // Resume from the stored position. Earlier instances saved each position before they
        // answered, so no progress is lost if the ticker has moved or crashed.
        let store = Store::here()?;
        let position = store.load(bird.name().as_str()).await?;
        Ok(Self { name: bird.name().to_string(), symbol, position, store })
    }
}

impl Handler<Next> for Ticker {
    type Result = ResponseFuture<Result<Tick, NotStored>>;

    /// Answers after the new position is saved. If the ticker crashes between saving and answering,
    /// the user misses one price. No price is sent twice.
    fn handle(&mut self, _: Next, _: &mut Self::Context) -> Self::Result {
        self.position += 1;
        let tick = Tick { position: self.position, price: price(&self.symbol, self.position) };
        let stored = self.store.save(&self.name, self.position);
        Box::pin(async move {
            stored.await?;
            Ok(tick)
        })
    }
}

flock_actix::bird!(Ticker as "ticker" { Next });

/// The name of a user's ticker.
pub fn name(user: usize) -> String {
    format!("user-{user:04}")
}

/// The names of the tickers of users 1 to `users`.
pub fn names(users: usize) -> Vec<String> {
    (1..=users).map(name).collect()
}

/// The symbol that this ticker follows, chosen by its name.
pub fn symbol(name: &str) -> Symbol {
    const SYMBOLS: [&str; 5] = ["ROBN", "WREN", "SWFT", "LARK", "GULL"];
    let pick = name.bytes().map(usize::from).sum::<usize>() % SYMBOLS.len();
    Symbol(SYMBOLS.get(pick).copied().unwrap_or("ROBN").into())
}

/// Computes a made-up price. It depends only on the symbol and position, so a ticker continues the
/// same series after moving to another nest.
fn price(symbol: &Symbol, position: u64) -> u64 {
    let seed = symbol.0.bytes().fold(position, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23)
    });
    10_000 + seed % 1_000
}
