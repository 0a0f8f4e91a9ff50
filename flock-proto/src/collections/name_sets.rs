//! Sets and lists of birds' names.

use crate::BirdName;
use crate::collections::name_map::NameMap;

/// Collects names in any order, with duplicates, and returns them sorted and without duplicates.
/// Sorting all names once is much faster than inserting each of them into a tree.
#[derive(Debug, Default)]
pub(crate) struct NameList(Vec<(u64, BirdName)>);

impl NameList {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, name: BirdName) {
        self.insert_at(name.hash64(), name);
    }

    pub(crate) fn insert_at(&mut self, hash: u64, name: BirdName) {
        self.0.push((hash, name));
    }

    /// The number of names, counting duplicates.
    pub(crate) const fn len(&self) -> usize {
        self.0.len()
    }

    /// Removes the entries from index `others` on, provided that all of them equal `name`. Returns
    /// whether any entry was removed.
    pub(crate) fn take_after(&mut self, others: usize, hash: u64, name: &BirdName) -> bool {
        let came = self.0.get(others..).unwrap_or_default();
        let alone = !came.is_empty() && came.iter().all(|(at, came)| *at == hash && came == name);
        if alone {
            self.0.truncate(others);
        }
        alone
    }

    pub(crate) fn append(&mut self, names: &mut NameSet) {
        self.extend(std::mem::take(names).into_names());
    }

    pub(crate) fn extend(&mut self, names: impl IntoIterator<Item = BirdName>) {
        names.into_iter().for_each(|name| self.insert(name));
    }

    /// Recycles a vector returned by [`take`](Self::take) as this list's buffer. Does nothing
    /// unless this list is empty.
    pub(crate) fn reuse(&mut self, mut taken: Vec<(u64, BirdName)>) {
        if self.0.is_empty() && taken.capacity() <= Self::REUSED {
            taken.clear();
            self.0 = taken;
        }
    }

    /// `reuse` frees a vector instead of recycling it if its capacity is greater than this.
    const REUSED: usize = 1 << 12;

    /// Removes and returns all names with their hashes, sorted and without duplicates.
    pub(crate) fn take(&mut self) -> Vec<(u64, BirdName)> {
        let mut names = std::mem::take(&mut self.0);
        names.sort_unstable();
        names.dedup();
        names
    }
}

/// A set of names. Loops visit them in the same order in every run, as in a [`NameMap`].
#[derive(Clone, Debug, Default)]
pub(crate) struct NameSet(NameMap<()>);

impl NameSet {
    pub(crate) const fn as_map(&self) -> &NameMap<()> {
        &self.0
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, name: &BirdName) -> bool {
        self.0.contains_key(name)
    }

    pub(crate) fn insert(&mut self, name: BirdName) -> bool {
        self.0.insert(name, ()).is_none()
    }

    pub(crate) fn remove(&mut self, name: &BirdName) -> bool {
        self.0.remove(name).is_some()
    }

    pub(crate) fn first(&self) -> Option<&BirdName> {
        self.0.keys().next()
    }

    pub(crate) fn pop_first(&mut self) -> Option<BirdName> {
        self.0.pop_first().map(|(name, ())| name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &BirdName> + Clone {
        self.0.keys()
    }

    pub(crate) fn into_names(self) -> impl Iterator<Item = BirdName> {
        self.0.into_entries().map(|(name, ())| name)
    }

    pub(crate) fn extend(&mut self, names: impl IntoIterator<Item = BirdName>) {
        for name in names {
            self.insert(name);
        }
    }
}

impl FromIterator<BirdName> for NameSet {
    fn from_iter<I: IntoIterator<Item = BirdName>>(names: I) -> Self {
        let mut set = Self::default();
        set.extend(names);
        set
    }
}

#[cfg(test)]
mod tests {
    use crate::Rng;
    use crate::collections::name_sets::*;

    fn name(number: u64) -> BirdName {
        BirdName::new(&format!("bird-{number}")).expect("a valid name")
    }

    #[test]
    fn a_name_is_removed_again_if_nothing_else_was_added() {
        let mut list = NameList::default();
        let insert = |list: &mut NameList, number| list.insert(name(number));
        [1, 2].into_iter().for_each(|number| insert(&mut list, number));
        assert!(!list.take_after(2, name(2).hash64(), &name(2)), "nothing was added");
        [3, 3].into_iter().for_each(|number| insert(&mut list, number));
        assert!(list.take_after(2, name(3).hash64(), &name(3)) && list.len() == 2);
        [3, 4].into_iter().for_each(|number| insert(&mut list, number));
        assert!(!list.take_after(2, name(3).hash64(), &name(3)) && list.len() == 4);
    }

    #[test]
    fn a_list_returns_the_same_names_as_a_set() {
        let mut rng = Rng::new(8);
        for _ in 0..200 {
            let (mut list, mut set) = (NameList::default(), NameSet::default());
            for _ in 0..rng.below(40) {
                let name = name(rng.below(20));
                list.insert(name.clone());
                set.insert(name);
            }
            assert_eq!(list.is_empty(), set.is_empty());
            let mut names: Vec<_> = set.into_names().map(|name| (name.hash64(), name)).collect();
            names.sort_unstable();
            assert_eq!(list.take(), names);
            assert!(list.is_empty());
        }
    }
}
