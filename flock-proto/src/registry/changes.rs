//! Reports the net effect of registry operations on each name.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use foldhash::fast::RandomState;
use indexmap::IndexMap;

use crate::base::diversion::Diversion;
use crate::registry::codec::{Entry, Item, Op, Removal};
use crate::registry::{Registration, Registry};
use crate::{BirdName, Cause, Dot, Fence, Hlc, Needs};

/// The net change to one name. It results from either one local operation or a whole batch of
/// operations from another nest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<Name = BirdName> {
    /// The name whose records changed.
    pub name: Name,
    /// The hash of `name`.
    pub hash: u64,
    /// The bird that had this name before the change. `None` if there was no bird.
    pub before: Option<Registration>,
    /// The bird that has this name after the change. `None` if there is no bird.
    pub after: Option<Registration>,
    /// Why the bird that had this name was removed. `None` if it wasn't removed, or if another bird
    /// of the same name replaced it. Also `None` if the cause is unknown: when nests compare their
    /// whole registries, they see only that a record is missing.
    pub cause: Option<Cause>,
    /// If the bird ended by itself: its last fencing token. Otherwise 0.
    pub fence: Fence,
    /// The timestamp of the stop, if the bird was stopped and a call could start it again.
    pub stopped_at: Option<Hlc>,
    /// Set if birds of this name were started separately, for example on two sides of a partition.
    /// Contains the start operation that won, and the one that lost.
    pub conflict: Option<(Dot, Dot)>,
    /// Whether the name has kept its bird, but the bird's diversion to another build was added,
    /// replaced or removed. That may give the name another owner.
    pub changes_diversion: bool,
}

impl<Name> Change<Name> {
    pub(super) const fn nothing(name: Name, hash: u64) -> Self {
        Self {
            name,
            hash,
            before: None,
            after: None,
            cause: None,
            fence: Fence(0),
            stopped_at: None,
            conflict: None,
            changes_diversion: false,
        }
    }

    fn set_cause(&mut self, removal: Removal) {
        self.cause = Some(removal.cause());
        (self.fence, self.stopped_at) = (removal.fence, removal.stopped_at);
    }
}

/// An iterator over the changes from a batch of operations. It allocates each name lazily, because
/// allocating thousands of names up front would take longer than applying the operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes<'a>(VecDeque<Change<Cow<'a, str>>>);

impl Changes<'_> {
    /// Fills in the cause for birds that the batch has ended, if the cause is still missing.
    ///
    /// A removal finds no record if an earlier operation of the batch has overwritten or removed
    /// that record. But it also lists the bird's start operation, so it can be matched by that. A
    /// bird may have been restored and removed again, so a stop takes precedence over any other
    /// cause.
    pub(super) fn find_causes<'a>(&mut self, batch: impl Iterator<Item = Item<'a>>) {
        let is_open = |change: &&mut Change<_>| {
            change.after.is_none() && change.cause != Some(Cause::Stopped)
        };
        let unexplained = self.0.iter_mut().filter(is_open);
        let mut by_birth: BTreeMap<Dot, _> =
            unexplained.filter_map(|change| Some((change.before?.birth, change))).collect();
        if by_birth.is_empty() {
            return;
        }
        for item in batch {
            let Item::Op { covers, op: Op::Remove(removal), .. } = item else { continue };
            let is_stop = removal.cause() == Cause::Stopped;
            for birth in &covers {
                let change =
                    by_birth.get_mut(birth).filter(|change| is_stop || change.cause.is_none());
                change.into_iter().for_each(|change| change.set_cause(removal));
            }
        }
    }
}

impl Iterator for Changes<'_> {
    type Item = Change;

    fn next(&mut self) -> Option<Change> {
        let change = self.0.pop_front()?;
        Some(Change {
            name: BirdName::trusted(&change.name),
            hash: change.hash,
            before: change.before,
            after: change.after,
            cause: change.cause,
            fence: change.fence,
            stopped_at: change.stopped_at,
            conflict: change.conflict,
            changes_diversion: change.changes_diversion,
        })
    }
}

/// The names that a batch of operations affected, in the order in which they were first affected.
///
/// The names of new records are borrowed from the received message.
pub(super) type Touched<'a> = IndexMap<Cow<'a, str>, Touch, RandomState>;

/// What a batch of operations did to the records of one name.
#[derive(Debug)]
pub(super) struct Touch {
    hash: u64,
    /// The new bird. Set only if the name had no record before the batch added one.
    only: Option<Registration>,
    /// Set if the name had a record before, or if several operations of the batch affected it.
    /// Boxed to save memory, because it is `None` for most names in a large batch.
    past: Option<Box<NameHistory>>,
}

impl Touch {
    /// Whether the name had a record before the batch.
    pub(super) fn had_bird(&self) -> bool {
        self.past.as_ref().is_some_and(|past| !past.before.is_empty())
    }
}

/// A name's state before a batch of operations, and how the batch changed it.
#[derive(Debug, Default)]
struct NameHistory {
    /// The result of [`Registry::registrations`] for this name before the batch.
    before: Vec<Registration>,
    /// The diversion of the name's previous bird.
    diversion: Option<Diversion>,
    /// What the batch did to the record of the name's previous bird.
    end: RecordEvent,
    /// `(winner, loser)` of two concurrent starts. Set if the batch resolved their conflict, but
    /// this nest never received the loser's record.
    won: Option<(Dot, Dot)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RecordEvent {
    Added,
    Removed(Removal),
    /// Another record replaced this one.
    Overwritten,
    /// The record was removed for an unknown reason. A comparison with a peer's registry shows only
    /// that the peer had the record once, and doesn't have it any more.
    #[default]
    Missing,
    /// This record won against a concurrent start that this nest never received. Contains the ID of
    /// the losing start.
    Won(Dot),
}

impl Registry {
    /// Notes in `touched` what is about to happen to a record.
    pub(super) fn touch<'a>(
        &self,
        hash: u64,
        name: Cow<'a, str>,
        bird: Registration,
        what: RecordEvent,
        touched: &mut Touched<'a>,
    ) {
        let touch = match touched.entry(name) {
            indexmap::map::Entry::Occupied(touch) => touch.into_mut(),
            indexmap::map::Entry::Vacant(name) => {
                let before = self.registrations(hash, name.key());
                if before.is_empty() && what == RecordEvent::Added {
                    name.insert(Touch { hash, only: Some(bird), past: None });
                    return;
                }
                let diversion = self.needs(hash, name.key()).and_then(Needs::diversion);
                let past =
                    Some(Box::new(NameHistory { before, diversion, ..NameHistory::default() }));
                name.insert(Touch { hash, only: None, past })
            }
        };
        let past = touch.past.get_or_insert_default();
        let was_winner = past.before.first().is_some_and(|winner| winner.birth == bird.birth);
        match what {
            RecordEvent::Won(loser) => past.won = Some((bird.birth, loser)),
            RecordEvent::Added => {}
            // If the record was both removed and overwritten, the removal is reported.
            _ if was_winner && !matches!(past.end, RecordEvent::Removed(_)) => past.end = what,
            _ => {}
        }
    }

    /// Returns one change for each name that a batch of operations affected, in the order in which
    /// the names were first affected.
    pub(super) fn finish<'a>(&self, touched: Touched<'a>) -> Changes<'a> {
        Changes(touched.into_iter().map(|(name, touch)| self.explain(name, &touch)).collect())
    }

    /// Describes the effect of a batch on one name.
    fn explain<'a>(&self, name: Cow<'a, str>, touch: &Touch) -> Change<Cow<'a, str>> {
        let mut change = Change::nothing(name, touch.hash);
        let Some(past) = &touch.past else {
            // The batch only added a new bird. That is the most frequent case, and needs no lookup.
            return Change { after: touch.only, ..change };
        };
        let &NameHistory { ref before, ref diversion, end, won } = &**past;
        let after = self.registrations(touch.hash, &change.name);
        (change.before, change.after) = (before.first().copied(), after.first().copied());
        change.conflict = won;
        change.changes_diversion = change.before.zip(change.after).is_some_and(|(old, new)| {
            old.birth == new.birth
                && *diversion != self.needs(touch.hash, &change.name).and_then(Needs::diversion)
        });
        let is_in =
            |birds: &[Registration], birth: Dot| birds.iter().any(|bird| bird.birth == birth);
        if let Some(old) = change.before
            && !is_in(&after, old.birth)
        {
            match (end, change.after) {
                (RecordEvent::Removed(removal), _) => change.set_cause(removal),
                // Another bird of the same name overwrote the record. So the name was started twice
                // concurrently, and another nest has already chosen the winner.
                (RecordEvent::Overwritten, Some(new)) => {
                    change.conflict = Some((new.birth, old.birth))
                }
                _ => {}
            }
        }
        if let [winner, loser, ..] = after[..]
            && after.iter().any(|bird| !is_in(before, bird.birth))
        {
            change.conflict = Some((winner.birth, loser.birth));
        }
        change
    }

    /// Returns each bird with a record of this name, greatest timestamp first. There can be several
    /// birds after concurrent starts. A bird is halted if its newest record is, or if any of its
    /// records is marked as stopping.
    fn registrations(&self, hash: u64, name: &str) -> Vec<Registration> {
        let mut siblings: Vec<_> = self.live.siblings(hash, name).collect();
        siblings.sort_by_key(|entry| std::cmp::Reverse((entry.hlc, entry.dot)));
        let mut birds: Vec<Registration> = Vec::new();
        for Registration { birth, is_halted } in siblings.iter().map(Entry::registration) {
            if !birds.iter().any(|bird| bird.birth == birth) {
                let is_stopping =
                    siblings.iter().any(|sibling| sibling.birth == birth && sibling.is_stopping());
                birds.push(Registration { birth, is_halted: is_halted || is_stopping });
            }
        }
        birds
    }
}
