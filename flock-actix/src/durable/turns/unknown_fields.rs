//! The stored fields of a state, or of one map's entries, that this build doesn't know. Each turn that
//! writes such a value puts them back. `codec/unknown/merge.rs` says where a field can stay.
//!
//! If a field can't be put back, the same commit keeps a copy of the value, and the nest reports the field.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use crate::base::codec::{self, Merged, Unknown, Value};
use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::dropped_fields::Fate;
use crate::cluster::delivery::field_rules::Decoder;
use crate::store::Changes;

/// The key under which a state's fields are kept.
pub(crate) const STATE_KEY: Bytes = Bytes::new();

/// The memory of one value apart from its bytes: its key, its positions and its place in the table.
const BYTES_PER_VALUE: usize = 200;

pub(crate) struct UnknownFields {
    entry: Arc<BirdEntry>,
    decoder: Decoder,
    /// The version of the values' type.
    version: u32,
    /// By the encoded key.
    sealed: HashMap<Bytes, Stored>,
    weight: usize,
    /// What the open turn makes of the values that it writes or removes.
    prepared: Vec<(Bytes, Merged)>,
    reset: Option<ResetWatch>,
}

/// Notices when a state returns to its default. Its unknown fields stay, which the program may not have meant.
struct ResetWatch {
    /// The fingerprint of the default.
    default: u64,
    /// Whether the state is the default: as it is sealed, and as the open turn has prepared it.
    was_default: bool,
    is_default: bool,
}

struct Stored {
    unknown: Unknown,
    /// Whether a copy of the value was kept. One is enough, because it has all the fields that the value can lose
    /// later.
    has_copy: bool,
}

impl UnknownFields {
    pub(crate) fn new(entry: Arc<BirdEntry>, decoder: Decoder, version: u32) -> Box<Self> {
        let sealed = HashMap::new();
        Box::new(Self {
            entry,
            decoder,
            version,
            sealed,
            weight: 0,
            prepared: Vec::new(),
            reset: None,
        })
    }

    /// `default` is the fingerprint of the state's default.
    pub(crate) fn watch_for_reset(&mut self, default: Option<u64>, is_default: bool) {
        self.reset =
            default.map(|default| ResetWatch { default, was_default: is_default, is_default });
    }

    pub(crate) fn add(&mut self, key: Bytes, unknown: Unknown) {
        self.put(key, Stored { unknown, has_copy: false });
    }

    pub(crate) const fn weight(&self) -> usize {
        self.weight
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.sealed.contains_key(key)
    }

    /// The entry as the store has it, if it has unknown fields.
    pub(super) fn whole_entry(&self, key: &[u8]) -> Option<Bytes> {
        Some(codec::with_version(self.version, self.sealed.get(key)?.unknown.payload().clone()))
    }

    /// Forgets what the open turn has prepared.
    pub(super) fn discard(&mut self) {
        self.prepared.clear();
    }

    /// Prepares the write of a changed value. Returns `encoded` with the unknown fields, if any can stay.
    pub(super) fn merge(
        &mut self,
        key: &Bytes,
        value: &dyn Value,
        encoded: &[u8],
    ) -> Option<Bytes> {
        let unknown = &self.sealed.get(key).filter(|_| !planted(Bug::ForgottenFields))?.unknown;
        let merged = unknown.merge_into(value, encoded);
        if let Some(reset) = &mut self.reset {
            reset.is_default = codec::fingerprint(value) == Some(reset.default);
        }
        // For example, a field may make an `untagged` enum take another variant, and then look renamed.
        let is_readable = |kept: &Unknown| {
            let mut is_readable = false;
            value.with_slot(&mut |slot| {
                is_readable = self.decoder.read_into(kept.payload(), slot).is_ok();
            });
            is_readable
        };
        let merged =
            if merged.kept.as_ref().is_none_or(is_readable) { merged } else { unknown.all_lost() };
        let payload = merged.kept.as_ref().map(|kept| kept.payload().clone());
        self.prepared.push((key.clone(), merged));
        payload
    }

    /// Like [`Self::merge`], for an entry. `changes` must have the turn's removals.
    pub(super) fn write_entry(
        &mut self,
        key: &Bytes,
        value: &dyn Value,
        changes: &Changes,
    ) -> Option<Bytes> {
        if changes.clears_entries || changes.entries.contains_key(key) {
            // The new value may be a changed clone of the old one, but that can't be known.
            let lost = self.sealed.get(key)?.unknown.all_lost();
            self.prepared.push((key.clone(), lost));
            return None;
        }
        // The caller's own encoding reports the error.
        let encoded = codec::encode_args("", value).ok()?;
        Some(codec::with_version(self.version, self.merge(key, value, &encoded)?))
    }

    /// Prepares the removals among a turn's changes.
    pub(super) fn remove_entries(&mut self, changes: &Changes) {
        let is_removed = |key: &&Bytes| changes.entries.get(*key).is_none_or(Option::is_none);
        let removed: Vec<_> = if changes.clears_entries {
            self.sealed.keys().filter(is_removed).cloned().collect()
        } else {
            changes.entries.keys().filter(|key| is_removed(key) && self.has(key)).cloned().collect()
        };
        for key in removed {
            // A single entry may go on under another key, or in another map.
            let single = self.sealed.get(&key).filter(|_| !changes.clears_entries);
            let lost = single.map_or_else(BTreeSet::new, |stored| stored.unknown.names());
            self.prepared.push((key, Merged { kept: None, lost }));
        }
    }

    /// The keys, versions and payloads of the values of which the open turn must keep a copy.
    pub(super) fn to_copy(&self) -> impl Iterator<Item = (&Bytes, u32, &Bytes)> {
        self.prepared.iter().filter(|(_, merged)| !merged.lost.is_empty()).filter_map(|(key, _)| {
            let stored = self.sealed.get(key).filter(|stored| !stored.has_copy)?;
            Some((key, self.version, stored.unknown.payload()))
        })
    }

    pub(super) fn seal(&mut self) {
        for (key, Merged { kept, lost }) in std::mem::take(&mut self.prepared) {
            let before = self.sealed.remove(&key);
            self.weight -= before.as_ref().map_or(0, Stored::weight);
            let has_copy = !lost.is_empty() || before.is_some_and(|before| before.has_copy);
            let BirdEntry { home, name, .. } = &*self.entry;
            let species = self.decoder.rules.species;
            home.dropped_fields.note(Fate::Dropped, species, name, &lost);
            let Some(unknown) = kept else { continue };
            if let Some(reset) = &mut self.reset
                && !std::mem::replace(&mut reset.was_default, reset.is_default)
                && reset.is_default
            {
                home.dropped_fields.note(Fate::KeptInReset, species, name, &unknown.names());
            }
            self.put(key, Stored { unknown, has_copy });
        }
    }

    fn put(&mut self, key: Bytes, stored: Stored) {
        self.weight += stored.weight();
        self.sealed.insert(key, stored);
    }
}

impl Stored {
    const fn weight(&self) -> usize {
        BYTES_PER_VALUE + self.unknown.payload().len()
    }
}
