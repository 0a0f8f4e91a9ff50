//! Tests the simulator by planting bugs. Each bug is expected to violate a particular invariant. A
//! bug counts as caught if a scenario violates that invariant with the bug, but passes without it.

use super::super::{Options, Progress, Report};

/// Plants the bugs that `--bug` names, and looks for scenarios that catch them. This requires a
/// program with the feature `planted-bugs`, so this function builds and runs `bench-with-bugs`.
#[cfg(not(feature = "planted-bugs"))]
pub(super) fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    use anyhow::Context as _;

    progress.note(format_args!("building the program with planted bugs"));
    let mut program = flock_tests::cargo::program();
    program.args(["run", "--release", "--manifest-path", env!("CARGO_MANIFEST_PATH")]);
    program.args(["--bin", "bench-with-bugs", "--features", "planted-bugs", "--"]);
    let status = program.arg("simulate").args(options.words()).status();
    let status = status.context("cannot run the program with planted bugs")?;
    // The program with planted bugs has already printed the report.
    std::process::exit(status.code().unwrap_or(1));
}

#[cfg(feature = "planted-bugs")]
pub(super) use hunt::run;

#[cfg(feature = "planted-bugs")]
mod hunt {
    use std::collections::BTreeMap;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::{Mutex, PoisonError};

    use anyhow::Context as _;
    use flock_proto::sim::{Broken, Kind};
    use flock_proto::{Bug, plant};
    use serde::Serialize;

    use super::super::super::{Misuse, thousands};
    use super::super::{Plot, for_each, lock, name_of};
    use super::{Options, Progress, Report};

    /// Maximum number of scenarios that are run to catch one bug.
    const STORIES: u64 = 5_000;

    #[derive(Serialize)]
    struct Figures {
        bugs: Vec<Hunted>,
        caught: usize,
        of: usize,
    }

    #[derive(Serialize)]
    struct Hunted {
        name: &'static str,
        invariant: &'static str,
        caught: bool,
        seed: Option<u64>,
        #[serde(skip)]
        kind: &'static str,
        #[serde(skip)]
        stories: u64,
        /// Other invariants that the bug broke, each with the first failing seed and a description.
        #[serde(skip)]
        others: BTreeMap<&'static str, (u64, String)>,
    }

    pub(in super::super) fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
        let wanted = options.text("--bug");
        let bugs: Vec<Bug> = match Bug::named(wanted) {
            Some(bug) => vec![bug],
            None if wanted == "all" => Bug::ALL.to_vec(),
            None => {
                let names: Vec<_> = Bug::ALL.iter().map(|bug| bug.name()).collect();
                let names = names.join(", ");
                return Err(
                    Misuse(format!("--bug {wanted}: must be `all` or one of {names}")).into()
                );
            }
        };
        let plot = Plot::read(options)?;
        let seconds =
            if options.is_given("--seconds") { Some(options.get("--seconds")?) } else { None };
        let first: u64 = options.get("--first")?;
        let seeds = if options.is_given("--seeds") { options.get("--seeds")? } else { STORIES };
        let last = first.checked_add(seeds).context("--first is too large")?;
        let of = bugs.len();
        let mut hunted = Vec::new();
        // Test the bugs one at a time, each on all cores. With one bug per core, some cores would
        // finish early and sit idle.
        for bug in bugs {
            let kind = plot.kind.unwrap_or_else(|| fit_for(bug));
            let seconds = seconds.unwrap_or_else(|| length_of(kind));
            // This bug needs many requests for one name, which a small flock makes more likely.
            let is_small = bug == Bug::UntoldFormerOwners && !options.is_given("--names");
            let plot = if is_small { Plot { nests: 3, names: 4, ..plot } } else { plot };
            hunted.push(hunt(bug, &Plot { kind: Some(kind), seconds, ..plot }, first..last));
            let (done, name) = (hunted.len(), bug.name());
            progress.now(format_args!("{done} of {of} bugs, the last was {name}"));
        }
        Ok(report(hunted, of))
    }

    /// The kind of scenario that is most likely to catch a bug. Most bugs surface when many birds
    /// move. Others surface only when nests die, networks split, or clocks are wrong.
    const fn fit_for(bug: Bug) -> Kind {
        match bug {
            Bug::DroppedLoser
            | Bug::UnsealedNewcomers
            | Bug::LowFences
            | Bug::EqualFences
            | Bug::LivingLosers
            | Bug::UnansweredUsers
            | Bug::LostNests
            | Bug::StoppedClocks
            | Bug::UnwrittenHorizon
            | Bug::UntoldEnds
            | Bug::OutdoneRemovals
            | Bug::MergedTwice
            | Bug::LostMerges
            | Bug::ForgottenUnborn
            | Bug::OldCopies
            | Bug::ForgottenCopies
            | Bug::EarlyForget
            | Bug::CheckpointsAsEnds
            | Bug::StoppedCopies
            | Bug::ForgottenCalls
            // The next three bugs break the quorum policy, which lets only the majority side of a
            // partition run birds. Only scenarios with severe faults (`Rough`) enable that policy.
            | Bug::NoQuorum
            | Bug::HastyTakeOver
            | Bug::HastyReturn => Kind::Rough,
            Bug::DeniedBirths => Kind::Thawing,
            Bug::DeafLinks => Kind::Smooth,
            _ => Kind::Restless,
        }
    }

    /// The length of a scenario in seconds. Many short scenarios find a bug sooner than a few long
    /// ones.
    const fn length_of(kind: Kind) -> u32 {
        match kind {
            Kind::Restless => 30,
            Kind::Thawing => 9,
            _ => 60,
        }
    }

    /// Looks for the first scenario that catches `bug`, by violating `bug.invariant()`.
    fn hunt(bug: Bug, plot: &Plot, seeds: std::ops::Range<u64>) -> Hunted {
        let first = seeds.start;
        let found = Mutex::new((None, BTreeMap::new()));
        // Scenarios start in seed order and always run to completion. The lowest failing seed is
        // therefore the same on any number of cores.
        for_each(seeds.clone(), |seed| {
            let broken = broken(bug, plot, seed);
            let caught = broken.as_ref().is_some_and(|b| b.invariant == bug.invariant());
            let (least, others) = &mut *lock(&found);
            if caught {
                *least = Some(least.map_or(seed, |least: u64| least.min(seed)));
            } else if let Some(Broken { invariant, what, .. }) = broken {
                note_least(others, invariant, seed, what);
            }
            !caught
        });
        let (caught, others) = found.into_inner().unwrap_or_else(PoisonError::into_inner);
        let stories = caught.map_or(seeds.end, |seed| seed + 1) - first;
        let (name, invariant) = (bug.name(), bug.invariant());
        let kind = name_of(plot.kind_of(0));
        Hunted { name, invariant, caught: caught.is_some(), seed: caught, kind, stories, others }
    }

    fn note_least(
        others: &mut BTreeMap<&'static str, (u64, String)>,
        invariant: &'static str,
        seed: u64,
        what: String,
    ) {
        if others.get(invariant).is_none_or(|(least, _)| seed < *least) {
            others.insert(invariant, (seed, what));
        }
    }

    /// The violation that the bug causes in this scenario. `None` if there is no violation, or if
    /// the scenario fails even without the bug. A panic in a nest doesn't count as a violation.
    fn broken(bug: Bug, plot: &Plot, seed: u64) -> Option<Broken> {
        plant(Some(bug));
        let told = catch_unwind(AssertUnwindSafe(|| plot.tell(seed)));
        plant(None);
        let broken = told.ok().and_then(|told| told.broken)?;
        plot.tell(seed).broken.is_none().then_some(broken)
    }

    fn report(bugs: Vec<Hunted>, of: usize) -> Report {
        let caught = bugs.iter().filter(|bug| bug.caught).count();
        let others: Vec<String> = bugs.iter().filter(|bug| !bug.caught).flat_map(notes).collect();
        let rows: Vec<_> = bugs
            .iter()
            .map(|bug| {
                let found = match bug.seed {
                    Some(seed) => format!("{} by {} seed {seed}", bug.invariant, bug.kind),
                    None => {
                        let stories = thousands(bug.stories);
                        format!("{} held in {stories} {} scenarios", bug.invariant, bug.kind)
                    }
                };
                (bug.name, found, bug.invariant, bug.caught)
            })
            .collect();
        let mut report = Report::new(&Figures { bugs, caught, of });
        for (name, found, invariant, caught) in rows {
            report.promise(name, found, format!("{invariant} fails"), caught);
        }
        report.promise("caught", caught.to_string(), of.to_string(), caught == of);
        others.into_iter().for_each(|note| report.note(note));
        report
    }

    fn notes(bug: &Hunted) -> impl Iterator<Item = String> + '_ {
        bug.others.iter().map(|(invariant, (seed, what))| {
            format!("{} broke {invariant} instead, first in seed {seed}: {what}", bug.name)
        })
    }
}
