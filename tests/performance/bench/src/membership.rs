//! Simulates flocks of a hundred nests whose links occasionally stall. Measures how long the nests
//! take to join, to detect an unresponsive nest, and to converge after a partition. Also measures
//! how much traffic a nest sends while the flock is idle.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{BirdName, NestName};
use serde::Serialize;

use super::simulate::{for_each, lock};
use super::{Bench, Options, Progress, Report};

pub(super) const BENCH: Bench = Bench {
    name: "membership",
    what: "simulated flocks with 1 % of frames stalled: joining, a silent nest, a partition, traffic",
    options: &[("--nests", "100"), ("--names", "500"), ("--seeds", "12"), ("--first", "1")],
    run,
};

/// How often conditions are checked, in simulated time.
const STEP: Duration = Duration::from_millis(50);

/// Above this many nests, the bench skips both fault tests (unresponsive nest, partition).
/// Simulating them would take minutes.
const LARGE: usize = 200;

/// Time-out for each condition, in simulated time.
const PATIENCE: Duration = Duration::from_secs(60);

/// Duration of the partition.
const HALVED: Duration = Duration::from_secs(60);

/// How long the traffic of an undisturbed flock is measured, in simulated time.
const PEACE: Duration = Duration::from_secs(20);

/// The results of the simulation with one seed. Times are in seconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Seen {
    join_s: f64,
    frames_per_s: f64,
    bytes_per_s: f64,
    false_downs: u64,
    #[serde(flatten)]
    faults: Option<Faults>,
}

/// How long the flock took to notice a silent nest, and to recover from a partition. Times are in
/// seconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Faults {
    kill_s: f64,
    heal_s: f64,
    registry_equal_s: f64,
    single_life_s: f64,
}

#[derive(Serialize)]
struct Figures {
    nests: usize,
    seeds: usize,
    #[serde(flatten)]
    seen: Seen,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let (nests, names): (usize, usize) = (options.get("--nests")?, options.get("--names")?);
    let (first, seeds): (u64, u64) = (options.get("--first")?, options.get("--seeds")?);
    anyhow::ensure!(nests >= 4, "--nests {nests}: at least 4 are needed");
    let (all, failed) = (Mutex::new(Vec::new()), Mutex::new(None));
    let done = AtomicUsize::new(0);
    for_each(first..first + seeds, |seed| {
        match simulate(seed, nests, names) {
            Ok(seen) => lock(&all).push(seen),
            Err(e) => *lock(&failed) = Some(e.context(format!("seed {seed}"))),
        }
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        progress.now(format_args!("{done} of {seeds} flocks of {nests} nests"));
        lock(&failed).is_none()
    });
    if let Some(e) = lock(&failed).take() {
        return Err(e);
    }
    Ok(report(nests, &lock(&all)))
}

fn simulate(seed: u64, nests: usize, names: usize) -> anyhow::Result<Seen> {
    let mut flock = Flock::new(seed, nests);
    flock.world.set_stalls(100);
    let join_s = flock.join()?;
    flock.start(0, names)?;
    let (frames_per_s, bytes_per_s) = flock.peace();
    let mut seen = Seen { join_s, frames_per_s, bytes_per_s, ..Seen::default() };
    if nests <= LARGE {
        let kill_s = flock.silence()?;
        let [heal_s, registry_equal_s, single_life_s] = flock.halve(names / 10)?;
        seen.faults = Some(Faults { kill_s, heal_s, registry_equal_s, single_life_s });
    }
    flock.count_false_downs(|_, _| false);
    seen.false_downs = flock.false_downs;
    Ok(seen)
}

struct Flock {
    world: World,
    nests: usize,
    /// Number of birds started so far.
    born: usize,
    /// How often a nest was declared dead although it was running and reachable.
    false_downs: u64,
}

impl Flock {
    fn new(seed: u64, nests: usize) -> Self {
        Self { world: World::new(seed), nests, born: 0, false_downs: 0 }
    }

    /// Starts all nests within a few milliseconds. Returns the time until every nest sees all nests
    /// as up.
    fn join(&mut self) -> anyhow::Result<f64> {
        for _ in 0..self.nests {
            self.world.add_empty_host(0);
        }
        for host in 0..self.nests {
            // No two nests may start at the same moment, because a nest's id depends on its start
            // time.
            self.world.run(Duration::from_micros(100));
            self.world.boot(host);
        }
        self.until("all nests have joined", |flock| {
            flock.world.up().len() == flock.nests && flock.is_one_view()
        })
    }

    fn start(&mut self, host: usize, names: usize) -> anyhow::Result<()> {
        let names: Vec<BirdName> = (self.born..self.born + names)
            .map(|n| BirdName::new(&format!("bird-{n}")))
            .collect::<Result<_, _>>()?;
        self.born += names.len();
        let asked = self.world.start_many(host, &names);
        let answered = |world: &World| asked.iter().all(|req| world.answers.contains_key(req));
        anyhow::ensure!(self.world.run_until(PATIENCE, answered), "some starts got no answer");
        Ok(())
    }

    /// Frames and bytes that one nest sends per second while nothing happens.
    fn peace(&mut self) -> (f64, f64) {
        self.world.run(Duration::from_secs(5));
        let before = self.world.frames;
        self.world.run(PEACE);
        let (frames, bytes) = self.world.frames;
        let each = PEACE.as_secs_f64() * self.nests as f64;
        ((frames - before.0) as f64 / each, (bytes - before.1) as f64 / each)
    }

    /// Makes one nest unreachable without closing its connections. Returns the time until all
    /// others have declared it dead.
    fn silence(&mut self) -> anyhow::Result<f64> {
        self.count_false_downs(|_, _| false);
        let last = self.nests - 1;
        let others: Vec<usize> = (0..last).collect();
        self.world.cut(&[last], &others);
        let took = self.until("all nests notice the silent one", |flock| {
            flock.world.running().iter().filter(|&&host| host != last).all(|&host| {
                let view = flock.world.nest(host).map(|nest| nest.view());
                view.is_some_and(|view| view.members().len() < flock.nests)
            })
        })?;
        self.world.kill(last);
        self.nests = last;
        self.world.heal();
        self.until("the other nests agree", Self::is_one_view)?;
        // Nest `last` was cut off, so it and the other nests rightly declared each other dead.
        // Don't count that as a false positive.
        self.count_false_downs(|observer, dead| (observer == last) != (dead == last));
        Ok(took)
    }

    /// Splits the flock into halves, starts birds in both, and heals the partition. Returns the
    /// durations of three consecutive stages: membership converges, registries converge, and each
    /// bird runs exactly once.
    fn halve(&mut self, births: usize) -> anyhow::Result<[f64; 3]> {
        let half = self.nests / 2;
        let (left, right): (Vec<_>, Vec<_>) = (0..self.nests).partition(|host| *host < half);
        self.world.cut(&left, &right);
        self.world.run(HALVED / 2);
        self.start(0, births)?;
        self.start(half, births)?;
        self.world.run(HALVED / 2);
        self.count_false_downs(|observer, dead| (observer < half) != (dead < half));
        self.world.heal();
        Ok([
            self.until("one view after the heal", Self::is_one_view)?,
            self.until("one registry after the heal", Self::is_one_registry)?,
            self.until("each bird runs once after the heal", Self::is_one_life_each)?,
        ])
    }

    fn until(&mut self, what: &str, so: impl Fn(&Self) -> bool) -> anyhow::Result<f64> {
        let begun = self.world.elapsed();
        while !so(self) {
            self.world.run(STEP);
            if let Some(broken) = self.world.broken() {
                anyhow::bail!("{broken:?}");
            }
            anyhow::ensure!(self.world.elapsed() < begun + PATIENCE, "timed out: {what}");
        }
        Ok((self.world.elapsed() - begun).as_secs_f64())
    }

    fn is_one_view(&self) -> bool {
        let nests = self.world.running().into_iter().filter_map(|host| self.world.nest(host));
        let views: Vec<_> = nests.map(|nest| nest.view()).collect();
        views.iter().all(|view| view.members().len() == self.nests)
            && views.iter().map(|view| view.fingerprint()).collect::<BTreeSet<_>>().len() == 1
    }

    fn is_one_registry(&self) -> bool {
        let nests = self.world.running().into_iter().filter_map(|host| self.world.nest(host));
        nests.map(|nest| nest.registry_digest()).collect::<BTreeSet<_>>().len() == 1
    }

    fn is_one_life_each(&self) -> bool {
        let names = self.world.nest(0).map_or(0, |nest| nest.count());
        let hosts_by_bird = self.world.hosts_by_bird();
        hosts_by_bird.len() == names && hosts_by_bird.values().all(|hosts| hosts.len() == 1)
    }

    /// Adds the failure detector's new false positives to `false_downs`. The callback `cause(a, b)`
    /// returns true if nest `a` was right to declare nest `b` dead.
    fn count_false_downs(&mut self, cause: impl Fn(usize, usize) -> bool) {
        let host_of = |name: &NestName| name.as_str().rsplit('-').next()?.parse().ok();
        let told = std::mem::take(&mut self.world.downs);
        let is_false = |(observer, dead): &&(usize, NestName)| {
            host_of(dead).is_none_or(|dead| !cause(*observer, dead))
        };
        self.false_downs += told.iter().filter(is_false).count() as u64;
    }
}

/// The median and the maximum over all seeds.
fn over(all: &[Seen], what: impl Fn(&Seen) -> f64) -> (f64, f64) {
    let mut all: Vec<f64> = all.iter().map(what).collect();
    all.sort_by(f64::total_cmp);
    let middle = all.get(all.len() / 2).copied().unwrap_or_default();
    (middle, all.last().copied().unwrap_or_default())
}

fn report(nests: usize, all: &[Seen]) -> Report {
    let of = |what: fn(&Faults) -> f64| over(all, |seen| seen.faults.as_ref().map_or(0.0, what));
    let (kill, heal) = (of(|f| f.kill_s), of(|f| f.heal_s));
    let (equal, single) = (of(|f| f.registry_equal_s), of(|f| f.single_life_s));
    let join = over(all, |seen| seen.join_s);
    let frames = over(all, |seen| seen.frames_per_s);
    let bytes = over(all, |seen| seen.bytes_per_s);
    let false_downs = all.iter().map(|seen| seen.false_downs).sum();
    let faults = Faults {
        kill_s: kill.0,
        heal_s: heal.0,
        registry_equal_s: equal.0,
        single_life_s: single.0,
    };
    let mut report = Report::new(&Figures {
        nests,
        seeds: all.len(),
        seen: Seen {
            join_s: join.0,
            frames_per_s: frames.0,
            bytes_per_s: bytes.0,
            false_downs,
            faults: (nests <= LARGE).then_some(faults),
        },
    });
    let mut rows = vec![
        ("until all nests have joined", join, "s", 6.0),
        ("frames per second and nest", frames, "", 10.0),
        ("bytes per second and nest", bytes, "", 1000.0),
    ];
    if nests <= LARGE {
        rows.extend([
            ("until all notice a silent nest", kill, "s", 7.0),
            ("from a heal to equal views", heal, "s", 8.0),
            ("then to equal registries", equal, "s", 2.0),
            ("then until each bird runs once", single, "s", 2.0),
        ]);
    }
    report.row("simulated flocks, nests in each", format!("{}, {nests}", all.len()));
    for (what, (middle, worst), unit, most) in rows {
        let found = format!("{middle:.1} {unit} (worst {worst:.1})");
        report.promise(what, found, format!("≤ {most} {unit}"), middle <= most);
    }
    let none = false_downs == 0;
    report.promise("live nests declared dead", false_downs.to_string(), "0", none);
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nest_declared_dead_counts_unless_it_was_cut_off() -> anyhow::Result<()> {
        let told = |cause: fn(usize, usize) -> bool| {
            let mut flock = Flock::new(1, 5);
            flock.join()?;
            flock.world.cut(&[4], &[0, 1, 2, 3]);
            flock.world.run(Duration::from_secs(10));
            flock.count_false_downs(cause);
            anyhow::Ok(flock.false_downs)
        };
        assert_eq!(told(|observer, dead| (observer == 4) != (dead == 4))?, 0);
        assert_eq!(told(|_, _| false)?, 8);
        Ok(())
    }
}
