//! Benches that run the programs of `examples/bank` and `examples/limiter`.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use flock_tests::cargo;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Bench, Options, Progress, Report, thousands};

pub(super) const BANK: Bench = Bench {
    name: "bank",
    what: "transfers during partitions and kills, then an audit to the cent; reads DATABASE_URL",
    options: &[("--transfers", "1000000"), ("--cuts", "2"), ("--kills", "3")],
    run: bank,
};

pub(super) const LIMITER: Bench = Bench {
    name: "limiter",
    what: "the time that a rate limiter adds to an HTTP request, compared with a TCP ping-pong",
    options: &[],
    run: limiter,
};

#[derive(Serialize, Deserialize)]
struct Transfers {
    transfers: u64,
    paid: u64,
    retries: u64,
    fenced: u64,
    seconds: f64,
}

/// Runs the bank example, which itself fails if its audit finds a mismatch.
fn bank(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let sent: u32 = options.get("--transfers")?;
    let args =
        [sent, options.get("--cuts")?, options.get("--kills")?].map(|number| number.to_string());
    let figures: Transfers = run("bank", &args, progress)?;
    let mut report = Report::new(&figures);
    let (audited, sent) = (figures.transfers, u64::from(sent));
    let must = format!("≥ {}", thousands(sent));
    report.promise("transfers audited", thousands(audited), must, audited >= sent);
    report.row("transfers paid", thousands(figures.paid));
    report.row("requests retried", thousands(figures.retries));
    report.row("instances superseded during the cuts", thousands(figures.fenced));
    report.row("time", format!("{:.0} s", figures.seconds));
    Ok(report)
}

#[derive(Serialize, Deserialize)]
struct Medians {
    free_us: f64,
    local_us: f64,
    remote_us: f64,
    tokio_us: f64,
    blocking_us: f64,
}

fn limiter(_: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let p50: Medians = run("limiter", &[], progress)?;
    let mut report = Report::new(&p50);
    report.row("TCP ping-pong with tokio, p50", format!("{:.1} µs", p50.tokio_us));
    report.row("TCP ping-pong with blocking sockets, p50", format!("{:.1} µs", p50.blocking_us));
    report.row("request without the limiter, p50", format!("{:.0} µs", p50.free_us));
    for (nest, limited_us) in [("the same", p50.local_us), ("another", p50.remote_us)] {
        let added = limited_us - p50.free_us;
        let ratio = added / p50.tokio_us;
        let found = format!("{added:.0} µs, {ratio:.2} tokio ping-pongs");
        report.promise(format!("added by a bucket on {nest} nest"), found, "≤ 2", ratio <= 2.0);
        report.row("… in blocking ping-pongs", format!("{:.2}", added / p50.blocking_us));
    }
    Ok(report)
}

/// Builds an example and runs its command `bench`, which prints the figures as a line of JSON.
fn run<T: DeserializeOwned>(
    example: &str,
    args: &[String],
    progress: &Progress,
) -> anyhow::Result<T> {
    progress.now(format_args!("building {example}"));
    // Always build the same set of packages, including `flock-bench`, so that all benches share one
    // build. A different set would enable different features, and cargo would recompile Flock.
    let build = "--release -p flock-bench -p bank -p limiter --bin".split(' ').chain([example]);
    let program = cargo::build(Path::new(env!("CARGO_MANIFEST_DIR")), ".", build)?;

    progress.now(format_args!("running {example}"));
    let mut child = Command::new(program).arg("bench").args(args).stdout(Stdio::piped()).spawn()?;
    let mut figures = None;
    for line in BufReader::new(child.stdout.take().context("no standard output")?).lines() {
        match line? {
            line if line.starts_with('{') => figures = Some(line),
            line => progress.note(line),
        }
    }
    ensure!(child.wait()?.success(), "the example failed");
    Ok(serde_json::from_str(&figures.context("the example printed no figures")?)?)
}
