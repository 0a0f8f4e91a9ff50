//! Starts or calls many birds concurrently.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::calls::CallError;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::ticker::{Next, Ticker, symbol};

/// Maximum number of concurrent requests. The limit doesn't apply to [`Action::CallUntil`], which
/// calls all birds at once.
pub const IN_FLIGHT: usize = 64;

/// The pause before a call is repeated whose change the store has refused.
const REPEAT_AFTER: Duration = Duration::from_millis(20);

/// What to do with each bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Start the bird, unless it exists. Tickers are durable, so an earlier run may have started it.
    Start,
    /// Ask the bird for its next price. The call is repeated only if it had no effect.
    Call,
    /// Ask the bird for its next price, and retry until it answers or this much time has passed.
    /// All birds are called concurrently.
    CallUntil(Duration),
}

/// The result of one bird's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The bird's name.
    pub name: String,
    /// The stream position that the bird returned, or the error. A successful start returns
    /// position 0.
    pub position: Result<u64, String>,
}

/// Starts or calls each of these birds (`action` says which). The outcomes are in no particular
/// order.
pub async fn each(flock: &Flock, names: Vec<String>, action: Action) -> Vec<Outcome> {
    let width = match action {
        // Don't limit concurrency: slow calls to a dead nest would hold up all other calls.
        Action::CallUntil(_) => names.len().max(1),
        Action::Start | Action::Call => IN_FLIGHT,
    };
    let begun = Instant::now();
    let places = Arc::new(Semaphore::new(width));
    let mut tasks = JoinSet::new();
    for name in names {
        let (flock, places) = (flock.clone(), Arc::clone(&places));
        tasks.spawn(async move {
            // An error would mean that the semaphore is closed, which never happens.
            let _place = places.acquire().await;
            let position = one(&flock, &name, action, begun).await;
            Outcome { name, position }
        });
    }
    let mut outcomes = Vec::new();
    while let Some(done) = tasks.join_next().await {
        // If a task panicked, it has no outcome, and its call counts as unanswered.
        outcomes.extend(done.ok());
    }
    outcomes
}

/// Makes about 200 calls a second, favouring the birds near the start of `names`.
pub async fn forever(flock: Flock, names: Vec<String>) {
    let mut turn = 0.0_f64;
    loop {
        // A low-discrepancy sequence: repeatedly adding the golden ratio (modulo 1) covers the
        // range 0..1 evenly.
        turn = (turn + 0.618_034).fract();
        if let Some(name) = names.get((turn.powi(4) * names.len() as f64) as usize) {
            let (flock, name) = (flock.clone(), name.clone());
            tokio::spawn(async move { call(&flock, &name, Duration::from_secs(1)).await });
        }
        tokio::time::sleep(Duration::from_millis(4)).await;
    }
}

async fn one(flock: &Flock, name: &str, action: Action, begun: Instant) -> Result<u64, String> {
    match action {
        Action::Start => {
            let started = flock.start_or_get::<Ticker>(name, symbol(name)).await;
            started.map(|_| 0).map_err(|e| e.to_string())
        }
        Action::Call => call(flock, name, Duration::from_secs(5)).await,
        Action::CallUntil(span) => call_until(flock, name, begun + span).await,
    }
}

async fn call(flock: &Flock, name: &str, deadline: Duration) -> Result<u64, String> {
    let ticker = flock.bird::<Ticker>(name).map_err(|e| e.to_string())?;
    let end = Instant::now() + deadline;
    loop {
        match ticker.send(Next).deadline(end.saturating_duration_since(Instant::now())).await {
            // Another instance of the ticker has written its row, during a partition. Nothing of
            // this call was stored, so it is safe to repeat.
            Err(CallError::NotStored { .. }) if Instant::now() + REPEAT_AFTER < end => {
                tokio::time::sleep(REPEAT_AFTER).await;
            }
            answer => return answer.map_err(|e| e.to_string())?.map(|tick| tick.position),
        }
    }
}

async fn call_until(flock: &Flock, name: &str, end: Instant) -> Result<u64, String> {
    // Limit each attempt to one second, because a nest that was just killed never answers.
    let longest = Duration::from_secs(1);
    let mut pause = Duration::from_millis(5);
    loop {
        let left = end.saturating_duration_since(Instant::now());
        let failure = match call(flock, name, longest.min(left)).await {
            Ok(position) => return Ok(position),
            Err(failure) => failure,
        };
        if Instant::now() + pause >= end {
            return Err(failure);
        }
        // Exponential backoff, so that a thousand failing calls don't keep the CPU busy.
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(Duration::from_millis(80));
    }
}
