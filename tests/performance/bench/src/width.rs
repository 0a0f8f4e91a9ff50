//! Times each plain feature through each interface, small and large, beside a baseline.
//!
//! *Far* is another process, and *near* is a worker thread of the caller's own nest.
//!
//! - `rows`: what is measured, and against which baseline.
//! - `work`: runs one row once.
//! - `ways`: the interfaces through which messages are sent.
//! - `lives`: starts, stops and moves.
//! - `messages`: the messages and their payloads.
//! - `birds`: the actors.
//! - `nests`: the nests and their processes.

mod birds;
mod lives;
mod messages;
pub(super) mod nests;
mod rows;
mod ways;
mod work;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::runtime::Handle;

use super::figures::{Figures, median};
use super::{Bench, Misuse, Options, Progress, Report};
use nests::Stage;
use rows::Row;
use work::Outcome;

pub(super) const BENCH: Bench = Bench {
    name: "width",
    what: "each plain feature through each interface, with small and large messages",
    options: &[("--only", "all"), ("--rounds", "3"), ("--span", "0.13")],
    run,
};

/// The outcome of each round, by the row's name.
type Outcomes<'a> = BTreeMap<&'a str, Vec<Outcome>>;

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let tokio = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    actix::System::new().block_on(measure(options, tokio.handle(), progress))
}

async fn measure(options: &Options, tokio: &Handle, progress: &Progress) -> anyhow::Result<Report> {
    let rounds = options.get::<usize>("--rounds")?.max(1);
    let span = options.seconds("--span")?;
    let stage = Stage::start().await?;
    let all = rows::all(&stage, tokio).await?;
    let rows = chosen(&all, options.text("--only"))?;

    let mut outcomes = Outcomes::new();
    // Birds that stay would slow down the other rows, so their rows come last.
    let (last, first): (Vec<&Row>, _) = rows.iter().partition(|row| row.work.keeps_birds());
    for rows in [first, last] {
        for round in 1..=rounds {
            for row in &rows {
                progress.now(format_args!("round {round} of {rounds}, {}", row.name));
                outcomes.entry(&row.name).or_default().push(once(row, &stage, span).await?);
            }
        }
    }
    let mut report = figures(&rows, &outcomes).into_report();
    report.note(format!("{} rows, with medians of {rounds} rounds.", rows.len()));
    Ok(report)
}

/// The rows whose names contain one of the texts, and their baselines. In a text, `^` and `$` match
/// the ends of a name.
fn chosen<'a>(all: &'a [Row], texts: &str) -> Result<Vec<&'a Row>, Misuse> {
    let matches = |row: &Row, text: &str| text == "all" || format!("^{}$", row.name).contains(text);
    if let Some(text) = texts.split(',').find(|text| !all.iter().any(|row| matches(row, text))) {
        return Err(Misuse(format!("--only {text}: no row has this in its name")));
    }
    let named: Vec<_> =
        all.iter().filter(|row| texts.split(',').any(|text| matches(row, text))).collect();
    let is_needed =
        |row: &&Row| named.iter().any(|it| it.name == row.name || it.baseline == row.name);
    Ok(all.iter().filter(is_needed).collect())
}

/// Warms a row up, and measures it. Losses during the warm-up count, too.
async fn once(row: &Row, stage: &Stage, span: Duration) -> anyhow::Result<Outcome> {
    let run = async |span| {
        let outcome = row.work.run(&row.callers, stage, span).await;
        outcome.map_err(|e| e.context(row.name.clone()))
    };
    let lost = if row.work.has_fixed_size() { 0 } else { run(span / 8).await?.lost };
    let outcome = run(span).await?;
    Ok(Outcome { lost: lost + outcome.lost, ..outcome })
}

fn figures(rows: &[&Row], outcomes: &Outcomes<'_>) -> Figures {
    let mut figures = Figures::default();
    let mut all_lost = 0;
    for row in rows {
        let Some(rounds) = outcomes.get(row.name.as_str()) else { continue };
        figures.heading = format!("{}: ", row.name);
        let rate = median(rounds, Outcome::rate);
        figures.show("per second", rate);
        if rounds.iter().all(|round| round.cpu.is_some()) {
            figures.show("CPU µs each", median(rounds, Outcome::cpu_us));
        }
        if let Some(baseline) = outcomes.get(row.baseline.as_str()) {
            figures.show(&format!("÷ {}", row.baseline), rate / median(baseline, Outcome::rate));
        }
        let lost: u64 = rounds.iter().map(|round| round.lost).sum();
        if lost > 0 {
            figures.at_most("failed or lost", lost as f64, 0.0);
        }
        all_lost += lost;
    }
    figures.heading.clear();
    figures.at_most("failed or lost in all rows", all_lost as f64, 0.0);
    figures
}
