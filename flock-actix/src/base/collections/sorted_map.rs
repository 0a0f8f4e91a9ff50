//! A map that is a sorted list, cut into chunks so that a change moves only a few entries.
//!
//! A plain sorted list, such as `LiteMap`, is too slow for maps that grow with birds or jobs. A
//! hash map has no order that the simulator could replay.

use std::borrow::Borrow;
use std::{fmt, mem, slice, vec};

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A chunk with fewer entries is never split.
const CHUNK: usize = 32;

/// Has the order and the encoding of a `BTreeMap`. Methods of the same name do the same.
#[derive(Clone)]
pub(crate) struct SortedMap<K, V> {
    /// A chunk is empty only if it is the only one. It then saves the next entry an allocation.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

#[derive(Clone, Copy, Default)]
struct Position {
    chunk: usize,
    index: usize,
}

impl<K, V> SortedMap<K, V> {
    pub(crate) const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new();
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        Iter { chunk: &[], later: self.chunks.iter(), len: self.len }
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.chunks.iter_mut().flatten().map(|(key, value)| (&*key, value))
    }

    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub(crate) fn into_keys(self) -> impl Iterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Position { chunk, index } = self.find(key).ok()?;
        Some(&self.chunks[chunk][index].1)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        Some(self.value_at(self.find(key).ok()?))
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.remove_at(self.find(key).ok()?).1)
    }

    pub(crate) fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.remove_at(Position::default()))
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        for entries in &mut self.chunks {
            entries.retain_mut(|(key, value)| keep(key, value));
        }
        self.tidy();
    }

    /// Removes all matching entries at once, and returns them.
    pub(crate) fn remove_if(
        &mut self,
        mut matches: impl FnMut(&K, &mut V) -> bool,
    ) -> vec::IntoIter<(K, V)> {
        let mut removed = Vec::new();
        for entries in &mut self.chunks {
            removed.extend(entries.extract_if(.., |(key, value)| matches(key, value)));
        }
        self.tidy();
        removed.into_iter()
    }

    /// Where the key is, or else where it belongs.
    #[inline(never)]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let [_, later @ ..] = &*self.chunks else { return Err(Position::default()) };
        let chunk = later.partition_point(|entries| entries[0].0.borrow().cmp(key).is_le());
        match self.chunks[chunk].binary_search_by(|(stored, _)| stored.borrow().cmp(key)) {
            Ok(index) => Ok(Position { chunk, index }),
            Err(index) => Err(Position { chunk, index }),
        }
    }

    fn value_at(&mut self, position: Position) -> &mut V {
        &mut self.chunks[position.chunk][position.index].1
    }

    #[inline(never)]
    fn insert_at(&mut self, mut position: Position, key: K, value: V) -> &mut V {
        if self.chunks.is_empty() {
            self.chunks = vec![Vec::new()];
        }
        // Chunks grow with their number, so both grow as the square root of the map's length.
        let len = self.chunks[position.chunk].len();
        if len >= CHUNK.max(self.chunks.len() / 64).next_power_of_two() {
            let half = len / 2;
            let upper = self.chunks[position.chunk].split_off(half);
            self.chunks.insert(position.chunk + 1, upper);
            if position.index > half {
                position = Position { chunk: position.chunk + 1, index: position.index - half };
            }
        }
        self.chunks[position.chunk].insert(position.index, (key, value));
        self.len += 1;
        self.value_at(position)
    }

    fn remove_at(&mut self, position: Position) -> (K, V) {
        let entry = self.chunks[position.chunk].remove(position.index);
        self.len -= 1;
        self.shrink(position.chunk);
        entry
    }

    /// Called after entries have been removed from any of the chunks.
    fn tidy(&mut self) {
        self.chunks.retain(|entries| !entries.is_empty());
        self.len = 0;
        for chunk in 0..self.chunks.len() {
            self.len += self.chunks[chunk].len();
            self.shrink(chunk);
        }
    }

    /// Frees the memory of a chunk that is empty, or mostly so.
    #[inline(never)]
    fn shrink(&mut self, chunk: usize) {
        let len = self.chunks[chunk].len();
        if len == 0 && self.chunks.len() > 1 {
            self.chunks.remove(chunk);
        } else if self.chunks[chunk].capacity() >= CHUNK.max(len * 4) {
            self.chunks[chunk].shrink_to_fit();
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(position) => Some(mem::replace(self.value_at(position), value)),
            Err(position) => {
                self.insert_at(position, key, value);
                None
            }
        }
    }

    pub(crate) const fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    pub(crate) fn last_up_to(&self, key: &K) -> Option<(&K, &V)> {
        let (key, value) = match self.find(key) {
            Ok(Position { chunk, index }) => &self.chunks[chunk][index],
            Err(Position { chunk, index }) => self.chunks.get(chunk)?[..index].last()?,
        };
        Some((key, value))
    }
}

pub(crate) struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    pub(crate) fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self.map.find(&self.key) {
            Ok(position) => self.map.value_at(position),
            Err(position) => self.map.insert_at(position, self.key, value()),
        }
    }

    pub(crate) fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub(crate) fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

/// Not a `Flatten`, which compiles the body of a loop three times.
pub(crate) struct Iter<'a, K, V> {
    chunk: &'a [(K, V)],
    later: slice::Iter<'a, Vec<(K, V)>>,
    len: usize,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.chunk.is_empty() {
            self.chunk = self.later.next()?;
        }
        let (key, value) = self.chunk.split_off_first()?;
        self.len -= 1;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { later: self.later.clone(), ..*self }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        let [all, later @ ..] = &mut *self.chunks else { return Vec::new().into_iter() };
        for entries in later {
            all.append(entries);
        }
        mem::take(all).into_iter()
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for SortedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Deserialize<'de> for SortedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::new())
    }
}

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Visitor<'de> for SortedMap<K, V> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = entries.next_entry()? {
            self.insert(key, value);
        }
        Ok(self)
    }
}
