//! For operators: the health, events and counters of a nest.
//!
//! Begin with `Flock::health`, which lists the nest's current problems.

pub use flock_proto::{Dot, Event};
/// The version of this crate that `Flock::collector` fits. Needs the feature `metrics`.
#[cfg(feature = "metrics")]
pub use prometheus_client;

pub use crate::api::info::Counters;
pub use crate::cluster::control::events::Events;
pub use crate::cluster::overload::load::Bottleneck;
pub use crate::durable::flags::Flag;
pub use crate::ops::monitor::health::{Health, Problem};
