//! Sends malformed frames and floods of connections to three real nests, while an honest client
//! calls their birds. Checks that nothing leaks, nothing crashes, and the client hardly notices.
//! Runs once without a key and once with one.
//!
//! - `peer`: a minimal implementation of the wire protocol.
//! - `corpus`: malformed frames.
//! - `relay`: records what honest nests send, for replay attacks.
//! - `attackers`: one thread for each kind of attack.
//! - `handles`: which file handles of a nest are leaked.
//!
//! The bench doesn't test forged but well-formed frames if the flock has no key or the attacker
//! knows the key. Nests can't tell such frames from real ones.

mod attackers;
mod corpus;
mod handles;
pub(super) mod peer;
mod relay;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use flock_actix::nests::ClusterKey;
use flock_tests::protocol::{Command, Health, NestSeen, Orders, Paced, Raised};
use flock_tests::{Nest, Nests};
use serde::Serialize;

use self::attackers::Field;
use self::handles::Handles;
use self::peer::Key;
use self::relay::Relay;
use super::{AS_NEST, Bench, Options, Progress, Report, thousands};

pub(super) const BENCH: Bench = Bench {
    name: "attack",
    what: "malformed frames, floods and replays against three real nests, without and with a key",
    options: &[
        ("--seconds", "60"),
        ("--rate", "48000"),
        ("--half-open", "10000"),
        ("--birds", "60"),
    ],
    run,
};

/// Duration of each baseline measurement, with attacks off. Baselines and attacks alternate, so
/// that load from other processes affects both.
const CALM: Duration = Duration::from_secs(2);
/// How long to pause after an attack, so that in-flight data can arrive and connections can close.
const REST: Duration = Duration::from_millis(1500);
const TURNS: u32 = 3;

/// The attackers must send at least this many malformed frames per minute.
const BAD: u64 = 2_000_000;

/// `RSS_RATIO` limits memory growth: a nest's memory after all attacks ÷ its memory after the first
/// attack. `P99_RATIO` limits the slowdown of the honest client: its p99 latency under attack ÷ its
/// p99 latency without attacks.
const RSS_RATIO: f64 = 1.05;
const P99_RATIO: f64 = 2.0;

/// How much a nest's memory may grow over the whole run. Allows for buffers and allocator overhead.
const GROWN_KIB: u64 = 4096;

/// The nest that acts as the honest client. The bench measures the latency of its calls.
const HONEST: &str = "nest-0";

/// How long a nest gets to release memory and file handles after an attack.
const SETTLED: Duration = Duration::from_secs(15);

/// Time-out of the calls that read each bird's call counter after the attacks.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, Serialize)]
struct Half {
    /// Number of malformed frames sent. Most connections carry many such frames.
    bad: u64,
    connections: u64,
    half_open: u64,
    /// Number of replay attacks. Each one resends traffic that was recorded from an honest nest.
    replays: u64,
    /// Number of frames and handshakes that the nests counted as refused or skipped.
    noticed: u64,
    warnings: u64,
    /// Number of nest processes that exited, plus the number of panics in the surviving nests.
    crashes: u64,
    /// Number of successful attacks. These are unexpected changes to members, birds or call counts,
    /// and connections that a nest accepted from an attacker who lacks the key.
    accepted: u64,
    hung_calls: u64,
    failed_calls: u64,
    calls: u64,
    p99_us: u32,
    p99_under_attack_us: u32,
    p99_ratio: f64,
    /// The honest client's p99 latency in each measurement, without attacks (`calm`) and during
    /// attacks (`fire`).
    calm_p99s_us: Vec<u32>,
    fire_p99s_us: Vec<u32>,
    /// A nest's memory after all attacks ÷ its memory after the first attack. Maximum over nests.
    rss_ratio: f64,
    /// A nest's memory after all attacks minus its memory before any attack. Maximum over nests.
    grown_kib: u64,
    fds_leaked: u64,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Figures {
    /// The runs with and without a key, combined. Counts are summed. Latencies, ratios and memory
    /// growth are the maximum of the two runs.
    #[serde(flatten)]
    all: Half,
    seconds: u64,
    unkeyed: Half,
    keyed: Half,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let seconds: u64 = options.get("--seconds")?;
    ensure!(seconds >= 20, "--seconds must be at least 20");
    progress.now("without a key");
    let unkeyed = half(options, false, progress)?;
    progress.now("with a key");
    let keyed = half(options, true, progress)?;
    let all = unkeyed.and(&keyed);
    Ok(report(&Figures { all, seconds, unkeyed, keyed }))
}

impl Half {
    fn and(&self, other: &Self) -> Self {
        Self {
            bad: self.bad + other.bad,
            connections: self.connections + other.connections,
            half_open: self.half_open + other.half_open,
            replays: self.replays + other.replays,
            noticed: self.noticed + other.noticed,
            warnings: self.warnings + other.warnings,
            crashes: self.crashes + other.crashes,
            accepted: self.accepted + other.accepted,
            hung_calls: self.hung_calls + other.hung_calls,
            failed_calls: self.failed_calls + other.failed_calls,
            calls: self.calls + other.calls,
            p99_us: self.p99_us.max(other.p99_us),
            p99_under_attack_us: self.p99_under_attack_us.max(other.p99_under_attack_us),
            p99_ratio: self.p99_ratio.max(other.p99_ratio),
            calm_p99s_us: [&self.calm_p99s_us[..], &other.calm_p99s_us].concat(),
            fire_p99s_us: [&self.fire_p99s_us[..], &other.fire_p99s_us].concat(),
            rss_ratio: self.rss_ratio.max(other.rss_ratio),
            grown_kib: self.grown_kib.max(other.grown_kib),
            fds_leaked: self.fds_leaked + other.fds_leaked,
        }
    }
}

fn report(figures: &Figures) -> Report {
    let mut report = Report::new(figures);
    let least = BAD * figures.seconds / 60;
    let bad = figures.all.bad;
    let must = format!("≥ {}", thousands(least));
    report.promise("malformed frames sent", thousands(bad), must, bad >= least);
    for (name, half) in [("without a key", &figures.unkeyed), ("with a key", &figures.keyed)] {
        report.row(name, "");
        report.row("  malformed frames", thousands(half.bad));
        let counted = half.noticed >= half.bad / 2;
        report.promise(
            "  … rejected or ignored, as nests count",
            thousands(half.noticed),
            "≥ half of them",
            counted,
        );
        report.row("  connections", thousands(half.connections + half.half_open));
        report.row("  … that sent nothing", thousands(half.half_open));
        report.row("  replays", thousands(half.replays));
        report.row("  warnings logged", thousands(half.warnings));
        for (what, found) in [
            ("  crashes", half.crashes),
            ("  attacks with an effect", half.accepted),
            ("  calls without any result", half.hung_calls),
            ("  file handles leaked", half.fds_leaked),
        ] {
            report.promise(what, thousands(found), "0", found == 0);
        }
        report.row("  calls of the honest client", thousands(half.calls));
        report.row("  … that failed", thousands(half.failed_calls));
        report.row("  … p99 without attacks", format!("{} µs", half.p99_us));
        report.row("  … p99 during attacks", format!("{} µs", half.p99_under_attack_us));
        for (what, ratio, most) in [
            ("  … p99 during ÷ without attacks", half.p99_ratio, P99_RATIO),
            ("  memory after ÷ before attacks", half.rss_ratio, RSS_RATIO),
        ] {
            report.promise(what, format!("{ratio:.2}"), format!("≤ {most}"), ratio <= most);
        }
        let (grown, most) = (format!("{} KiB", thousands(half.grown_kib)), thousands(GROWN_KIB));
        report.promise(
            "  … growth since before the first attack",
            grown,
            format!("≤ {most} KiB"),
            half.grown_kib <= GROWN_KIB,
        );
    }
    report
}

/// The memory and file handles that a process uses.
#[derive(Clone, Copy, Debug)]
struct Usage {
    rss_kib: u64,
    handles: Handles,
}

fn usage(nests: &Nests, relay: &Relay) -> anyhow::Result<Vec<Usage>> {
    let pids: Vec<_> = nests.all().map(Nest::pid).collect();
    let each = pids.iter().zip(Handles::of(&pids, &relay.ports())?).map(|(&pid, handles)| {
        Ok(Usage { rss_kib: crate::calls::meter::status_kb(pid, "VmRSS:")?, handles })
    });
    each.collect()
}

fn half(options: &Options, keyed: bool, progress: &Progress) -> anyhow::Result<Half> {
    let (seconds, birds): (u64, usize) = (options.get("--seconds")?, options.get("--birds")?);
    let key = ClusterKey::generate()?.reveal();
    let mut flock = Flock::start(keyed.then_some(&key), birds)?;
    let field = Field {
        nests: flock.nests.all().map(|nest| nest.listens_at().to_owned()).collect(),
        key: keyed.then(|| bytes(&key)).transpose()?,
        bird: flock.names.first().cloned().context("no bird")?,
        relay: flock.relay.take().context("no relay")?,
        rate: options.get("--rate")?,
        half_open: options.get("--half-open")?,
        active: false.into(),
        over: false.into(),
        counts: attackers::AttackCounts::default(),
    };
    // Warm up, so that each nest makes its one-time allocations and opens its data connections.
    for nest in ["nest-2", "nest-1", "nest-0"] {
        flock.pace(nest, CALM)?;
    }
    let fresh = usage(&flock.nests, &field.relay)?;
    let turn = Duration::from_secs(seconds / 2) / TURNS;
    let fire = turn.saturating_sub(CALM).saturating_sub(REST);
    let mut half = Half::default();
    let (mut calm, mut disturbed, mut before) = (Vec::new(), Vec::new(), Vec::new());
    let measured = thread::scope(|all| {
        all.spawn(|| field.attack());
        let mut measured = || {
            calm.extend(flock.pace(HONEST, CALM)?);
            half.calm_p99s_us.push(p99(&mut calm.clone()));
            for n in 1..=TURNS {
                progress.now(format_args!("with attacks, turn {n}"));
                field.active.store(true, Ordering::Relaxed);
                let mut took = flock.pace(HONEST, fire)?;
                half.fire_p99s_us.push(p99(&mut took));
                disturbed.extend(took);
                field.active.store(false, Ordering::Relaxed);
                thread::sleep(REST);
                progress.now(format_args!("without attacks, turn {n}"));
                let mut took = flock.pace(HONEST, CALM)?;
                half.calm_p99s_us.push(p99(&mut took));
                calm.extend(took);
                if n == 1 {
                    // Use the memory after the first attack as the baseline. The first attack may
                    // add memory, because it fills buffers and loads code pages. Later attacks must
                    // not.
                    before = usage(&flock.nests, &field.relay)?;
                }
            }
            anyhow::Ok(())
        };
        let measured = measured();
        field.over.store(true, Ordering::Relaxed);
        measured
    });
    progress.now("checking the nests");
    half = Half {
        bad: field.counts.bad.load(Ordering::Relaxed),
        connections: field.counts.connections.load(Ordering::Relaxed),
        half_open: field.counts.half_open.load(Ordering::Relaxed),
        replays: field.counts.replays.load(Ordering::Relaxed),
        accepted: field.counts.let_in.load(Ordering::Relaxed),
        p99_us: p99(&mut calm),
        p99_under_attack_us: p99(&mut disturbed),
        ..half
    };
    half.p99_ratio = f64::from(half.p99_under_attack_us) / f64::from(half.p99_us.max(1));
    let gone: Vec<&str> = flock.nests.all().filter(|n| n.is_gone()).map(Nest::name).collect();
    if !gone.is_empty() {
        // A nest process has exited, so the remaining checks can't run.
        eprintln!("these nests have ended: {}", gone.join(", "));
        half.crashes = gone.len() as u64;
        return Ok(half);
    }
    measured?;
    flock.settle(&field.relay, &fresh, &before, &mut half)?;
    flock.examine(&mut half)?;
    Ok(half)
}

fn bytes(key: &str) -> anyhow::Result<Key> {
    let mut bytes = Key::default();
    for (at, byte) in bytes.iter_mut().enumerate() {
        let digits = key.get(2 * at..2 * at + 2).context("the key must have 64 hex digits")?;
        *byte = u8::from_str_radix(digits, 16)?;
    }
    Ok(bytes)
}

fn p99(took_us: &mut [u32]) -> u32 {
    took_us.sort_unstable();
    took_us.get(took_us.len() * 99 / 100).copied().unwrap_or_default()
}

struct Flock {
    nests: Nests,
    names: Vec<String>,
    relay: Option<Relay>,
    /// For each bird, how many of the honest client's calls were answered and how many failed.
    account: BTreeMap<String, (u64, u64)>,
    hung: u64,
}

impl Flock {
    /// Starts three nests. The first two connect to the third through a relay that records the
    /// traffic.
    fn start(key: Option<&String>, birds: usize) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's file")?;
        let program = program.to_str().context("the program's path isn't UTF-8")?;
        let relay = Relay::new()?;
        let mut nests = Nests::none(AS_NEST);
        for n in 0..3 {
            let seeds = nests.all().map(|nest| nest.address().into()).collect();
            let mut orders = Orders::on_loopback(format!("nest-{n}"), seeds);
            orders.key = key.cloned();
            if n == 2 {
                orders.advertise = Some(relay.address().into());
                orders.bind = harness::reserve_address().to_string();
                relay.lead_to(&orders.bind);
            }
            nests.add(Nest::start(&[program, AS_NEST], &orders));
        }
        nests.agree();
        let names: Vec<String> = (1..=birds).map(|n| format!("tally-{n:05}")).collect();
        nests.start_tallies("nest-0", &names, 64);
        let account = names.iter().map(|name| (name.clone(), (0, 0))).collect();
        Ok(Self { nests, names, relay: Some(relay), account, hung: 0 })
    }

    /// Makes `nest` call birds at a steady pace for `span`. Returns the latency of each answered
    /// call in microseconds.
    fn pace(&mut self, nest: &str, span: Duration) -> anyhow::Result<Vec<u32>> {
        let names = self.names.clone();
        let nest = self.nests.nest(nest);
        ensure!(!nest.is_gone(), "{} has ended", nest.name());
        let paced: Paced = nest.begin(Command::Pace { names, span }).try_wait()?;
        for (name, count) in paced.answered {
            self.account.entry(name).or_default().0 += count;
        }
        for (name, count) in paced.failed {
            self.account.entry(name).or_default().1 += count;
        }
        if let Some(why) = paced.first_failure {
            eprintln!("a call of the honest client failed: {why}");
        }
        self.hung += paced.hung;
        Ok(paced.took_us)
    }

    /// Waits until memory use and open file handles are back at their baseline, or the timeout
    /// expires.
    fn settle(
        &self,
        relay: &Relay,
        fresh: &[Usage],
        before: &[Usage],
        half: &mut Half,
    ) -> anyhow::Result<()> {
        let begun = Instant::now();
        let (peers, cores) =
            (fresh.len() as u64 - 1, thread::available_parallelism()?.get() as u64);
        loop {
            (half.rss_ratio, half.grown_kib, half.fds_leaked) = (0.0, 0, 0);
            for ((now, fresh), before) in usage(&self.nests, relay)?.iter().zip(fresh).zip(before) {
                half.grown_kib = half.grown_kib.max(now.rss_kib.saturating_sub(fresh.rss_kib));
                half.rss_ratio = half.rss_ratio.max(now.rss_kib as f64 / before.rss_kib as f64);
                half.fds_leaked += now.handles.leaked_since(fresh.handles, peers, cores);
            }
            if half.fds_leaked == 0 && half.rss_ratio <= RSS_RATIO || begun.elapsed() > SETTLED {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(200));
        }
    }

    /// Checks that the attacks changed nothing. Members and birds must be as before, and each bird
    /// must have counted only the honest client's calls.
    fn examine(&mut self, half: &mut Half) -> anyhow::Result<()> {
        let mut odd = Vec::new();
        for nest in self.nests.all() {
            let seen: Vec<NestSeen> = nest.ask(Command::Nests);
            let names: Vec<_> = seen.iter().filter(|n| n.up).map(|n| n.name.as_str()).collect();
            if names != ["nest-0", "nest-1", "nest-2"] {
                odd.push(format!("{} sees the nests {names:?}", nest.name()));
            }
            let birds: BTreeMap<String, String> = nest.ask(Command::Birds);
            if !birds.keys().eq(&self.names) {
                odd.push(format!("{} knows {} birds", nest.name(), birds.len()));
            }
            let health: Health = nest.ask(Command::Health);
            half.crashes += health.panics;
            half.noticed += health.noticed;
            half.warnings += health.warnings;
        }
        let names = self.names.clone();
        let raise = Command::Raise { names, deadline: PATIENCE, patience: PATIENCE };
        for Raised { name, told, open } in self.nests.nest("nest-0").ask::<Vec<Raised>>(raise) {
            let (answered, failed) = self.account.get(&name).copied().unwrap_or_default();
            match told {
                // The count in the bird's answer includes this call.
                Ok(told) if (answered + 1..=answered + failed + open + 1).contains(&told.count) => {
                }
                Ok(told) => odd.push(format!(
                    "{name} has counted {} calls instead of {}",
                    told.count,
                    answered + 1
                )),
                Err(why) => odd.push(format!("{name}: {why}")),
            }
            half.calls += answered;
            half.failed_calls += failed;
        }
        for what in odd.iter().take(10) {
            eprintln!("{what}");
        }
        half.accepted += odd.len() as u64;
        half.hung_calls = self.hung;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_effect_of_an_attack_breaks_a_promise() {
        let half = Half {
            bad: 1_000_000,
            noticed: 900_000,
            p99_ratio: 1.5,
            rss_ratio: 1.01,
            ..Half::default()
        };
        let of = |unkeyed: Half, keyed: Half| {
            report(&Figures { all: unkeyed.and(&keyed), seconds: 60, unkeyed, keyed })
        };
        assert!(of(half.clone(), half.clone()).is_as_promised());
        for bad in [
            Half { bad: 999_999, ..half.clone() },
            Half { noticed: 1000, ..half.clone() },
            Half { crashes: 1, ..half.clone() },
            Half { accepted: 1, ..half.clone() },
            Half { hung_calls: 1, ..half.clone() },
            Half { fds_leaked: 1, ..half.clone() },
            Half { p99_ratio: 2.1, ..half.clone() },
            Half { rss_ratio: 1.06, ..half.clone() },
            Half { grown_kib: 4097, ..half.clone() },
        ] {
            assert!(!of(half.clone(), bad.clone()).is_as_promised(), "{bad:?}");
            assert!(!of(bad.clone(), half.clone()).is_as_promised(), "{bad:?}");
        }
    }
}
