//! Orders of three steps as DBOS workflows, for `cargo measure jobs`.
//!
//! The first line of the input has the database's URL and the size of the pool. Each further line has the
//! number of orders at a time and the seconds of a round, and is answered with the orders per second and the
//! median time of one in milliseconds.
//!
//! Workflows start directly, without a queue, and no caller polls for a result.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dbos::{Config, DBOS, Error};
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> Result<()> {
    let mut lines = std::io::stdin().lines();
    let (url, max_connections): (String, u32) =
        serde_json::from_str(&lines.next().context("no URL")??)?;
    let app_version = Some("1".into());
    let dbos = DBOS::new(Config { max_connections, app_version, ..Config::new("orders", url) });
    let order = dbos.register_workflow("order", |mut steps: u32| async move {
        for name in ["reserve", "charge", "mail"] {
            steps = dbos::step(name, move || async move { Ok::<u32, Error>(steps + 1) }).await?;
        }
        Ok::<u32, Error>(steps)
    })?;
    dbos.launch().await?;
    println!("ready");
    for line in lines {
        let (at_once, seconds): (usize, f64) = serde_json::from_str(&line?)?;
        let (begun, span, mut callers) =
            (Instant::now(), Duration::from_secs_f64(seconds), JoinSet::new());
        for _ in 0..at_once {
            let order = order.clone();
            callers.spawn(async move {
                let mut times = Vec::new();
                while times.is_empty() || begun.elapsed() < span {
                    let sent = Instant::now();
                    ensure!(order.run(0).await? == 3, "an order has missed a step");
                    times.push(sent.elapsed().as_secs_f64() * 1e3);
                }
                Ok(times)
            });
        }
        let mut times = callers.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.concat();
        let per_second = times.len() as f64 / begun.elapsed().as_secs_f64();
        times.sort_by(f64::total_cmp);
        println!("{}", serde_json::json!((per_second, times[times.len() / 2])));
    }
    Ok(())
}
