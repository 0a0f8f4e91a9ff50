//! The order to hatch a bird, and the report of how its instance has ended.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, BirdState, EndWhy, Fence, Origin, SpeciesId, Suspension, Why};

/// The parts of [`flock_proto::Effect::Hatch`] that a hatch needs.
#[derive(Clone, Debug)]
pub(crate) struct HatchOrder {
    pub(crate) name: BirdName,
    pub(crate) fence: Fence,
    pub(crate) species: SpeciesId,
    pub(crate) args: Bytes,
    pub(crate) why: Why,
    pub(crate) crashes: Vec<Duration>,
    /// The state to restore the bird from. If `None`, the bird hatches from its arguments.
    pub(crate) snapshot: Option<BirdState>,
    /// States of other instances of the bird, merged before the bird handles its first message.
    pub(crate) merges: Vec<BirdState>,
    /// Set if the species is durable.
    pub(crate) origin: Option<Box<Origin>>,
}

/// How an instance of a bird ended, or why none could start.
#[derive(Debug)]
pub(crate) enum InstanceEnd {
    /// The bird stopped itself, or its `hatch` reported that the bird no longer exists.
    Itself,
    /// The nest's core ended the instance. Contains the bird's state if another instance takes
    /// over.
    Stopped(EndWhy, Option<BirdState>),
    /// The bird moves to another nest, and takes its state along.
    Departed(Suspension, Option<BirdState>),
    /// The bird's code panicked. Contains the text of the panic.
    Crashed(String),
    NotHatched(String),
    /// The first `hatch` reported that the bird doesn't exist.
    NoSuchThing(String),
    /// The bird had no messages and no work for a while.
    Idle,
    /// The instance may no longer match the bird's stored state, so the bird must hatch again. This
    /// isn't a crash.
    Outdated,
    /// The store keeps another bird under this name, of this species.
    Displaced(SpeciesId),
}
