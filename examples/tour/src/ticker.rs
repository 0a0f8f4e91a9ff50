//! The tour's durable bird: a ticker streams prices to one connected user, and remembers its
//! position in the stream.

use actix::{Actor, Context, Handler, Message};
use flock_actix::Stored;
use flock_actix::birds::{Bird, Hatching};
use serde::{Deserialize, Serialize};

use crate::old_files::OldFiles;

/// Asks for the next price.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Tick, String>")]
pub struct Next;

/// A price, and its position in the user's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tick {
    /// Position in the stream, starting at 1.
    pub position: u64,
    /// The price in cents.
    pub price: u64,
}

/// The stock symbol that a ticker follows. A ticker gets it as an argument each time it hatches.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Symbol(pub String);

/// Streams the prices of one symbol to one user.
#[derive(Debug)]
pub struct Ticker {
    symbol: Symbol,
    position: Stored<u64>,
}

impl Actor for Ticker {
    type Context = Context<Self>;
}

impl Bird for Ticker {
    type Args = Symbol;

    async fn hatch(symbol: Symbol, bird: &Hatching) -> anyhow::Result<Self> {
        let mut position: Stored<u64> = bird.state()?;
        // An earlier version of `nest` may have stored this position in a file of its own.
        let old = bird.data::<OldFiles>()?.position(bird.name().as_str());
        if old > *position.read() {
            *position.write() = old;
        }
        Ok(Self { symbol, position })
    }
}

impl Handler<Next> for Ticker {
    type Result = Result<Tick, String>;

    /// Flock holds the answer until the new position is committed. If the nest dies in between, the
    /// user misses one price. No price is sent twice.
    fn handle(&mut self, _: Next, _: &mut Self::Context) -> Self::Result {
        let mut position = self.position.write();
        *position = position.checked_add(1).ok_or("the stream of prices has ended")?;
        Ok(Tick { position: *position, price: price(&self.symbol, *position) })
    }
}

flock_actix::bird!(Ticker as "ticker", durable { Next });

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
