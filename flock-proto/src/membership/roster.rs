//! The metadata of all known nests, one `Card` each. A small CRDT: only a nest itself changes its
//! card, and the latest version wins.

use std::collections::BTreeSet;

use litemap::LiteMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::wire::Card;
use crate::{NestId, NestName};

/// The latest known metadata of each nest. It doesn't say whether a nest is dead: SWIM detects
/// that.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    cards: NestMap<Card>,
    /// For each nest's name, the incarnation that wrote the latest card.
    ids: LiteMap<NestName, NestId>,
    /// Nests whose cards changed since the last [`Roster::take_news`] and must be sent to other
    /// nests.
    news: BTreeSet<NestId>,
    /// An order-independent digest of `cards`.
    digest: u64,
}

/// Hashes a nest's metadata by name, incarnation and version, which together identify its content.
fn digest(card: &Card) -> u64 {
    let seed = xxh3_64_with_seed(&card.id.0.to_le_bytes(), card.version);
    xxh3_64_with_seed(card.name.as_str().as_bytes(), seed)
}

impl Roster {
    /// Stores a nest's metadata. Returns `false` and stores nothing in two cases:
    ///
    /// - The same or a newer version is already known.
    /// - A nest with a different name already uses this incarnation as its ID. The second nest must
    ///   then choose another ID.
    pub(crate) fn put(&mut self, card: Card) -> bool {
        let age = |card: &Card| {
            let older = planted(Bug::OlderIncarnations);
            (if older { u64::MAX - card.id.0 } else { card.id.0 }, card.version)
        };
        if self.cards.get(&card.id).is_some_and(|known| known.name != card.name)
            || self.named(&card.name).is_some_and(|known| age(known) >= age(&card))
        {
            return false;
        }
        self.forget(&card.name);
        self.digest ^= digest(&card);
        self.ids.insert(card.name.clone(), card.id);
        self.news.insert(card.id);
        self.cards.insert(card.id, card);
        true
    }

    /// The metadata of this incarnation of a nest. `None` if it is unknown, or if a later
    /// incarnation has replaced it.
    pub(crate) fn card(&self, id: NestId) -> Option<&Card> {
        self.cards.get(&id)
    }

    /// The latest metadata of the nest with this name.
    pub(crate) fn named(&self, name: &NestName) -> Option<&Card> {
        self.cards.get(self.ids.get(name)?)
    }

    /// The metadata of all nests, sorted by incarnation.
    pub(crate) fn cards(&self) -> impl Iterator<Item = &Card> {
        self.cards.values()
    }

    /// Returns the metadata that changed since the last call, for gossiping.
    pub(crate) fn take_news(&mut self) -> Vec<Card> {
        let news = self.news().cloned().collect();
        self.news.clear();
        news
    }

    /// The metadata that waits to be gossiped.
    pub(crate) fn news(&self) -> impl Iterator<Item = &Card> {
        self.news.iter().filter_map(|id| self.cards.get(id))
    }

    pub(crate) fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// Removes this incarnation's metadata from the gossip queue and returns it, if it was queued.
    pub(crate) fn take_news_of(&mut self, id: NestId) -> Option<Card> {
        self.news.take(&id)?;
        self.cards.get(&id).cloned()
    }

    /// A digest of all nests' metadata, with which two nests detect that their rosters differ.
    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    /// The digest of each card, in the order of [`Self::cards`].
    pub(crate) fn digests(&self) -> impl Iterator<Item = u64> {
        self.cards().map(digest)
    }

    /// Removes the metadata of the nest with this name, whatever its incarnation.
    pub(crate) fn forget(&mut self, name: &NestName) {
        if let Some(&id) = self.ids.get(name) {
            self.remove(id);
        }
    }

    /// Removes the metadata of the former members that match `is_lost`, with one exception. A
    /// member that disappeared without leaving may still be alive behind a partition. The newest
    /// `keep` such members are retained, so that this nest can still dial them.
    pub(crate) fn forget_lost(&mut self, keep: usize, is_lost: impl Fn(NestId) -> bool) {
        let lost = self.cards.values().filter(|card| is_lost(card.id));
        let (left, lost): (Vec<_>, Vec<_>) = lost.partition(|card| card.left);
        let too_many = lost.len().saturating_sub(keep);
        let over = left.iter().chain(lost.iter().take(too_many)).map(|card| card.id);
        for id in over.collect::<Vec<_>>() {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: NestId) {
        let Some(card) = self.cards.remove(&id) else { return };
        self.digest ^= digest(&card);
        self.ids.remove(&card.name);
        self.news.remove(&id);
    }
}
