//! Runs the demonstrations of the examples `ticker`, `bank` and `limiter`. A service of your own
//! doesn't need this crate.
//!
//! - `cluster`: three servers, which a demonstration kills, restarts and partitions.
//! - `server`: one of these servers.
//! - `process`: a child process, also for the tests and the benches.
//! - `control`: executes the demonstration's commands inside a child process.
//! - `cores`: keeps busy tests from starving each other.
//! - `http`: an HTTP client.
//! - `ports`: keeps ports from other tests.
//! - `postgres`: a temporary database server, also for the tests of the stores.
//! - `readme`: compares the output of a demonstration with its README.
//! - `temp_dir`: a directory for a database.

mod cluster;
mod control;
mod cores;
mod http;
mod ports;
mod postgres;
mod process;
mod readme;
mod server;
mod temp_dir;

use std::time::{Duration, Instant};

pub use cluster::{Cluster, NESTS};
pub use control::attach;
pub use cores::Core;
pub use http::{Answer, Http};
pub use ports::{reserve_address, retire_address};
pub use postgres::{Pooler, Postgres};
pub use process::{Pending, Process};
pub use readme::{assert_output, assert_output_of};
pub use temp_dir::TempDir;

/// Time limit for every wait. No step takes this long, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Repeats `attempt` until it succeeds. After a minute, returns the last error.
pub fn retry<T>(mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let deadline = Instant::now() + PATIENCE;
    let mut pause = Duration::from_millis(1);
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(pause),
            result => return result,
        }
        pause = (2 * pause).min(Duration::from_millis(100));
    }
}

/// Waits until `count` has reached `goal`, however slowly. Fails if it doesn't grow for a minute.
pub fn reach(goal: usize, mut count: impl FnMut() -> anyhow::Result<usize>) -> anyhow::Result<()> {
    let mut most = 0;
    let mut has_grown = Instant::now();
    loop {
        match count() {
            Ok(now) if now >= goal => return Ok(()),
            Ok(now) if now > most => (most, has_grown) = (now, Instant::now()),
            now if has_grown.elapsed() >= PATIENCE => anyhow::bail!("stuck at {} of {goal}", now?),
            _ => {}
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}
