//! `/api/cluster`, `/api/nests`, `/api/species` and `/api/stored`.

use std::collections::BTreeMap;

use flock_proto::{BirdName, NestName};
use serde::{Deserialize, Serialize};

use crate::base::documents::WaitedFor;

for_clients! {
    pub struct Cluster {
        pub nest: NestName,
        pub view: String,
        pub birds: usize,
        pub species: Vec<String>,
        pub problems: Vec<Problem>,
        pub causes: Vec<Cause>,
        pub busiest: Vec<Busy>,
        pub waited_for: Vec<WaitedFor>,
    }

    pub struct Problem {
        pub nest: String,
        pub text: String,
    }

    pub struct Cause {
        pub kind: Kind,
        pub nests: Vec<String>,
        pub text: String,
        pub error: Option<String>,
        pub effects: Vec<String>,
    }

    pub struct Nest {
        pub name: String,
        pub address: Option<String>,
        pub state: String,
        pub state_seconds: u64,
        pub weight: u32,
        pub labels: Option<Vec<String>>,
        pub zone: Option<String>,
        pub pending_weight: u32,
        pub ring_share: f64,
        /// How many names belong to it. Their birds may still be on their way.
        pub birds: usize,
        pub bird_share: f64,
        pub stale: bool,
        pub stale_reason: Option<String>,
        pub age_seconds: Option<f64>,
        pub figures: Option<Figures>,
    }

    pub struct Species {
        pub name: String,
        pub renamed_to: Option<String>,
        pub durable: bool,
        pub birds: BTreeMap<String, u64>,
        pub restarts: u64,
        pub failing: u64,
        pub wakes: u64,
        pub could_stay_awake: bool,
        pub messages: Vec<Named<CallFigures>>,
        #[serde(flatten)]
        pub all: CallFigures,
    }

    pub struct StoredBirds {
        pub species: Vec<Named<Count>>,
        pub counting: bool,
        pub time_ms: Option<i64>,
    }

    pub struct Named<T> {
        pub name: String,
        #[serde(flatten)]
        pub figures: T,
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    BirdsFlagged,
    BirdsGrounded,
    BirdsWithoutId,
    CommitsHeldUp,
    FieldDropped,
    HatchesFail,
    InboxFails,
    JobsFail,
    JobsPaused,
    JobsWait,
    LeftToOtherBuild,
    MessageNotRead,
    NoEligibleNest,
    NotHatched,
    OutboxStalled,
    StoreFails,
    StoreNeedsAttention,
    UnknownStoredSpecies,
    WorkFails,
    /// A problem whose text is the same on all nests that share it, or one from a later version of Flock.
    #[default]
    #[serde(other)]
    Other,
}

/// The part of a report that the API shows unchanged. Rates are `None` in the first report.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    pub version: String,
    pub app_version: Option<String>,
    /// How many cores the process has kept busy since the previous report.
    pub cpu_cores: Option<f64>,
    pub memory_bytes: Option<usize>,
    /// `None` if the nest has no store.
    pub store: Option<StoreFigures>,
    /// The birds that are on the nest, by state.
    pub birds: BTreeMap<String, usize>,
    pub calls_per_second: Option<f64>,
    pub failures_per_second: Option<f64>,
    pub handled_per_second: Option<f64>,
    pub p99_seconds: Option<f64>,
    pub queued: usize,
    pub restarts: u64,
    pub idle_ends: u64,
    /// The followers on the nest.
    pub followers: usize,
    /// The open WebSockets.
    pub sockets: usize,
    /// The events that the nest's birds publish.
    pub events_per_second: Option<f64>,
    pub moving: usize,
    pub waiting_to_move: usize,
    pub moved: u64,
    pub merged: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreFigures {
    pub problem: Option<String>,
    pub commits_per_second: Option<f64>,
    pub commit_p99_seconds: Option<f64>,
    /// Failed reads and commits since the nest began.
    pub errors: u64,
    pub backlog: usize,
    pub outbox_messages: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Busy {
    pub name: BirdName,
    pub nest: NestName,
    pub handled_per_second: f64,
    pub events_per_second: f64,
    pub queued: usize,
}

/// The calls with one message, or with all messages of a species.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CallFigures {
    pub calls: u64,
    /// How many the birds have taken. Casts, outbox messages, reminders and results of jobs count, too.
    pub handled: u64,
    /// The failed calls, by their outcome.
    pub failures: BTreeMap<String, u64>,
    pub calls_per_second: Option<f64>,
    pub failures_per_second: Option<f64>,
    pub p99_seconds: Option<f64>,
    /// How long the handlers have occupied their threads. `None` if none was timed, as is the next.
    pub handler_seconds: Option<f64>,
    /// The longest run of the last five to ten minutes.
    pub longest_handler_seconds: Option<f64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Count {
    /// Includes those that are awake.
    pub stored: usize,
    pub asleep: usize,
    pub stopped: usize,
}
