//! Maps from nests to values, as sorted lists.
//!
//! A flock has at most a few thousand nests. Maps of nests are read for every frame, and a lookup
//! in a sorted list causes fewer cache misses than one in a tree. Lists also compile faster: each
//! instantiation of `BTreeMap` adds a second to the build, and this crate has dozens of such maps.

use litemap::LiteMap;

use crate::NestId;

/// A map from nests to values, sorted by the nests' ids. It has the interface of `BTreeMap`.
pub(crate) type NestMap<T> = LiteMap<NestId, T>;

/// The elements of `ids` that aren't in `others`. Both must be sorted.
pub(crate) fn without<'a>(
    ids: impl Iterator<Item = NestId> + 'a,
    others: impl Iterator<Item = NestId> + 'a,
) -> impl Iterator<Item = NestId> + 'a {
    let mut others = others.peekable();
    ids.filter(move |id| {
        while others.next_if(|other| other < id).is_some() {}
        others.peek() != Some(id)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::Rng;
    use crate::collections::nest_map::*;

    #[test]
    fn without_returns_the_difference_of_two_sets() {
        let mut rng = Rng::new(8);
        for _ in 0..2_000 {
            let mut some = || {
                let set: BTreeSet<_> = (0..rng.below(12)).map(|_| NestId(rng.below(12))).collect();
                set
            };
            let (all, others) = (some(), some());
            let found = without(all.iter().copied(), others.iter().copied());
            assert!(found.eq(all.difference(&others).copied()), "{all:?} {others:?}");
        }
    }
}
