//! The stored format of kept copies: the values of a bird that an upgrade, a dropped field, a patch or a restore has
//! overwritten. `docs/internals/formats.md` specifies it.
//!
//! A copy is stored as receipts: one [`Head`] with its metadata, and one [`Part`] for each value. So it commits with
//! the change, expires by the store's clock, is exported, and needs no table of its own.
//!
//! - `read`: reads copies for operators.

#[cfg(feature = "http")]
pub(crate) mod read;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::base::codec;
use crate::durable::format::effects::Effects;
pub(crate) use crate::durable::format::receipts::OF_COPIES;
use crate::durable::storage::Storage;
use crate::engine::versions::state::State;
use crate::store::{Changes, Receipt};

/// The first byte of a head.
const FORMAT: u8 = 1;

const HEAD: &[u8] = b"ch";
const PART: &[u8] = b"cp";

/// Parts outlive their head by this much, so that a copy is whole for as long as it can be found.
const PARTS_OUTLIVE: Duration = Duration::from_secs(120);

/// Milliseconds since 1970, and 12 random bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyId(u64);

/// The metadata of a copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Head {
    /// In microseconds since 1970.
    pub(crate) made_at: i64,
    pub(crate) reason: Reason,
    /// The bird's effects at the time when it had these values. `None` if its record was damaged.
    pub(crate) effects: Option<Effects>,
    /// Set if a patch has made the copy. Its `reason` is then stored as `Restore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) patch: Option<Patched>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Patched {
    /// What the operator has given as the reason.
    pub(crate) reason: String,
    /// The [digest](Part::digest_of_successor) of the value that the patch has left.
    pub(crate) left: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reason {
    /// `left` is the [digest](Content::digest) of what the upgrade's turn has left.
    Upgrade {
        from: u32,
        to: u32,
        left: u64,
    },
    /// A value has lost a field, or an entry was upgraded.
    ChangedType,
    Restore,
}

/// One value as it was.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    State(Option<State>),
    /// The key in the store, and `None` if there was no such entry.
    Entry(Bytes, Option<Bytes>),
    /// A whole record that couldn't be read.
    #[cfg(feature = "http")]
    Damaged(Bytes),
}

/// What a restore replaces: a bird's state, and the entries of all its maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) state: Option<State>,
    pub(crate) entries: BTreeMap<Bytes, Bytes>,
}

impl CopyId {
    pub(crate) fn new(storage: &Storage) -> Self {
        Self((storage.clocks.system_time().unsigned_abs() / 1000) << 12 | storage.random() & 0xfff)
    }

    fn key(self, kind: &[u8], rest: &[&[u8]]) -> Bytes {
        [kind, &self.0.to_be_bytes(), &rest.concat()].concat().into()
    }

    pub(crate) fn write_head(self, head: &Head, life: Duration, changes: &mut Changes) {
        let value = [&[FORMAT][..], &encode(head)].concat().into();
        changes.receipts.insert(self.key(HEAD, &[]), Receipt { value, life });
    }

    /// `life` is the remaining lifetime of the copy's head.
    pub(crate) fn write_part(self, part: Part, life: Duration, changes: &mut Changes) {
        let (key, value) = match part {
            Part::State(state) => (self.key(PART, &[b"s"]), encode(&state).into()),
            Part::Entry(key, value) => (self.key(PART, &[b"e", &key]), encode(&value).into()),
            #[cfg(feature = "http")]
            Part::Damaged(record) => (self.key(PART, &[b"r"]), record),
        };
        changes.receipts.insert(key, Receipt { value, life: life + PARTS_OUTLIVE });
    }
}

impl fmt::Display for CopyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("a copy has only numbers and bytes")
}

impl Part {
    /// The digest of the value that has replaced this one in the bird. Digests are stored, so the algorithm must never
    /// change.
    pub(crate) fn digest_of_successor<'a>(
        &self,
        state: Option<&State>,
        entry: impl FnOnce(&Bytes) -> Option<&'a Bytes>,
    ) -> u64 {
        let mut successor = Content::default();
        if let Self::Entry(key, _) = self {
            successor.set_entry(key.clone(), entry(key).cloned());
        } else {
            successor.state = state.cloned();
        }
        successor.digest()
    }
}

impl Content {
    /// A digest that tells whether a bird has changed. Digests are stored, so the algorithm must never change. A state
    /// that is written again with the same value keeps its digest, even if it has a `HashMap`.
    pub(crate) fn digest(&self) -> u64 {
        let state =
            self.state.as_ref().map(|state| codec::digest(&state.value) ^ u64::from(state.version));
        let entries =
            self.entries.iter().map(|(key, value)| xxh3_64_with_seed(value, xxh3_64(key)));
        entries.chain(state).fold(0, u64::wrapping_add)
    }

    /// The values of `self` that differ in `other`.
    pub(crate) fn parts_unlike(&self, other: &Self) -> Vec<Part> {
        let own = self.entries.iter().filter(|(key, value)| other.entries.get(*key) != Some(value));
        let own = own.map(|(key, value)| Part::Entry(key.clone(), Some(value.clone())));
        let absent = other.entries.keys().filter(|key| !self.entries.contains_key(*key));
        let state = (self.state != other.state).then(|| Part::State(self.state.clone()));
        state
            .into_iter()
            .chain(own)
            .chain(absent.map(|key| Part::Entry(key.clone(), None)))
            .collect()
    }

    pub(crate) fn set_entry(&mut self, key: Bytes, value: Option<Bytes>) {
        match value {
            Some(value) => self.entries.insert(key, value),
            None => self.entries.remove(&key),
        };
    }
}
