//! Measures calls and casts between two processes over loopback. Compares them with two baselines
//! that use plain TCP without Flock.
//!
//! Each round measures Flock and the baselines one after the other, so that background load affects
//! all of them. Flock's results are divided by those of each baseline. The targets apply to the
//! median of these ratios over all rounds.
//!
//! - `raw`: the baselines. In `loop`, frames go back and forth over one connection. In `chan`, many
//!   callers share one connection, and each waits for its own answer.
//! - `birds`: the same number of calls to birds.
//! - `echo`: the bird that is called, and its process.
//! - `report`: the table, and the targets.
//! - `keyed`: calls with encryption, compared with calls without.
//! - `meter`: measures rates, latencies, CPU time and memory.

pub(super) mod birds;
pub(super) mod echo;
pub(super) mod keyed;
pub(super) mod meter;
pub(super) mod raw;
mod report;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tokio::task::LocalSet;

use super::{Bench, Misuse, Options, Progress, Report, thousands};
use birds::{Caller, Face};
use echo::Child;
use meter::{Latencies, Machine, Measured, Meter, median, round};

pub(super) const BENCH: Bench = Bench {
    name: "calls",
    what: "calls and casts between two processes, compared with plain TCP connections",
    options: &[("--rounds", "10"), ("--span", "0.8"), ("--only", "all")],
    run,
};

/// The subcommand that makes this program run as the nest that receives the calls.
pub(super) const AS_CALLEE: &str = "callee-under-test";

/// The first argument that makes this program echo frames.
pub(super) const AS_ECHO: &str = "echo-under-test";

/// Duration of the warm-up before each measurement. It lets both processes adapt their batch sizes.
pub(super) const WARM: Duration = Duration::from_millis(100);

/// The number of birds that the calls are spread over.
pub(super) const BIRDS: usize = 1024;

/// The size of each message's payload.
const BYTES: usize = 64;

/// The parameters of one measurement.
#[derive(Clone, Copy, Debug)]
struct Scene {
    /// The name of this measurement in the JSON output and in the table.
    key: &'static str,
    in_flight: usize,
}

const ONE: Scene = Scene { key: "1", in_flight: 1 };
const MAIN: Scene = Scene { key: "256", in_flight: 256 };

const SCENES: [Scene; 2] = [ONE, MAIN];

/// The parts of the bench that `--only` selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
struct Parts {
    flock: bool,
    #[serde(rename = "loop")]
    bare: bool,
    chan: bool,
    casts: bool,
}

impl Parts {
    const ALL: Self = Self { flock: true, bare: true, chan: true, casts: true };

    /// The name of a scene selects Flock's calls.
    fn named(only: &str) -> Result<Self, Misuse> {
        let (none, keys) = (Self::default(), SCENES.map(|it| it.key));
        Ok(match only {
            "all" => Self::ALL,
            "loop" => Self { bare: true, ..none },
            "chan" => Self { chan: true, ..none },
            "refs" => Self { bare: true, chan: true, ..none },
            "casts" => Self { casts: true, ..none },
            _ if only == "flock" || keys.contains(&only) => Self { flock: true, ..none },
            _ => {
                let known = format!("all, flock, loop, chan, refs, casts, {}", keys.join(", "));
                return Err(Misuse(format!("--only {only}: must be one of {known}")));
            }
        })
    }
}

/// The results of one round of a [`Scene`].
struct Round {
    flock: Measured,
    bare: Measured,
    chan: Measured,
}

/// The results of a [`Scene`] over all rounds. Rates (in calls per second) and latency percentiles
/// are medians over the rounds. CPU times include both processes.
#[derive(Clone, Debug, Default, Serialize)]
struct Figures {
    flock: f64,
    #[serde(rename = "loop")]
    bare: f64,
    chan: f64,
    ratio_loop: f64,
    ratio_chan: f64,
    chan_of_loop: f64,
    cpu_us: f64,
    cpu_us_chan: f64,
    cpu_us_loop: f64,
    cpu_ratio_chan: f64,
    us: Latencies,
    us_chan: Latencies,
    failed: u64,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Rtt {
    us: Latencies,
    us_loop: Latencies,
    p50_ratio: f64,
    p99_ratio: f64,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Casts {
    flock: f64,
    ratio_loop: f64,
    cpu_us: f64,
    lost: u64,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Rss {
    nest_mb: f64,
    caller_mb: f64,
}

#[derive(Clone, Debug, Default, Serialize)]
struct All {
    rounds: usize,
    /// What was measured. The figures of other parts are zero or null.
    measured: Parts,
    /// Whether other processes used so much CPU time that the ratios mean nothing.
    void: bool,
    /// The share of the machine's CPU time that other processes used.
    others: f64,
    calls: BTreeMap<&'static str, Figures>,
    rtt: Rtt,
    casts: Casts,
    /// Peak memory of each process.
    rss: Rss,
}

/// Runs this program as the called nest or as the TCP echo server, until the bench ends. `word`,
/// the program's first argument, selects which. Returns `None` for any other `word`.
pub(super) fn play(word: &str) -> Option<anyhow::Result<()>> {
    let serve = match word {
        AS_CALLEE => echo::serve,
        AS_ECHO => raw::serve,
        _ => return None,
    };
    Some(echo::end_with_the_parent().and_then(|()| serve()))
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let all = LocalSet::new().block_on(&runtime, measure(options, progress))?;
    Ok(report::of(&all))
}

async fn measure(options: &Options, progress: &Progress) -> anyhow::Result<All> {
    let rounds = options.get::<usize>("--rounds")?.max(1);
    let span = Duration::try_from_secs_f64(options.get("--span")?)?;
    let mut scenes = SCENES.to_vec();
    let only = options.text("--only");
    let wanted = Parts::named(only)?;
    if only == "casts" || scenes.iter().any(|scene| scene.key == only) {
        scenes.retain(|scene| scene.key == only);
    }

    progress.now(format_args!("starting {} birds", thousands(BIRDS as u64)));
    let nest = Child::start(AS_CALLEE)?;
    let echo = Child::start(AS_ECHO)?;
    let builder = flock_tests::builder(echo::FLOCK)?.workers(1);
    let caller = Caller::join_as(builder, &nest.says, BIRDS).await?;
    let meter = |child: &Child| Meter::new(WARM, span, child.pid());
    let (raw, called) = (meter(&echo), meter(&nest));

    let own = [std::process::id(), echo.pid(), nest.pid()];
    let used = || own.into_iter().map(meter::cpu_of).sum::<anyhow::Result<Duration>>();
    let (machine, before) = (Machine::now()?, used()?);
    let mut found: Vec<Vec<Round>> = scenes.iter().map(|_| Vec::new()).collect();
    let mut casts = Vec::new();
    for number in 1..=rounds {
        for (scene, found) in scenes.iter().zip(&mut found) {
            let Scene { key, in_flight } = *scene;
            progress.now(format_args!("round {number} of {rounds}, {key} in flight"));
            let bare = if wanted.bare {
                raw::bare(&raw, &echo.says, in_flight, BYTES).await?
            } else {
                Measured::default()
            };
            let chan = if wanted.chan {
                raw::chan(&raw, &echo.says, in_flight, BYTES).await?
            } else {
                Measured::default()
            };
            let flock = if wanted.flock {
                caller.calls(&called, in_flight, BYTES, BIRDS, Face::Ref).await?
            } else {
                Measured::default()
            };
            found.push(Round { flock, bare, chan });
        }
        if wanted.casts {
            casts.push(caller.casts(&called, MAIN.in_flight, BYTES, BIRDS).await?);
        }
    }
    let others = machine.others_but(used()?.saturating_sub(before))?;
    let rss = Rss {
        nest_mb: round(meter::peak_mb(nest.pid())?),
        caller_mb: round(meter::peak_mb(std::process::id())?),
    };
    let (others, void) = (round(others), others > meter::CROWDED);
    Ok(All { measured: wanted, void, others, rss, ..summed(rounds, &scenes, &found, &casts) })
}

fn summed(rounds: usize, scenes: &[Scene], found: &[Vec<Round>], casts: &[Measured]) -> All {
    let figures = scenes.iter().zip(found).map(|(scene, found)| (scene.key, figures(found)));
    let calls: BTreeMap<_, _> = figures.collect();
    let of = |wanted: Scene| {
        let found = scenes.iter().zip(found).find(|(scene, _)| scene.key == wanted.key);
        found.map_or(&[][..], |(_, rounds)| rounds)
    };
    let (one, main) = (of(ONE), of(MAIN));
    let ratio = |of: fn(&Latencies) -> f64| {
        round(median(one.iter().map(|it| of(&it.flock.us) / of(&it.bare.us))))
    };
    let rtt = Rtt {
        us: Latencies::median(one.iter().map(|it| it.flock.us)),
        us_loop: Latencies::median(one.iter().map(|it| it.bare.us)),
        p50_ratio: ratio(|us| us.p50),
        p99_ratio: ratio(|us| us.p99),
    };
    let against = casts.iter().zip(main).map(|(casts, it)| casts.rate / it.bare.rate);
    let casts = Casts {
        flock: median(casts.iter().map(|it| it.rate)).round(),
        ratio_loop: round(median(against)),
        cpu_us: round(median(casts.iter().map(|it| it.cpu_us))),
        lost: casts.iter().map(|it| it.failed).sum(),
    };
    All { rounds, calls, rtt, casts, ..All::default() }
}

fn figures(rounds: &[Round]) -> Figures {
    let over = |of: fn(&Round) -> f64| median(rounds.iter().map(of));
    Figures {
        flock: over(|it| it.flock.rate).round(),
        bare: over(|it| it.bare.rate).round(),
        chan: over(|it| it.chan.rate).round(),
        ratio_loop: round(over(|it| it.flock.rate / it.bare.rate)),
        ratio_chan: round(over(|it| it.flock.rate / it.chan.rate)),
        chan_of_loop: round(over(|it| it.chan.rate / it.bare.rate)),
        cpu_us: round(over(|it| it.flock.cpu_us)),
        cpu_us_chan: round(over(|it| it.chan.cpu_us)),
        cpu_us_loop: round(over(|it| it.bare.cpu_us)),
        cpu_ratio_chan: round(over(|it| it.flock.cpu_us / it.chan.cpu_us)),
        us: Latencies::median(rounds.iter().map(|it| it.flock.us)),
        us_chan: Latencies::median(rounds.iter().map(|it| it.chan.us)),
        failed: rounds.iter().map(|it| it.flock.failed).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_accepts_the_parts_and_the_scenes() {
        let parts = |only| Parts::named(only).map(|it| (it.flock, it.bare, it.chan, it.casts));
        assert_eq!(parts("all"), Ok((true, true, true, true)));
        assert_eq!(parts("refs"), Ok((false, true, true, false)));
        assert_eq!(parts("256"), Ok((true, false, false, false)));
        assert!(parts("nothing").is_err());
    }

    #[test]
    fn ratios_are_those_of_each_round_and_not_of_the_medians() {
        let round = |flock: f64, bare: f64| {
            let of = |rate: f64| Measured { rate, ..Measured::default() };
            Round { flock: of(flock), bare: of(bare), chan: of(bare) }
        };
        // In the second round, the machine is three times as fast. This must not distort the ratio.
        let found = figures(&[round(8.0, 20.0), round(30.0, 60.0), round(12.0, 20.0)]);
        assert_eq!((found.flock, found.bare, found.ratio_loop), (12.0, 20.0, 0.5));
    }
}
