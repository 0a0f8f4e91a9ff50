//! The field `stored` of `/api/bird`.

use serde_json::Value;

/// What the store keeps under one name. The items of its lists have the types below, but stay JSON here,
/// so that a nest passes on unchanged what one of a later version has read.
#[cfg(feature = "http")]
#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Kept {
    pub species: String,
    pub stopped: bool,
    pub state_bytes: usize,
    pub state_version: Option<u32>,
    pub state: Value,
    /// The first entries of each map. `None` if there is no map, or if it isn't shown.
    pub entries: Option<Vec<Value>>,
    pub more_entries: bool,
    /// Each log with its length and its newest items.
    pub logs: Vec<Value>,
    /// Why the state or the map isn't shown.
    pub withheld: Option<String>,
    pub outbox_messages: usize,
    pub outbox: Vec<Value>,
    pub jobs: Vec<Value>,
}

for_clients! {
    pub struct MapEntry {
        pub key: Value,
        pub value: Value,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub map: Option<String>,
    }

    pub struct Log {
        pub name: String,
        pub length: u64,
        pub newest: Vec<Item>,
    }

    pub struct Item {
        pub position: u64,
        pub value: Value,
    }

    pub struct Receiver {
        pub to: String,
        pub messages: usize,
        pub oldest: String,
        pub sent_ms: i64,
        pub next: Vec<Message>,
    }

    pub struct Message {
        pub number: String,
        pub name: String,
        pub value: Option<Value>,
    }

    pub struct Job {
        pub name: String,
        #[serde(rename = "type")]
        pub type_name: String,
        pub id: String,
        pub limit_key: Option<String>,
        pub stage: String,
        pub time_ms: i64,
        pub attempts: u32,
        pub error: Option<String>,
    }
}
