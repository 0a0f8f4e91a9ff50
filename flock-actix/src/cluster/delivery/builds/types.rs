//! The types of a species' messages and stored values in this build.

use std::sync::Mutex;

use bytes::Bytes;
use flock_proto::{BuildId, MessageId};
use serde::{Deserialize, Serialize};

use crate::base::codec::ValueType;
use crate::base::collections::SortedMap;
use crate::base::runtime::lock;

/// Which of a bird's values a payload is. Nests send this to each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum PayloadKind {
    /// A message with this id. With an empty payload, the only question is whether the species has a method for the
    /// message.
    Message(u64),
    /// The name and the arguments of a method, from the inbox or from an operator.
    Json,
    Args,
    State,
    /// A value in the map or the log whose keys begin like this.
    Entries(Bytes),
    /// The snapshot of a bird in memory.
    Snapshot,
}

#[derive(Debug)]
pub(crate) struct Types {
    pub(crate) build: BuildId,
    pub(crate) args: ValueType,
    pub(crate) snapshot: Option<ValueType>,
    pub(crate) message: fn(MessageId) -> Option<ValueType>,
    pub(crate) read_json: fn(&[u8]) -> Result<(), String>,
    /// Only `hatch` names the types of states and entries, so they are unknown until a bird has hatched here.
    pub(crate) stored: Mutex<SortedMap<PayloadKind, ValueType>>,
}

impl Types {
    pub(crate) fn note(&self, part: &PayloadKind, value_type: ValueType) {
        let mut stored = lock(&self.stored);
        if !stored.contains_key(part) {
            stored.insert(part.clone(), value_type);
        }
    }
}
