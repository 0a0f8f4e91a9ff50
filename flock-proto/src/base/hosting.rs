//! The settings that determine where and when birds run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use litemap::LiteMap;

use crate::{BuildId, SpeciesId};

/// A nest's labels and zone, and per-species settings for where and when birds run.
#[derive(Clone, Debug, Default)]
pub struct Hosting {
    /// This nest's labels. A bird runs only on nests that have all the labels required by its
    /// species and by its start request.
    pub labels: BTreeSet<String>,
    /// The nest's failure domain, such as a rack or an availability zone.
    pub zone: Option<String>,
    /// A species without an entry has the default rules.
    pub species: LiteMap<SpeciesId, SpeciesRules>,
    /// The build of each species.
    pub builds: BTreeMap<SpeciesId, BuildId>,
    /// Whether the driver answers the live page's queries, which arrive as
    /// [`Effect::Posted`](crate::Effect::Posted).
    pub answers_queries: bool,
}

/// Where and when the birds of one species run.
///
/// A new placement rule about a species and a nest's own settings changes no message or record.
/// Add it here, and leave the species out in `own_profile`
/// (`nest/io/peers.rs`), as `Bird::NEST_LABELS` does. `supervision/bird_supervisor.rs` of
/// `flock-actix` builds `SpeciesRules`, and so does `sim/placement.rs`. In `flock-actix`,
/// `delivery/missing_labels.rs`, `error.rs`, `monitor/health.rs` and `inspector/birds.rs` tell users
/// why a bird has no nest.
///
/// Such a rule has two side effects. `View::is_uniform` becomes false if nests then differ in their
/// species (see its callers). And if all members leave a durable species out,
/// `placement/non_durable_hosts.rs` no longer refuses a nest that runs this species without a
/// store.
#[derive(Clone, Copy, Debug, Default)]
pub struct SpeciesRules {
    /// The labels that a nest needs to run these birds.
    pub labels: &'static [&'static str],
    /// Whether a bird's checkpoints must be stored in another zone.
    pub spread: bool,
    /// Whether calling a bird that doesn't exist starts it.
    pub on_demand: bool,
    /// Set if birds that were idle for this long are passivated: they end, and hatch again only
    /// when they are needed.
    pub idle_after: Option<Duration>,
    /// Whether a store keeps these birds, so that an idle one needs no registry record.
    pub durable: bool,
    /// Whether a bird that is stopped during a move must hatch to end, because its last instance has left something
    /// to the next.
    pub hatches_to_stop: bool,
}

impl SpeciesRules {
    /// Whether nests replicate the wakes and sleeps of these birds in batches.
    pub const fn batches_wakes(&self) -> bool {
        self.durable && self.idle_after.is_some()
    }
}

impl Hosting {
    pub(crate) fn rules(&self, species: SpeciesId) -> SpeciesRules {
        self.species.get(&species).copied().unwrap_or_default()
    }
}

/// Why a nest can't be in one flock with durable birds: it runs this species without a store, and no
/// member does that any more. The text is written for the operator of the refused nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the species is durable in this flock, and the refused nest would run its birds without their \
     stored state; start a build in which it is durable, or one without the species"
)]
pub struct Exclusion(pub SpeciesId);
