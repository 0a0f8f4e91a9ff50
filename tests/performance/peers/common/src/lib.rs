//! Code shared by the programs that benchmark other libraries for `bench peers`. Each program runs
//! as two processes: a caller and a callee. The processes receive commands as lines on their
//! standard input.
//!
//! | arguments | first line printed | then |
//! |---|---|---|
//! | `callee` | its address | serves calls until its standard input closes |
//! | `caller ADDRESS` | `ready`, once a call was answered | reads each [`Order`] as a JSON line, sends the messages, prints a [`Found`] |
//!
//! - `round`: the measurement.
//! - `caller`: sends calls or casts.
//! - `usage`: the CPU time of a process.

mod caller;
mod round;
mod usage;

use std::future::Future;
use std::io::{BufRead as _, Write as _};
use std::net::SocketAddr;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

pub use caller::Caller;
pub use round::WARM;

/// The bench's request for one round.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Order {
    /// Whether the messages are casts, which get no answers, or calls.
    pub casts: bool,
    /// The most messages that are on their way at a time.
    pub in_flight: usize,
    /// Size of each message's payload in bytes.
    pub bytes: usize,
    /// Duration of the measurement, after a warm-up of [`WARM`].
    pub seconds: f64,
    /// The callee's process id, used to measure its CPU time.
    pub callee: u32,
}

/// The results of a round.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Found {
    /// Answered calls, or casts that have arrived, per second.
    pub rate: f64,
    /// Latency percentiles in microseconds, computed from raw samples rather than a histogram.
    pub p50_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    /// CPU time of each process per message, in microseconds.
    pub caller_cpu_us: f64,
    pub callee_cpu_us: f64,
    /// Calls that failed, got a wrong answer, or got none; or casts that were lost.
    pub failed: u64,
}

/// The role of this process.
#[derive(Debug)]
pub enum Role {
    Callee,
    /// Calls the process at this address.
    Caller(String),
}

/// Parses the command line.
pub fn role() -> anyhow::Result<Role> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["callee"] => Ok(Role::Callee),
        ["caller", address] => Ok(Role::Caller((*address).to_owned())),
        _ => bail!("usage: callee | caller ADDRESS"),
    }
}

/// A way to reach the actor in the other process.
pub trait Way: Sync {
    /// Calls the other process, which echoes the number and the data.
    fn call(
        &self,
        n: u64,
        data: Vec<u8>,
    ) -> impl Future<Output = anyhow::Result<(u64, Vec<u8>)>> + Send;

    /// Sends a message that gets no answer.
    fn cast(&self, n: u64, data: Vec<u8>) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Asks the actor how many casts it has handled since its start.
    fn arrived(&self) -> impl Future<Output = anyhow::Result<u64>> + Send;
}

/// Prints the callee's `address`. Also spawns a thread that exits this process when standard input
/// closes, which happens when the bench ends.
pub fn serving(address: &str) -> anyhow::Result<()> {
    say(address)?;
    std::thread::spawn(|| {
        for _ in std::io::stdin().lock().lines().map_while(Result::ok) {}
        std::process::exit(0);
    });
    Ok(())
}

/// Executes the bench's requests until standard input closes. `spawn` must run each [`Caller`] in
/// a task or actor of its own.
pub async fn calling(way: &impl Way, spawn: impl Fn(Caller)) -> anyhow::Result<()> {
    let answer = way.call(1, vec![7; 64]).await.context("the first call failed")?;
    ensure!(answer == (1, vec![7; 64]), "the first call got a wrong answer");
    say("ready")?;
    let (order, mut orders) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if order.send(line).is_err() {
                return;
            }
        }
    });
    while let Some(line) = orders.recv().await {
        let order = serde_json::from_str(&line)
            .with_context(|| format!("cannot parse the request: {line}"))?;
        let found = round::run(way, &order, &spawn).await?;
        say(&serde_json::to_string(&found)?)?;
    }
    Ok(())
}

/// Like [`calling`], with a tokio task for each caller.
pub async fn calling_from_tasks(way: impl Way + Clone + Send + 'static) -> anyhow::Result<()> {
    calling(&way, |caller| {
        let way = way.clone();
        tokio::spawn(async move { caller.run(&way).await });
    })
    .await
}

/// Creates a tokio runtime. The environment variable `PEER_THREADS` sets the number of threads. The
/// default is one thread, with which every library is faster in most scenes.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let threads = std::env::var("PEER_THREADS").ok().and_then(|threads| threads.parse().ok());
    match threads {
        Some(threads) => {
            tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()
        }
        None => tokio::runtime::Builder::new_current_thread().enable_all().build(),
    }
}

/// An address whose port is free, for libraries that can't choose a port themselves.
pub fn free_address() -> anyhow::Result<SocketAddr> {
    Ok(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

fn say(line: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
