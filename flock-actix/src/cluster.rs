//! The cluster: places birds on nests, and carries messages between them. This layer uses `store` and `base`.
//!
//! From top to bottom:
//!
//! - `control`: the control plane. Its `NestActor` runs the state machine `flock_proto::Nest`, which has the membership,
//!   the hash ring and the registry.
//! - `delivery`: the data plane. It carries a call or a cast to a bird's mailbox, on this nest or over a link.
//! - `overload`: decides which calls to shed. `memory`: the budget beyond which idle birds sleep early.
//! - `transport`: the links between nests, over framed TCP.
//! - `security`: the keys, certificates and encryption of those links.
//! - `directory`: the store's table of nests, through which they find each other.
//!
//! This layer can't name the engine's types. It calls the engine through traits, such as
//! `delivery::service::Service`, `delivery::stored_names::BirdStore` and `control::observer::ClusterObserver`.

pub(crate) mod control;
pub(crate) mod delivery;
pub(crate) mod directory;
pub(crate) mod memory;
pub(crate) mod overload;
pub(crate) mod security;
pub(crate) mod transport;
