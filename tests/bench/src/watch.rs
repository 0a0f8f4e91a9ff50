//! Measures the cost of monitoring over HTTP: metric scrapes, bird searches, and browsers showing
//! the live page. Two nests run in this process.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use actix::prelude::*;
use anyhow::{Context as _, ensure};
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Bench, Options, Progress, Report, median};

pub(super) const BENCH: Bench = Bench {
    name: "watch",
    what: "the cost of scrapes, searches and three open pages",
    options: &[("--birds", "100000"), ("--rounds", "10")],
    run: |options, progress| System::new().block_on(run(options, progress)),
};

struct Quiet;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Poke;

impl Actor for Quiet {
    type Context = Context<Self>;
}

impl Bird for Quiet {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Handler<Poke> for Quiet {
    type Result = ();

    fn handle(&mut self, _: Poke, _: &mut Context<Self>) {}
}

bird!(Quiet as "quiet" { Poke });

async fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let (birds, rounds): (usize, usize) = (options.get("--birds")?, options.get("--rounds")?);
    let nest = || Flock::builder("watch").species::<Quiet>().http("127.0.0.1:0");
    let host = nest().join().await?;
    let caller = nest().weight(0).seeds(host.address().map(|it| it.to_string())).join().await?;
    host.start_many::<Quiet>((0..birds).map(|n| (format!("user-{n}"), ()))).await.into_result()?;
    let at = host.http_address().context("the nest serves no page")?;
    let scrape = time(at, "/metrics")?;
    let mut search = Duration::ZERO;
    for query in ["", "name=4711", "name=user&state=running"] {
        search = search.max(time(at, &format!("/api/birds?{query}"))?);
    }
    let step = longest_step(&get(at, "/metrics")?).context("the metrics have no steps")?;

    let (calls, mut ratios) = (keep_calling(&caller, birds)?, Vec::new());
    for round in 0..rounds.max(1) {
        progress.now(format_args!("calls, round {} of {rounds}", round + 1));
        ratios.push(rate(at, &calls, 3)? / rate(at, &calls, 0)?);
    }
    ratios.sort_by(f64::total_cmp);
    let ratio = ratios[ratios.len() / 2];

    let (scrape, search) = (scrape.as_secs_f64(), search.as_secs_f64());
    let figures =
        json!({ "scrape_s": scrape, "search_s": search, "step_s": step, "ratios": ratios });
    let (mut report, ms) =
        (Report::new(&figures), |seconds: f64| format!("{:.1} ms", seconds * 1e3));
    report.row("a scrape", ms(scrape));
    report.promise("the slowest kind of search", ms(search), "≤ 200 ms", search <= 0.2);
    report.promise("the core's longest step, at most", ms(step), "≤ 5 ms", step <= 0.005);
    report.promise(
        "calls with three pages ÷ without",
        format!("{ratio:.3}"),
        "≥ 0.95",
        ratio >= 0.95,
    );
    Ok(report)
}

fn request(at: SocketAddr, path: &str) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(at)?;
    stream.write_all(
        format!("GET {path} HTTP/1.1\r\nHost: {at}\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    Ok(stream)
}

fn get(at: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut response = String::new();
    request(at, path)?.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
    Ok(response)
}

fn time(at: SocketAddr, path: &str) -> anyhow::Result<Duration> {
    let times = (0..11).map(|_| {
        let begun = Instant::now();
        get(at, path).map(|_| begun.elapsed())
    });
    Ok(median(times.collect::<Result<Vec<_>, _>>()?.into_iter()))
}

/// Returns an upper bound, in seconds, on the longest duration in the histogram
/// `flock_inspection_seconds`. The bound is that of the highest non-empty bucket.
fn longest_step(metrics: &str) -> Option<f64> {
    let buckets =
        metrics.lines().filter_map(|it| it.strip_prefix("flock_inspection_seconds_bucket{le=\""));
    let mut buckets = buckets.filter_map(|it| it.split_once("\"} "));
    let (_, all) = buckets.clone().next_back()?;
    buckets.find(|(_, count)| *count == all)?.0.parse().ok()
}

/// Keeps 256 calls in flight until the nest shuts down. Returns a live counter of answered calls.
fn keep_calling(caller: &Flock, birds: usize) -> anyhow::Result<Arc<AtomicU64>> {
    let calls = Arc::<AtomicU64>::default();
    for n in 0..256.min(birds) {
        let (bird, calls) = (caller.bird::<Quiet>(&format!("user-{n}"))?, calls.clone());
        caller.arbiters()[0].spawn(async move {
            while bird.send(Poke).await.is_ok() {
                calls.fetch_add(1, Relaxed);
            }
        });
    }
    Ok(calls)
}

/// Measures calls per second for three seconds, while imitating `pages` browsers on the live page.
fn rate(at: SocketAddr, calls: &AtomicU64, pages: usize) -> anyhow::Result<f64> {
    let _streams = (0..pages).map(|_| request(at, "/api/events")).collect::<Result<Vec<_>, _>>()?;
    let (begun, before) = (Instant::now(), calls.load(Relaxed));
    for third in 1..=9 {
        if (third as usize) % 3 < pages {
            ["/api/cluster", "/api/nests", "/api/moves"]
                .iter()
                .try_for_each(|path| get(at, path).map(drop))?;
        }
        std::thread::sleep((Duration::from_secs(third) / 3).saturating_sub(begun.elapsed()));
    }
    Ok((calls.load(Relaxed) - before) as f64 / begun.elapsed().as_secs_f64())
}
