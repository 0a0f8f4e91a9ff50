//! For operators: a nest's settings, encryption, partition policy, rebalancing and shutdown.
//!
//! Begin with [`Builder`](crate::Builder), which takes most of these types. `StartError` says why a *nest* didn't
//! start; starting a bird fails with `RequestError`.

pub use flock_proto::{Moves, NestName, NestState, Plan, Policy, Rebalancing, Share};

pub use crate::api::info::NestInfo;
pub use crate::api::leave::Ended;
pub use crate::api::rebalance::{Change, PlanError};
pub use crate::api::settings::{Settings, SettingsError};
pub use crate::base::error::StartError;
#[cfg(feature = "tls")]
pub use crate::cluster::security::certificates::{Tls, TlsError};
#[cfg(feature = "noise")]
pub use crate::cluster::security::cluster_key::{ClusterKey, KeyError};
pub use crate::engine::flock::leave::Departure;
