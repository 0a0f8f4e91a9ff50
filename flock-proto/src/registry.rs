//! The registry: a map from the names of all live birds to their records. Each nest holds a full
//! replica. The map is a CRDT: an optimized OR-map (observed-remove map), which needs no tombstones
//! and is synchronized by deltas.
//!
//! Each nest numbers its operations, removals included. A [`Dot`] (nest and number) identifies an
//! operation. A [`Vector`] (version vector) therefore shows exactly which operations a peer lacks.
//! A replica consists of the live records, the version vector, the few operations received out of
//! order, and a log of the latest operations.
//!
//! An operation on a name replaces only those records of this name that its issuer knew. Concurrent
//! operations can therefore leave several records of one name, called *siblings*. A lookup returns
//! the sibling with the greatest timestamp, but all siblings are kept until an operation replaces
//! them. A replica must not drop a sibling on its own: without an operation to replicate, the other
//! replicas could keep the sibling forever.
//!
//! - `record`: a bird's record, and how to add a field to it.
//! - `vector`: version vectors.
//! - `live_records`, `packed`: the live records, stored compactly in a tree.
//! - `changes`: what operations changed for each name.
//! - `digest`: digests of records.
//! - `status`: the digests by which two replicas find out whether they are equal.
//! - `delta`: the log of operations, and the messages that bring missing operations to peers.
//! - `ranges`: comparing two replicas by digests of hash ranges, for a peer that lacks more
//!   operations than the log holds.
//! - `comparison`: the receiving side of `ranges`.
//! - `retirement`: removing dead nests from the version vector.
//! - `codec`: the binary format of the messages.
//!
//! Sources: Bieniusa et al., "An Optimized Conflict-free Replicated Set", 2012; Almeida, Shoker,
//! Baquero, "Delta State Replicated Data Types", 2018.

mod changes;
mod codec;
mod comparison;
mod delta;
mod digest;
mod live_records;
mod packed;
mod ranges;
mod record;
mod retirement;
mod status;
#[cfg(test)]
mod tests;
mod vector;

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use crate::placement::arguments::ArgumentsRef;
pub use crate::registry::changes::{Change, Changes};
use crate::registry::changes::{RecordEvent, Touched};
pub use crate::registry::codec::DecodeError;
pub use crate::registry::codec::StartedBy;
use crate::registry::codec::{Entry, EntryHalt, Op, Removal};
pub use crate::registry::comparison::Compared;
use crate::registry::comparison::Comparison;
use crate::registry::delta::Logged;
pub use crate::registry::delta::{Delta, Joined};
use crate::registry::live_records::LiveRecords;
pub use crate::registry::ranges::{Opening, Ranges, RangesWanted};
pub use crate::registry::record::{Grounding, Halt, Record, Registration};
use crate::registry::retirement::RacingRewrite;
pub use crate::registry::status::{Status, SyncState};
pub use crate::registry::vector::Vector;
use crate::{Arguments, Needs};

use crate::bugs::{Bug, planted};
use crate::{BirdName, Cause, Dot, Fence, Hlc, NestId, RegistryConfig, SpeciesId};

/// One nest's replica of the registry.
#[derive(Clone, Debug)]
pub struct Registry {
    me: NestId,
    config: RegistryConfig,
    live: LiveRecords,
    vector: Vector,
    /// Tombstones. If a record's removal or replacement arrives before the record itself, its ID is
    /// stored here. The record is then ignored when it arrives.
    dead: BTreeSet<Dot>,
    /// The latest operations of all nests, for peers that lack some of them.
    log: VecDeque<Logged>,
    /// The running comparison of this registry with a peer's. There is only one at a time, because
    /// a second peer would mostly send the same records again.
    comparison: Option<Comparison>,
    /// The sequence number of this nest's last operation that [`Registry::take_delta`] returned.
    taken: u64,
    /// Rewritten records whose birds may have been removed concurrently. `remove_racing_rewrites`
    /// checks each of them.
    racing_rewrites: Vec<RacingRewrite>,
    /// Incremented at every change of this replica. Peers that compare their registry with this one
    /// use it to recognize outdated messages.
    revision: u64,
}

impl Registry {
    /// Creates the empty registry of nest `me`.
    pub fn new(me: NestId, config: RegistryConfig) -> Self {
        Self {
            me,
            config,
            live: LiveRecords::default(),
            vector: Vector::new(),
            dead: BTreeSet::new(),
            log: VecDeque::new(),
            comparison: None,
            taken: 0,
            racing_rewrites: Vec::new(),
            revision: 0,
        }
    }

    /// Changes the ID of this nest, which is possible only before its first operation. Returns
    /// `false` and changes nothing if an operation with the old or the new ID is already known.
    pub fn rename(&mut self, me: NestId) -> bool {
        let unused = self.vector.seq(self.me) == 0 && self.vector.seq(me) == 0;
        if unused {
            self.me = me;
        }
        unused
    }

    /// Changes the ID under which this nest issues operations. Earlier operations keep the old ID.
    /// Returns `false` and changes nothing if an operation with the new ID is already known.
    pub fn renew(&mut self, me: NestId) -> bool {
        let unused = self.vector.seq(me) == 0;
        if unused {
            (self.me, self.taken) = (me, 0);
        }
        unused
    }

    /// Returns the number of names in the registry.
    pub const fn len(&self) -> usize {
        self.live.names()
    }

    /// Returns the number of records. It can exceed the number of names, because a name can have
    /// several records after concurrent operations.
    pub fn records(&self) -> usize {
        self.live.total().records as usize
    }

    /// The length of a range of hashes that contains about this many names.
    pub(crate) fn span_of(&self, names: usize) -> u64 {
        let each = u64::MAX / (self.records() as u64).max(1);
        each.saturating_mul(names as u64)
    }

    /// Whether the registry contains no name.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the version vector of this replica.
    pub const fn vector(&self) -> &Vector {
        &self.vector
    }

    /// Whether this replica has this operation and all earlier ones of the same nest. Also true if
    /// that nest is dead and was removed from the version vector.
    pub fn covers(&self, dot: Dot) -> bool {
        self.vector.covers(dot)
    }

    /// Returns the last operation that this nest issued. Its `seq` is 0 before the first operation.
    pub fn last_dot(&self) -> Dot {
        Dot { origin: self.me, seq: self.vector.seq(self.me) }
    }

    /// Returns a digest of all records. Replicas with equal version vectors must have equal
    /// digests.
    pub fn digest(&self) -> u64 {
        self.live.total().digest
    }

    /// Returns a digest of the version vector, for comparing vectors without sending them.
    pub fn vector_digest(&self) -> u64 {
        self.vector.digest()
    }

    /// Whether the version vector proves that this replica has received the operation. Unlike
    /// `covers`, returns `false` once the issuing nest has been pruned from the vector.
    pub fn remembers(&self, dot: Dot) -> bool {
        self.vector.seq(dot.origin) >= dot.seq
    }

    /// Returns the record of this name. If there are several after concurrent operations, returns
    /// the one with the greatest timestamp, or the one that marks the same bird as being stopped.
    pub fn winner(&self, name: &BirdName) -> Option<Record> {
        self.winner_at(name.hash64(), name)
    }

    pub(crate) fn winner_at(&self, hash: u64, name: &BirdName) -> Option<Record> {
        self.winning(hash, name.as_str()).map(Record::from)
    }

    /// Whether the name has exactly one record, with this `birth` and without a halt.
    pub(crate) fn is_only_record(&self, hash: u64, name: &BirdName, birth: Dot) -> bool {
        let mut siblings = self.live.siblings(hash, name.as_str());
        siblings
            .next()
            .is_some_and(|entry| entry.registration() == Registration { birth, is_halted: false })
            && siblings.next().is_none()
    }

    /// Returns the bird of this name. Cheaper than [`Registry::winner`], which copies the whole record.
    pub fn registration(&self, name: &BirdName) -> Option<Registration> {
        self.winning(name.hash64(), name.as_str()).map(|entry| entry.registration())
    }

    /// What a nest needs to run the bird of this name.
    pub(crate) fn needs<'a>(&'a self, hash: u64, name: &'a str) -> Option<Needs<'a>> {
        self.winning(hash, name).map(|entry| entry.needs())
    }

    pub(crate) fn is_stopping(&self, hash: u64, name: &BirdName) -> bool {
        self.winning(hash, name.as_str()).is_some_and(|entry| entry.is_stopping())
    }

    /// Marks a bird as being stopped, by overwriting its record. The new record has timestamp 0, so
    /// it loses against any other bird that is started concurrently.
    pub(crate) fn mark_stopping(&mut self, name: &BirdName) -> Option<Change> {
        self.overwrite(name, Hlc(0), Some(Halt::Stopping))
    }

    /// Returns the winning record of a name.
    ///
    /// The record with the greatest timestamp determines the bird. If that bird also has a record
    /// that marks it as stopping, that record wins instead. No other record may override such a
    /// mark, because peers that later fetch the mark from the log treat it as a removal.
    fn winning<'a>(&'a self, hash: u64, name: &'a str) -> Option<Entry<'a>> {
        let siblings = || self.live.siblings(hash, name);
        let rank = |entry: &Entry<'_>| (entry.hlc, entry.dot);
        let mut has_mark = false;
        let latest =
            siblings().inspect(|sibling| has_mark |= sibling.is_stopping()).max_by_key(rank)?;
        if !has_mark {
            return Some(latest);
        }
        let marks =
            siblings().filter(|sibling| sibling.birth == latest.birth && sibling.is_stopping());
        marks.max_by_key(rank).or(Some(latest))
    }

    /// Returns all records of this name. There can be several after concurrent operations.
    pub fn siblings(&self, name: &BirdName) -> Vec<Record> {
        self.live.siblings(name.hash64(), name.as_str()).map(Record::from).collect()
    }

    /// Whether the name has a record with this `birth` (the ID of the bird's start operation).
    pub fn is_alive(&self, name: &BirdName, birth: Dot) -> bool {
        self.live.siblings(name.hash64(), name.as_str()).any(|entry| entry.birth == birth)
    }

    /// Iterates over the names whose hashes lie in this range, ordered by hash. Each name appears
    /// only once, even if it has several records.
    pub fn names_in(&self, hashes: RangeInclusive<u64>) -> impl Iterator<Item = BirdName> + '_ {
        self.first_records_in(hashes).map(|entry| BirdName::trusted(entry.name))
    }

    pub(crate) fn needs_in(
        &self,
        hashes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = (u64, Needs<'_>)> {
        self.first_records_in(hashes).map(|record| (record.hash(), record.needs()))
    }

    /// Iterates over the birds in this hash range: name, species, and whether the bird is grounded.
    pub(crate) fn summaries_in(
        &self,
        hashes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = (BirdName, SpeciesId, bool)> {
        let entries = self.first_records_in(hashes);
        entries.map(|entry| {
            (
                BirdName::trusted(entry.name),
                entry.species,
                matches!(entry.halt, Some(EntryHalt::Grounded { .. })),
            )
        })
    }

    pub(crate) fn log_length(&self) -> usize {
        self.log.len()
    }

    /// Returns one record for each name in the range. The records of a name are adjacent, and all
    /// except the first are skipped.
    fn first_records_in(&self, hashes: RangeInclusive<u64>) -> impl Iterator<Item = Entry<'_>> {
        let mut last = None;
        self.live.range(hashes).filter(move |entry| last.replace(entry.name) != Some(entry.name))
    }

    /// Returns one record for each of up to `limit` names, in the order of the names' hashes.
    /// Starts after the name `after`.
    pub fn page(&self, after: Option<&BirdName>, limit: usize) -> Vec<Record> {
        let first = after.map_or(0, BirdName::hash64);
        let is_after = |name: &BirdName| {
            after.is_none_or(|a| (name.hash64(), name.as_str()) > (first, a.as_str()))
        };
        let names = self.names_in(first..=u64::MAX).filter(is_after);
        names.filter_map(|name| self.winner(&name)).take(limit).collect()
    }

    /// Issues a no-op if this nest has issued no operation yet, so that the nest appears in the
    /// version vectors as soon as it has joined.
    pub fn add_self_to_vector(&mut self) {
        if self.last_dot().seq == 0 {
            self.apply(self.next_dot(), 0, Vec::new(), Op::Void, &mut Touched::default());
        }
    }

    /// Adds the record of a new bird. The caller must first check that the name is free, because
    /// existing records of the name are replaced.
    pub fn start(
        &mut self,
        name: &BirdName,
        species: SpeciesId,
        args: &[u8],
        token: u64,
        hlc: Hlc,
    ) -> Change {
        let args = ArgumentsRef { payload: args, fields: &[] };
        self.start_at(name.hash64(), name, species, args, StartedBy::Request(token), hlc)
    }

    /// Like [`Registry::start`], for a caller that already has the name's hash.
    pub(crate) fn start_at(
        &mut self,
        hash: u64,
        name: &BirdName,
        species: SpeciesId,
        args: ArgumentsRef<'_>,
        started_by: StartedBy,
        hlc: Hlc,
    ) -> Change {
        let dot = self.next_dot();
        let entry = Entry {
            dot,
            birth: dot,
            hlc,
            species,
            started_by,
            halt: None,
            is_copy: false,
            name: name.as_str(),
            args,
        };
        self.write(name, hash, &entry, |_| true)
    }

    /// Replaces all records of a name by a copy of the one with the greatest timestamp. `halt`
    /// says whether the bird is halted from now on. Returns `None` and changes nothing if the
    /// name has no record.
    pub fn overwrite(&mut self, name: &BirdName, hlc: Hlc, halt: Option<Halt>) -> Option<Change> {
        let winner = self.winner(name)?;
        // Unless `halt` changes, the new record is a mere copy. A nest that removes the original
        // at the same time must remove the copy too.
        let is_copy = winner.is_original_or_copy() && winner.halt == halt;
        let record = Record { dot: self.next_dot(), hlc, halt, is_copy, ..winner };
        Some(self.write(name, name.hash64(), &record.entry(), |_| true))
    }

    /// Like [`Self::overwrite`], for a copy of `winner` with other needs. Its timestamp is only 1
    /// greater than the original's. So it wins against other copies of that record, but hardly ever
    /// changes the outcome of a conflict with another bird.
    pub(crate) fn change_needs(&mut self, winner: Record, args: Arguments) -> Change {
        let is_copy = winner.is_original_or_copy();
        let hlc = Hlc(winner.hlc.0.saturating_add(1));
        let record = Record { dot: self.next_dot(), hlc, is_copy, args, ..winner };
        self.write(&record.name, record.name.hash64(), &record.entry(), |_| true)
    }

    /// Replaces all records of a name by a copy of the winner. The copy's timestamp is only 1 greater
    /// than the winner's. With the current time, the bird would look newly started, and a retried
    /// stop request could leave it running.
    pub(crate) fn keep_winner(&mut self, name: &BirdName) -> Option<Change> {
        let winner = self.winner(name)?;
        let args = winner.args.clone();
        Some(self.change_needs(winner, args))
    }

    /// The names with these hashes whose records have a diversion.
    pub(crate) fn diverted_names(&self, hashes: RangeInclusive<u64>) -> Vec<BirdName> {
        let records = self.live.range(hashes);
        let diverted = records.filter(|entry| entry.needs().diversion().is_some());
        diverted.map(|entry| BirdName::trusted(entry.name)).collect()
    }

    /// Whether a record with a diversion was added since the last call, by any nest.
    pub(crate) const fn take_new_diversion(&mut self) -> bool {
        self.live.take_new_diversion()
    }

    /// Restores the removed record of a bird that still runs on this nest. Keeps any records of the
    /// name that have a different `birth`.
    pub fn re_add(&mut self, record: &Record, hlc: Hlc) -> Change {
        let dot = self.next_dot();
        let entry = Entry { dot, hlc, is_copy: false, ..record.entry() };
        self.write(&record.name, record.name.hash64(), &entry, |birth| birth == record.birth)
    }

    /// Removes all records of a name. Returns `None` and does nothing if there are none.
    pub fn remove(&mut self, name: &BirdName, cause: Cause) -> Option<Change> {
        self.remove_those(name, Removal::new(&cause), |_| true)
    }

    /// Like [`Registry::remove`], but only for records with this `birth` (start operation).
    pub fn remove_birth(&mut self, name: &BirdName, birth: Dot, cause: Cause) -> Option<Change> {
        self.remove_those(name, Removal::new(&cause), |other| other == birth)
    }

    /// Removes all records of a bird that ended by itself. The removal carries `fence`, the fencing
    /// token of the ended instance. If a second instance survives on another nest, that nest raises
    /// the survivor's token above `fence`.
    pub fn end(&mut self, name: &BirdName, fence: Fence) -> Option<Change> {
        self.remove_those(name, Removal::ended(fence), |_| true)
    }

    /// Removes the records of a stopped bird. Calls made at or before `at` must not restart the
    /// bird on demand.
    pub(crate) fn stop_at(
        &mut self,
        name: &BirdName,
        birth: Dot,
        at: Option<Hlc>,
    ) -> Option<Change> {
        self.remove_those(name, Removal::stopped(at), |other| other == birth)
    }

    fn remove_those(
        &mut self,
        name: &BirdName,
        removal: Removal,
        those: impl Fn(Dot) -> bool,
    ) -> Option<Change> {
        let hash = name.hash64();
        let siblings = self.live.siblings(hash, name.as_str()).filter(|entry| those(entry.birth));
        // List `birth` as well as `dot`. A peer may have copied the record under a new `dot` (see
        // `Record::is_copy`), and can then match the removal only by `birth`.
        let mut covers: Vec<_> = siblings.flat_map(|entry| [entry.dot, entry.birth]).collect();
        if covers.is_empty() {
            return None;
        }
        covers.sort_unstable();
        covers.dedup();
        self.issue(hash, covers, Op::Remove(removal))
    }

    fn write(
        &mut self,
        name: &BirdName,
        hash: u64,
        entry: &Entry<'_>,
        supersedes: impl Fn(Dot) -> bool,
    ) -> Change {
        let is_free = self.live.group(hash).next().is_none();
        if is_free && !entry.is_copy && self.comparison.is_none() && !self.knows(entry.dot) {
            // A shortcut: no record has this hash, so there is none to replace.
            self.live.insert(hash, entry);
            self.log(Logged { dot: entry.dot, hash, covers: Vec::new(), removal: None });
            let change = Change::nothing(name.clone(), hash);
            return Change { after: Some(entry.registration()), ..change };
        }
        let siblings = self.live.siblings(hash, name.as_str());
        let covers = siblings.filter(|entry| supersedes(entry.birth)).map(|entry| entry.dot);
        let change = self.issue(hash, covers.collect(), Op::Add(*entry));
        change.unwrap_or_else(|| Change::nothing(name.clone(), hash))
    }

    /// Applies an operation that this nest issues.
    fn issue(&mut self, hash: u64, covers: Vec<Dot>, op: Op<'_>) -> Option<Change> {
        let mut touched = Touched::default();
        self.apply(self.next_dot(), hash, covers, op, &mut touched);
        self.finish(touched).next()
    }

    fn next_dot(&self) -> Dot {
        let last = self.last_dot();
        Dot { seq: last.seq + 1, ..last }
    }

    /// Applies an operation of any nest. All earlier operations of that nest must have been
    /// applied.
    fn apply<'a>(
        &mut self,
        dot: Dot,
        hash: u64,
        covers: Vec<Dot>,
        op: Op<'a>,
        touched: &mut Touched<'a>,
    ) {
        if let Some((winner, loser)) = self.unseen_conflict(hash, &op, &covers) {
            let (name, won) = (winner.name.to_owned().into(), RecordEvent::Won(loser));
            self.touch(hash, name, winner.registration(), won, touched);
        }
        if let Op::Add(entry) = &op {
            self.note_late(hash, entry);
        }
        let removal = if let Op::Remove(removal) = op { Some(removal) } else { None };
        let how = removal.map_or(RecordEvent::Overwritten, RecordEvent::Removed);
        for &covered in &covers {
            self.kill(hash, covered, how, touched);
        }
        if let Op::Add(entry) = &op {
            self.put(hash, entry, touched);
        }
        if let Some(removal) = removal {
            self.note_racing_rewrites(hash, &covers, removal);
        }
        // If the operation marks a bird as stopping, store the cause `Stopped` in its log entry. A
        // peer may fetch the operation after the marked record is gone. The peer can then learn
        // only from the log entry why the bird ended.
        let marks = matches!(op, Op::Add(entry) if entry.is_stopping());
        let removal = removal.or(marks.then_some(Removal::new(&Cause::Stopped)));
        self.log(Logged { dot, hash, covers, removal });
    }

    /// Detects a conflict between two concurrent starts when this nest never received the losing
    /// one. Returns the winning record and the ID of the losing start.
    ///
    /// The evidence is that `op` replaces two records: the winner's original record, and a record
    /// that this nest doesn't have. The second record can't be a later version of the first,
    /// because a later version would already have replaced the original. So the second record must
    /// come from a concurrent start.
    fn unseen_conflict(&self, hash: u64, op: &Op<'_>, covers: &[Dot]) -> Option<(Entry<'_>, Dot)> {
        let find_live = |dot: Dot| self.live.group(hash).find(|entry| entry.dot == dot);
        let winner = match op {
            Op::Add(entry) => covers.contains(&entry.birth).then(|| find_live(entry.birth))?,
            // `op` may have rewritten the winning record. It arrives as `Void`, without a record,
            // if a later operation has already replaced that record.
            Op::Void => covers
                .iter()
                .find_map(|&dot| find_live(dot))
                .filter(|entry| entry.birth == entry.dot),
            Op::Remove(_) => None,
        };
        Some((winner?, covers.iter().copied().find(|&dot| find_live(dot).is_none())?))
    }

    /// Adds a record, unless it is already present, or is known to be removed or replaced.
    fn put<'a>(&mut self, hash: u64, entry: &Entry<'a>, touched: &mut Touched<'a>) {
        let is_held = |other: Entry<'_>| other.dot == entry.dot || planted(Bug::DroppedLoser);
        if self.knows(entry.dot)
            || self.comparison.as_ref().is_some_and(|c| c.compared(hash, entry.dot))
            || self.live.group(hash).any(is_held)
        {
            return;
        }
        self.touch(hash, entry.name.into(), entry.registration(), RecordEvent::Added, touched);
        self.revision += 1;
        self.live.insert(hash, entry);
    }

    /// Removes a record. If the record hasn't arrived yet, leaves a tombstone.
    fn kill(&mut self, hash: u64, dot: Dot, how: RecordEvent, touched: &mut Touched<'_>) {
        let entry = self.live.group(hash).find(|entry| entry.dot == dot);
        if let Some(entry) = entry {
            self.touch(hash, entry.name.to_owned().into(), entry.registration(), how, touched);
            self.live.remove(hash, dot);
        }
        if !self.vector.covers(dot) {
            self.dead.insert(dot);
        }
        self.revision += 1;
    }

    /// Whether this operation has been applied, or its record has a tombstone. Also true if the
    /// nest that issued the operation is dead and was removed from the version vector.
    fn knows(&self, dot: Dot) -> bool {
        self.vector.covers(dot) || self.dead.contains(&dot)
    }
}
