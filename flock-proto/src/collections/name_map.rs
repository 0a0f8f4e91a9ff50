//! A map from birds' names to values.
//!
//! Loops visit the entries in an order that depends only on earlier insertions and removals, not on
//! hashes. This order influences what nests send, and must be the same when the simulator repeats a
//! run. The hash function has a random key, so that nobody can choose names that collide.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use foldhash::fast::RandomState;
use indexmap::IndexMap;

use crate::BirdName;
use crate::collections::walks::note_entry;

/// When a map becomes empty, it frees its memory if its capacity is greater than this.
const SMALL: usize = 1 << 12;

/// A map from names to values, with the interface of [`IndexMap`]. For tests, it counts the entries
/// that loops visit.
#[derive(Clone, Debug)]
pub(crate) struct NameMap<T>(
    IndexMap<BirdName, T, RandomState>,
    /// Caches the index of the last name found. Starting a bird looks up its name about 25 times,
    /// so this saves most of the hashing (measured with `bench idle`).
    Cell<usize>,
);

impl<T> Default for NameMap<T> {
    fn default() -> Self {
        Self(IndexMap::default(), Cell::new(0))
    }
}

impl<T> Deref for NameMap<T> {
    type Target = IndexMap<BirdName, T, RandomState>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for NameMap<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<T> NameMap<T> {
    #[inline]
    pub(crate) fn get(&self, name: &BirdName) -> Option<&T> {
        self.0.get_index(self.position(name)?).map(|(_, value)| value)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, name: &BirdName) -> Option<&mut T> {
        self.0.get_index_mut(self.position(name)?).map(|(_, value)| value)
    }

    #[inline(always)]
    fn position(&self, name: &BirdName) -> Option<usize> {
        if self.0.is_empty() {
            return None;
        }
        if self.0.get_index(self.1.get()).is_none_or(|(last, _)| last != name) {
            self.1.set(self.0.get_index_of(name)?);
        }
        Some(self.1.get())
    }

    /// Returns the value of a name. If there is none, creates it first.
    pub(crate) fn get_or_insert_with(
        &mut self,
        name: &BirdName,
        make: impl FnOnce() -> T,
    ) -> &mut T {
        let entry = self.0.entry(name.clone());
        self.1.set(entry.index());
        entry.or_insert_with(make)
    }

    pub(crate) fn remove(&mut self, name: &BirdName) -> Option<T> {
        let (_, removed) = self.0.swap_remove_index(self.position(name)?)?;
        if self.is_empty() && self.capacity() > SMALL {
            *self = Self::default();
        }
        Some(removed)
    }

    pub(crate) fn pop_first(&mut self) -> Option<(BirdName, T)> {
        self.0.swap_remove_index(0)
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&BirdName, &mut T) -> bool) {
        self.0.retain(|name, value| {
            note_entry();
            keep(name, value)
        });
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BirdName, &T)> + Clone {
        self.0.iter().inspect(|_| note_entry())
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &BirdName> + Clone {
        self.iter().map(|(name, _)| name)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.values_mut().inspect(|_| note_entry())
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (BirdName, T)> {
        self.0.into_iter().inspect(|_| note_entry())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::Rng;
    use crate::collections::name_map::*;

    #[test]
    fn a_map_behaves_like_a_tree_in_a_fixed_order() {
        let mut rng = Rng::new(7);
        let [mut map, mut same] = [NameMap::<u64>::default(), NameMap::default()];
        let mut tree = BTreeMap::new();
        for _ in 0..20_000 {
            let name = BirdName::new(&format!("bird-{}", rng.below(60))).expect("a valid name");
            let value = rng.next_u64();
            match rng.below(6) {
                0 | 1 => {
                    assert_eq!(map.remove(&name), tree.remove(&name));
                    same.remove(&name);
                }
                2 => {
                    *map.get_or_insert_with(&name, || 5) ^= value;
                    *same.get_or_insert_with(&name, || 5) ^= value;
                    *tree.entry(name.clone()).or_insert(5) ^= value;
                }
                3 if rng.one_in(50) => {
                    map.retain(|_, value| *value % 2 == 0);
                    same.retain(|_, value| *value % 2 == 0);
                    tree.retain(|_, value| *value % 2 == 0);
                }
                3 if rng.one_in(3) => {
                    let popped = map.pop_first();
                    assert_eq!(popped, same.pop_first());
                    assert_eq!(
                        popped,
                        popped.as_ref().and_then(|(name, _)| tree.remove_entry(name))
                    );
                }
                _ => {
                    assert_eq!(map.insert(name.clone(), value), tree.insert(name.clone(), value));
                    same.insert(name.clone(), value);
                }
            }
            assert_eq!(map.get(&name), tree.get(&name));
            assert!(map.iter().eq(same.iter()), "the order must not depend on the hashes' key");
            assert_eq!(map.iter().collect::<BTreeMap<_, _>>(), tree.iter().collect());
        }
        assert!(map.len() > 10);
    }
}
