//! Measures on-demand birds, which start on their first call. Each flock has three processes. Each
//! round times an operation and its baseline, and computes their ratio. The limits apply to the
//! median ratio over all rounds.
//!
//! - `birds`: the on-demand species.
//! - `load`: the timed workloads, which start or call birds.
//! - `nest`: the child processes.
//! - `reminders`: a separate bench that measures reminders, using the same nests.

mod birds;
mod load;
pub(super) mod nest;
pub(super) mod reminders;

use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use harness::Process;
use serde::Serialize;

use super::calls::meter::{median, round};
use super::{Bench, Options, Progress, Report};
use load::Operation::{CallOnDemand, CallPlain, StartPlain};
use load::{Load, Outcome};
use nest::{Command, NESTS, PATIENCE, Settings, ask, start_flock, time};

pub(super) const BENCH: Bench = Bench {
    name: "demand",
    what: "first calls compared with starts, and what idle times and labels cost a call",
    options: &[("--rounds", "31")],
    run,
};

const RACING_CALLS: u32 = 1000;
const IN_FLIGHT: u32 = 256;
const AWAKE_BIRDS: u32 = 1024;
const CALLS_PER_ROUND: u32 = 50_000;

/// The first call to an on-demand bird may take this many times as long as starting a bird
/// explicitly.
const FIRST_CALL: f64 = 2.0;
/// The limit for calls that should be as fast as their baseline. They may take 10% longer, to allow
/// for noise.
const AS_FAST: f64 = 1.1;

#[derive(Serialize)]
struct Figures {
    races: Races,
    first_call: Comparison,
    first_calls_at_once: Comparison,
    awake: Comparison,
    labels: Comparison,
}

/// The results of the race test: in each round, all nests call the same unstarted bird at once.
#[derive(Default, Serialize)]
struct Races {
    names: u32,
    hatches: u32,
    failed: u32,
}

/// Elapsed time per operation.
#[derive(Serialize)]
struct Comparison {
    us: f64,
    reference_us: f64,
    ratio: f64,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let rounds = options.get::<NonZeroU32>("--rounds")?.get();
    let settings =
        |labelled| Settings { idle_after: Duration::from_secs(3600), labelled, logs: None };
    let (mut uniform, mut labelled) =
        (start_flock(&settings(false))?, start_flock(&settings(true))?);

    progress.now("concurrent first calls");
    let races = race(&mut uniform, rounds, progress)?;

    progress.now("calls to birds that are awake");
    let (uniform, labelled) = (&mut uniform[0], &mut labelled[0]);
    let once = |operation, prefix| Load::new(operation, prefix, AWAKE_BIRDS, IN_FLIGHT);
    let calls = |operation, prefix| Load { count: CALLS_PER_ROUND, ..once(operation, prefix) };
    time(uniform, once(CallOnDemand, "awake"))?;
    time(uniform, once(StartPlain, "plain"))?;
    time(labelled, once(StartPlain, "plain"))?;
    let awake = compare(rounds, CALLS_PER_ROUND, |_, is_reference| {
        let load =
            if is_reference { calls(CallPlain, "plain") } else { calls(CallOnDemand, "awake") };
        time(uniform, load)
    })?;
    let labels = compare(rounds, CALLS_PER_ROUND, |_, is_reference| {
        time(if is_reference { uniform } else { labelled }, calls(CallPlain, "plain"))
    })?;

    progress.now("first calls and starts");
    let mut first_calls = |count, in_flight| {
        compare(rounds, count, |round, is_reference| {
            let (operation, kind) =
                if is_reference { (StartPlain, "start") } else { (CallOnDemand, "first") };
            let prefix = format!("{kind}-{in_flight}-{round}");
            time(uniform, Load::new(operation, &prefix, count, in_flight))
        })
    };
    let (first_call, first_calls_at_once) = (first_calls(200, 1)?, first_calls(2000, IN_FLIGHT)?);
    Ok(report(&Figures { races, first_call, first_calls_at_once, awake, labels }))
}

/// Makes all nests call the same unstarted bird at once, and counts the hatches. This must be the
/// first measurement, because the count includes every hatch since the nests started.
fn race(nests: &mut [Process], names: u32, progress: &Progress) -> anyhow::Result<Races> {
    let mut races = Races { names, ..Races::default() };
    for name in 0..names {
        let not_before = SystemTime::now() + Duration::from_millis(50);
        for (nest, index) in nests.iter_mut().zip(0..) {
            let count = (RACING_CALLS + index) / NESTS as u32;
            let load = Load::new(CallOnDemand, &format!("race-{name}"), 1, count);
            nest.tell(&Command::Run(Load { count, not_before, ..load }))?;
        }
        for nest in &mut *nests {
            let outcome: Outcome = nest.next_json(PATIENCE)?;
            races.failed += outcome.failed;
            if let Some(error) = outcome.last_error {
                progress.note(error);
            }
        }
    }
    for nest in nests {
        races.hatches += ask::<u32>(nest, &Command::CountHatches)?;
    }
    Ok(races)
}

/// Compares an operation with its baseline, alternating which runs first. The callback
/// `seconds(round, is_reference)` runs one of them `count` times and returns the elapsed time.
fn compare(
    rounds: u32,
    count: u32,
    mut seconds: impl FnMut(u32, bool) -> anyhow::Result<f64>,
) -> anyhow::Result<Comparison> {
    let mut pairs = Vec::new();
    for round in 0..rounds {
        let (mut us, reference_first) = ([0.0; 2], round.is_multiple_of(2));
        for is_reference in [reference_first, !reference_first] {
            us[usize::from(is_reference)] = seconds(round, is_reference)? * 1e6 / f64::from(count);
        }
        pairs.push(us);
    }
    let over = |figure: fn(&[f64; 2]) -> f64| round(median(pairs.iter().map(figure)));
    Ok(Comparison {
        us: over(|us| us[0]),
        reference_us: over(|us| us[1]),
        ratio: over(|us| us[0] / us[1]),
    })
}

fn report(figures: &Figures) -> Report {
    let mut report = Report::new(figures);
    let Races { names, hatches, failed } = figures.races;
    let what = format!("hatches for {names} names, {RACING_CALLS} concurrent first calls each");
    report.promise(what, hatches.to_string(), names.to_string(), hatches == names);
    report.promise("… failed calls", failed.to_string(), "0", failed == 0);
    for (what, Comparison { us, reference_us, ratio }, most) in [
        ("first call ÷ start, 1 in flight", &figures.first_call, FIRST_CALL),
        ("first call ÷ start, 256 in flight", &figures.first_calls_at_once, FIRST_CALL),
        ("call to an awake bird on demand ÷ to a plain bird", &figures.awake, AS_FAST),
        ("call with different labels ÷ in a uniform flock", &figures.labels, AS_FAST),
    ] {
        let found = format!("{us:.2} µs, {reference_us:.2} µs: {ratio:.2} ×");
        report.promise(what, found, format!("≤ {most} ×"), *ratio <= most);
    }
    report
}
