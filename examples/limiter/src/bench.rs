//! Measures request latency with and without the middleware. For comparison, also measures TCP
//! round trips between two processes.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Cluster, Http, NESTS};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The measurements alternate in short rounds, so that background load affects them equally.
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
    let tokio_echo = cluster.start_tokio_echo(owner)?;
    let runtime = actix_web::rt::Runtime::new()?;
    let mut tokio_echo = runtime.block_on(tokio::net::TcpStream::connect(tokio_echo))?;
    tokio_echo.set_nodelay(true)?;

    let [mut free, mut local, mut remote, mut blocking, mut tokio] =
        [const { Samples(Vec::new()) }; 5];
    for _ in 0..ROUNDS {
        free.measure(|| get(other, "/free"))?;
        local.measure(|| get(owner, "/closed"))?;
        remote.measure(|| get(other, "/closed"))?;
        runtime.block_on(tokio.measure_ping_pongs(&mut tokio_echo))?;
        blocking.measure(|| {
            echo.write_all(&[0; 64])?;
            Ok(echo.read_exact(&mut [0; 64])?)
        })?;
    }
    let figures = serde_json::json!({
        "free_us": free.median_us(),
        "local_us": local.median_us(),
        "remote_us": remote.median_us(),
        "tokio_us": tokio.median_us(),
        "blocking_us": blocking.median_us(),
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

    async fn measure_ping_pongs(&mut self, echo: &mut tokio::net::TcpStream) -> Result<()> {
        // The buffer must be larger than a message. If a read filled the buffer, tokio would expect
        // more data and make an extra system call.
        let mut buffer = [0; 1024];
        for _ in 0..PER_ROUND {
            let begun = Instant::now();
            echo.write_all(&[0; 64]).await?;
            ensure!(echo.read(&mut buffer).await? == 64, "the echo is incomplete");
            self.0.push(begun.elapsed());
        }
        Ok(())
    }

    fn median_us(&mut self) -> f64 {
        self.0.sort_unstable();
        self.0[self.0.len() / 2].as_nanos() as f64 / 1000.0
    }
}
