//! [`StoredMap`], the ordered map that a durable bird can keep beside its state.

use std::borrow::Borrow;
use std::cell::{Ref, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::rc::Rc;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use crate::bird::Hatching;
use crate::codec::{self, Format};
use crate::durable::gate::Gate;
use crate::durable::headroom::Limit;
use crate::durable::turns::Turns;
use crate::store::Changes;

/// A bird reads its whole map before it hatches, and a deletion erases it in one commit. Both must
/// end well within the time limits of calls and of the store.
const MAX_ENTRIES: usize = 500_000;
const MAX_BYTES: usize = 64 << 20;

const MAX_KEY: usize = 512;
const MAX_CHANGES_PER_TURN: usize = 50_000;
const MAX_BYTES_PER_TURN: usize = 16 << 20;

/// An ordered map that a durable bird keeps beside its [state](crate::Stored). A commit writes only
/// the entries that have changed, so its cost doesn't grow with the map.
///
/// Get it from [`Hatching::map`]. The whole map is in memory while the bird is awake. Its changes
/// commit with the turn, together with those of the state.
///
/// A map has up to 500,000 entries and 64 MiB. An encoded key has up to 512 bytes, and a value up to
/// [`snapshot_bytes`](crate::Builder::snapshot_bytes). One turn can change 50,000 entries, or 16 MiB. A turn
/// that exceeds a limit is undone, and its call fails with
/// [`CallError::NotEncodable`](crate::CallError::NotEncodable).
pub struct StoredMap<K, V> {
    map: Rc<RefCell<Map<K, V>>>,
    turns: Rc<Turns>,
}

struct Map<K, V> {
    entries: BTreeMap<K, V>,
    /// What the open turn has done, in the order in which it is applied to the store.
    is_cleared: bool,
    removed: Vec<K>,
    changed: BTreeSet<K>,
    sizes: Sizes,
}

/// The stored size of each entry, by the hash of its encoded key.
#[derive(Default)]
struct Sizes {
    each: HashMap<u64, usize>,
    sum: usize,
}

impl Hatching {
    /// Returns the map of a durable bird as it was last committed. It is empty for a new bird.
    ///
    /// Fields of `V` are stored by name, so a new field only needs `#[serde(default)]`. The encoding
    /// of `K` must never change.
    ///
    /// # Errors
    /// An entry doesn't have these types. The map stays untouched, and calls fail with
    /// [`NotHatched`](crate::CallError::NotHatched). It is also an error to call this twice in one
    /// `hatch`, or for a species that isn't durable.
    pub fn map<K, V>(&self) -> anyhow::Result<StoredMap<K, V>>
    where
        K: Ord + Clone + Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        let (turns, plane) = (self.turns()?, &self.entry.home);
        let stored =
            turns.loaded_entries().context("a bird has one map; use an enum as its key")?;
        let mut sizes = Sizes::default();
        let entries = stored.iter().map(|(key, value)| {
            sizes.put(key, Some(value));
            let entry: (K, V) = plane
                .decode(key)
                .and_then(|key| Ok((key, plane.decode(value)?)))
                .map_err(|error| error.text().to_owned())?;
            // Otherwise a change would add a second entry to the store, and leave this one.
            let is_same = encode(&entry.0, MAX_KEY, "a key")? == key;
            is_same.then_some(entry).ok_or_else(|| "the type of its keys has changed".to_owned())
        });
        let entries = entries.collect::<Result<_, String>>().map_err(|why| {
            anyhow!("its stored map can't be read, and stays untouched: {why}; give new fields of values `#[serde(default)]`")
        })?;
        let (removed, changed) = Default::default();
        let map =
            Rc::new(RefCell::new(Map { entries, is_cleared: false, removed, changed, sizes }));
        let (shared, limit) = (map.clone(), plane.settings.snapshot_bytes);
        let gate = turns.gate().clone();
        turns.set_map(Box::new(move || {
            let changes = shared.try_borrow_mut().ok()?.take_changes(&gate, limit);
            Some(changes.map_err(|why| {
                format!("the bird's map can't be stored, and the change is undone: {why}")
            }))
        }));
        Ok(StoredMap { map, turns })
    }
}

impl<K: Ord + Clone, V> StoredMap<K, V> {
    /// Returns the map for reading. A change through interior mutability, such as a `Cell`, isn't
    /// noticed.
    #[inline]
    pub fn read(&self) -> Ref<'_, BTreeMap<K, V>> {
        Ref::map(RefCell::borrow(&self.map), |map| &map.entries)
    }

    /// Adds an entry, or replaces its value. Returns the old value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.turns.change_map();
        let mut map = self.map.borrow_mut();
        map.changed.insert(key.clone());
        map.entries.insert(key, value)
    }

    /// Returns a value for changing. The turn commits the entry, even if nothing has changed.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<RefMut<'_, V>>
    where
        K: Borrow<Q>,
    {
        let mut map = self.map.borrow_mut();
        let own = map.entries.get_key_value(key)?.0.clone();
        self.turns.change_map();
        map.changed.insert(own);
        RefMut::filter_map(map, |map| map.entries.get_mut(key)).ok()
    }

    /// Removes an entry, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut map = self.map.borrow_mut();
        let (own, value) = map.entries.remove_entry(key)?;
        self.turns.change_map();
        map.changed.remove(key);
        map.removed.push(own);
        Some(value)
    }

    /// Removes all entries. This counts as one change.
    pub fn clear(&mut self) {
        self.turns.change_map();
        let map = &mut *self.map.borrow_mut();
        (map.entries, map.removed, map.changed) = Default::default();
        map.is_cleared = true;
    }
}

impl<K: Ord + Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> Map<K, V> {
    /// Encodes what the open turn has changed. After an error, the map must not be used again.
    fn take_changes(&mut self, gate: &Gate, max_value: usize) -> Result<Changes, String> {
        let count = self.removed.len() + self.changed.len();
        if count > MAX_CHANGES_PER_TURN {
            return Err(format!("one turn can change {MAX_CHANGES_PER_TURN} entries, not {count}"));
        }
        let mut changes = Changes::default();
        if std::mem::take(&mut self.is_cleared) {
            (changes, self.sizes) = (Changes::clearing(), Sizes::default());
        }
        for key in std::mem::take(&mut self.removed) {
            // A key that can't be stored was added in this turn.
            changes.entries.extend(encode(&key, MAX_KEY, "a key").map(|key| (key, None)));
        }
        // The map's own key counts, as equal keys may have different encodings.
        let changed = std::mem::take(&mut self.changed);
        for (key, value) in changed.iter().filter_map(|key| self.entries.get_key_value(key)) {
            let value = encode(value, max_value, "a value")?;
            Limit::ValueBytes.watch(gate, value.len(), max_value);
            changes.entries.insert(encode(key, MAX_KEY, "a key")?, Some(value));
        }
        let mut bytes = 0;
        for (key, value) in &changes.entries {
            self.sizes.put(key, value.as_ref());
            bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        }
        if bytes > MAX_BYTES_PER_TURN {
            return Err(format!("one turn can change {MAX_BYTES_PER_TURN} bytes, not {bytes}"));
        }
        match (self.entries.len(), self.sizes.sum) {
            (entries @ ..=MAX_ENTRIES, bytes @ ..=MAX_BYTES) => {
                Limit::Entries.watch(gate, entries, MAX_ENTRIES);
                Limit::MapBytes.watch(gate, bytes, MAX_BYTES);
                Ok(changes)
            }
            (entries, bytes) => Err(format!(
                "it would have {entries} entries and {bytes} bytes, but the limits are {MAX_ENTRIES} and {MAX_BYTES}"
            )),
        }
    }
}

impl Sizes {
    fn put(&mut self, key: &[u8], value: Option<&Bytes>) {
        let size = value.map(|value| key.len() + value.len());
        let old = match size {
            Some(size) => self.each.insert(xxh3_64(key), size),
            None => self.each.remove(&xxh3_64(key)),
        };
        self.sum = self.sum + size.unwrap_or(0) - old.unwrap_or(0);
    }
}

fn encode<T: Serialize + DeserializeOwned>(
    it: &T,
    limit: usize,
    what: &str,
) -> Result<Bytes, String> {
    let bytes = codec::encode_args(what, Format::Extended, it)?;
    match bytes.len() {
        length if length <= limit => Ok(bytes),
        length => Err(format!("{what} has {length} bytes, more than the limit of {limit}")),
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for StoredMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let map = self.map.try_borrow().ok();
        f.debug_tuple("StoredMap").field(&map.as_ref().map(|map| &map.entries)).finish()
    }
}
