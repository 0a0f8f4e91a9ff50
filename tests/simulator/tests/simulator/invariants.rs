//! Random scenarios for real nests on simulated hosts.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::ops::Range;
use std::process::Command;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use flock_simulator::{
    Broken, ScenarioResult, Tally, replay, replay_keyed, run_scenario, run_with_dead_connections,
    run_with_key,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use turmoil::net::{TcpListener, TcpStream};

/// Seeds that once violated an invariant. After changes to the scenario generator, a seed may no
/// longer produce its original scenario. We keep the seeds anyway, because they are cheap to run.
const ONCE_BROKEN: &[u64] = &[
    2,
    22,
    23,
    38,
    45,
    57,
    67,
    84,
    90,
    161,
    311,
    342,
    1_798_305_763,
    1_798_305_890,
    1_798_305_959,
    1_798_305_965,
    1_798_305_997,
    1_798_306_388,
    1_798_306_539,
];

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|n| n.parse().expect("the variable must be a number"))
}

/// The seeds to run: `count` seeds from 1, unless the environment selects others.
fn seeds(count: u64) -> Range<u64> {
    let first = number("FLOCK_TURMOIL_FIRST").unwrap_or(1);
    first..first + number("FLOCK_TURMOIL_SEEDS").unwrap_or(count)
}

/// The result of a scenario without a key. Several tests need the low seeds, so those run once.
fn scenario(seed: u64) -> ScenarioResult {
    static RESULTS: [OnceLock<ScenarioResult>; 40] = [const { OnceLock::new() }; _];
    match usize::try_from(seed).ok().and_then(|seed| RESULTS.get(seed)) {
        Some(result) => result.get_or_init(|| run_scenario(seed)).clone(),
        None => run_scenario(seed),
    }
}

/// Runs these scenarios on all cores. Returns how often each kind of event happened, and the
/// violations with their seeds.
fn tell_all(seeds: impl Iterator<Item = u64> + Send) -> (Tally, Vec<(u64, Broken)>) {
    let seeds = Mutex::new(seeds);
    let sum = Mutex::new((Tally::default(), Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| {
                while let Some(seed) = { seeds.lock().unwrap().next() } {
                    let ScenarioResult { did, broken, .. } = scenario(seed);
                    let mut sum = sum.lock().unwrap();
                    sum.0.add(&did);
                    sum.1.extend(broken.map(|broken| (seed, broken)));
                }
            });
        }
    });
    sum.into_inner().unwrap()
}

#[test]
fn no_scenario_violates_an_invariant() {
    let seeds: BTreeSet<_> = seeds(4).chain(ONCE_BROKEN.iter().copied()).collect();
    let (did, mut broken) = tell_all(seeds.into_iter());
    broken.sort_by_key(|(seed, _)| *seed);
    if let Some((seed, broken)) = broken.first() {
        panic!("seed {seed}: {broken}\nreplay it:\n  {}", replay(*seed));
    }
    assert_eq!(did.missing(), [] as [&str; 0], "these kinds of events never happened");
}

/// Encrypted links must cope with the same network faults as plain ones, and the same seed must
/// give the same trace.
#[test]
fn no_scenario_with_a_key_violates_an_invariant_and_traces_are_reproducible() {
    let (mut all, mut one) = (Tally::default(), None);
    // In the last one, a call waits for a deleted bird whose name is reused beyond a partition.
    for seed in seeds(3).chain([1_356_012]) {
        let ScenarioResult { did, broken, trace, .. } = run_with_key(seed);
        if let Some(broken) = broken {
            panic!("seed {seed}: {broken}\nreplay it:\n  {}", replay_keyed(seed));
        }
        all.add(&did);
        if seed == 2 {
            one = Some(trace);
        }
    }
    assert!(all.calls > 0 && all.moves > 0 && all.recoveries > 0 && all.partitions > 0, "{all:?}");
    let (one, again) = (one.unwrap_or_else(|| run_with_key(2).trace), run_with_key(2).trace);
    assert!(one == again, "{}", first_difference(&one, &again));
    let plain = scenario(2).trace;
    let sent =
        |trace: &str| trace.lines().rev().find(|line| line.contains("sent ")).map(str::to_owned);
    assert_ne!(sent(&one), sent(&plain), "the links aren't encrypted");
}

/// A planted bug makes nests keep using dead connections. At least one scenario must detect that.
#[test]
fn a_scenario_finds_nests_that_keep_using_dead_connections() {
    // The search starts at a seed that shows the bug. If the scenarios change, it may take longer.
    let broken = (11..40).chain(2..11).find_map(|seed| {
        let broken =
            run_with_dead_connections(seed).broken.filter(|broken| broken.invariant == "L4")?;
        Some((seed, broken))
    });
    let (seed, _) = broken.expect("no scenario showed the planted bug");
    println!("seed {seed} shows the planted bug");
    assert_eq!(scenario(seed).broken, None, "seed {seed} fails without the planted bug, too");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let here = scenario(3).trace;
    // Run scenario 3 again on another thread, right after scenario 4. Neither the thread nor the
    // earlier scenario may affect the trace.
    let again = std::thread::spawn(|| (run_scenario(4).trace, run_scenario(3).trace));
    let process = Command::new(env!("CARGO_BIN_EXE_story")).arg("3").output();
    let process = process.expect("cannot run the program `story`");
    let (other, again) = again.join().expect("the scenario panicked");
    assert!(again == here, "{}", first_difference(&here, &again));
    let process = String::from_utf8_lossy(&process.stdout);
    assert!(process == here, "{}", first_difference(&here, &process));
    assert_ne!(other, here);
}

fn first_difference(one: &str, other: &str) -> String {
    let differ = one.lines().zip(other.lines()).enumerate().find(|(_, (one, other))| one != other);
    match differ {
        Some((line, (one, other))) => format!("line {}:\n  {one}\n  {other}", line + 1),
        None => {
            format!("one has {} lines, the other {}", one.lines().count(), other.lines().count())
        }
    }
}

const SECOND: Duration = Duration::from_secs(1);

/// Runs two hosts with turmoil's own TCP streams: a server that echoes, and a client that runs
/// `then`.
fn with_turmoils_own_streams(
    then: impl AsyncFn() -> turmoil::Result + 'static,
    mut at_one_second: impl FnMut(&mut turmoil::Sim<'_>),
) {
    let mut builder = turmoil::Builder::new();
    let mut sim = builder.simulation_duration(100 * SECOND).build();
    sim.host("server", || async {
        let door = TcpListener::bind("0.0.0.0:80").await?;
        let (mut stream, _) = door.accept().await?;
        while stream.read_u8().await.is_ok() {
            stream.write_u8(1).await?;
        }
        std::future::pending().await
    });
    sim.client("client", async move { then().await });
    while !sim.step().expect("the client failed") {
        if sim.elapsed() == SECOND {
            at_one_second(&mut sim);
        }
    }
}

/// Shows why `flock-actix` has its own simulated streams: turmoil's streams differ from TCP in
/// three ways. If this test fails, turmoil has improved, and our streams may be unnecessary.
#[test]
fn turmoils_own_streams_would_mislead() {
    let a_loss_is_for_ever = async || {
        let mut stream = TcpStream::connect("server:80").await?;
        stream.write_u8(1).await?;
        stream.read_u8().await?;
        turmoil::partition("client", "server");
        stream.write_u8(1).await?;
        turmoil::repair("client", "server");
        stream.write_u8(1).await?;
        assert!(
            timeout(60 * SECOND, stream.read_u8()).await.is_err(),
            "the lost data was sent again"
        );
        Ok(())
    };
    with_turmoils_own_streams(a_loss_is_for_ever, |_| {});

    let who_is_out_of_reach_refuses = async || {
        turmoil::partition("client", "server");
        let refused =
            TcpStream::connect("server:80").await.expect_err("the connection must be refused");
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        Ok(())
    };
    with_turmoils_own_streams(who_is_out_of_reach_refuses, |_| {});

    let who_loses_power_says_goodbye = async || {
        let mut stream = TcpStream::connect("server:80").await?;
        sleep(2 * SECOND - turmoil::sim_elapsed().unwrap_or_default()).await;
        assert!(
            timeout(Duration::ZERO, stream.read_u8()).await.is_ok(),
            "the connection isn't closed"
        );
        Ok(())
    };
    with_turmoils_own_streams(who_loses_power_says_goodbye, |sim| sim.crash("server"));
}
