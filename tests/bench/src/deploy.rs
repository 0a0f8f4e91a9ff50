//! A rolling deployment under load: all nests change from the released build to the current one,
//! and back.

use anyhow::{Context as _, ensure};
use flock_tests::{Build, Deployment, Done};
use serde::Serialize;

use super::{AS_NEST, Bench, Options, Progress, Report, thousands};

pub(super) const BENCH: Bench = Bench {
    name: "deploy",
    what: "rolling deployments under load, from the released build to the current one and back",
    options: &[("--nests", "4"), ("--birds", "1000"), ("--rounds", "3")],
    run,
};

#[derive(Serialize)]
struct Figures {
    rounds: usize,
    replaced: usize,
    frozen: usize,
    killed: usize,
    calls: u64,
    calls_failed: u64,
    started_and_stopped: u64,
    counts_lost_to_kills: u64,
}

/// Panics at the first failed check.
fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let (count, birds): (usize, usize) = (options.get("--nests")?, options.get("--birds")?);
    let rounds: usize = options.get("--rounds")?;
    ensure!(count >= 3, "--nests must be at least 3, so that two run while one is replaced");
    let program = std::env::current_exe().context("cannot find this program's file")?;
    let program = program.to_str().context("the program's path isn't UTF-8")?;
    progress.now("building and starting the released nests");
    let mut flock = Deployment::start(&[program, AS_NEST], count, birds);
    let (mut replaced, mut frozen, mut killed) = (0, 0, 0);
    for round in 0..rounds {
        for build in [Build::Current, Build::Released] {
            for n in 0..count {
                let name = format!("nest-{n}");
                progress.now(format_args!(
                    "replacing {name} by a nest of the build {build:?}, round {} of {rounds}",
                    round + 1
                ));
                // Freeze and kill different nests in each round.
                match (n + round) % count {
                    0 => {
                        flock.freeze(&name);
                        frozen += 1;
                        flock.replace(&name, build);
                        replaced += 1;
                    }
                    1 => {
                        flock.kill(&name, build);
                        killed += 1;
                    }
                    _ => {
                        flock.replace(&name, build);
                        replaced += 1;
                    }
                }
            }
        }
    }
    let Done { calls, failed, guests, forgotten } = flock.done();
    let figures = Figures {
        rounds,
        replaced,
        frozen,
        killed,
        calls,
        calls_failed: failed,
        started_and_stopped: guests,
        counts_lost_to_kills: forgotten,
    };
    let mut report = Report::new(&figures);
    for (what, found) in [
        ("nests that left and were replaced", replaced as u64),
        ("nests frozen until declared dead", frozen as u64),
        ("nests killed and replaced", killed as u64),
        ("calls answered", calls),
        ("calls retried after a freeze or a kill", failed),
        ("birds started and stopped meanwhile", guests),
        ("birds that lost their counts in kills", forgotten),
    ] {
        report.row(what, thousands(found));
    }
    Ok(report)
}
