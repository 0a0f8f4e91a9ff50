//! Making an actor a bird: the traits that it implements, and what it gets when it starts.
//!
//! Implement [`Bird`] on the actor, and list its messages in [`bird!`](crate::bird!).
//! [`#[species]`](macro@crate::species) can write both for you, from plain methods.

pub use flock_proto::{BirdName, NameError, SpeciesId};

pub use crate::cluster::delivery::ending::Ending;
pub use crate::engine::bird::by_id::{AsId, ById};
pub use crate::engine::bird::fields::FromHatching;
pub use crate::engine::bird::{
    Awake, Bird, Clock, Gone, HatchWhy, Hatching, Hears, KeepAwake, OnDemand, Wire,
};
