//! The deadline of a nest's calls, which follows the speed of the machine.
//!
//! It should be short, so that clients go on while a nest is away, and give up on commits that
//! then succeed. But with a fixed one, a slow machine would do all the work and answer nothing.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::nest::lock;

pub(crate) const SHORTEST: Duration = Duration::from_secs(2);

/// The test waits for two failures in a row, and its time limit must suffice for that.
const LONGEST: Duration = Duration::from_secs(16);

static CURRENT: Mutex<Duration> = Mutex::new(SHORTEST);

/// Makes a call with the current deadline, and adjusts that by the time which the call has taken.
pub(crate) async fn within<T>(call: impl AsyncFnOnce(Duration) -> T) -> T {
    let deadline = *lock(&CURRENT);
    let begun = Instant::now();
    let outcome = call(deadline).await;
    let mut current = lock(&CURRENT);
    *current = adjusted(*current, begun.elapsed() > deadline / 2);
    outcome
}

/// The deadline comes to rest where about a third of the calls are slow.
fn adjusted(deadline: Duration, was_slow: bool) -> Duration {
    deadline.mul_f64(if was_slow { 1.1 } else { 0.95 }).clamp(SHORTEST, LONGEST)
}
