//! The birds whose names this nest owns, but which other nests still run. Peers list them in their
//! seals, and report their ends.

use std::collections::BTreeSet;

use crate::bugs::{Bug, planted};
use crate::collections::name_map::NameMap;
use crate::collections::nest_map::NestMap;
use crate::nest::owners::owner_of;
use crate::registry::Registry;
use crate::wire::{Ended, Listed};
use crate::{BirdName, Dot, NestId, View};

#[derive(Debug, Default)]
pub(crate) struct Elsewhere {
    /// Birds that other nests still run although this nest owns the names, grouped by name.
    listed: NameMap<NestMap<Listed>>,
    early_ends: Vec<EarlyEnd>,
}

/// A report that an instance on a peer has ended. It is buffered until this nest has the registry
/// operations that precede it.
#[derive(Debug)]
struct EarlyEnd {
    from: NestId,
    ended: Ended,
    /// True if the sender didn't report the end, but left the bird out of its list.
    is_implied: bool,
}

impl Elsewhere {
    /// The instances of this bird that peers have reported as running, each with the peer's ID.
    pub(crate) fn listed(&self, name: &BirdName) -> impl Iterator<Item = (NestId, &Listed)> {
        self.listed.get(name).into_iter().flatten().map(|(id, listed)| (*id, listed))
    }

    /// The names of this nest's birds that may still be running on other nests.
    pub(crate) fn listed_names(&self) -> impl Iterator<Item = &BirdName> {
        self.listed.keys()
    }

    /// The birds that belong to this nest but are still running on nest `from`.
    pub(crate) fn listed_by(&self, from: NestId) -> Vec<Listed> {
        self.listed.values().filter_map(|by| by.get(&from)).cloned().collect()
    }

    pub(crate) fn buffer_end(&mut self, from: NestId, ended: Ended) {
        self.early_ends.push(EarlyEnd { from, ended, is_implied: false });
    }

    /// Removes and returns the buffered reports whose registry operations have arrived. A report
    /// that was only inferred from a peer's list also waits until `is_list_clear` is true for that
    /// peer.
    pub(crate) fn take_ready_ends(
        &mut self,
        registry: &Registry,
        is_list_clear: impl Fn(NestId) -> bool,
    ) -> Vec<(NestId, Ended)> {
        let is_ready = |early: &mut EarlyEnd| {
            let is_known = registry.covers(Dot { origin: early.from, seq: early.ended.after });
            (is_known && (!early.is_implied || is_list_clear(early.from)))
                || planted(Bug::EarlyEnds)
        };
        self.early_ends.extract_if(.., is_ready).map(|early| (early.from, early.ended)).collect()
    }

    pub(crate) fn drop_ends_from(&mut self, id: NestId) {
        self.early_ends.retain(|early| early.from != id);
    }

    /// Records that nest `from` no longer runs this bird. Returns the instance that it ran.
    pub(crate) fn remove_listed(&mut self, name: &BirdName, from: NestId) -> Option<Listed> {
        let by = self.listed.get_mut(name)?;
        let listed = by.remove(&from);
        if by.is_empty() {
            self.listed.remove(name);
        }
        listed
    }

    /// Keeps only the names that this nest owns in the current view. The new owners of the others
    /// keep track of those birds themselves.
    pub(crate) fn retain_owned(&mut self, view: &View, registry: &Registry) {
        self.listed.retain(|name, _| owner_of(view, registry, name) == Some(view.me()));
    }

    pub(crate) fn clear(&mut self) {
        self.listed.clear();
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(crate) fn sizes(&self) -> [(&'static str, usize); 2] {
        [("listed", self.listed.len()), ("early ends", self.early_ends.len())]
    }

    /// Replaces the list of birds that nest `from` runs.
    ///
    /// A bird that is missing from the new list has ended, and the sender's registry operations say
    /// why. So this nest handles the ended bird only once it has those operations, up to sequence
    /// number `after`.
    pub(crate) fn replace_listing(&mut self, from: NestId, listing: Vec<Listed>, after: u64) {
        // The new list replaces earlier reports of ended birds from the same nest. Reports that
        // contain a bird's state are kept, because each state is sent only once.
        self.early_ends.retain(|early| early.from != from || early.ended.left.is_some());
        let mut over = self.listed_by(from);
        if !over.is_empty() {
            let still: BTreeSet<&BirdName> = listing.iter().map(|entry| &entry.name).collect();
            over.retain(|entry| !still.contains(&entry.name));
        }
        for entry in listing {
            let listed = self.listed.get_or_insert_with(&entry.name, NestMap::new);
            listed.insert(from, entry);
        }
        let ended = |Listed { name, birth, fence }| Ended {
            name,
            birth,
            fence,
            after,
            left: None,
            hatched: false,
        };
        let implied = |entry| EarlyEnd { from, ended: ended(entry), is_implied: true };
        self.early_ends.extend(over.into_iter().map(implied));
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::agreement::elsewhere::*;
    use crate::nest::io::Io;
    use crate::nest::io::testing::bird;
    use crate::{Config, Fence};

    #[test]
    fn a_bird_that_a_new_listing_lacks_has_ended_once_the_senders_operations_are_here() {
        let io = Io::with_peers(0, Config::default());
        let (mut elsewhere, mut registry, from) = (Elsewhere::default(), io.registry(), io.id());
        let listed =
            Listed { name: bird("a"), birth: Dot { origin: from, seq: 1 }, fence: Fence(1) };
        elsewhere.replace_listing(from, vec![listed], 0);
        elsewhere.replace_listing(from, Vec::new(), 1);
        assert!(elsewhere.take_ready_ends(&registry, |_| true).is_empty());
        registry.add_self_to_vector();
        assert!(elsewhere.take_ready_ends(&registry, |_| false).is_empty());
        assert_eq!(elsewhere.take_ready_ends(&registry, |_| true).len(), 1);
    }
}
