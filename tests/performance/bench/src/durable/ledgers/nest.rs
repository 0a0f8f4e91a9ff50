//! A nest in a child process, with accounts that have a log. Their callers run on a thread that isn't the nest's.

use std::cell::Cell;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Result, anyhow};
use flock_actix::logs::{LogReader, StoredLog};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::durable::child::{Child, PATIENCE, p99_ms};
use crate::durable::database::Database;
use crate::figures::median;

const ROLE: &str = "ledgers-under-test";
const SLEEPY_ROLE: &str = "sleepy-ledgers-under-test";
const AT_ONCE: u64 = 256;

/// The account that gets the other calls.
const BYSTANDER: u64 = u64::MAX;

static CREDITED: AtomicU64 = AtomicU64::new(0);
static DELAYS_MS: Mutex<Vec<u64>> = Mutex::new(Vec::new());

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Timed {
    Wake,
    Append,
    /// Of the last 50 items.
    Read,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    Fill {
        id: u64,
        items: u64,
    },
    /// Gives the median for this account, in milliseconds.
    Time(Timed, u64),
    /// Gives the seconds, and the p99 of other calls meanwhile.
    Erase(u64),
    /// Gives the changes per second.
    Change {
        appends: bool,
        span: Duration,
    },
    /// Gives the p99 of the rows' delays, in milliseconds.
    Delays,
    /// Credits so many accounts, and gives the calls per second.
    CreditWithKeys(u64),
    /// Gives the p99 of a write to another bird, in milliseconds.
    TimeOtherCalls(Duration),
    /// The same, until so many credits have run.
    TimeOtherCallsUntil(u64),
    Leave,
}

#[derive(Serialize, Deserialize)]
struct Line {
    cents: i64,
    text: String,
}

#[derive(Hatch)]
struct Account {
    cents: Stored<i64>,
    #[hatch(log = "ledger")]
    ledger: StoredLog<Line>,
}

#[species("account", id = u64)]
impl Account {
    pub(crate) fn change(&mut self, items: u64) {
        *self.cents.write() += 1;
        for _ in 0..items {
            self.ledger.push(Line { cents: 1, text: "a payment for the order 4711".into() });
        }
    }

    pub(crate) fn cents(&self) -> i64 {
        *self.cents.read()
    }

    #[message(inbox)]
    pub(crate) fn credit(&mut self, cents: i64) {
        *self.cents.write() += cents;
        CREDITED.fetch_add(1, Relaxed);
    }

    #[message(inbox)]
    fn arrive(&mut self, sent: u64) {
        *self.cents.write() += 1;
        DELAYS_MS
            .lock()
            .iter_mut()
            .for_each(|it| it.push(micros_now().saturating_sub(sent) / 1000));
    }
}

pub(super) fn micros_now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

pub(super) type Nest = Child<Order>;

impl Nest {
    pub(super) fn start(database: &Database) -> Result<Self> {
        Self::in_role(ROLE, database)
    }

    /// Its birds fall asleep as soon as they are idle.
    pub(super) fn start_sleepy(database: &Database) -> Result<Self> {
        Self::in_role(SLEEPY_ROLE, database)
    }
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    let describe = |nest: Builder| match word {
        SLEEPY_ROLE => nest.species::<Account>().idle_after::<Account>(Duration::from_millis(10)),
        _ => nest.species::<Account>(),
    };
    [ROLE, SLEEPY_ROLE].contains(&word).then(|| Nest::serve(describe, execute))
}

async fn execute(flock: &Flock, order: Order) -> Result<Value> {
    let account = |id| flock.by_id::<Account>(id);
    let other_call = async || Ok(account(BYSTANDER)?.change(0).deadline(PATIENCE).await?);
    let begun = Instant::now();
    Ok(match order {
        Order::Fill { id, items } => {
            for done in (0..items).step_by(20_000) {
                account(id)?.change(20_000.min(items - done)).deadline(PATIENCE).await?;
            }
            Value::Null
        }
        Order::Time(what, id) => json!(time(flock, what, id).await?),
        Order::Erase(id) => {
            let is_done = Cell::new(false);
            let erase = async {
                let erased = flock.erase(&format!("account-{id}")).deadline(PATIENCE).await;
                is_done.set(true);
                Ok(erased.map(|_| begun.elapsed().as_secs_f64())?)
            };
            json!(tokio::try_join!(erase, p99_ms(|| !is_done.get(), other_call))?)
        }
        Order::Change { appends, span } => {
            let caller = async |id| -> Result<u64> {
                let mut calls = 0;
                while begun.elapsed() < span {
                    account(id)?.change(appends.into()).deadline(PATIENCE).await?;
                    calls += 1;
                }
                Ok(calls)
            };
            let calls: u64 = try_join_all((0..AT_ONCE).map(caller)).await?.iter().sum();
            json!(calls as f64 / begun.elapsed().as_secs_f64())
        }
        Order::Delays => {
            let mut delays = DELAYS_MS.lock().map_err(|_| anyhow!("a method has panicked"))?;
            delays.sort_unstable();
            json!(delays.get(delays.len() * 99 / 100))
        }
        Order::CreditWithKeys(birds) => {
            let caller = async |first| -> Result<()> {
                for id in (first..birds).step_by(AT_ONCE as usize) {
                    account(id)?.credit(1).once(id.to_string()).deadline(PATIENCE).await?;
                }
                Ok(())
            };
            try_join_all((0..AT_ONCE).map(caller)).await?;
            json!(birds as f64 / begun.elapsed().as_secs_f64())
        }
        Order::TimeOtherCalls(span) => json!(p99_ms(|| begun.elapsed() < span, other_call).await?),
        Order::TimeOtherCallsUntil(count) => {
            json!(p99_ms(|| CREDITED.load(Relaxed) < count, other_call).await?)
        }
        Order::Leave => flock.leave().await.map(|_| Value::Null)?,
    })
}

async fn time(flock: &Flock, what: Timed, id: u64) -> Result<f64> {
    let account = flock.by_id::<Account>(id)?;
    let mut times = Vec::new();
    for _ in 0..31 {
        while matches!(what, Timed::Wake) && flock.count().await > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let begun = Instant::now();
        match what {
            Timed::Wake => _ = account.cents().await?,
            Timed::Append => account.change(1).await?,
            Timed::Read => _ = LogReader::<Line>::new(&account, "ledger").newest(50).await?,
        }
        times.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(&times, |it| *it))
}
