//! The settings that determine where and when birds run.

use std::collections::BTreeSet;

use litemap::LiteMap;

use crate::SpeciesId;

/// A nest's labels and zone, and per-species settings for where and when birds run.
#[derive(Clone, Debug, Default)]
pub struct Hosting {
    /// This nest's labels. A bird runs only on nests that have all the labels required by its
    /// species and by its start request.
    pub labels: BTreeSet<String>,
    /// The nest's failure domain, such as a rack or a data centre.
    pub zone: Option<String>,
    /// A species without an entry has the default rules.
    pub species: LiteMap<SpeciesId, SpeciesRules>,
}

/// Where and when the birds of one species run.
#[derive(Clone, Copy, Debug, Default)]
pub struct SpeciesRules {
    /// The labels that a nest needs to run these birds.
    pub labels: &'static [&'static str],
    /// Whether a bird's checkpoints must be stored in another zone.
    pub spread: bool,
    /// Whether calling a bird that doesn't exist starts it.
    pub on_demand: bool,
    /// Whether idle birds are passivated: they end, and hatch again only when they are needed.
    pub sleeps: bool,
    /// Whether a store keeps these birds, so that an idle one needs no registry record.
    pub durable: bool,
}

impl Hosting {
    pub(crate) fn rules(&self, species: SpeciesId) -> SpeciesRules {
        self.species.get(&species).copied().unwrap_or_default()
    }
}
