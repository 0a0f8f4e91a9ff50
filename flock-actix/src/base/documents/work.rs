//! `/api/jobs`, `/api/failing`, `/api/inbox` and `/api/views`.

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

for_clients! {
    pub struct JobTypes {
        pub types: Vec<JobType>,
        pub silent: Vec<String>,
    }

    pub struct JobType {
        pub name: String,
        pub paused: bool,
        pub running: usize,
        pub waiting: usize,
        pub put_off: u64,
        pub retrying: u64,
        pub given_up: u64,
        pub last_error: Option<LastError>,
        pub oldest_running: Option<Oldest>,
        pub oldest_waiting: Option<Oldest>,
        pub keys: Vec<Key>,
    }

    pub struct LastError {
        pub text: String,
        pub time_ms: i64,
    }

    pub struct Oldest {
        pub bird: BirdName,
        pub since_ms: i64,
    }

    pub struct Key {
        pub key: String,
        pub running: usize,
        pub waiting: usize,
    }

    /// Each piece of `work` has the fields of a [`FailingWork`](super::FailingWork).
    pub struct Failing<W> {
        pub species: Vec<FailingBirds>,
        pub work: Vec<W>,
        pub more: bool,
        pub silent: Vec<String>,
    }

    pub struct FailingBirds {
        pub name: String,
        pub birds: usize,
    }

    /// The rows of the inbox that wait for one method.
    pub struct Method {
        pub name: String,
        pub rows: u64,
        pub failing: u64,
        pub oldest_ms: i64,
    }
}

/// One version of a view.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Version {
    pub name: String,
    pub version: String,
    pub species: String,
    pub state: String,
    pub missing: Option<u64>,
    pub birds: Option<u64>,
    pub failing: Option<u64>,
    pub first_failure: Option<FailingBird>,
    pub in_use: bool,
    pub in_sql: bool,
}

#[derive(Serialize, Deserialize)]
pub struct FailingBird {
    pub bird: BirdName,
    pub error: String,
}
