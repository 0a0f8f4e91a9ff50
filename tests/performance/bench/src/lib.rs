//! The program `bench`: each command measures one thing and prints its figures.
//!
//! A bench is a function from [`Options`] to a [`Report`]. It shows progress on standard error. The
//! report is printed as a table or, with `--json`, as one JSON object on one line.
//!
//! A target is a limit that only a regression exceeds, so it leaves room for the noise between runs.
//!
//! - `options`: parses the command line.
//! - `report`: prints the table or the JSON, and checks whether the figures are as promised.
//! - `figures`: makes a report from named numbers.
//! - `progress`: shows what the bench is doing.
//! - `yardstick`: a unit of time that depends on the host.
//! - `calls`: makes calls between two processes, with Flock and with plain TCP.
//!
//! The benches:
//!
//! - `registry`: a registry with a million names.
//! - `simulate`: random scenarios for simulated nests.
//! - `turmoil`: random scenarios for real nests on simulated hosts.
//! - `model`: a model checker for the ownership rules.
//! - `kill`: time until the birds of a killed process run again.
//! - `moves`: how fast birds and their states move when more nests join a single nest.
//! - `scale`: a hundred processes, of which some join, leave, restart, die and freeze.
//! - `split`: how real processes recover from a network partition.
//! - `attack`: unauthenticated connections and malformed frames, sent to real nests.
//! - `users`: calls from the threads of a web server, and HTTP requests that cause calls.
//! - `peers`: calls and casts, compared with other libraries.
//! - `width`: each plain feature through each interface, with small and large messages.
//! - `chat`: one line to thousands of sessions, on three nests and in one process.
//! - `idle`: memory use of idle birds, and how fast birds start.
//! - `durable`: durable birds, compared with bare SQL and with other birds.
//! - `durable::faults`: whether durable birds lose an answered call while nests and stores fail.
//! - `durable::storage`: the WAL and the disk that a table takes, beside plain SQL.
//! - `lists`: a change in a state of many structs, and the memory of millions of durable birds.
//! - `durable::awake`: birds that stay awake, in a scan, a deploy and a kill.
//! - `durable::jobs`: jobs, compared with DBOS, and while a provider is down.
//! - `durable::requests`: whole requests, beside plain SQL.
//! - `durable::requests::scripts`: the scripts of `pgbench`, beside that program.
//! - `feeds`: feeds and presence, compared with a plain TCP fan-out and with calls.
//! - `examples`: a million transfers in the bank example, and the latency that the rate limiter
//!   example adds.

mod attack;
mod calls;
mod chat;
mod durable;
mod examples;
mod feeds;
mod figures;
mod idle;
mod item;
mod kill;
mod lists;
mod model;
mod moves;
mod options;
mod peers;
mod progress;
mod registry;
mod report;
mod scale;
mod simulate;
mod split;
mod turmoil;
mod users;
mod width;
mod yardstick;

use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use flock_tests::protocol::Orders;
use flock_tests::{Nest, Nests};

pub use options::{Misuse, Options};
pub use progress::Progress;
pub use report::{Report, thousands};

/// A command of the program `bench`.
struct Bench {
    name: &'static str,
    /// What the bench measures, in a few words for the help text.
    what: &'static str,
    /// The options, each with its default.
    options: &'static [(&'static str, &'static str)],
    run: fn(&Options, &Progress) -> anyhow::Result<Report>,
}

/// All benches, in the order in which the help text lists them.
const BENCHES: &[Bench] = &[
    registry::BENCH,
    simulate::BENCH,
    turmoil::BENCH,
    model::BENCH,
    kill::BENCH,
    moves::BENCH,
    scale::BENCH,
    split::BENCH,
    attack::BENCH,
    users::BENCH,
    peers::BENCH,
    width::BENCH,
    chat::BENCH,
    idle::BENCH,
    durable::BENCH,
    durable::faults::BENCH,
    durable::storage::BENCH,
    lists::change::BENCH,
    lists::memory::BENCH,
    durable::awake::BENCH,
    durable::jobs::BENCH,
    durable::requests::BENCH,
    durable::requests::scripts::BENCH,
    feeds::BENCH,
    examples::BANK,
    examples::LIMITER,
];

/// The subcommand that makes `bench` run as a nest. Benches use it to spawn their nests.
pub const AS_NEST: &str = "nest-under-test";

/// Runs the bench that the program's arguments name, or a child process of a bench.
pub fn main() -> ExitCode {
    // Lossy conversion is fine. A non-UTF-8 argument is rejected anyway, so the converted text only
    // appears in the error message.
    let words: Vec<_> =
        std::env::args_os().skip(1).map(|w| w.to_string_lossy().into_owned()).collect();
    // Benches need a nest program to spawn, but `cargo run --bin bench` builds only this binary.
    // This binary therefore doubles as the nest program.
    if words.first().is_some_and(|word| word == AS_NEST) {
        return match flock_tests::nest_program::run() {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => {
                eprintln!("nest-under-test: {e:#}");
                ExitCode::FAILURE
            }
        };
    }
    if let Some(played) = words.first().and_then(|word| play(word)) {
        return match played {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => {
                eprintln!("{}: {e:#}", words.concat());
                ExitCode::FAILURE
            }
        };
    }
    run(words)
}

/// Runs this program as a bench's child process, such as a nest or an echo server. `word` is the
/// program's first argument, and selects the kind of child. Returns `None` if `word` is unknown.
fn play(word: &str) -> Option<anyhow::Result<()>> {
    let roles = [
        calls::play,
        width::nests::play,
        chat::play,
        users::server::play,
        durable::nest::play,
        durable::faults::play,
        durable::awake::play,
        durable::jobs::nest::play,
        durable::requests::promptness::play,
        feeds::nest::play,
    ];
    roles.into_iter().find_map(|play| play(word))
}

/// Starts this many nests on the loopback, each in its own process. Waits until they all see each
/// other as up.
///
/// # Panics
/// If a nest doesn't start in time.
pub fn nests(count: usize) -> anyhow::Result<Nests> {
    let mut nests = Nests::none(AS_NEST);
    for _ in 0..count {
        join(&mut nests)?;
    }
    nests.agree();
    Ok(nests)
}

/// Starts one more nest, with all others as seeds. Returns its name.
///
/// # Panics
/// If the nest doesn't start in time.
fn join(nests: &mut Nests) -> anyhow::Result<String> {
    let seeds: Vec<_> = nests.all().map(|nest| nest.address().into()).collect();
    let name = format!("nest-{}", seeds.len());
    nests.add(nest(name.clone(), seeds)?);
    Ok(name)
}

/// Starts this many nests at the same time, from `nest-1` on, and waits until all are up.
fn all_join(joiners: usize, seeds: &[String]) -> anyhow::Result<Vec<Nest>> {
    thread::scope(|scope| {
        let started: Vec<_> = (1..=joiners)
            .map(|n| scope.spawn(move || nest(format!("nest-{n}"), seeds.to_vec())))
            .collect();
        let joined =
            |handle: thread::ScopedJoinHandle<'_, anyhow::Result<Nest>>| match handle.join() {
                Ok(nest) => nest,
                Err(panic) => std::panic::resume_unwind(panic),
            };
        started.into_iter().map(joined).collect()
    })
}

/// Starts this program again as a nest.
fn nest(name: String, seeds: Vec<String>) -> anyhow::Result<Nest> {
    let program = std::env::current_exe().context("cannot find this program's file")?;
    let program = program.to_str().context("the program's path isn't UTF-8")?;
    Ok(Nest::start(&[program, AS_NEST], &Orders::on_loopback(name, seeds)))
}

fn median(times: impl Iterator<Item = Duration>) -> Duration {
    let mut times: Vec<_> = times.collect();
    times.sort();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

/// Runs the bench named on the command line. Exits with 0 if all figures meet their targets, 1 on a
/// missed target or an error, and 2 on wrong usage.
fn run(words: Vec<String>) -> ExitCode {
    let mut words = words.into_iter();
    let name = match words.next().as_deref() {
        None | Some("--help" | "-h" | "help") => {
            print!("{}", help());
            return ExitCode::SUCCESS;
        }
        Some(name) => name.to_owned(),
    };
    let Some(bench) = BENCHES.iter().find(|bench| bench.name == name) else {
        return misused(&Misuse(format!("unknown bench: {name}")));
    };
    let words: Vec<String> = words.collect();
    if words.iter().any(|word| word == "--help" || word == "-h") {
        print!("{}", usage(bench));
        return ExitCode::SUCCESS;
    }
    let options = match Options::parse(bench.options, words) {
        Ok(options) => options,
        Err(misuse) => return misused(&misuse),
    };
    let progress = Progress::new();
    let mut report = match (bench.run)(&options, &progress) {
        Ok(report) => report,
        Err(e) => match e.downcast::<Misuse>() {
            Ok(misuse) => return misused(&misuse),
            Err(e) => {
                progress.note(format_args!("{name}: {e:#}"));
                return ExitCode::FAILURE;
            }
        },
    };
    progress.wipe();
    if cfg!(debug_assertions) {
        report.note("This is a debug build. For times and rates, use `cargo measure`.");
    }
    report.print(bench.name, options.json());
    if report.is_as_promised() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn misused(misuse: &Misuse) -> ExitCode {
    eprintln!("bench: {misuse}\nTry --help.");
    ExitCode::from(2)
}

fn help() -> String {
    let mut text = "\
Measures flock and prints a table; with --json, prints the figures as one line.

  cargo measure WHAT [--json] [options]

"
    .to_owned();
    BENCHES.iter().for_each(|bench| text.push_str(&usage(bench)));
    text
}

/// The help text of one bench: its name, its options with their defaults, and what it measures.
fn usage(bench: &Bench) -> String {
    let options = bench.options.iter().map(|(name, default)| match *default {
        "" => format!(" [{name}]"),
        default => format!(" [{name} {default}]"),
    });
    format!("  {}{}\n      {}\n", bench.name, options.collect::<String>(), bench.what)
}
