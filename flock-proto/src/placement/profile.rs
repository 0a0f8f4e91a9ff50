//! What a nest can run.
//!
//! A placement rule that needs a new property of nests takes these steps. Read `placement.rs`
//! first. Skip step 2 if the rule treats all birds of a species alike.
//!
//! 1. Add the nest's property to `Hosting` and to `Profile`, and fill it in `own_profile`. A later
//!    change must raise the profile's `version` and publish it, as `nest/membership/withholding.rs`
//!    does.
//! 2. Add the bird's need as a field (`fields.rs`), read it in `Needs`, and test it in
//!    `Profile::meets`. A durable bird's row must keep it: see `registry/record.rs`. `Needs` doesn't
//!    know the bird's name. For a rule about names, derive a need where the record is written
//!    (`nest/birds/starts.rs` and `nest/birds/first_call.rs`).
//! 3. In `eligibility.rs`, add the property to `differ`, and the need to `Needs::is_restricted`.
//!    Otherwise the ring alone picks the owner, which then can't run the bird.
//! 4. Add the property to `Profile::hash_into`. Views with equal fingerprints must place all birds
//!    alike.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::bugs::{Bug, planted};
use crate::{BuildId, Needs, SpeciesId};

/// What a nest can run. Its labels and its zone don't change while it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// The species that the nest can run. The nest has the code and the required labels for each.
    pub species: BTreeSet<SpeciesId>,
    /// Those of `species` whose birds the nest keeps in a store.
    pub durable: BTreeSet<SpeciesId>,
    /// The nest's labels.
    pub labels: BTreeSet<String>,
    /// The nest's failure domain, such as a rack or an availability zone.
    pub zone: Option<String>,
    /// The build of each species.
    pub builds: BTreeMap<SpeciesId, BuildId>,
    /// Whether the nest answers the live page's queries.
    pub answers_queries: bool,
    /// Whether the nest asks that placement tell builds apart, because some birds need a certain one.
    pub separates_builds: bool,
    /// Grows with each change.
    pub version: u64,
}

impl Profile {
    /// Whether the nest is eligible for a bird with these needs.
    pub fn meets(&self, needs: Needs<'_>) -> bool {
        self.species.contains(&needs.species)
            && (needs.labels().all(|label| self.labels.contains(label))
                || planted(Bug::IgnoredLabels))
            && (!needs.is_durable() || self.is_durable(needs.species))
    }

    /// Whether the nest is eligible for all birds for which a nest with the `other` profile is.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.species.is_superset(&other.species)
            && self.durable.is_superset(&other.durable)
            && self.labels.is_superset(&other.labels)
    }

    /// Whether the nest runs this species, and keeps its birds in a store.
    pub fn is_durable(&self, species: SpeciesId) -> bool {
        self.durable.contains(&species)
    }

    /// The nest's build of this species, if it runs the species.
    pub fn build(&self, species: SpeciesId) -> Option<BuildId> {
        self.builds.get(&species).copied().filter(|_| self.species.contains(&species))
    }

    /// Whether the nest runs this species without a store.
    pub(crate) fn is_non_durable(&self, species: SpeciesId) -> bool {
        self.species.contains(&species) && !self.is_durable(species)
    }

    /// Adds everything that determines eligibility to a hash.
    pub(super) fn hash_into(&self, hash: &mut Xxh3) {
        // The version covers `separates_builds`, and keeps a fingerprint from recurring when a
        // profile changes back. The builds never change within an incarnation.
        hash.update(&self.version.to_le_bytes());
        for set in [&self.species, &self.durable] {
            hash.update(&(set.len() as u64).to_le_bytes());
            set.iter().for_each(|species| hash.update(&species.0.to_le_bytes()));
        }
        for label in &self.labels {
            hash.update(label.as_bytes());
            hash.update(b"\n");
        }
        hash.update(&[0]);
    }
}
