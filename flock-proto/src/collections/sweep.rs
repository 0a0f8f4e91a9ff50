//! A pass over a [`NameMap`] in several steps, between which the map may change.

use crate::BirdName;
use crate::collections::name_map::NameMap;
use crate::collections::walks::note_entry;

/// A cursor that runs from the end of a map to its start.
///
/// A removal only moves other entries towards the start. So the pass visits each entry that is in
/// the map from the pass's beginning to its end. It may visit one twice, and may miss a new one.
#[derive(Debug)]
pub(crate) struct Sweep {
    /// How many entries at the start of the map are still to be visited.
    left: usize,
    /// Whether another pass begins when this one has ended.
    repeats: bool,
}

impl Sweep {
    pub(crate) const fn new() -> Self {
        Self { left: usize::MAX, repeats: false }
    }

    /// Makes sure that each entry is visited once more. A pass that has begun is finished first, so
    /// that frequent calls can't keep the cursor from the start of the map.
    pub(crate) const fn repeat(&mut self) {
        self.repeats = self.left != usize::MAX;
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Returns the next names, at most `budget` of them, and subtracts their number from `budget`.
    pub(crate) fn next<T>(&mut self, map: &NameMap<T>, budget: &mut usize) -> Vec<BirdName> {
        let end = self.left.min(map.len());
        let start = end.saturating_sub(*budget);
        *budget -= end - start;
        self.left = start;
        if start == 0 && self.repeats {
            *self = Self::new();
        }
        map[start..end].keys().inspect(|_| note_entry()).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::collections::sweep::*;

    fn name(number: usize) -> BirdName {
        BirdName::trusted(&format!("bird-{number}"))
    }

    fn map_of(count: usize) -> NameMap<()> {
        let mut map = NameMap::default();
        map.extend((0..count).map(|number| (name(number), ())));
        map
    }

    #[test]
    fn every_entry_that_stays_is_visited_while_others_come_and_go() {
        let mut map = map_of(100);
        let mut sweep = Sweep::new();
        let mut visited = BTreeSet::new();
        for step in 0.. {
            visited.extend(sweep.next(&map, &mut 3));
            if sweep.is_done() {
                break;
            }
            map.remove(&name(step * 7 % 100));
            map.remove(&name(step * 13 % 100));
            map.insert(name(100 + step), ());
        }
        let mut stayed = (0..100).map(name).filter(|name| map.contains_key(name));
        assert!(stayed.clone().count() > 30 && stayed.all(|name| visited.contains(&name)));
    }

    #[test]
    fn a_repeat_follows_the_pass_that_has_begun() {
        let map = map_of(4);
        let mut sweep = Sweep::new();
        sweep.repeat();
        let mut visited = sweep.next(&map, &mut 2);
        sweep.repeat();
        while !sweep.is_done() {
            visited.extend(sweep.next(&map, &mut 2));
        }
        assert_eq!(visited, [2, 3, 0, 1, 2, 3, 0, 1].map(name));
    }
}
