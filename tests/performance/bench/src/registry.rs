//! Measures the registry with a million names.
//!
//! - `replica`: memory, bytes on the wire and speed of a single replica.
//! - `nests`: the cost of repairing diverged registries, and of hash ring changes.
//! - `cores`: the simulated nests for that. Unlike those of `flock_proto::sim`, they can be handed
//!   a million names at once, and their CPU time is measured.
//! - `fresh`: how long a new nest takes to fetch all names. Uses real processes.
//! - `bulk`: one call that starts many birds, in real processes.
//! - `stranger`: fills the registry of a real nest, by imitating another nest.

mod bulk;
mod cores;
mod fresh;
mod nests;
mod replica;
mod stranger;

use std::time::{Duration, Instant};

use bulk::bulk_known;
use cores::Decision;
use flock_proto::{NestId, RegistryConfig, Time};
use fresh::Fresh;
use nests::Repair;
use serde::Serialize;

use super::{Bench, Misuse, Options, Progress, Report, thousands, yardstick};

pub(super) const BENCH: Bench = Bench {
    name: "registry",
    what: "the registry with many names: memory, bytes on the wire, speed, repair, a new nest, a ring change",
    options: &[("--names", "1000000")],
    run,
};

const NESTS: usize = 100;

/// Number of birds to start with a single bulk call. These birds really run. The million names in
/// the other measurements are only registry records.
const BULK: usize = 10_000;

/// The bench checks its performance targets only with this many names.
const NAMES: u64 = 1_000_000;

#[derive(Serialize)]
struct Figures {
    names: u64,
    heap_per_name: f64,
    wire_per_start: f64,
    join_per_s: u64,
    fresh_s: f64,
    repair_log_bytes: u64,
    repair_digest_bytes: u64,
    ring_change_ms: f64,
    bulk_10k_known_s: f64,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let names: u64 = options.get("--names")?;
    if names == 0 {
        return Err(Misuse("--names 0: nothing to measure".into()).into());
    }
    let begun = Instant::now();
    let step = |what: &str| {
        progress.now(format_args!("{:3.0} s  {what}", begun.elapsed().as_secs_f64()));
    };
    step("creating all names");
    let batches = replica::batches(names, NestId(1), Time::from_micros(1_700_000_000_000_000));
    step("merging them into an empty registry");
    let join_per_s = replica::joined_per_second(&batches, names);
    let heap_per_name = replica::heap_per_name(&batches);
    step("repairing differences from the log");
    let by_log = nests::repair(&batches, RegistryConfig::default().log_len);
    step("repairing differences by digests");
    let by_digest = nests::repair(&batches, 0);
    step("a new nest joins and gets all names");
    let fresh = fresh::fresh(&batches, usize::try_from(names)?)?;
    step("starting birds in bulk on three nests");
    let bulk = bulk_known(BULK)?;
    let changes = nests::ring_changes(&batches, NESTS, step);
    let found = Found {
        wire_per_start: batches.bytes as f64 / names as f64,
        heap_per_name,
        join_per_s,
        by_log,
        by_digest,
        fresh,
        bulk,
        changes,
        yardstick: yardstick::measure(),
    };
    Ok(found.report(names))
}

struct Found {
    heap_per_name: f64,
    wire_per_start: f64,
    join_per_s: f64,
    fresh: Fresh,
    by_log: Repair,
    by_digest: Repair,
    changes: Vec<Decision>,
    bulk: Duration,
    yardstick: Duration,
}

impl Found {
    fn report(mut self, names: u64) -> Report {
        self.changes.sort_by_key(Decision::took);
        let change =
            self.changes.get(self.changes.len() / 2).map_or(Duration::ZERO, Decision::took);
        let worst = self.changes.last().map_or(Duration::ZERO, Decision::took);
        let mut report = Report::new(&Figures {
            names,
            heap_per_name: tenths(self.heap_per_name),
            wire_per_start: tenths(self.wire_per_start),
            join_per_s: self.join_per_s as u64,
            fresh_s: self.fresh.known.as_secs_f64(),
            repair_log_bytes: self.by_log.bytes,
            repair_digest_bytes: self.by_digest.bytes,
            ring_change_ms: millis(change),
            bulk_10k_known_s: self.bulk.as_secs_f64(),
        });
        let mut row = |what: &str, found: String, must: &str, kept: bool| {
            // The targets assume a million names. With any other number, just show the figures.
            if names == NAMES {
                report.promise(what, found, must, kept);
            } else {
                report.row(what, found);
            }
        };
        let (heap, wire) = (self.heap_per_name, self.wire_per_start);
        row("memory per name", format!("{heap:.1} B"), "≤ 130 B", heap <= 130.0);
        row("bytes on the wire per start", format!("{wire:.1} B"), "≤ 80 B", wire <= 80.0);
        let [by_log, by_digest] = [&self.by_log, &self.by_digest].map(|repair| repair.bytes);
        let found = |bytes| format!("{} B", thousands(bytes));
        row("repair of 10 names from the log", found(by_log), "≤ 1,024 B", by_log <= 1024);
        row("repair of 10 names by digests", found(by_digest), "≤ 32,768 B", by_digest <= 32_768);
        for (what, time, most) in [
            (
                "merging all starts, on one core",
                Duration::from_secs_f64(names as f64 / self.join_per_s),
                1.0,
            ),
            ("until a new nest has all names", self.fresh.known, 3.0),
            ("CPU of one of 100 nests for a ring change", change, 0.008),
            ("until 10,000 birds of one call are known", self.bulk, 0.5),
        ] {
            let (found, must, kept) = yardstick::judge(time, self.yardstick, most);
            row(what, found, &must, kept);
        }
        report.row("the yardstick", format!("{:.2?}", self.yardstick));
        report.row("names", thousands(names));
        report.row("until the new nest was up", format!("{:.2} s", self.fresh.up.as_secs_f64()));
        for (whose, spent) in
            [("the new nest", self.fresh.fresh_cpu), ("the other nest", self.fresh.holder_cpu)]
        {
            if let Some(spent) = spent {
                let spent = format!("{:.2} s", spent.as_secs_f64());
                report.row(format!("CPU time of {whose}"), spent);
            }
        }
        for (what, repair) in [("log", self.by_log), ("digests", self.by_digest)] {
            let time = repair.time.as_millis();
            report.row(
                format!("frames to repair by {what}"),
                format!("{}, in {time} ms", repair.frames),
            );
        }
        report.row("slowest ring change", format!("{:.2} ms", millis(worst)));
        report.note(
            "Merging: median of three runs, by CPU time. Ring change: median of five nests that die.",
        );
        report
    }
}

fn millis(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}

fn tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}
