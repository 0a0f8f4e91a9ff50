//! Compares calls over encrypted and unencrypted links. Also measures the CPU time of a handshake.
//!
//! The bench runs one pair of nests with encryption and one pair without. Each round measures one
//! pair after the other, so that background load affects both. The target applies to the median of
//! the per-round ratios.

use std::time::{Duration, Instant};

use flock_actix::{ClusterKey, Flock};
use serde::Serialize;
use tokio::task::LocalSet;

use super::birds::{Caller, Face};
use super::echo::{Child, FLOCK};
use super::meter::{Latencies, Machine, Measured, Meter, cpu_of, median, round};
use super::{AS_CALLEE, BIRDS, Bench, Options, Progress, Report, WARM, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "keyed",
    what: "calls and handshakes with a key (encryption), compared with those without",
    options: &[("--rounds", "10"), ("--span", "0.8"), ("--in-flight", "256")],
    run,
};

/// The size of each message's payload.
const BYTES: usize = 256;

/// Number of handshakes in a round.
const HANDSHAKES: u32 = 100;

/// `RATIO` is the minimum call rate with encryption, relative to the rate without. `HANDSHAKE_US`
/// is the maximum CPU time per handshake, summed over both processes.
const RATIO: f64 = 0.8;
const HANDSHAKE_US: f64 = 2000.0;

/// A nest that makes calls, and the process that runs the called birds.
struct Pair {
    caller: Caller,
    called: Child,
    meter: Meter,
}

/// The results of one round, with or without a key.
#[derive(Clone, Copy)]
struct Turn {
    calls: Measured,
    handshake_us: f64,
}

/// The median of each figure over all rounds. Rates are per second. CPU times include both
/// processes.
#[derive(Clone, Debug, Default, Serialize)]
struct All {
    keyed: f64,
    plain: f64,
    ratio: f64,
    /// CPU time from opening a connection to closing it after a successful handshake.
    handshake_cpu_us: f64,
    handshake_plain_cpu_us: f64,
    cpu_us: f64,
    cpu_us_plain: f64,
    us: Latencies,
    us_plain: Latencies,
    failed: u64,
    rounds: usize,
    in_flight: usize,
    /// The share of the machine's CPU time that other processes used.
    others: f64,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let all = LocalSet::new().block_on(&runtime, measure(options, progress))?;
    Ok(report(&all))
}

async fn measure(options: &Options, progress: &Progress) -> anyhow::Result<All> {
    let rounds = options.get::<usize>("--rounds")?.max(1);
    let span = Duration::try_from_secs_f64(options.get("--span")?)?;
    let in_flight = options.get("--in-flight")?;
    progress.now(format_args!("starting {} birds twice", thousands(BIRDS as u64)));
    let key = ClusterKey::generate()?;
    let keyed = Pair::start(Some(&key), span).await?;
    let plain = Pair::start(None, span).await?;

    let machine = Machine::now()?;
    let mut found = Vec::new();
    for number in 1..=rounds {
        progress.now(format_args!("round {number} of {rounds}"));
        let (with, without) = if number % 2 == 0 {
            let with = keyed.turn(in_flight).await?;
            (with, plain.turn(in_flight).await?)
        } else {
            let without = plain.turn(in_flight).await?;
            (keyed.turn(in_flight).await?, without)
        };
        found.push((with, without));
    }
    let own = [std::process::id(), keyed.called.pid(), plain.called.pid()];
    let others = round(machine.others(&own)?);
    Ok(All { rounds, in_flight, others, ..summed(&found) })
}

impl Pair {
    async fn start(key: Option<&ClusterKey>, span: Duration) -> anyhow::Result<Self> {
        let text = key.map(ClusterKey::reveal);
        let called = Child::start_keyed(AS_CALLEE, text.as_deref())?;
        let nest = Flock::builder(FLOCK);
        let nest = match key {
            Some(key) => nest.key(key.clone()),
            None => nest,
        };
        let caller = Caller::join_as(nest, &called.says, BIRDS).await?;
        let meter = Meter::new(WARM, span, called.pid());
        Ok(Self { caller, called, meter })
    }

    async fn turn(&self, in_flight: usize) -> anyhow::Result<Turn> {
        let handshake_us = self.handshakes().await?;
        let calls = self.caller.calls(&self.meter, in_flight, BYTES, BIRDS, Face::Ref).await?;
        Ok(Turn { calls, handshake_us })
    }

    /// CPU time of one handshake in both processes together, in microseconds.
    async fn handshakes(&self) -> anyhow::Result<f64> {
        let cpu = || anyhow::Ok(cpu_of(std::process::id())? + cpu_of(self.called.pid())?);
        let before = cpu()?;
        let begun = Instant::now();
        for _ in 0..HANDSHAKES {
            let made = self.caller.nest().handshake(&self.called.says).await;
            made.map_err(anyhow::Error::msg)?;
        }
        anyhow::ensure!(
            begun.elapsed() < Duration::from_secs(60),
            "the handshakes took more than 60 s"
        );
        let used = cpu()?.saturating_sub(before);
        Ok(used.as_secs_f64() * 1e6 / f64::from(HANDSHAKES))
    }
}

fn summed(found: &[(Turn, Turn)]) -> All {
    let with = |of: fn(&Turn) -> f64| median(found.iter().map(|(keyed, _)| of(keyed)));
    let without = |of: fn(&Turn) -> f64| median(found.iter().map(|(_, plain)| of(plain)));
    All {
        keyed: with(|it| it.calls.rate).round(),
        plain: without(|it| it.calls.rate).round(),
        ratio: round(median(
            found.iter().map(|(keyed, plain)| keyed.calls.rate / plain.calls.rate),
        )),
        handshake_cpu_us: round(with(|it| it.handshake_us)),
        handshake_plain_cpu_us: round(without(|it| it.handshake_us)),
        cpu_us: round(with(|it| it.calls.cpu_us)),
        cpu_us_plain: round(without(|it| it.calls.cpu_us)),
        us: Latencies::median(found.iter().map(|(keyed, _)| keyed.calls.us)),
        us_plain: Latencies::median(found.iter().map(|(_, plain)| plain.calls.us)),
        failed: found.iter().map(|(one, other)| one.calls.failed + other.calls.failed).sum(),
        ..All::default()
    }
}

fn report(all: &All) -> Report {
    let mut report = Report::new(all);
    let calls = |rate: f64, cpu: f64, us: &Latencies| {
        format!(
            "{} calls/s, {cpu} µs CPU per call, p50 {} µs, p99 {} µs",
            thousands(rate as u64),
            us.p50,
            us.p99
        )
    };
    report.row("with a key", calls(all.keyed, all.cpu_us, &all.us));
    report.row("without a key", calls(all.plain, all.cpu_us_plain, &all.us_plain));
    let kept = all.ratio >= RATIO;
    report.promise(
        "calls/s with ÷ without a key",
        all.ratio.to_string(),
        format!("≥ {RATIO}"),
        kept,
    );
    let kept = all.handshake_cpu_us <= HANDSHAKE_US;
    let took = format!("{} µs CPU in both processes", all.handshake_cpu_us);
    report.promise("handshake with a key", took, format!("≤ {HANDSHAKE_US} µs"), kept);
    report.row("handshake without a key", format!("{} µs", all.handshake_plain_cpu_us));
    report.promise("failed calls", all.failed.to_string(), "0", all.failed == 0);
    let All { rounds, in_flight, others, .. } = all;
    report.note(format!("{rounds} rounds of each, {BYTES} bytes, {in_flight} calls in flight; other processes used {others} of the CPU time"));
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(rate: f64, handshake_us: f64) -> Turn {
        Turn { calls: Measured { rate, ..Measured::default() }, handshake_us }
    }

    #[test]
    fn each_figure_that_is_missed_breaks_a_promise() {
        let all = |keyed: f64, us: f64| summed(&[(turn(keyed, us), turn(100.0, 50.0))]);
        assert!(report(&all(81.0, 1999.0)).is_as_promised());
        assert!(!report(&all(79.0, 1999.0)).is_as_promised());
        assert!(!report(&all(81.0, 2001.0)).is_as_promised());
        assert!(!report(&All { failed: 1, ..all(81.0, 1.0) }).is_as_promised());
        assert!(!report(&all(f64::NAN, 1.0)).is_as_promised());
    }

    #[test]
    fn the_ratio_is_that_of_each_round_and_not_of_the_medians() {
        let found = [(10.0, 20.0), (30.0, 60.0), (8.0, 20.0)];
        let found = found.map(|(keyed, plain)| (turn(keyed, 1.0), turn(plain, 1.0)));
        assert_eq!(summed(&found).ratio, 0.5);
    }
}
