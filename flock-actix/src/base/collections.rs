//! Sorted maps, sorted sets and sorting that are quick to compile.
//!
//! The compiler builds `BTreeMap` anew for each type of entry, and a sort for each comparison.
//! Both are large, and this crate has over a hundred kinds of maps. So:
//!
//! - Use [`SortedMap`] and [`SortedSet`]. Use `BTreeMap` and `BTreeSet` only for the types that
//!   the public API has anyway, such as `BTreeSet<String>`, for ranges, and for large maps on a hot
//!   path. From about ten thousand entries, a tree is faster.
//! - Make a `BTreeMap` with [`btree_map`], because each `collect` compiles a sort of its own.
//! - Sort with [`sort_by`] or [`sort_by_key`], except on a hot path.

mod sorted_map;
mod sorted_set;

use std::cmp::Ordering;
use std::collections::BTreeMap;

pub(crate) use sorted_map::SortedMap;
pub(crate) use sorted_set::SortedSet;

/// Collects entries. If a key repeats, its last value wins.
pub(crate) fn btree_map<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut map = BTreeMap::new();
    map.extend(entries);
    map
}

/// A stable sort, like the slice's method of this name.
pub(crate) fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |a, b| key(a).cmp(&key(b)));
}

/// A stable sort, like the slice's method of this name.
pub(crate) fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    for (a, b) in swaps_that_sort(items.len(), &|a, b| compare(&items[a], &items[b])) {
        items.swap(a, b);
    }
}

fn swaps_that_sort(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    // For each position, where the item that belongs there comes from.
    let mut sources = Vec::from_iter(0..len);
    sources.sort_by(|a, b| compare(*a, *b));
    let mut swaps = Vec::new();
    for start in 0..len {
        // Moves the item at `start` along its cycle. A finished position becomes its own source.
        let mut position = start;
        while sources[position] != start {
            let source = std::mem::replace(&mut sources[position], position);
            swaps.push((position, source));
            position = source;
        }
        sources[position] = position;
    }
    swaps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn random(seed: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes())
    }

    #[test]
    fn sorting_keeps_equal_items_in_order() {
        for len in 0..100 {
            let mut items = Vec::from_iter((0..len).map(|n| (random(n) % 10, n)));
            let mut expected = items.clone();
            expected.sort();
            sort_by_key(&mut items, |item| item.0);
            assert_eq!(items, expected);
        }
    }

    #[test]
    fn a_sorted_map_behaves_like_a_btree_map_while_it_grows_and_empties() {
        let mut map = SortedMap::new();
        let mut tree = BTreeMap::new();
        for step in 0..20_000 {
            let key = random(step) % 500;
            let is_growing = step % 1000 < 600;
            match (is_growing, random(!step) % 100) {
                (true, ..50) => assert_eq!(map.insert(key, step), tree.insert(key, step)),
                (true, _) => assert_eq!(map.entry(key).or_default(), tree.entry(key).or_default()),
                (false, 0) => {
                    let is_near = |other: &u64, _: &mut u64| other.abs_diff(key) < 60;
                    assert!(map.remove_if(is_near).eq(tree.extract_if(.., is_near)));
                }
                (false, 1..60) => assert_eq!(map.pop_first(), tree.pop_first()),
                (false, _) => assert_eq!(map.remove(&key), tree.remove(&key)),
            }
            assert_eq!(map.len(), tree.len());
            assert_eq!(map.get(&key), tree.get(&key));
            assert_eq!(map.last_up_to(&key), tree.range(..=key).next_back());
            assert!(map.iter().eq(&tree));
        }
    }

    #[test]
    fn a_sorted_map_is_encoded_like_a_btree_map() {
        for len in [0, 1, 100] {
            let entries = (0..len).map(|n| (random(n), n));
            let map = SortedMap::from_iter(entries.clone());
            let bytes = rmp_serde::to_vec(&btree_map(entries)).unwrap();
            assert_eq!(rmp_serde::to_vec(&map).unwrap(), bytes);
            assert_eq!(rmp_serde::from_slice::<SortedMap<u64, u64>>(&bytes).unwrap(), map);
        }
    }
}
