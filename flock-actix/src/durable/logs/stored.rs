//! The stored form of a log. `docs/internals/formats.md` specifies it.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::durable::format::key_space::KeySpace;
use crate::engine::versions::stranded_items::StrandedItems;

/// What the record has of one log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogHead {
    /// A random number in each key, so that a later bird with the same name never sees the items of this one.
    pub(crate) id: u64,
    /// The position of the oldest item, and the one that the next item gets.
    pub(crate) first: u64,
    pub(crate) end: u64,
    /// How many of the newest items the bird has in memory.
    pub(crate) newest: u8,
    /// Whether a map has moved into the log in part.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_moving: bool,
    /// A record that version 0.1.4 has stored lacks this field.
    #[serde(default, skip_serializing_if = "StrandedItems::is_empty")]
    pub(crate) stranded: StrandedItems,
}

/// A log's head, with the prefix that its keys have among the bird's entries.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) space: KeySpace,
    pub(crate) head: LogHead,
}

impl LogHead {
    pub(crate) const fn empty(id: u64) -> Self {
        Self { id, first: 0, end: 0, newest: 0, is_moving: false, stranded: StrandedItems::NONE }
    }

    pub(crate) const fn positions(&self) -> Range<u64> {
        self.first..self.end
    }

    pub(crate) fn last(&self, count: u64) -> Range<u64> {
        self.end.saturating_sub(count).max(self.first)..self.end
    }
}

impl Log {
    pub(crate) fn name(&self) -> &str {
        self.space.name().unwrap_or_default()
    }

    pub(crate) fn key(&self, position: u64) -> Bytes {
        self.space.stored_key([self.head.id, position].map(u64::to_be_bytes).as_flattened())
    }

    pub(crate) fn keys(&self, positions: Range<u64>) -> Range<Bytes> {
        self.key(positions.start)..self.key(positions.end)
    }
}

pub(crate) fn position_of(key: &[u8]) -> u64 {
    key.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// The key after which a read must begin so that it finds the item with this key first.
pub(crate) fn just_before(key: &[u8]) -> Bytes {
    match key {
        [] => Bytes::new(),
        [rest @ .., 0] => Bytes::copy_from_slice(rest),
        [rest @ .., last] => [rest, &[last - 1]].concat().into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::durable::logs::stored::*;

    #[test]
    fn a_head_keeps_its_stored_form_with_and_without_stranded_items() {
        let released = json!({ "id": 7, "first": 0, "end": 90, "newest": 64 });
        let mut extended = released.clone();
        extended["stranded"] = json!([{ "type": "Line", "version": 2, "position": 3 }]);
        for stored in [released, extended] {
            let head: LogHead = serde_json::from_value(stored.clone()).unwrap();
            assert_eq!(json!(head), stored);
        }
    }
}
