//! `/api/copies`.

use flock_proto::BirdName;
use serde_json::Value;

for_clients! {
    pub struct OfBird {
        pub copies: Vec<KeptCopy>,
        pub more: bool,
        pub withheld: Option<String>,
    }

    pub struct KeptCopy {
        #[serde(flatten)]
        pub head: Head,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub more_entries: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub state: Option<Value>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub entries: Option<Vec<Value>>,
    }

    pub struct Head {
        pub id: String,
        pub made_ms: i64,
        pub expires_ms: u64,
        pub reason: String,
    }

    #[derive(Default)]
    pub struct Values {
        #[serde(skip_serializing_if = "Option::is_none")]
        pub state: Option<Value>,
        pub entries: Vec<Value>,
    }

    pub struct PageOfCopy {
        pub next: Option<String>,
        #[serde(flatten)]
        pub values: Values,
    }

    #[derive(Default)]
    pub struct OfSpecies {
        pub birds: Vec<Bird>,
        pub read: u64,
        pub next: Option<BirdName>,
    }

    pub struct Bird {
        pub name: BirdName,
        pub copies: usize,
        pub newest: Head,
    }
}
