//! What a nest can run, and what a bird needs.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::SpeciesId;
use crate::bugs::{Bug, planted};

/// What a nest can run. Only `keeps_plain_ring` and `version` change while the nest runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// The species that the nest can run. The nest has the code and the required labels for each.
    pub species: BTreeSet<SpeciesId>,
    /// The nest's labels.
    pub labels: BTreeSet<String>,
    /// The nest's failure domain, such as a rack or a data centre.
    pub zone: Option<String>,
    /// Whether the nest blocks the flock's switch to [`Rule::Balanced`](crate::Rule::Balanced). The
    /// switch moves birds, so the nest delays it like any other rebalance.
    pub keeps_plain_ring: bool,
    /// Grows with each change.
    pub version: u64,
}

impl Profile {
    /// Whether the nest is eligible for a bird with these needs.
    pub fn meets(&self, needs: Needs<'_>) -> bool {
        self.species.contains(&needs.species)
            && (needs.labels().all(|it| self.labels.contains(it)) || planted(Bug::IgnoredLabels))
    }

    /// Adds everything that determines eligibility to a hash.
    pub(super) fn hash_into(&self, hash: &mut Xxh3) {
        hash.update(&(self.species.len() as u64).to_le_bytes());
        self.species.iter().for_each(|species| hash.update(&species.0.to_le_bytes()));
        for label in &self.labels {
            hash.update(label.as_bytes());
            hash.update(b"\n");
        }
        hash.update(&[0]);
    }
}

/// Prefix of a bird's stored arguments if the bird needs labels. The labels follow, one per line,
/// then a zero byte, then the user's arguments. No user payload starts with this prefix.
///
/// Registry records have no field for labels, because version 0.1.0 would drop that field.
const LABELLED: &[u8] = b"\xc1\xffon:";

/// What a nest must have to run a bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needs<'a> {
    /// The bird's species.
    pub species: SpeciesId,
    labels: &'a str,
}

impl<'a> Needs<'a> {
    /// Reads the needs of a bird from its species and its stored arguments.
    pub fn new(species: SpeciesId, args: &'a [u8]) -> Self {
        Self { species, labels: labels_in(args).unwrap_or_default() }
    }

    /// The nest labels required by the bird's start request.
    pub fn labels(self) -> impl Iterator<Item = &'a str> {
        self.labels.lines()
    }

    pub(crate) const fn has_labels(self) -> bool {
        !self.labels.is_empty()
    }
}

fn labels_in(args: &[u8]) -> Option<&str> {
    std::ffi::CStr::from_bytes_until_nul(args.strip_prefix(LABELLED)?).ok()?.to_str().ok()
}

/// Prepends the required nest labels to a bird's arguments. The labels must not contain control
/// characters.
pub fn with_labels(args: Bytes, labels: &[String]) -> Bytes {
    if labels.is_empty() {
        return args;
    }
    [LABELLED, labels.join("\n").as_bytes(), &[0], &args].concat().into()
}

/// Returns the user's part of a bird's stored arguments.
pub(crate) fn without_labels(args: &Bytes) -> Bytes {
    match labels_in(args) {
        Some(labels) => args.slice(LABELLED.len() + labels.len() + 1..),
        None => args.clone(),
    }
}
