//! The names by which a group's message finds the members of its type.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::collections::SortedSet;
use crate::base::runtime::lock;

/// The names must fit into a frame beside the largest message. A longer name is cut, and further names are left out.
const MAX_NAMES: usize = 32;
const MAX_NAME_BYTES: usize = 255;

/// How many unknown types a nest reports.
const MAX_REPORTED: usize = 256;

/// All names that a nest has for a type of message, one in each line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct MessageType(Bytes);

impl MessageType {
    pub(crate) fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut distinct = Vec::new();
        for name in names.into_iter().map(|name| &name[..name.floor_char_boundary(MAX_NAME_BYTES)])
        {
            if distinct.len() < MAX_NAMES && !distinct.contains(&name) {
                distinct.push(name);
            }
        }
        Self(distinct.join("\n").into())
    }

    /// The bytes of all names.
    pub(super) const fn size(&self) -> usize {
        self.0.len()
    }

    /// Whether the two have a name in common.
    pub(super) fn matches(&self, other: &Self) -> bool {
        self == other || self.names().any(|name| other.names().any(|other| name == other))
    }

    fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.0.split(|byte| *byte == b'\n').take(MAX_NAMES)
    }
}

impl fmt::Display for MessageType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = String::from_utf8_lossy(self.names().next().unwrap_or_default());
        write!(f, "`{}`", flock_proto::Shown(&name))
    }
}

/// The types that this nest has used with groups.
#[derive(Default)]
pub(crate) struct MessageTypes {
    known: Mutex<BTreeMap<TypeId, MessageType>>,
    /// The hashes of the unknown types that were reported.
    reported: Mutex<SortedSet<u64>>,
}

impl MessageTypes {
    /// `name` may run the user's code.
    pub(crate) fn of(&self, id: TypeId, name: &dyn Fn() -> MessageType) -> MessageType {
        let known = lock(&self.known).get(&id).cloned();
        known.unwrap_or_else(|| {
            let named = name();
            lock(&self.known).insert(id, named.clone());
            named
        })
    }

    /// Whether this nest has never used the type, and hasn't said so yet.
    pub(super) fn is_newly_unknown(&self, sent: &MessageType) -> bool {
        if lock(&self.known).values().any(|known| known.matches(sent)) {
            return false;
        }
        let mut reported = lock(&self.reported);
        reported.len() < MAX_REPORTED && reported.insert(flock_proto::hash64(&sent.to_string()))
    }
}
