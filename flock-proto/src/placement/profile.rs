//! What a nest can run, and what a bird needs.
//!
//! A placement rule that needs a new property of nests takes these steps. Read `placement.rs`
//! first. Skip steps 2 and 5 if the rule treats all birds of a species alike.
//!
//! 1. Add the nest's property to `Hosting`, to `Profile` and, as an `Option`,
//!    to `WireProfile`. Fill it in `own_profile`, which runs once. A later change must raise the
//!    profile's `version` and send it again, as `nest/membership/plain_ring.rs` does.
//! 2. Add the bird's need to `Needs`, and test it in `Profile::meets`. `older.rs` encodes it in the
//!    bytes of `Arguments`. `Arguments::with_store` and a durable bird's row rebuild those, so they
//!    must keep it: see step 4 in `registry/record.rs`. `Needs` doesn't know the bird's name. For a
//!    rule about names, derive a need where the record is written (`nest/birds/starts.rs` and
//!    `nest/birds/first_call.rs`).
//! 3. In `eligibility.rs`, add the property to `differ`, and the need to the shortcut in
//!    `Placement::runner`. Otherwise the ring alone picks the owner, which then can't run the bird.
//! 4. Add the property to `Profile::hash_into`, for views in which all members support it. Views
//!    with equal fingerprints must place all birds alike.
//! 5. Released nests treat an unknown need as a label that no nest has. Add a `Capability`, and its
//!    bit to `Features::OURS` (`base/features.rs`). Refuse such starts beside older nests, as
//!    `nest/requests/requester.rs` and `nest/birds/starts.rs` do for labels.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::base::diversion::Diversion;
use crate::bugs::{Bug, planted};
use crate::older::{
    diversion_label, durable_label, is_diversion_label, is_durable_label, join_labels,
    read_diversion, split_labels,
};
use crate::{BuildId, SpeciesId};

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

/// What a nest must have to run a bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needs<'a> {
    /// The bird's species.
    pub species: SpeciesId,
    labels: &'a str,
}

impl<'a> Needs<'a> {
    /// Reads the needs of a bird from its species and its encoded [`Arguments`].
    pub fn new(species: SpeciesId, args: &'a [u8]) -> Self {
        Self { species, labels: split_labels(args).0 }
    }

    /// The nest labels required by the bird's start request.
    pub fn labels(self) -> impl Iterator<Item = &'a str> {
        self.labels.lines().filter(|label| !is_durable_label(label) && !is_diversion_label(label))
    }

    pub(crate) fn diversion(self) -> Option<Diversion> {
        self.labels.lines().find_map(read_diversion)
    }

    /// Whether the bird may run only on nests that keep its species in a store.
    pub fn is_durable(self) -> bool {
        self.has_labels() && self.labels.lines().any(is_durable_label)
    }

    /// Whether the bird needs more than its species: labels, or a store.
    pub(crate) const fn has_labels(self) -> bool {
        !self.labels.is_empty()
    }
}

/// What a bird is started with: the user's encoded arguments, and what a nest needs to run the
/// bird.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Arguments(Bytes);

/// Adds the labels that a nest needs to a bird's arguments. The labels must not contain control
/// characters.
pub fn with_labels(args: Bytes, labels: &[String]) -> Arguments {
    Arguments(join_labels(labels, args))
}

/// The arguments of a bird that needs no labels.
impl From<Bytes> for Arguments {
    fn from(args: Bytes) -> Self {
        Self(args)
    }
}

impl Arguments {
    /// The user's part, from which the bird hatches.
    pub fn payload(&self) -> Bytes {
        match split_labels(&self.0).1 {
            0 => self.0.clone(),
            at => self.0.slice(at..),
        }
    }

    /// What a nest needs to run a bird of this species with these arguments.
    pub fn needs(&self, species: SpeciesId) -> Needs<'_> {
        Needs::new(species, &self.0)
    }

    /// The length of the encoding in bytes.
    pub const fn size(&self) -> usize {
        self.0.len()
    }

    /// Adds the need for a store: see [`Needs::is_durable`].
    pub(crate) fn with_store(&self, species: SpeciesId) -> Self {
        self.with_need(is_durable_label, Some(durable_label(species)))
    }

    pub(crate) fn with_diversion(&self, diversion: Option<&Diversion>) -> Self {
        self.with_need(is_diversion_label, diversion.map(diversion_label))
    }

    /// Replaces the labels of one kind.
    fn with_need(&self, is_replaced: fn(&str) -> bool, label: Option<String>) -> Self {
        let others = split_labels(&self.0).0.lines().filter(|other| !is_replaced(other));
        with_labels(self.payload(), &others.map(String::from).chain(label).collect::<Vec<_>>())
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.0
    }

    pub(crate) const fn from_encoded(encoded: Bytes) -> Self {
        Self(encoded)
    }
}

#[cfg(test)]
mod tests {
    use crate::placement::profile::*;

    const ROOM: SpeciesId = SpeciesId(0xab);
    const ROOM_LABEL: &str = "\u{1}durable:00000000000000ab";

    fn host(labels: &[&str], durable: &[SpeciesId]) -> Profile {
        Profile {
            species: [ROOM, SpeciesId(7)].into(),
            durable: durable.iter().copied().collect(),
            labels: labels.iter().map(|&label| label.into()).collect(),
            ..Profile::default()
        }
    }

    #[test]
    fn the_need_for_a_store_is_no_label_of_the_user_and_only_durable_hosts_meet_it() {
        let args = with_labels("args".into(), &["gpu".into()]).with_store(ROOM);
        assert_eq!(args, with_labels("args".into(), &["gpu".into(), ROOM_LABEL.into()]));
        let needs = args.needs(ROOM);
        assert_eq!(args.payload(), "args");
        assert_eq!(needs.labels().collect::<Vec<_>>(), ["gpu"]);
        assert!(host(&["gpu"], &[ROOM]).meets(needs));
        assert!(!host(&["gpu"], &[SpeciesId(7)]).meets(needs));
    }

    #[test]
    fn a_diversion_is_no_label_of_the_user_and_outlasts_the_need_for_a_store() {
        let left = vec![BuildId(1), BuildId(u64::MAX)];
        let diversion = Diversion { to: BuildId(2), left, by: crate::NestId(26), after_seal: 3 };
        let plain = with_labels("args".into(), &["gpu".into()]);
        let diverted = plain.with_diversion(Some(&diversion));
        let label = "\u{1}diverted:1a,3,2,1,ffffffffffffffff";
        assert_eq!(diverted, with_labels("args".into(), &["gpu".into(), label.into()]));
        assert!(host(&["gpu"], &[]).meets(diverted.needs(ROOM)));
        assert_eq!(diverted.with_store(ROOM).needs(ROOM).diversion(), Some(diversion));
        assert_eq!(diverted.with_diversion(None), plain);
    }
}
