//! Simulates nests with different species, labels and builds, and birds that require a label.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::registry::Registration;
use crate::sim::World;
use crate::sim::calls::DEADLINE;
use crate::sim::world::SPECIES;
use crate::{Arguments, BirdName, BuildId, Hosting, Input, SpeciesId, SpeciesRules, with_labels};

/// How long a nest keeps the unused birds of a dead nest. Scripts decide when a running bird is idle.
const IDLE_AFTER: std::time::Duration = std::time::Duration::from_secs(1);

const GPU: &str = "gpu";

/// How many builds of the program a bird can ask for.
const PROGRAMS: u64 = 3;

/// The build and the settings of a host's nest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Build {
    /// The nest doesn't know the species of the simulated birds.
    pub lacks_species: bool,
    /// The nest has the label `gpu`, which some birds require.
    pub gpu: bool,
    /// The nest's zone. If set, its birds' checkpoints must be stored in a different zone.
    pub zone: Option<u8>,
    /// The build of the program.
    pub program: BuildId,
}

/// How the nests and birds of a simulation differ.
#[derive(Debug, Default)]
pub(super) struct Variety {
    /// Whether each booting nest gets a random `Build`, and a third of the birds require the label
    /// `gpu`.
    pub(super) random: bool,
    /// Whether all new birds require the label `gpu`.
    all_need_gpu: bool,
    /// Whether birds start on their first call and may shut down when idle.
    pub(super) on_demand: bool,
    /// Whether each booting nest gets a random build of the program.
    pub(super) programs: bool,
    pub(super) builds: BTreeMap<usize, Build>,
}

impl World {
    /// Sets the build that a host runs from its next boot on.
    pub fn set_build(&mut self, host: usize, build: Build) {
        self.variety.builds.insert(host, build);
    }

    /// Makes all birds that start from now on require the label `gpu`.
    pub const fn require_gpu(&mut self) {
        self.variety.all_need_gpu = true;
    }

    pub(super) fn build(&self, host: usize) -> Build {
        self.variety.builds.get(&host).copied().unwrap_or_default()
    }

    /// Makes each instance of a bird report a message that it can't decode, but all other builds
    /// can.
    pub fn divert(&mut self, name: &BirdName) {
        for host in self.checks.hosts_of(name) {
            let fence = self.hosts[host].process.table.get(name).map(|entry| entry.fence);
            if let Some(fence) = fence.filter(|_| !self.is_frozen(host)) {
                // The bird moves only when its nest is settled, which may take a while.
                self.checks.on_delay(name, self.now + DEADLINE);
                self.checks.diverted.insert(name.clone(), self.now);
                let record = self.nest(host).and_then(|nest| nest.registry().registration(name));
                let is_live = record
                    == self
                        .birth_of(host, name)
                        .map(|birth| Registration { birth, is_halted: false });
                let kind = if is_live { "diverted" } else { "diverted without a record" };
                *self.events.entry(kind).or_default() += 1;
                let to = (0..PROGRAMS).map(BuildId).collect();
                self.feed(host, Input::Divert { name: name.clone(), fence, to });
            }
        }
    }

    /// Exempts the birds that sleep or that no nest can run from the check for lost state. Applies
    /// only after a fault, which their next hatch may still show.
    pub(super) fn exempt_unplaced(&mut self) {
        let nest = self
            .running()
            .first()
            .and_then(|&host| self.nest(host))
            .filter(|_| self.checks.has_had_fault());
        for bird in nest.map(|nest| nest.page(None, usize::MAX)).unwrap_or_default() {
            if bird.unplaced
                || (self.variety.on_demand && self.checks.instance_count(&bird.name) == 0)
            {
                self.checks.on_left_behind(bird.name);
            }
        }
    }

    /// The species and settings of a nest that boots now.
    pub(super) fn hosting(&mut self, host: usize) -> (BTreeSet<SpeciesId>, Hosting) {
        if self.variety.random {
            let (lacks_species, gpu) = (self.extra_rng.one_in(3), !self.extra_rng.one_in(3));
            self.set_build(
                host,
                Build { lacks_species, gpu, zone: Some(host as u8 % 3), ..Build::default() },
            );
        }
        if self.variety.programs {
            let common = self.extra_rng.below(PROGRAMS);
            // Some nests have a further build, for which no bird asks.
            let program = BuildId(if self.extra_rng.one_in(24) { PROGRAMS } else { common });
            self.set_build(host, Build { program, ..self.build(host) });
        }
        let build = self.build(host);
        let (spread, on_demand) = (build.zone.is_some(), self.variety.on_demand);
        let rules = SpeciesRules {
            spread,
            on_demand,
            idle_after: on_demand.then_some(IDLE_AFTER),
            ..SpeciesRules::default()
        };
        let hosting = Hosting {
            labels: build.gpu.then(|| GPU.into()).into_iter().collect(),
            zone: build.zone.map(|zone| zone.to_string()),
            species: [(SPECIES, rules)].into_iter().collect(),
            builds: [(SPECIES, build.program)].into(),
            answers_queries: false,
        };
        ((!build.lacks_species).then_some(SPECIES).into_iter().collect(), hosting)
    }

    /// Returns the arguments for a new bird. A bird that requires the label `gpu` also gets "gpu"
    /// as its arguments, so that `check_eligible` can recognise it.
    pub(super) fn args(&mut self, name: &BirdName) -> Arguments {
        if self.variety.all_need_gpu || (self.variety.random && self.extra_rng.one_in(3)) {
            return with_labels(GPU.into(), &[GPU.into()]);
        }
        Bytes::copy_from_slice(name.as_str().as_bytes()).into()
    }

    /// Checks invariant I20: a bird hatches only on a nest with its species and labels.
    pub(super) fn check_eligible(&mut self, host: usize, name: &BirdName, args: &[u8]) {
        let build = self.build(host);
        if build.lacks_species || (args == GPU.as_bytes() && !build.gpu) {
            self.checks.fail("I20", format!("{name} hatches on host {host}, which isn't eligible"));
        }
    }

    /// Checks invariant I20: a bird's checkpoint is stored outside the bird's zone.
    pub(super) fn check_zones(&mut self, host: usize, standby: usize, name: &BirdName) {
        let zone = self.build(host).zone;
        if zone.is_some() && zone == self.build(standby).zone {
            self.checks.fail("I20", format!("{name} and its standby share zone {zone:?}"));
        }
    }

    pub(super) fn has_eligible_nest(&self, labels: &[String]) -> bool {
        let mut builds = self.running().into_iter().map(|host| self.build(host));
        builds.any(|build| !build.lacks_species && (build.gpu || labels.is_empty()))
    }
}
