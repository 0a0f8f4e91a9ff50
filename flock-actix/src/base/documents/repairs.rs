//! `/api/restore`, `/api/undo-upgrade` and `/api/flagged`.

use std::collections::BTreeMap;

use flock_proto::BirdName;
use serde_json::Value;

for_clients! {
    pub struct Report {
        pub done: bool,
        /// Whether the bird differs from the source.
        pub changes: bool,
        /// Whether it may lose changes whose calls were answered.
        pub loses_changes: bool,
        #[serde(flatten)]
        pub differences: Differences,
        pub notes: Vec<String>,
        pub effects: Since,
        /// The digest of the bird before the restore.
        pub digest: String,
        /// The copy that undoes the restore.
        pub undo: Option<String>,
    }

    #[derive(Default)]
    pub struct Differences {
        /// Each has a `place`, and its value `now` and `restored`, unless there is none.
        pub differences: Vec<Value>,
        pub more_differences: u64,
        /// Why the values aren't shown.
        pub withheld: Option<String>,
    }

    /// Whether there were effects since the restored values.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[serde(rename_all = "snake_case")]
    pub enum Since {
        None,
        Some,
        /// A transaction has changed the bird. There may have been other effects, too.
        Transaction,
        #[serde(other)]
        Unknown,
    }

    #[derive(Default)]
    pub struct Page {
        /// How many birds of the species it has looked at.
        pub read: u64,
        /// How many were put back, or would be.
        pub undone: u64,
        /// Those of them that lose changes whose calls were answered.
        pub losing: Vec<BirdName>,
        /// Those of them that lose their part of a transaction.
        pub splitting: Vec<BirdName>,
        /// The birds that stay at the version.
        pub left: Vec<Left>,
        /// The maps with versioned values that the request doesn't name. The release may have upgraded them, too.
        pub other_maps: BTreeMap<String, u32>,
        pub next: Option<BirdName>,
    }

    pub struct Left {
        pub name: BirdName,
        pub cause: String,
        pub why: String,
    }

    pub struct Flags {
        pub birds: Vec<FlaggedBird>,
        pub more: bool,
    }

    pub struct FlaggedBird {
        pub name: String,
        pub species: String,
        pub flag: String,
        pub subject: String,
    }
}
