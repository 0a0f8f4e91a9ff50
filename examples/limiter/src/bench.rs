//! Measures requests with and without the middleware, and a TCP ping-pong between two processes.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Cluster, Http, NESTS};

/// The measurements alternate in short rounds, so that other load affects all of them alike.
const ROUNDS: usize = 200;
const PER_ROUND: usize = 100;

/// Prints the medians as JSON.
pub(crate) fn run() -> Result<()> {
    let cluster = Cluster::start(&[("LIMIT_REQUESTS", "1000000"), ("LIMIT_DEADLINE_MS", "5000")])?;
    let http = Http::default();
    let get = |nest, path| {
        let answer = http.get(&cluster.url(nest, path)?, Some(("X-Api-Key", "alice")))?.finish()?;
        ensure!(answer.0 == 200, "unexpected answer: {answer:?}");
        Ok(())
    };
    get(NESTS[0], "/closed")?;
    let owner = cluster.owner("alice")?;
    let other = cluster.others(owner)[0];
    let mut echo = TcpStream::connect(cluster.start_echo(owner)?)?;
    echo.set_nodelay(true)?;

    let [mut free, mut local, mut remote, mut ping_pong] = [const { Samples(Vec::new()) }; 4];
    for _ in 0..ROUNDS {
        free.measure(|| get(other, "/free"))?;
        local.measure(|| get(owner, "/closed"))?;
        remote.measure(|| get(other, "/closed"))?;
        ping_pong.measure(|| {
            echo.write_all(&[0; 64])?;
            Ok(echo.read_exact(&mut [0; 64])?)
        })?;
    }
    let figures = serde_json::json!({
        "free_us": free.median_us(),
        "local_us": local.median_us(),
        "remote_us": remote.median_us(),
        "ping_pong_us": ping_pong.median_us(),
    });
    println!("{figures}");
    Ok(())
}

struct Samples(Vec<Duration>);

impl Samples {
    fn measure(&mut self, mut round_trip: impl FnMut() -> Result<()>) -> Result<()> {
        for _ in 0..PER_ROUND {
            let begun = Instant::now();
            round_trip()?;
            self.0.push(begun.elapsed());
        }
        Ok(())
    }

    fn median_us(&mut self) -> f64 {
        self.0.sort_unstable();
        self.0[self.0.len() / 2].as_nanos() as f64 / 1000.0
    }
}
