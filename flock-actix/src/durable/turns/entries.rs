//! The entries of one map with their types, and what the open turn has done to them.

use std::any::Any;
use std::borrow::Borrow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, filled};
use crate::base::collections::SortedSet;
use crate::base::error::CallError;
use crate::base::error::UNDONE;
use crate::base::error::amounts::check_size;
use crate::durable::headroom::Limit;
use crate::durable::patches::editor::Editor;
use crate::durable::storage::gate::Gate;
use crate::durable::turns::participant::Unsealed;
use crate::durable::turns::state::Decode;
use crate::durable::turns::unknown_fields::UnknownFields;
use crate::engine::versions::downgrade;
use crate::store::Changes;

const MAX_KEY: usize = 512;

pub(crate) struct Entries<K, V> {
    all: BTreeMap<K, V>,
    max_value: usize,
    /// What the open turn has done, in the order in which it is applied to the store.
    is_cleared: bool,
    removed: Vec<K>,
    changed: BTreeSet<K>,
    /// `None` if the species has no methods, and the values' type has no `downgrade`.
    undo: Option<UndoLog<K, V>>,
    /// Whether values have fields that this build doesn't know. An `insert` then counts as a removal, too.
    pub(crate) has_unknown: bool,
}

/// What the open turn has replaced. Values are kept encoded, because the bird gets the old ones.
struct UndoLog<K, V> {
    encode: fn(&V) -> Result<Vec<u8>, CallError>,
    decode: Decode<V>,
    /// `None` for a key that had no entry.
    before: BTreeMap<K, Option<Result<Vec<u8>, CallError>>>,
    /// The entries at the turn's first `clear`. Later changes needn't be noted.
    cleared: Option<BTreeMap<K, V>>,
}

/// A callback for each entry that a turn has written. It gets the encoded key, and the typed key and
/// value, which are `None` if the turn has removed the entry.
pub(crate) type Visit<'a> =
    dyn FnMut(&[u8], Option<(&dyn Any, &dyn Any)>) -> Result<(), String> + 'a;

/// A map without its types.
pub(crate) trait AnyEntries {
    /// Encodes what the open turn has changed, as if the bird had no other map.
    fn changes(
        &self,
        gate: &Gate,
        unknown: Option<&mut UnknownFields>,
    ) -> Result<Changes, Unsealed>;
    /// Follows a successful call of `changes`.
    fn keep(&self);
    /// Visits the entries that the open turn has written. Follows a successful call of `changes`.
    fn visit_written(&self, visit: &mut Visit<'_>) -> Result<(), String>;
    /// The entries with these keys before the open turn, encoded as for the store. Follows a successful
    /// call of `changes`.
    fn before_turn(&self, keys: &SortedSet<&Bytes>) -> Vec<(Bytes, Bytes)>;
    fn restore(&self) -> Result<(), String>;
    /// Lets the editor replace a value. If it does, returns the old entry, encoded as for the store.
    fn edit(&self, editor: &mut Editor<'_>) -> Result<Option<(Bytes, Bytes)>, String>;
}

impl<K: Ord + Clone, V> Entries<K, V> {
    pub(crate) fn new(all: BTreeMap<K, V>, max_value: usize, decode: Option<Decode<V>>) -> Self
    where
        V: Serialize + DeserializeOwned,
    {
        let encode = |value: &V| Ok(codec::encode_for("a value", value)?.0.clone());
        let undo =
            decode.map(|decode| UndoLog { encode, decode, before: BTreeMap::new(), cleared: None });
        Self {
            all,
            max_value,
            is_cleared: false,
            removed: Vec::new(),
            changed: BTreeSet::new(),
            undo,
            has_unknown: false,
        }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.note(&key);
        if self.has_unknown {
            self.removed.extend(self.all.get_key_value(&key).map(|(own, _)| own.clone()));
        }
        self.changed.insert(key.clone());
        self.all.insert(key, value)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let own = self.all.get_key_value(key)?.0.clone();
        self.note(&own);
        self.changed.insert(own);
        self.all.get_mut(key)
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (own, value) = self.all.remove_entry(key)?;
        self.undo.iter_mut().for_each(|undo| undo.note(&own, Some(&value)));
        self.changed.remove(key);
        self.removed.push(own);
        Some(value)
    }

    pub(crate) fn clear(&mut self) {
        let all = std::mem::take(&mut self.all);
        if let Some(undo) = &mut self.undo {
            undo.cleared.get_or_insert(all);
        }
        self.is_cleared = true;
        self.removed = Vec::new();
        self.changed = BTreeSet::new();
    }

    fn note(&mut self, key: &K) {
        if let Some(undo) = &mut self.undo {
            // The map's own key counts, as equal keys may have different encodings.
            let (own, value) = self.all.get_key_value(key).unzip();
            undo.note(own.unwrap_or(key), value);
        }
    }
}

impl<K, V> Entries<K, V> {
    pub(crate) const fn all(&self) -> &BTreeMap<K, V> {
        &self.all
    }

    fn forget_turn(&mut self) {
        (self.is_cleared, self.removed, self.changed) = Default::default();
        if let Some(undo) = &mut self.undo {
            (undo.before, undo.cleared) = Default::default();
        }
    }
}

impl<K: Ord + Clone, V> UndoLog<K, V> {
    fn note(&mut self, key: &K, value: Option<&V>) {
        if self.cleared.is_none() && !self.before.contains_key(key) {
            self.before.insert(key.clone(), value.map(self.encode));
        }
    }
}

impl<K, V> AnyEntries for RefCell<Entries<K, V>>
where
    K: Ord + Clone + Serialize + DeserializeOwned + 'static,
    V: Serialize + DeserializeOwned + 'static,
{
    fn changes(
        &self,
        gate: &Gate,
        mut unknown: Option<&mut UnknownFields>,
    ) -> Result<Changes, Unsealed> {
        // Borrowed mutably, although nothing changes here. This proves that no guard is held, so that `keep` can't
        // fail.
        let map = self.try_borrow_mut().or(Err(Unsealed::Guarded))?;
        let mut changes = Changes { clears_entries: map.is_cleared, ..Changes::default() };
        // A removed key that can't be encoded was added in this same turn, so the store doesn't have it.
        changes.entries.extend(map.removed.iter().flat_map(encode_key).map(|key| (key, None)));
        for (key, value) in map.changed.iter().filter_map(|key| map.all.get_key_value(key)) {
            let key = encode_key(key).map_err(unstorable)?;
            let unknown = unknown.as_deref_mut().filter(|unknown| unknown.has(&key));
            let merged = unknown.and_then(|unknown| unknown.write_entry(&key, value, &changes));
            let value = merged.map_or_else(|| downgrade::encode("a value", value), Ok);
            let value = value
                .and_then(|bytes| within(map.max_value, bytes, "a value"))
                .map_err(unstorable)?;
            Limit::ValueBytes.watch(gate, value.len(), map.max_value);
            changes.entries.insert(key, Some(value));
        }
        unknown.into_iter().for_each(|unknown| unknown.remove_entries(&changes));
        Ok(changes)
    }

    fn visit_written(&self, visit: &mut Visit<'_>) -> Result<(), String> {
        let map = RefCell::borrow(self);
        let mut written = map.changed.iter().filter_map(|key| map.all.get_key_value(key));
        written.try_for_each(|(key, value)| visit(&encode_key(key)?, Some((key, value))))
    }

    fn before_turn(&self, keys: &SortedSet<&Bytes>) -> Vec<(Bytes, Bytes)> {
        let map = RefCell::borrow(self);
        let Some(undo) = &map.undo else { return Vec::new() };
        let before = undo.before.iter().filter_map(|(key, value)| {
            let key = encode_key(key).ok().filter(|key| keys.contains(key))?;
            let value = (undo.decode)(value.as_ref()?.as_ref().ok()?).ok()?;
            Some((key, downgrade::encode("a value", &value).ok()?))
        });
        before.collect()
    }

    fn edit(&self, editor: &mut Editor<'_>) -> Result<Option<(Bytes, Bytes)>, String> {
        let map = &mut *self.try_borrow_mut().or(Err("a guard of a map is held"))?;
        let mut key = None::<K>;
        editor.read_key(&mut key)?;
        let entry = key.and_then(|key| map.all.get_key_value(&key));
        let (key, value) = entry.ok_or_else(|| editor.no_such_entry())?;
        let mut next = None::<V>;
        let is_changed = editor.edit(value, &mut next)?;
        let Some(next) = next.filter(|_| is_changed) else { return Ok(None) };
        let old = (encode_key(key)?, downgrade::encode("a value", value)?);
        // In place, which keeps the fields that this build doesn't know.
        *filled(map.get_mut(&key.clone())) = next;
        Ok(Some(old))
    }

    fn keep(&self) {
        self.borrow_mut().forget_turn();
    }

    fn restore(&self) -> Result<(), String> {
        let map = &mut *self.try_borrow_mut().or(Err("a guard of a map is held"))?;
        let undo = map.undo.as_mut().ok_or("the species has no methods")?;
        if let Some(all) = undo.cleared.take() {
            map.all = all;
        }
        for (key, before) in std::mem::take(&mut undo.before) {
            let before = before.map(|bytes| (undo.decode)(&bytes?)).transpose();
            map.all.remove(&key);
            map.all
                .extend(before.map_err(|error| error.text().to_owned())?.map(|value| (key, value)));
        }
        map.forget_turn();
        Ok(())
    }
}

pub(super) fn unstorable(why: String) -> Unsealed {
    Unsealed::Unstorable(format!("the bird's map can't be stored, and {UNDONE}, because {why}"))
}

pub(crate) fn encode_key<K: Serialize + DeserializeOwned>(key: &K) -> Result<Bytes, String> {
    codec::refuse_versions(key)?;
    within(MAX_KEY, codec::encode_args("a key", key)?, "a key")
}

fn within(limit: usize, bytes: Bytes, what: &str) -> Result<Bytes, String> {
    check_size(what, bytes.len(), limit).map(|()| bytes)
}
