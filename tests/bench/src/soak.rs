//! Three nests call each other's birds for several minutes, at half of their maximum rate. Checks
//! that memory doesn't grow and no call fails.
//!
//! - `nest`: one of the three processes.
//! - `histogram`: counts latencies in a fixed amount of memory.

mod histogram;
mod nest;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::Serialize;

use super::calls::meter::{Machine, cpu_of, round, status_kb};
use super::talk::Talk;
use super::{Bench, Options, Progress, Report, thousands};
use histogram::Histogram;
use nest::{Called, Calls, Order};

pub(super) const BENCH: Bench = Bench {
    name: "soak",
    what: "three nests call each other's birds for minutes, at half of their maximum rate: memory, errors, latencies",
    options: &[("--minutes", "10"), ("--birds", "3000"), ("--top", "8")],
    run,
};

/// With this first argument, the program runs as one of the nests.
const AS_NEST: &str = "soaking-nest-under-test";

const NESTS: usize = 3;

/// Maximum number of concurrent calls of each nest.
const IN_FLIGHT: usize = 85;

/// The intended rate of calls, as a share of the maximum rate.
const PART: f64 = 0.5;

/// Pause between two measurements of the memory.
const LOOK: Duration = Duration::from_secs(3);

/// Time-out for a nest to answer a command. A command that makes calls gets this much time on top
/// of its planned duration.
const PATIENCE: Duration = Duration::from_secs(90);

/// Memory may grow by at most this percentage during the second half of the run.
const GROWTH: f64 = 1.0;

/// Promised minimum rate of calls, as a share of the intended rate.
const KEPT_UP: f64 = 0.95;

#[derive(Clone, Debug, Default, Serialize)]
struct Figures {
    minutes: f64,
    birds: usize,
    /// Calls per second of all nests together: the maximum rate, the intended rate, and the actual
    /// rate.
    top: f64,
    wanted: f64,
    per_second: f64,
    calls: u64,
    errors: BTreeMap<String, u64>,
    /// How often a nest declared another nest dead.
    downs: u64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    rss: Rss,
    /// The share of the machine's CPU time that other processes used.
    others: f64,
}

/// Memory of all processes together.
#[derive(Clone, Debug, Default, Serialize)]
struct Rss {
    half_mb: f64,
    end_mb: f64,
    /// Memory growth in the second half of the run, in percent. Estimated by linear regression.
    growth_percent: f64,
    /// Growth of the process whose memory grew most, in percent.
    worst_percent: f64,
    /// Each measurement: seconds since the start, and megabytes of each process.
    seen: Vec<(f64, [f64; NESTS])>,
}

/// Runs this program as one of the nests if its first argument (`word`) equals [`AS_NEST`]. Returns
/// `None` otherwise.
pub(super) fn play(word: &str) -> Option<anyhow::Result<()>> {
    (word == AS_NEST).then(nest::serve)
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let minutes: f64 = options.get("--minutes")?;
    let (birds, top): (usize, f64) = (options.get("--birds")?, options.get("--top")?);
    let span = Duration::try_from_secs_f64(minutes * 60.0)?;
    ensure!(span >= 4 * LOOK, "--minutes is too small to measure memory growth");
    progress.now("starting the nests");
    let mut nests = nests(birds)?;

    progress.now("measuring the maximum rate");
    let calls = Calls { birds, in_flight: IN_FLIGHT, seconds: top, per_second: None };
    order(&mut nests, calls)?;
    let found = nests.iter_mut().map(|nest| nest.next_json(calls_take(top)));
    let top = rate(&found.collect::<anyhow::Result<Vec<Called>>>()?);

    let machine = Machine::now()?;
    let used = |nests: &[Talk]| nests.iter().map(|it| cpu_of(it.pid())).sum::<anyhow::Result<_>>();
    let before: Duration = used(&nests)?;
    let wanted = top * PART;
    let per_second = Some(wanted / NESTS as f64);
    let begun = Instant::now();
    order(&mut nests, Calls { seconds: span.as_secs_f64(), per_second, ..calls })?;
    let mut seen = Vec::new();
    while begun.elapsed() + LOOK <= span {
        std::thread::sleep(LOOK);
        seen.push((round(begun.elapsed().as_secs_f64()), rss(&nests)?));
        let (left, mb) = (span.saturating_sub(begun.elapsed()), seen.last().map(|(_, mb)| mb));
        progress.now(format_args!("{} s to go, {mb:.1?} MB", left.as_secs()));
    }
    let found = nests.iter_mut().map(|nest| nest.next_json(calls_take(LOOK.as_secs_f64())));
    let found = found.collect::<anyhow::Result<Vec<Called>>>()?;
    let others = machine.others_but(used(&nests)?.saturating_sub(before))?;
    let mut figures = summed(&found, grown(seen));
    (figures.minutes, figures.birds, figures.others) = (minutes, birds, round(others));
    (figures.top, figures.wanted) = (top.round(), wanted.round());
    Ok(report(&figures))
}

/// Starts the nests, waits until they are up, and starts this many birds.
fn nests(birds: usize) -> anyhow::Result<Vec<Talk>> {
    let program = std::env::current_exe().context("cannot find this program's file")?;
    let (mut nests, mut seeds) = (Vec::new(), Vec::<String>::new());
    for number in 0..NESTS {
        let words = [AS_NEST.to_owned(), format!("nest-{number}")].into_iter().chain(seeds.clone());
        let mut nest = Talk::start(&program, words)?;
        seeds.push(nest.next_json(PATIENCE)?);
        nests.push(nest);
    }
    for nest in &mut nests {
        nest.tell(&Order::Await(NESTS))?;
        ensure!(nest.next_json::<bool>(PATIENCE)?, "the nests don't start");
    }
    let first = nests.first_mut().context("there is no nest")?;
    first.tell(&Order::Start(birds))?;
    ensure!(first.next_json::<bool>(PATIENCE)?, "the birds don't start");
    Ok(nests)
}

fn order(nests: &mut [Talk], calls: Calls) -> anyhow::Result<()> {
    nests.iter_mut().try_for_each(|nest| nest.tell(&Order::Call(calls)))
}

fn calls_take(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds) + PATIENCE
}

fn rss(nests: &[Talk]) -> anyhow::Result<[f64; NESTS]> {
    let mut mb = [0.0; NESTS];
    for (nest, mb) in nests.iter().zip(&mut mb) {
        *mb = round(status_kb(nest.pid(), "VmRSS:").context("a nest has ended")? as f64 / 1024.0);
    }
    Ok(mb)
}

fn rate(found: &[Called]) -> f64 {
    found.iter().map(|it| it.answered as f64 / it.seconds).sum()
}

fn summed(found: &[Called], rss: Rss) -> Figures {
    let mut times = Histogram::new();
    let mut errors = BTreeMap::<String, u64>::new();
    for it in found {
        times.add_all(&it.times);
        for (why, count) in &it.errors {
            *errors.entry(why.clone()).or_default() += count;
        }
    }
    Figures {
        per_second: rate(found).round(),
        calls: found.iter().map(|it| it.answered).sum(),
        errors,
        downs: found.iter().map(|it| it.downs).sum(),
        p50_us: round(times.quantile(0.5)),
        p99_us: round(times.quantile(0.99)),
        p999_us: round(times.quantile(0.999)),
        rss,
        ..Figures::default()
    }
}

fn grown(seen: Vec<(f64, [f64; NESTS])>) -> Rss {
    let half = seen.get(seen.len() / 2..).unwrap_or_default();
    let all = |mb: &[f64; NESTS]| mb.iter().sum::<f64>();
    let growth_of = |of: &dyn Fn(&[f64; NESTS]) -> f64| {
        growth(&half.iter().map(|(at, mb)| (*at, of(mb))).collect::<Vec<_>>())
    };
    let each = (0..NESTS).map(|at| growth_of(&|mb| mb.get(at).copied().unwrap_or_default()));
    Rss {
        half_mb: round(half.first().map_or(0.0, |(_, mb)| all(mb))),
        end_mb: round(half.last().map_or(0.0, |(_, mb)| all(mb))),
        growth_percent: round(growth_of(&all)),
        worst_percent: round(each.fold(f64::NEG_INFINITY, f64::max)),
        seen,
    }
}

/// Growth from the first to the last point in percent, by linear regression.
fn growth(points: &[(f64, f64)]) -> f64 {
    let count = points.len() as f64;
    let mean = |of: fn(&(f64, f64)) -> f64| points.iter().map(of).sum::<f64>() / count;
    let (x, y) = (mean(|it| it.0), mean(|it| it.1));
    let spread: f64 = points.iter().map(|it| (it.0 - x).powi(2)).sum();
    let slope = points.iter().map(|it| (it.0 - x) * (it.1 - y)).sum::<f64>() / spread;
    let ends = points.first().zip(points.last());
    let Some((first, last)) = ends.filter(|_| spread > 0.0) else { return f64::NAN };
    let begin = y + slope * (first.0 - x);
    slope * (last.0 - first.0) / begin * 100.0
}

fn report(figures: &Figures) -> Report {
    let mut report = Report::new(figures);
    let Rss { half_mb, end_mb, growth_percent, worst_percent, .. } = figures.rss;
    // If `growth_percent` is NaN, the comparison is false and the bench fails.
    let flat = growth_percent < GROWTH;
    report.promise(
        "memory growth of all nests, second half",
        format!("{growth_percent:+.2} %"),
        format!("< {GROWTH:.0} %"),
        flat,
    );
    report.row("… of the nest that grew most", format!("{worst_percent:+.2} %"));
    report.row("… memory at half time, at the end", format!("{half_mb:.1} MB, {end_mb:.1} MB"));
    let errors: u64 = figures.errors.values().sum();
    report.promise("errors", thousands(errors), "0", errors == 0);
    for (why, count) in &figures.errors {
        report.row(format!("… {why}"), thousands(*count));
    }
    let downs = figures.downs;
    report.promise("nests wrongly declared dead", thousands(downs), "0", downs == 0);
    let per_second = |rate: f64| format!("{}/s", thousands(rate as u64));
    let kept_up = figures.per_second >= figures.wanted * KEPT_UP && figures.calls > 0;
    let wanted = format!("≥ {}", per_second(figures.wanted * KEPT_UP));
    report.promise("calls", per_second(figures.per_second), wanted, kept_up);
    report.row("… total", thousands(figures.calls));
    report.row("… maximum rate", per_second(figures.top));
    let Figures { p50_us, p99_us, p999_us, .. } = figures;
    report.row("… latency: p50, p99, p99.9", format!("{p50_us:.0}, {p99_us:.0}, {p999_us:.0} µs"));
    report.row("CPU used by other processes", format!("{:.0} %", figures.others * 100.0));
    report.note(format!(
        "{} minutes, {NESTS} nests, {} birds. Each nest calls all birds; two thirds run on other nests.",
        figures.minutes, figures.birds
    ));
    report
}

#[cfg(test)]
mod tests;
