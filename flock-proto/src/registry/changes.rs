//! Reports the net effect of registry operations on each name.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use foldhash::fast::RandomState;
use indexmap::IndexMap;

use crate::base::diversion::Diversion;
use crate::registry::Registry;
use crate::registry::codec::{Entry, Item, Op, Removal};
use crate::{BirdName, Cause, Dot, Fence, Hlc, Needs};

/// The net change to one name. It results from either one local operation or a whole batch of
/// operations from another nest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<Name = BirdName> {
    /// The name whose records changed.
    pub name: Name,
    /// The hash of `name`.
    pub hash: u64,
    /// The bird that had this name before the change: the operation that started it, and whether it
    /// was grounded. `None` if there was no bird.
    pub before: Option<(Dot, bool)>,
    /// The bird that has this name after the change: the operation that started it, and whether it
    /// is grounded. `None` if there is no bird.
    pub after: Option<(Dot, bool)>,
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
        (self.fence, self.stopped_at) = (removal.fence(), removal.stopped_at());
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
            unexplained.filter_map(|change| Some((change.before?.0, change))).collect();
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
    /// The new bird's start operation and grounded flag. Set only if the name had no record before
    /// the batch added one.
    only: Option<(Dot, bool)>,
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
    /// The result of [`Registry::births`] for this name before the batch.
    before: Vec<(Dot, bool)>,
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
        birth_and_halt: (Dot, bool),
        what: RecordEvent,
        touched: &mut Touched<'a>,
    ) {
        let touch = match touched.entry(name) {
            indexmap::map::Entry::Occupied(touch) => touch.into_mut(),
            indexmap::map::Entry::Vacant(name) => {
                let before = self.births(hash, name.key());
                if before.is_empty() && what == RecordEvent::Added {
                    name.insert(Touch { hash, only: Some(birth_and_halt), past: None });
                    return;
                }
                let diversion = self.diversion(hash, name.key());
                let past =
                    Some(Box::new(NameHistory { before, diversion, ..NameHistory::default() }));
                name.insert(Touch { hash, only: None, past })
            }
        };
        let past = touch.past.get_or_insert_default();
        let was_winner = past.before.first().is_some_and(|(birth, _)| *birth == birth_and_halt.0);
        match what {
            RecordEvent::Won(loser) => past.won = Some((birth_and_halt.0, loser)),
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
        let after = self.births(touch.hash, &change.name);
        (change.before, change.after) = (before.first().copied(), after.first().copied());
        change.conflict = won;
        change.changes_diversion = change.before.zip(change.after).is_some_and(|(old, new)| {
            old.0 == new.0 && *diversion != self.diversion(touch.hash, &change.name)
        });
        let is_in =
            |births: &[(Dot, bool)], wanted: Dot| births.iter().any(|(birth, _)| *birth == wanted);
        if let Some((old, _)) = change.before
            && !is_in(&after, old)
        {
            match (end, change.after) {
                (RecordEvent::Removed(removal), _) => change.set_cause(removal),
                // Another bird of the same name overwrote the record. So the name was started twice
                // concurrently, and another nest has already chosen the winner.
                (RecordEvent::Overwritten, Some((new, _))) => change.conflict = Some((new, old)),
                _ => {}
            }
        }
        if let [(winner, _), (loser, _), ..] = after[..]
            && after.iter().any(|(birth, _)| !is_in(before, *birth))
        {
            change.conflict = Some((winner, loser));
        }
        change
    }

    fn diversion(&self, hash: u64, name: &str) -> Option<Diversion> {
        let winner = self.winning(hash, name)?;
        Needs::new(winner.species, winner.args).diversion()
    }

    /// Returns the start operation and grounded flag of each bird with a record of this name,
    /// greatest timestamp first. There can be several birds after concurrent starts.
    fn births(&self, hash: u64, name: &str) -> Vec<(Dot, bool)> {
        let mut siblings: Vec<_> = self.live.siblings(hash, name).collect();
        siblings.sort_by_key(|entry| std::cmp::Reverse((entry.hlc, entry.dot)));
        let mut births = Vec::new();
        for (birth, grounded) in siblings.iter().map(Entry::birth_and_halt) {
            if !births.iter().any(|(other, _)| *other == birth) {
                let is_stopping =
                    siblings.iter().any(|sibling| sibling.birth == birth && sibling.is_stopping());
                births.push((birth, grounded || is_stopping));
            }
        }
        births
    }
}
