//! How the maps and logs of a bird share its entries in the store. `docs/internals/formats.md` specifies the format.
//!
//! They aren't in a table of their own, so that a deletion erases them with the other entries.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use crate::base::collections::btree_map;
use crate::store::{Changes, LOG_KEYS};

/// Begins the keys of all named maps. No payload begins like this, so no key of the unnamed map does.
const NAMED: &[u8] = &[0xc1, 0x80];
const AFTER_NAMED: &[u8] = &[0xc1, 0x81];

/// Greater than any payload, as the byte 0xff is a whole value.
const AFTER_ALL: &[u8] = &[0xff, 0];

const MAX_NAME: usize = 64;

/// The keys of one map or log. Holds their prefix: [`NAMED`] or [`LOG_KEYS`], the name and a zero, or nothing
/// for the unnamed map.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeySpace(Bytes);

impl KeySpace {
    pub(crate) fn named(name: &str) -> Result<Self, String> {
        Self::new(NAMED, name, "map")
    }

    pub(crate) fn of_log(name: &str) -> Result<Self, String> {
        Self::new(LOG_KEYS, name, "log")
    }

    fn new(kind: &[u8], name: &str, what: &str) -> Result<Self, String> {
        if !(1..=MAX_NAME).contains(&name.len()) || name.contains(char::is_control) {
            return Err(format!(
                "{name:?} can't name a {what}: a name has 1 to {MAX_NAME} bytes and no control characters"
            ));
        }
        Ok(Self([kind, name.as_bytes(), &[0]].concat().into()))
    }

    pub(crate) fn is_log(&self) -> bool {
        is_item(&self.0)
    }

    /// Splits a key of the store into its map or log, and its key in that.
    pub(crate) fn split(key: &Bytes) -> (Self, Bytes) {
        let has_name = key.starts_with(NAMED) || is_item(key);
        let zero = has_name.then(|| key.iter().position(|byte| *byte == 0));
        let length = zero.flatten().map_or(0, |at| at + 1);
        (Self(key.slice(..length)), key.slice(length..))
    }

    pub(crate) fn name(&self) -> Option<&str> {
        str::from_utf8(self.0.get(NAMED.len()..)?.strip_suffix(&[0])?).ok()
    }

    pub(crate) fn stored_key(&self, key: &[u8]) -> Bytes {
        [&self.0[..], key].concat().into()
    }

    /// Turns the changes of this map into changes of the bird's entries. Keys get the map's prefix, and clearing the
    /// map leaves the other maps alone.
    pub(crate) fn to_store_changes(&self, own: Changes) -> Changes {
        let cleared_ranges = if own.clears_entries { self.ranges() } else { Vec::new() };
        let stored = |(key, value): (Bytes, _)| (self.stored_key(&key), value);
        let entries = btree_map(own.entries.into_iter().map(stored));
        Changes { cleared_ranges, entries, ..Changes::default() }
    }

    /// The keys of the store that belong to this map.
    pub(crate) fn ranges(&self) -> Vec<Range<Bytes>> {
        match self.0.strip_suffix(&[0]) {
            Some(stem) => Vec::from([self.0.clone()..[stem, &[1]].concat().into()]),
            None => {
                vec![Bytes::from_static(&[0])..NAMED.into(), AFTER_NAMED.into()..AFTER_ALL.into()]
            }
        }
    }
}

pub(crate) fn is_item(key: &[u8]) -> bool {
    key.starts_with(LOG_KEYS)
}

impl fmt::Display for KeySpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) if self.is_log() => write!(f, "the log {name:?}"),
            Some(name) => write!(f, "the map {name:?}"),
            None => f.write_str("the map without a name"),
        }
    }
}
