//! Measures the same calls and casts with Flock and with other libraries. The libraries take turns
//! in each scene, so that load from other processes affects all of them.
//!
//! - `scenes`: what is measured, and the reference ratios.
//! - `program`: builds and runs the other libraries' programs.
//! - `results`: the figures and their targets.

mod program;
mod results;
mod scenes;

use std::time::Duration;

use tokio::task::LocalSet;

use super::calls::birds::{Caller, Face};
use super::calls::echo::Child;
use super::calls::meter::{CROWDED, Machine, Measured, Meter, cpu_of};
use super::calls::{AS_CALLEE, BIRDS, WARM};
use super::figures::Figures;
use super::{Bench, Misuse, Options, Progress, Report};
use program::{PEERS, Pair, Peer};
use results::Row;
use scenes::{SCENES, SMALL, Scene};

pub(super) const BENCH: Bench = Bench {
    name: "peers",
    what: "the same calls and casts between two processes with flock and with other libraries",
    options: &[("--rounds", "10"), ("--span", "0.8"), ("--only", "all"), ("--scenes", "all")],
    run,
};

/// Flock's rows. All ratios refer to the first, which sends through a `BirdRef`.
const FACES: [(&str, Face); 3] = [
    ("flock", Face::Outside),
    ("flock (Router)", Face::Router),
    ("flock (Recipient)", Face::Recipient),
];

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, measure(options, progress))
}

async fn measure(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let rounds = options.get::<usize>("--rounds")?.max(1);
    let span = options.seconds("--span")?;
    let scenes = chosen(options.text("--scenes"), SCENES, |scene| scene.name)?;
    let peers = chosen(options.text("--only"), PEERS, |peer| peer.0)?;
    let guests = peers.into_iter().map(|peer| Guest::invite(peer, progress)).collect();
    let nest = Child::start(AS_CALLEE)?;
    let caller = Caller::join(&nest.says, BIRDS).await?;
    let mut contest = Contest { caller, nest, guests, rounds, span };

    let machine = Machine::now()?;
    let before = contest.cpu();
    let mut figures = Figures::default();
    for scene in &scenes {
        results::add(&mut figures, scene, &contest.measure(scene, progress).await?);
    }
    let others = machine.others_but(contest.cpu().saturating_sub(before))?;
    figures.heading.clear();
    figures.show("CPU used by other processes, %", others * 100.0);
    let mut report = figures.into_report();
    contest.guests.iter().for_each(|guest| guest.report_failure(&mut report));
    if others > CROWDED {
        report.note("Other processes used much CPU time, so the figures are unreliable.");
    }
    report.note(format!("Medians of {rounds} rounds. CPU times include both processes."));
    Ok(report)
}

/// Parses `all`, or names separated by commas.
fn chosen<T: Copy>(names: &str, all: &[T], name_of: fn(&T) -> &str) -> Result<Vec<T>, Misuse> {
    if names == "all" {
        return Ok(all.to_vec());
    }
    let find = |name| {
        all.iter().find(|one| name_of(one) == name).copied().ok_or_else(|| {
            let known: Vec<_> = all.iter().map(name_of).collect();
            Misuse(format!("{name} is unknown. Known are {}", known.join(", ")))
        })
    };
    names.split(',').map(find).collect()
}

/// The running processes of all libraries.
struct Contest {
    caller: Caller,
    nest: Child,
    guests: Vec<Guest>,
    rounds: usize,
    span: Duration,
}

impl Contest {
    /// Measures all rounds of a scene. Flock's rows come first.
    async fn measure(&mut self, scene: &Scene, progress: &Progress) -> anyhow::Result<Vec<Row>> {
        let faces = if scene.bytes == SMALL && !scene.casts { &FACES[..] } else { &FACES[..1] };
        let own = faces.iter().map(|(name, _)| ((*name).to_owned(), true));
        let names = own.chain(self.guests.iter().map(|guest| (guest.name.clone(), false)));
        let mut rows: Vec<_> =
            names.map(|(name, is_flock)| Row { name, is_flock, rounds: Vec::new() }).collect();
        let turns = rows.len();
        for round in 0..self.rounds {
            // The order changes, because the previous measurement affects the CPU's caches.
            for turn in (0..turns).map(|turn| (turn + round) % turns) {
                let row = &mut rows[turn];
                progress.now(format_args!("{}, round {}, {}", scene.name, round + 1, row.name));
                row.rounds.extend(match faces.get(turn) {
                    Some((_, face)) => Some(self.flock(scene, *face).await?),
                    None => self.guests[turn - faces.len()].round(scene, self.span),
                });
            }
        }
        Ok(rows)
    }

    async fn flock(&self, scene: &Scene, face: Face) -> anyhow::Result<Measured> {
        let meter = Meter::new(WARM, self.span, self.nest.pid());
        if scene.casts {
            self.caller.casts(&meter, scene.in_flight, scene.bytes).await
        } else {
            self.caller.calls(&meter, scene.in_flight, scene.bytes, BIRDS, face).await
        }
    }

    /// The CPU time of the processes that still run.
    fn cpu(&self) -> Duration {
        let guests = self.guests.iter().flat_map(|guest| &guest.pair).flat_map(Pair::pids);
        let pids = guests.chain([std::process::id(), self.nest.pid()]);
        pids.filter_map(|pid| cpu_of(pid).ok()).sum()
    }
}

/// Another library.
struct Guest {
    /// Includes the version.
    name: String,
    /// After an error, the library is left out of the remaining rounds.
    pair: anyhow::Result<Pair>,
}

impl Guest {
    /// Builds the library's program, and starts it.
    fn invite(peer: Peer, progress: &Progress) -> Self {
        progress.now(format_args!("building and starting {}", peer.0));
        let name = format!("{} {}", peer.0, peer.version().unwrap_or_default());
        Self { name, pair: peer.build().and_then(|program| Pair::start(&program)) }
    }

    fn round(&mut self, scene: &Scene, span: Duration) -> Option<Measured> {
        let measured = self.pair.as_mut().ok()?.round(scene, span);
        measured.map_err(|e| self.pair = Err(e)).ok()
    }

    fn report_failure(&self, report: &mut Report) {
        if let Err(why) = &self.pair {
            report.promise(&self.name, "not measured", "measured", false);
            report.note(format!("{}: {why:#}", self.name));
        }
    }
}

#[cfg(test)]
mod tests;
