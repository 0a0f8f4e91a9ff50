//! The answers of the JSON API, which nests write and `flockctl` reads. Each file names its routes. This file
//! has the types that the engine also keeps for itself.
//!
//! A later version may add fields and values. So readers ignore unknown fields, and an enum has a variant for unknown
//! values.

#![allow(missing_debug_implementations, reason = "these types are public only for flockctl")]

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

/// Declares types that no nest reads, so that only a build with `flockctl` compiles their `Deserialize`.
macro_rules! for_clients {
    ($($document:item)*) => {$(
        #[derive(serde::Serialize)]
        #[cfg_attr(feature = "ctl", derive(serde::Deserialize))]
        $document
    )*};
}

#[cfg(feature = "http")]
pub mod birds;
#[cfg(feature = "http")]
pub mod copies;
#[cfg(feature = "http")]
pub mod errors;
#[cfg(feature = "http")]
pub mod nests;
pub mod patches;
#[cfg(feature = "http")]
pub(crate) mod refusal;
#[cfg(feature = "http")]
pub mod repairs;
pub mod stored;
#[cfg(feature = "http")]
pub mod work;

/// One piece of work that fails. The type parameters let a client read plain strings where a nest uses its own types:
/// a row of the inbox may have an invalid name, and a later version may have more kinds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailingWork<Name = String, Kind = String, Awaited = String> {
    pub bird: Name,
    pub kind: Kind,
    /// The name of the job or the reminder, or the receiver of the message, also if the message is being returned to
    /// its sender.
    pub name: String,
    /// Tells it from the bird's other work of its kind: a job's key, a message's number, or a reminder's name.
    pub id: String,
    /// The type of the job, or the wire name of the message.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The key by which a job is limited, such as its tenant.
    pub limit_key: Option<String>,
    /// `None` if they aren't counted.
    pub attempts: Option<u32>,
    pub error: String,
    /// In milliseconds since 1970.
    pub since_ms: i64,
    /// Set if the work waits for a time. Otherwise `waits_for` says what it waits for.
    pub next_attempt_ms: Option<i64>,
    pub waits_for: Option<Awaited>,
}

/// How often transactions have waited for a bird, and how long in all. Nests send this to each other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitedFor {
    pub name: BirdName,
    pub waits: u64,
    pub seconds: f64,
}
