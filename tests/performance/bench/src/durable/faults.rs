//! Many rounds of the faults that the tests of `flock-faults` inject once.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use anyhow::Context as _;
use flock_faults::{Plan, Rule, Verdict};

use super::{name_of, stores};
use crate::{Bench, Options, Progress, Report, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "durable-faults",
    what: "whether durable birds lose an answered call while nests and stores fail",
    options: &[("--minutes", "5"), ("--stores", "sqlite,postgres"), ("--seed", "random")],
    run,
};

const ROLE: &str = "faults-nest";

pub(crate) fn play(word: &str) -> Option<anyhow::Result<()>> {
    (word == ROLE).then(flock_faults::nest_program::run)
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let seed = match options.text("--seed") {
        "random" => RandomState::new().hash_one(0) % 1_000_000,
        _ => options.get("--seed")?,
    };
    let at_least = Duration::from_secs(60 * u64::from(options.get::<u32>("--minutes")?));
    progress.note(format_args!("repeat these calls and faults with --seed {seed}"));
    let mut verdicts = Vec::new();
    for store in stores(options)? {
        let (name, program) = (name_of(store), (std::env::current_exe()?, vec![ROLE.into()]));
        let plan = Plan { program, store, seed, at_least };
        let verdict =
            flock_faults::run(&plan, &|step| progress.now(format_args!("{name}: {step}")));
        verdicts.push((name, verdict.context(name)?));
    }
    let rows = verdicts.iter().flat_map(|(store, verdict)| rows(store, verdict));
    let rows: Vec<_> = [("seed".to_owned(), seed, false)].into_iter().chain(rows).collect();
    let figures: BTreeMap<_, _> = rows.iter().map(|(what, count, _)| (what, count)).collect();
    let mut report = Report::new(&figures);
    for (what, count, must_be_zero) in rows {
        if must_be_zero {
            report.promise(what, thousands(count), "0", count == 0);
        } else {
            report.row(what, thousands(count));
        }
    }
    for (store, verdict) in verdicts.iter().filter(|(_, verdict)| !verdict.is_proven()) {
        let cases = verdict.findings.broken.values().flat_map(|cases| cases.iter().take(3));
        cases
            .chain(&verdict.coverage.gaps)
            .for_each(|case| report.note(format!("{store}: {case}")));
    }
    Ok(report)
}

/// Each count of a verdict, and whether it must be zero.
fn rows(store: &str, Verdict { findings, coverage }: &Verdict) -> Vec<(String, u64, bool)> {
    let mut rows = Vec::new();
    let mut add =
        |what: &str, count, is_bad| rows.push((format!("{store}: {what}"), count, is_bad));
    coverage.counts.iter().for_each(|(what, count)| add(what, *count, false));
    add("stale reads while a nest was cut off", findings.excused, false);
    for rule in Rule::ALL {
        add(&rule.to_string(), findings.broken.get(&rule).map_or(0, Vec::len) as u64, true);
    }
    add("things that happened too rarely", coverage.gaps.len() as u64, true);
    rows
}
