//! `/api/birds`, `/api/bird` and `/api/events`.

use flock_proto::{BirdName, NestName};
use serde::{Deserialize, Serialize};

use crate::base::documents::stored::Kept;

for_clients! {
    /// Each of the `birds` has the form of a [`Row`].
    pub struct Page<R> {
        pub total: usize,
        pub total_is_partial: bool,
        pub birds: Vec<R>,
        pub next: Option<String>,
        pub store_error: Option<String>,
    }

    pub struct Bird {
        #[serde(flatten)]
        pub row: Row,
        pub grounded: Option<String>,
        pub labels: Vec<String>,
        pub stored: Option<Kept>,
        pub store_error: Option<String>,
        pub durable: bool,
        pub reminders: Vec<ListedReminder>,
        pub reminders_complete: bool,
        pub instances: Vec<Instance>,
        pub waits_for: Vec<String>,
        pub events: Vec<Event>,
    }

    /// An event with the nest that reported it.
    pub struct Event {
        pub nest: NestName,
        #[serde(flatten)]
        pub line: Line,
    }
}

#[derive(Serialize, Deserialize)]
pub struct Row {
    pub name: String,
    pub species: Option<String>,
    /// `None` if the bird exists only in the store.
    pub nest: Option<NestName>,
    pub state: String,
}

#[derive(Serialize, Deserialize)]
pub struct Instance {
    pub nest: NestName,
    pub state: String,
    /// The fencing token. It is a string, because JavaScript can't represent every 64-bit number.
    pub fence: String,
    pub queued: usize,
    pub restarts: u32,
    pub last_restart: String,
    /// Set if the instance has a feed.
    pub followers: Option<usize>,
}

#[derive(Serialize, Deserialize)]
pub struct ListedReminder {
    pub name: String,
    pub due_ms: u64,
}

/// A journal entry in the form that the HTTP API returns.
#[derive(Debug, Serialize, Deserialize)]
pub struct Line {
    pub time_ms: u64,
    pub kind: String,
    pub level: String,
    pub bird: Option<BirdName>,
    pub text: String,
}
