//! Finds the nest that runs a bird: the first eligible nest on the ring.
//!
//! Two functions decide placement:
//!
//! - `is_eligible` says whether a nest may run a bird. It is also true for a nest that waits for
//!   a rebalance. `Birds::can_run` and the choice of a standby nest
//!   (`nest/snapshots/checkpoint_sender.rs`) use only this function.
//! - `runner` chooses the nest that should run a bird. Owners, hand-overs and forecasts use it.
//!
//! The two must agree: `runner` must return the first eligible nest on the ring. So put a rule that
//! depends on other nests, such as "only if no other nest can", into `is_eligible`, and make
//! `runner` skip its shortcut for such birds. Under such a rule, the standby nest may not be the
//! bird's next runner, because it is chosen while the bird's current nest is still a member.
//!
//! A diversion (`base/diversion.rs`) is the exception. It only chooses among the eligible nests.

use std::sync::Arc;

use litemap::LiteMap;

use crate::collections::nest_map::NestMap;
use crate::{BuildId, Member, Needs, NestId, NestState, Profile, Ring, SpeciesId};

/// The hash ring, and which birds each nest can run. Depends only on data that is hashed into
/// `View::fingerprint`.
#[derive(Debug)]
pub(crate) struct Placement {
    pub(super) ring: Arc<Ring>,
    /// The species and labels of each nest that is on the ring, or will be after a rebalance.
    hosts: NestMap<Arc<Profile>>,
    /// `None` if all hosts can run the same birds.
    mixed: Option<Mixed>,
    builds: Builds,
}

/// What the hosts' builds mean for placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Builds {
    /// Each species has one build.
    Same,
    /// They differ, but no member has asked to tell them apart.
    Several,
    /// Diversions apply.
    Separated,
}

#[derive(Debug)]
struct Mixed {
    /// For each species, the ring without the nests that can't run it.
    by_species: LiteMap<SpeciesId, Arc<Ring>>,
    /// A fallback ring, for birds that no nest on the main ring can run. It holds the nests that
    /// won't enter the main ring until the next rebalance.
    waiting: Ring,
}

impl Placement {
    pub(super) fn new(members: &[Member], weight: impl Fn(&Member) -> u32) -> Self {
        let up = || members.iter().filter(|member| member.state == NestState::Up);
        let ring_by = |weight: &dyn Fn(&Member) -> u32| {
            Ring::new(up().map(|member| (member.id, &member.name, weight(member))))
        };
        let ring = Arc::new(ring_by(&weight));
        let hosts = up().filter(|member| weight(member) > 0 || member.due > 0);
        let hosts: NestMap<_> = hosts.map(|member| (member.id, member.profile.clone())).collect();
        let builds = Builds::of(members, &hosts);
        let mixed = (builds == Builds::Separated || differ(&hosts)).then(|| Mixed {
            by_species: rings_by_species(&ring, &hosts),
            // Give every waiting nest weight 1 instead of its pending weight `due`. The view's
            // fingerprint doesn't include the value of `due`, and views with equal fingerprints
            // must place birds alike.
            waiting: ring_by(&|member| u32::from(weight(member) == 0 && member.due > 0)),
        });
        Self { ring, hosts, mixed, builds }
    }

    pub(super) const fn builds(&self) -> Builds {
        self.builds
    }

    pub(super) const fn is_uniform(&self) -> bool {
        self.mixed.is_none()
    }

    pub(super) fn is_eligible(&self, nest: NestId, needs: Needs<'_>) -> bool {
        self.hosts.get(&nest).is_some_and(|profile| profile.meets(needs))
    }

    pub(super) fn runner(&self, hash: u64, needs: Needs<'_>) -> Option<NestId> {
        let first = self.first_eligible(hash, needs)?;
        Some(self.diverted_from(first, hash, needs).unwrap_or(first))
    }

    /// The nest to which a diversion sends a bird that would otherwise run on the nest `first`.
    fn diverted_from(&self, first: NestId, hash: u64, needs: Needs<'_>) -> Option<NestId> {
        let mixed = self.mixed.as_ref().filter(|_| self.builds == Builds::Separated)?;
        let diversion = needs.diversion()?;
        self.build(first, needs.species).filter(|build| diversion.left.contains(build))?;
        let is_wanted = |nest| {
            self.build(nest, needs.species) == Some(diversion.to) && self.is_eligible(nest, needs)
        };
        let ring = mixed.by_species.get(&needs.species)?;
        ring.first(hash, &is_wanted).or_else(|| mixed.waiting.first(hash, &is_wanted))
    }

    fn build(&self, nest: NestId, species: SpeciesId) -> Option<BuildId> {
        self.hosts.get(&nest)?.build(species)
    }

    pub(super) fn first_eligible(&self, hash: u64, needs: Needs<'_>) -> Option<NestId> {
        let is_eligible = |nest| self.is_eligible(nest, needs);
        let Some(mixed) = &self.mixed else {
            return self.ring.owner(hash).filter(|&owner| is_eligible(owner));
        };
        let ring = mixed.by_species.get(&needs.species)?;
        let runner =
            if needs.is_restricted() { ring.first(hash, &is_eligible) } else { ring.owner(hash) };
        runner.or_else(|| mixed.waiting.first(hash, &is_eligible))
    }
}

impl Builds {
    fn of(members: &[Member], hosts: &NestMap<Arc<Profile>>) -> Self {
        let mut members = members.iter().filter(|member| member.state != NestState::Joining);
        let mut first = LiteMap::<SpeciesId, Option<BuildId>>::new();
        let is_same = hosts.values().all(|host| {
            host.species.iter().all(|&species| {
                let build = host.build(species);
                *first.entry(species).or_insert(build) == build
            })
        });
        if is_same {
            Self::Same
        } else if members.any(|member| member.profile.separates_builds) {
            Self::Separated
        } else {
            Self::Several
        }
    }
}

fn differ(hosts: &NestMap<Arc<Profile>>) -> bool {
    let mut pairs = hosts.values().zip(hosts.values().skip(1));
    pairs.any(|(a, b)| a.species != b.species || a.labels != b.labels || a.durable != b.durable)
}

/// Species that run on the same nests share one ring.
fn rings_by_species(
    all: &Arc<Ring>,
    hosts: &NestMap<Arc<Profile>>,
) -> LiteMap<SpeciesId, Arc<Ring>> {
    let mut by_nests = LiteMap::<Vec<NestId>, _>::new();
    by_nests.insert(hosts.keys().copied().collect(), all.clone());
    let mut by_species = LiteMap::new();
    for species in hosts.values().flat_map(|profile| &profile.species) {
        by_species.entry(*species).or_insert_with(|| {
            let nests = hosts.iter().filter(|(_, profile)| profile.species.contains(species));
            let nests: Vec<NestId> = nests.map(|(id, _)| *id).collect();
            by_nests.entry(nests.clone()).or_insert_with(|| Arc::new(all.only(&nests))).clone()
        });
    }
    by_species
}
