//! Measures the same calls with flock and with other libraries. In each round, all libraries are
//! measured one after the other, so that load from other processes affects all of them.
//!
//! - `program`: builds and runs the other libraries' programs.

mod program;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::anyhow;
use serde::Serialize;
use tokio::task::LocalSet;

use super::calls::birds::{Caller, Face};
use super::calls::echo::Child;
use super::calls::meter::{CROWDED, Latencies, Machine, Measured, Meter, median, round};
use super::calls::{AS_CALLEE, BIRDS, WARM};
use super::{Bench, Misuse, Options, Progress, Report, thousands};
use program::{PEERS, Pair, Peer};

pub(super) const BENCH: Bench = Bench {
    name: "peers",
    what: "the same calls between two processes with flock and with other libraries",
    options: &[("--rounds", "10"), ("--span", "0.8"), ("--only", "all")],
    run,
};

/// The concurrency levels, as (JSON key, calls in flight). The target [`TIMES`] applies only to the
/// first level.
const SCENES: [(&str, usize); 2] = [(MANY, 256), (ONE, 1)];
const MANY: &str = "256";
const ONE: &str = "1";

/// Size of each message's payload.
const BYTES: usize = 64;

/// The minimum ratio of Flock's call rate to that of the fastest competing library.
const TIMES: f64 = 4.0;

const FLOCK: &str = "flock";

/// Flock's rows. All ratios refer to the first, which calls through a `BirdRef`.
const FACES: [(&str, Face); 3] = [
    (FLOCK, Face::Outside),
    ("flock (Router)", Face::Router),
    ("flock (Recipient)", Face::Recipient),
];

/// The results of one library, or the reason why it couldn't be measured.
#[derive(Clone, Debug, Default, Serialize)]
struct Contender {
    name: String,
    version: String,
    /// Why there are no results; `None` if there are results.
    missing: Option<String>,
    calls: BTreeMap<String, Figures>,
}

impl Contender {
    fn is_flock(&self) -> bool {
        FACES.iter().any(|(name, _)| *name == self.name)
    }
}

/// Medians over all rounds at one concurrency level. CPU times are per call and include both
/// processes.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Figures {
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    cpu_us: f64,
    /// Failed calls in all rounds together.
    failed: u64,
    /// Flock's call rate ÷ this library's call rate, measured in the same rounds.
    flock_ratio: f64,
}

#[derive(Clone, Debug, Serialize)]
struct All {
    rounds: usize,
    span_s: f64,
    bytes: usize,
    cores: usize,
    /// The share of the machine's CPU time that other processes used.
    others: f64,
    /// The results by library, with Flock first.
    contenders: Vec<Contender>,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let all = LocalSet::new().block_on(&runtime, measure(options, progress))?;
    Ok(report(&all))
}

/// Parses `--only`: `all`, or names separated by commas.
fn wanted(names: &str) -> Result<Vec<Peer>, Misuse> {
    if names == "all" {
        return Ok(PEERS.to_vec());
    }
    let find = |name: &str| PEERS.iter().find(|peer| peer.0 == name).copied();
    let known = || PEERS.iter().map(|peer| peer.0).collect::<Vec<_>>().join(", ");
    let all = names.split(',').map(|name| {
        find(name)
            .ok_or_else(|| Misuse(format!("--only {name}: unknown library. Known are {}", known())))
    });
    all.collect()
}

/// A competing library. It is dropped from the remaining rounds if it fails.
struct Guest {
    contender: Contender,
    pair: Option<Pair>,
    rounds: Vec<[Measured; SCENES.len()]>,
}

impl Guest {
    /// Builds the library's program, and starts it.
    fn invite(peer: Peer, progress: &Progress) -> Self {
        progress.now(format_args!("building and starting {}", peer.0));
        let (version, missing) = match peer.version() {
            Ok(version) => (version, None),
            Err(e) => (String::new(), Some(e)),
        };
        let pair = missing.map_or_else(|| Pair::start(&peer.build()?), Err);
        let mut guest = Self {
            contender: Contender { name: peer.0.to_owned(), version, ..Contender::default() },
            pair: None,
            rounds: Vec::new(),
        };
        match pair {
            Ok(pair) => guest.pair = Some(pair),
            Err(e) => guest.fails(&e, progress),
        }
        guest
    }

    fn fails(&mut self, error: &anyhow::Error, progress: &Progress) {
        progress.note(format_args!("{}: {error:#}", self.contender.name));
        self.contender.missing = Some(format!("{error:#}"));
        self.pair = None;
    }

    fn round(&mut self, span: Duration, progress: &Progress) {
        let Some(pair) = &mut self.pair else { return };
        let mut round = [Measured::default(); SCENES.len()];
        for ((_, in_flight), measured) in SCENES.iter().zip(&mut round) {
            let found = match pair.round(*in_flight, BYTES, span) {
                Ok(found) if found.rate > 0.0 => found,
                Ok(_) => return self.fails(&anyhow!("no call was answered"), progress),
                Err(e) => return self.fails(&e, progress),
            };
            *measured = Measured {
                rate: found.rate,
                cpu_us: found.caller_cpu_us + found.callee_cpu_us,
                us: Latencies { p50: found.p50_us, p99: found.p99_us, p999: found.p999_us },
                failed: found.failed,
            };
        }
        self.rounds.push(round);
    }
}

async fn measure(options: &Options, progress: &Progress) -> anyhow::Result<All> {
    let rounds = options.get::<usize>("--rounds")?.max(1);
    let span = Duration::try_from_secs_f64(options.get("--span")?)?;
    let wanted = wanted(options.text("--only"))?;
    let mut guests: Vec<Guest> =
        wanted.into_iter().map(|peer| Guest::invite(peer, progress)).collect();

    let nest = Child::start(AS_CALLEE)?;
    let caller = Caller::join(&nest.says, BIRDS).await?;
    let meter = Meter::new(WARM, span, nest.pid());
    let own = [std::process::id(), nest.pid()].into_iter();
    let pairs = guests.iter().filter_map(|guest| guest.pair.as_ref()).flat_map(Pair::pids);
    let pids: Vec<u32> = own.chain(pairs).collect();

    let machine = Machine::now()?;
    let before = pids.iter().map(|&pid| cpu_of(pid)).sum::<Duration>();
    let mut own_rounds = FACES.map(|_| Vec::new());
    for number in 0..rounds {
        // Change the order in each round, because the previous measurement affects the CPU caches.
        let turns = FACES.len() + guests.len();
        for turn in (0..turns).map(|turn| (turn + number) % turns) {
            if let Some(guest) = turn.checked_sub(FACES.len()).and_then(|at| guests.get_mut(at)) {
                let name = &guest.contender.name;
                progress.now(format_args!("round {} of {rounds}, {name}", number + 1));
                guest.round(span, progress);
                continue;
            }
            let (name, face) = FACES[turn];
            progress.now(format_args!("round {} of {rounds}, {name}", number + 1));
            let mut round = [Measured::default(); SCENES.len()];
            for ((_, in_flight), measured) in SCENES.iter().zip(&mut round) {
                *measured = caller.calls(&meter, *in_flight, BYTES, BIRDS, face).await?;
            }
            own_rounds[turn].push(round);
        }
    }
    let used = pids.iter().map(|&pid| cpu_of(pid)).sum::<Duration>().saturating_sub(before);
    let others = round(machine.others_but(used)?);
    let [flock, ..] = &own_rounds;
    let own = FACES.into_iter().zip(&own_rounds).map(|((name, _), rounds)| Contender {
        name: name.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        missing: None,
        calls: figures(rounds, flock),
    });
    let guests = guests.into_iter().map(|Guest { mut contender, rounds, .. }| {
        if contender.missing.is_none() {
            contender.calls = figures(&rounds, flock);
        }
        contender
    });
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let contenders = own.chain(guests).collect();
    Ok(All { rounds, span_s: span.as_secs_f64(), bytes: BYTES, cores, others, contenders })
}

/// CPU time of a process; 0 if it has ended.
fn cpu_of(pid: u32) -> Duration {
    super::calls::meter::cpu_of(pid).unwrap_or_default()
}

fn figures(
    rounds: &[[Measured; SCENES.len()]],
    flock: &[[Measured; SCENES.len()]],
) -> BTreeMap<String, Figures> {
    let scene = |(at, (key, _)): (usize, &(&str, usize))| {
        let over = |of: fn(&Measured) -> f64| {
            round(median(rounds.iter().filter_map(|round| round.get(at)).map(of)))
        };
        let ratios = flock.iter().zip(rounds).filter_map(|(flock, other)| {
            let (flock, other) = (flock.get(at)?, other.get(at)?);
            Some(flock.rate / other.rate)
        });
        let figures = Figures {
            per_second: over(|measured| measured.rate).round(),
            p50_us: over(|measured| measured.us.p50),
            p99_us: over(|measured| measured.us.p99),
            p999_us: over(|measured| measured.us.p999),
            cpu_us: over(|measured| measured.cpu_us),
            failed: rounds
                .iter()
                .filter_map(|round| round.get(at))
                .map(|measured| measured.failed)
                .sum(),
            flock_ratio: round(median(ratios)),
        };
        ((*key).to_owned(), figures)
    };
    SCENES.iter().enumerate().map(scene).collect()
}

fn report(all: &All) -> Report {
    let mut report = Report::new(all);
    let many = |contender: &Contender| contender.calls.get(MANY).copied();
    let flock = all.contenders.iter().filter(|contender| contender.is_flock());
    let peers = || all.contenders.iter().filter(|contender| !contender.is_flock());
    let best = peers()
        .filter_map(|peer| Some((peer, many(peer)?)))
        .min_by(|(_, one), (_, other)| one.flock_ratio.total_cmp(&other.flock_ratio));
    let (name, times) = best.map_or(("none", 0.0), |(peer, best)| (&peer.name, best.flock_ratio));
    let what = format!("calls/s of flock ÷ best other ({name}), {MANY} in flight");
    report.promise(what, format!("{times:.2} ×"), format!("≥ {TIMES:.0} ×"), times >= TIMES);
    let failed: u64 = flock.flat_map(|own| own.calls.values()).map(|scene| scene.failed).sum();
    report.promise("failed calls of flock", thousands(failed), "0", failed == 0);
    for contender in &all.contenders {
        let called = format!("{} {}", contender.name, contender.version);
        if let Some(why) = &contender.missing {
            report.note(format!("{called}: {why}"));
            report.promise(called, "not measured", "measured", false);
            continue;
        }
        for (key, _) in SCENES {
            let Some(found) = contender.calls.get(key) else { continue };
            let Figures { per_second, p50_us, p99_us, p999_us, cpu_us, failed, flock_ratio } =
                *found;
            let rate = format!("{}/s", thousands(per_second as u64));
            report.row(format!("{called}, {key} in flight"), rate);
            let times = format!("{p50_us:.1}, {p99_us:.1}, {p999_us:.1} µs");
            report.row("… latency: p50, p99, p99.9", times);
            report.row("… CPU per call, both processes", format!("{cpu_us:.1} µs"));
            if contender.name != FLOCK {
                report.row("… calls/s of flock ÷ this row", format!("{flock_ratio:.2} ×"));
            }
            if failed > 0 {
                report.row("… failed calls", thousands(failed));
            }
        }
    }
    report.row("CPU used by other processes", format!("{:.0} %", all.others * 100.0));
    if all.others > CROWDED {
        report.note("Other processes used much CPU time, so the figures are unreliable. Run the bench again.");
    }
    report.note(format!("Medians of {} rounds, {} bytes.", all.rounds, all.bytes));
    report
}

#[cfg(test)]
mod tests;
