//! What feeds cost. Each figure is measured beside its baseline, on three nests in three processes.
//!
//! - `parts`: the measurements.
//! - `cluster`: starts the processes, and gives them orders.
//! - `nest`: one process. It runs the `birds`, their `followers`, and the baseline `fan_out`.

mod birds;
mod cluster;
mod fan_out;
mod followers;
pub(super) mod nest;
mod parts;

use std::num::NonZero;
use std::time::Duration;

use super::figures::Figures;
use super::{Bench, Misuse, Options, Progress, Report};

pub(super) const BENCH: Bench = Bench {
    name: "feeds",
    what: "feeds and presence, compared with a plain TCP fan-out and with calls",
    options: &[
        ("--only", "deliveries,latency,memory,kill,presence"),
        ("--rounds", "5"),
        ("--seconds", "0.5"),
        ("--followers", "100000"),
        ("--birds", "1000"),
        ("--present", "10000"),
    ],
    run,
};

type Part = fn(&Run, &mut Figures) -> anyhow::Result<()>;

const PARTS: [(&str, Part); 5] = [
    ("deliveries", parts::deliveries),
    ("latency", parts::latency),
    ("memory", parts::memory),
    ("kill", parts::kill),
    ("presence", parts::presence),
];

/// The settings of a run.
struct Run {
    rounds: usize,
    /// How long each side of a comparison runs in a round.
    span: Duration,
    followers: u64,
    birds: u64,
    present: u64,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let only: Vec<_> = options.text("--only").split(',').collect();
    if let Some(unknown) = only.iter().find(|name| !PARTS.iter().any(|part| part.0 == **name)) {
        return Err(Misuse(format!("--only: unknown part: {unknown}")).into());
    }
    let at_least = |name: &str, least: u64| match options.get(name)? {
        number if number >= least => Ok(number),
        _ => Err(Misuse(format!("{name} must be at least {least}"))),
    };
    let run = Run {
        rounds: options.get::<NonZero<usize>>("--rounds")?.get(),
        span: options.seconds("--seconds")?,
        followers: at_least("--followers", 3)?,
        birds: at_least("--birds", 1)?,
        present: at_least("--present", 30)?,
    };
    let mut figures = Figures::default();
    for (name, part) in PARTS.into_iter().filter(|(name, _)| only.contains(name)) {
        progress.now(format_args!("{name}"));
        figures.heading = format!("{name}: ");
        part(&run, &mut figures)?;
    }
    Ok(figures.into_report())
}
