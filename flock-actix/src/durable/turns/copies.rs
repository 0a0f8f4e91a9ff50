//! The participant of turns that keeps copies of old values, so that an operator can restore them. A copy is written
//! in the same commit as the turn that overwrites the value. That happens in these cases:
//!
//! - `hatch` has found that this build can't write the stored value back as it was, and the turn overwrites it.
//! - The turn strands the value: it can no longer be downgraded to its previous version.
//! - The turn makes the value lose a field that this build doesn't know.
//! - The turn applies an operator's patch.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::base::collections::btree_map;
use crate::durable::format::copies::{Content, CopyId, Head, Part, Patched, Reason};
use crate::durable::format::effects::Effects;
use crate::durable::format::receipts::is_from_bird;
use crate::durable::format::record::Record;
use crate::durable::turns::participant::{Committed, Participant, Turn};
use crate::engine::versions::state::State;
use crate::store::{Capabilities, Changes};

/// Later turns add to a copy for this long, so that a map whose entries change one by one makes few copies.
/// The copy lives longer by as much.
const GROWS_FOR: Duration = Duration::from_secs(3600);

pub(crate) struct Copies {
    /// See [`Record::effects`].
    mark: Option<u64>,
    /// See [`Record::transaction`].
    transaction: Option<u64>,
    /// Whether a transaction has changed the bird in the open turn.
    is_in_transaction: bool,
    /// `None` once nothing is left to keep.
    watched: Option<Box<Watched>>,
    /// Set if the open turn is that of a patch.
    patch: Option<Box<BeforePatch>>,
}

struct BeforePatch {
    id: CopyId,
    old: Part,
    reason: String,
}

struct Watched {
    /// The bird's effects on others at the time when it was loaded.
    effects: Effects,
    /// All that was loaded. Empty after the turn of `hatch`.
    loaded: Content,
    is_upgrading: bool,
    /// The values that lose a field, or are upgraded, when they are written.
    lossy: Content,
    /// The copy that may still grow, and until when.
    growing: Option<(CopyId, Time)>,
}

impl Copies {
    /// Keeps the state, and all entries that the turn of `hatch` changes along with it.
    pub(crate) fn before_upgrade(&mut self) {
        self.watch(|watched| watched.is_upgrading = true);
    }

    /// Keeps the stored state when a turn first writes it.
    pub(crate) fn watch_state(&mut self) {
        self.watch(|watched| watched.lossy.state.clone_from(&watched.loaded.state));
    }

    /// Keeps the entry with this key of the store when a turn first changes or removes it.
    pub(crate) fn watch_entry(&mut self, key: Bytes) {
        self.watch(|watched| {
            watched.lossy.set_entry(key.clone(), watched.loaded.entries.get(&key).cloned())
        });
    }

    /// Keeps the value that a patch replaces in the open turn.
    pub(crate) fn before_patch(&mut self, id: CopyId, old: Part, reason: String) {
        self.patch = Some(Box::new(BeforePatch { id, old, reason }));
    }

    pub(super) const fn has_patch(&self) -> bool {
        self.patch.is_some()
    }

    /// Writes the copy of a patch, after all participants have sealed `state` and `changes`.
    #[cold]
    pub(super) fn keep_patched(
        &mut self,
        turn: Turn<'_>,
        state: Option<&State>,
        mut effects: Effects,
        changes: &mut Changes,
    ) {
        let Some(patch) = self.patch.take() else { return };
        let BeforePatch { id, old, reason } = *patch;
        let storage = turn.gate.storage();
        effects.nonce = Some(*self.mark.get_or_insert(turn.gate.id().cast_unsigned()));
        let left = old.digest_of_successor(state, |key| changes.entries.get(key)?.as_ref());
        let head = Head {
            made_at: storage.clocks.system_time(),
            reason: Reason::Restore,
            effects: Some(effects),
            patch: Some(Patched { reason, left }),
        };
        id.write_head(&head, storage.keep_copies_for, changes);
        id.write_part(old, storage.keep_copies_for, changes);
    }

    /// Notes that the open turn's changes are one bird's part of a transaction.
    pub(crate) const fn note_transaction(&mut self) {
        self.is_in_transaction = true;
    }

    fn watch(&mut self, note: impl FnOnce(&mut Watched)) {
        self.watched.as_deref_mut().map(note);
    }

    /// Whether the open turn keeps all that it overwrites anyway.
    pub(super) fn is_upgrading(&self) -> bool {
        self.watched.as_ref().is_some_and(|watched| watched.is_upgrading)
    }

    /// Keeps the old values that this turn strands, which are the last that could be downgraded. `effects` are those
    /// of the bird before this turn.
    #[cold]
    pub(super) fn keep_before_stranding(
        &mut self,
        turn: Turn<'_>,
        parts: Vec<Part>,
        effects: Effects,
        changes: &mut Changes,
    ) {
        let upgrade = parts.iter().find_map(|part| match part {
            // `left` is the digest by which a restore sees that a bird is unchanged since its copy. This turn is
            // already a change, so `left` gets a value that the bird won't have.
            Part::State(Some(old)) => {
                Some(Reason::Upgrade { from: old.version, to: old.version + 1, left: 0 })
            }
            _ => None,
        });
        let mut copy = Watched::new(effects, Content::default());
        copy.keep(turn, &mut self.mark, (upgrade.unwrap_or(Reason::ChangedType), parts), changes);
    }

    /// Keeps the old values that lose unknown fields in this turn. `effects` are as for
    /// [`Self::keep_before_stranding`].
    #[cold]
    pub(super) fn keep_before_loss(
        &mut self,
        turn: Turn<'_>,
        parts: Vec<Part>,
        effects: Effects,
        changes: &mut Changes,
    ) {
        let mut copy = Watched::new(effects, Content::default());
        copy.keep(turn, &mut self.mark, (Reason::ChangedType, parts), changes);
    }

    pub(super) fn on_hatched(&mut self) {
        if let Some(watched) = self.watched.as_mut().filter(|watched| !watched.is_upgrading) {
            watched.loaded = Content::default();
        }
        self.watched.take_if(|watched| watched.is_done());
    }

    /// Takes the place of [`Participant::seal`], after all others have sealed `state` and `changes`.
    #[inline]
    pub(super) fn seal_last(
        &mut self,
        turn: Turn<'_>,
        state: Option<&State>,
        changes_jobs: bool,
        changes: &mut Changes,
    ) {
        if changes_jobs
            || self.is_in_transaction
            || changes.receipts.keys().any(|key| is_from_bird(key))
        {
            self.mark = Some(turn.gate.id().cast_unsigned().wrapping_add(turn.version));
            if std::mem::take(&mut self.is_in_transaction) {
                self.transaction = self.mark;
            }
        }
        if self.watched.is_some() && turn.has_changes && !turn.deletes {
            self.keep_overwritten(turn, state, changes);
        }
    }

    #[cold]
    fn keep_overwritten(&mut self, turn: Turn<'_>, state: Option<&State>, changes: &mut Changes) {
        let Some(watched) = &mut self.watched else { return };
        let overwritten = watched.overwritten(state, changes);
        watched.keep(turn, &mut self.mark, overwritten, changes);
        self.watched.take_if(|watched| watched.is_done());
    }
}

impl Watched {
    fn new(effects: Effects, loaded: Content) -> Self {
        Self { effects, loaded, is_upgrading: false, lossy: Content::default(), growing: None }
    }

    /// Writes a copy, if the store can keep one. `mark` is the value of [`Record::effects`].
    fn keep(
        &mut self,
        turn: Turn<'_>,
        mark: &mut Option<u64>,
        (reason, parts): (Reason, Vec<Part>),
        changes: &mut Changes,
    ) {
        match turn.gate.storage().store.capabilities().require(Capabilities::COPIES) {
            _ if parts.is_empty() => {}
            Err(why) => crate::durable::warnings::of_no_copies(turn.gate, &why),
            Ok(()) => {
                // The record and the copy get the same mark. If the record lacks it later, a version of Flock
                // without marks has stored it since.
                mark.get_or_insert(
                    *self.effects.nonce.get_or_insert(turn.gate.id().cast_unsigned()),
                );
                self.write(turn, reason, parts, changes);
            }
        }
    }

    fn is_done(&self) -> bool {
        !self.is_upgrading && self.lossy.state.is_none() && self.lossy.entries.is_empty()
    }

    /// Returns what this turn overwrites, and stops watching it.
    fn overwritten(&mut self, state: Option<&State>, changes: &Changes) -> (Reason, Vec<Part>) {
        let lost_state = self.lossy.state.take_if(|old| Some(&*old) != state);
        let lost_entries = take_touched(&mut self.lossy.entries, changes);
        if !std::mem::take(&mut self.is_upgrading) {
            let entries =
                lost_entries.into_iter().map(|(key, value)| Part::Entry(key, Some(value)));
            let state = lost_state.map(|state| Part::State(Some(state)));
            return (Reason::ChangedType, state.into_iter().chain(entries).collect());
        }
        let before = std::mem::take(&mut self.loaded);
        let mut after = Content { state: state.cloned(), entries: before.entries.clone() };
        take_touched(&mut after.entries, changes);
        changes.entries.iter().for_each(|(key, value)| after.set_entry(key.clone(), value.clone()));
        let [from, to] = [&before, &after]
            .map(|content| content.state.as_ref().map_or(0, |state| state.version));
        (Reason::Upgrade { from, to, left: after.digest() }, before.parts_unlike(&after))
    }

    fn write(&mut self, turn: Turn<'_>, reason: Reason, parts: Vec<Part>, changes: &mut Changes) {
        let storage = turn.gate.storage();
        let now = turn.gate.storage().clocks.now();
        let growing = self.growing.filter(|(_, until)| now < *until);
        let (id, until) = growing.unwrap_or_else(|| {
            let may_grow = reason == Reason::ChangedType && !self.is_done();
            let time =
                if may_grow { GROWS_FOR.min(storage.keep_copies_for) } else { Duration::ZERO };
            let head = Head {
                made_at: storage.clocks.system_time(),
                reason,
                effects: Some(self.effects),
                patch: None,
            };
            let id = CopyId::new(storage);
            id.write_head(&head, storage.keep_copies_for + time, changes);
            (id, now + time)
        });
        self.growing = Some((id, until));
        let life = storage.keep_copies_for + until.since(now);
        parts.into_iter().for_each(|part| id.write_part(part, life, changes));
    }
}

/// Removes the entries that these changes replace or remove, and returns them.
fn take_touched(entries: &mut BTreeMap<Bytes, Bytes>, changes: &Changes) -> Vec<(Bytes, Bytes)> {
    if changes.clears_entries {
        return std::mem::take(entries).into_iter().collect();
    }
    let mut taken: Vec<_> =
        changes.entries.keys().filter_map(|key| entries.remove_entry(key)).collect();
    for range in &changes.cleared_ranges {
        taken.extend(entries.extract_if(range.clone(), |_, _| true));
    }
    taken
}

impl Participant for Copies {
    fn load(bird: &mut Committed) -> Self {
        let Committed { record, entries, .. } = bird;
        let watched = (record.state.is_some() || !entries.is_empty()).then(|| {
            let entries = btree_map(entries.iter().cloned());
            Watched::new(Effects::of(record), Content { state: record.state.clone(), entries })
        });
        Self {
            mark: record.effects,
            transaction: record.transaction,
            is_in_transaction: false,
            watched: watched.map(Box::new),
            patch: None,
        }
    }

    fn has_changes(&self) -> bool {
        false
    }

    fn seal(&mut self, _: Turn<'_>, _: &mut Changes) {}

    fn discard(&mut self) -> Result<(), String> {
        self.is_in_transaction = false;
        self.patch = None;
        Ok(())
    }

    fn record(&self, record: &mut Record) {
        record.effects = self.mark;
        record.transaction = self.transaction;
    }
}
