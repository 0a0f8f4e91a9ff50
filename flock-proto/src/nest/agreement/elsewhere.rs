//! The birds whose names this nest owns, but which other nests still run. Peers list them in their
//! seals, and report their ends.

use std::collections::{BTreeMap, BTreeSet};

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
    listed: NameMap<NestMap<Entry>>,
    counts: Counts,
    early_ends: Vec<EarlyEnd>,
}

#[derive(Debug)]
pub(crate) struct Entry {
    instance: Listed,
    /// The number of the last seal that has listed the instance.
    seal: u64,
}

/// How many entries there are for each peer and seal. Usually that spares a search of all entries.
#[derive(Debug, Default)]
struct Counts(BTreeMap<(NestId, u64), usize>);

impl Counts {
    fn add(&mut self, from: NestId, entry: &Entry) {
        *self.0.entry((from, entry.seal)).or_default() += 1;
    }

    fn remove(&mut self, from: NestId, entry: &Entry) {
        let key = (from, entry.seal);
        match self.0.get_mut(&key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.0.remove(&key),
        }
    }

    fn has_any_before(&self, from: NestId, seal: u64) -> bool {
        self.0.range((from, 0)..(from, seal)).next().is_some()
    }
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

impl EarlyEnd {
    /// Whether a later list of nest `from` can replace this report. One that contains a bird's state
    /// must be kept, because each state is sent only once.
    fn yields_to_list_of(&self, from: NestId) -> bool {
        self.from == from && self.ended.left.is_none()
    }
}

impl Elsewhere {
    /// The instances of this bird that peers have reported as running, each with the peer's ID.
    pub(crate) fn listed(&self, name: &BirdName) -> impl Iterator<Item = (NestId, &Listed)> {
        self.listed.get(name).into_iter().flatten().map(|(id, entry)| (*id, &entry.instance))
    }

    /// This nest's birds that may still be running on other nests.
    pub(crate) const fn all(&self) -> &NameMap<NestMap<Entry>> {
        &self.listed
    }

    /// Whether nest `from` still runs a bird that belongs to this nest.
    pub(crate) fn has_birds_on(&self, from: NestId) -> bool {
        self.counts.has_any_before(from, u64::MAX)
    }

    /// The birds that nest `from` has last listed before its seal with this number.
    pub(crate) fn listed_before(&self, from: NestId, seal: u64) -> Vec<Listed> {
        if !self.counts.has_any_before(from, seal) {
            return Vec::new();
        }
        let entries = self.listed.values().filter_map(|by| by.get(&from));
        entries.filter(|entry| entry.seal < seal).map(|entry| entry.instance.clone()).collect()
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
        let entry = by.remove(&from)?;
        if by.is_empty() {
            self.listed.remove(name);
        }
        self.counts.remove(from, &entry);
        Some(entry.instance)
    }

    /// Keeps only the names that this nest owns in the current view. The new owners of the others
    /// keep track of those birds themselves.
    pub(crate) fn retain_owned(&mut self, view: &View, registry: &Registry) {
        self.listed.retain(|name, by| {
            let is_owned = owner_of(view, registry, name) == Some(view.me());
            if !is_owned {
                by.iter().for_each(|(from, entry)| self.counts.remove(*from, entry));
            }
            is_owned
        });
    }

    pub(crate) fn clear(&mut self) {
        self.listed.clear();
        self.counts = Counts::default();
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(crate) fn sizes(&self) -> [(&'static str, usize); 2] {
        [("listed", self.listed.len()), ("early ends", self.early_ends.len())]
    }

    /// Adds birds that nest `from` lists in a part of its seal, or in the seal itself.
    pub(crate) fn add_listed(&mut self, from: NestId, seal: u64, listing: Vec<Listed>) {
        if !self.early_ends.is_empty() {
            let names: BTreeSet<&BirdName> = listing.iter().map(|entry| &entry.name).collect();
            self.early_ends.retain(|early| {
                !(early.yields_to_list_of(from) && names.contains(&early.ended.name))
            });
        }
        for instance in listing {
            let by = self.listed.get_or_insert_with(&instance.name, NestMap::new);
            // Relays can mix the frames of two seals.
            if by.get(&from).is_some_and(|entry| entry.seal > seal) {
                continue;
            }
            let entry = Entry { instance, seal };
            self.counts.add(from, &entry);
            if let Some(earlier) = by.insert(from, entry) {
                self.counts.remove(from, &earlier);
            }
        }
    }

    /// Notes that the list in a seal of nest `from` is complete.
    ///
    /// A bird that is missing from the list has ended, and the sender's registry operations say
    /// why. So this nest handles the ended bird only once it has those operations, up to sequence
    /// number `after`.
    pub(crate) fn end_listing(&mut self, from: NestId, seal: u64, after: u64) {
        // A bird that this seal lists may have ended after its part was sent. The seal replaces the
        // reports about all others.
        self.early_ends.retain(|early| {
            let entry = self.listed.get(&early.ended.name).and_then(|by| by.get(&from));
            !early.yields_to_list_of(from) || entry.is_some_and(|entry| entry.seal >= seal)
        });
        let over = self.listed_before(from, seal);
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
        elsewhere.add_listed(from, 1, vec![listed]);
        elsewhere.end_listing(from, 1, 0);
        elsewhere.end_listing(from, 2, 1);
        assert!(elsewhere.take_ready_ends(&registry, |_| true).is_empty());
        registry.add_self_to_vector();
        assert!(elsewhere.take_ready_ends(&registry, |_| false).is_empty());
        assert_eq!(elsewhere.take_ready_ends(&registry, |_| true).len(), 1);
    }

    #[test]
    fn an_end_between_two_frames_of_a_seal_is_kept() {
        let io = Io::with_peers(0, Config::default());
        let mut elsewhere = Elsewhere::default();
        let mut registry = io.registry();
        let from = io.id();
        let birth = Dot { origin: from, seq: 1 };
        let fence = Fence(1);
        elsewhere.add_listed(from, 1, vec![Listed { name: bird("a"), birth, fence }]);
        let ended = Ended { name: bird("a"), birth, fence, after: 1, left: None, hatched: true };
        elsewhere.buffer_end(from, ended);
        elsewhere.add_listed(from, 1, vec![Listed { name: bird("b"), birth, fence }]);
        elsewhere.end_listing(from, 1, 1);
        registry.add_self_to_vector();
        assert_eq!(elsewhere.take_ready_ends(&registry, |_| true).len(), 1);
    }
}
