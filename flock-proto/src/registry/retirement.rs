//! *Retirement*: garbage collection of dead nests' entries in the version vector, so that its size
//! stays proportional to the number of live nests. Each entry belongs to an incarnation: one run of
//! a nest's process.
//!
//! An incarnation is retired when two conditions hold: all members know all its operations, and the
//! registry contains no record written by it. To meet the second condition, live nests copy those
//! records under their own IDs. Each nest does this for the names that it owns.
//!
//! The *watermark* in a version vector is the latest retired incarnation. If a peer's watermark is
//! higher, a nest retires the same incarnations as the peer. If the nest still has records written
//! by these incarnations, it first replaces them by copies. It drops such a record only if the
//! peer has certainly seen it, because the record was then removed or replaced.

use std::collections::BTreeMap;

use crate::registry::changes::{RecordEvent, Touch, Touched};
use crate::registry::codec::{Entry, Op, Removal};
use crate::registry::delta::Logged;
use crate::registry::{Change, Registry};
use crate::{BirdName, Cause, Dot, NestId};

/// A rewritten record, queued for `remove_racing_rewrites`. It must be removed if another nest
/// concurrently removed the record that it replaced. `removal` is `None` until such a removal is
/// found.
#[derive(Clone, Debug)]
pub(super) struct RacingRewrite {
    name: BirdName,
    dot: Dot,
    birth: Dot,
    is_copy: bool,
    removal: Option<Removal>,
}

impl RacingRewrite {
    /// Returns `None` for the records that no concurrent removal affects: an original, and the mark
    /// of a stop, which that stop removes itself.
    fn of(entry: &Entry<'_>, removal: Option<Removal>) -> Option<Self> {
        let &Entry { dot, birth, is_copy, .. } = entry;
        let is_rewritten = is_copy || (dot != birth && !entry.is_stopping());
        let name = || BirdName::trusted(entry.name);
        is_rewritten.then(|| Self { name: name(), dot, birth, is_copy, removal })
    }

    /// A stop is final for all records of its bird. Other removals spare a record that has restored
    /// or revived the bird, because they may be older than that record.
    fn yields_to(&self, removal: Removal) -> bool {
        self.is_copy || removal.cause() == Cause::Stopped
    }
}

impl Registry {
    /// Returns how many records were written by nest `origin`.
    pub fn live_of(&self, origin: NestId) -> u64 {
        self.live.written_by(origin) as u64
    }

    /// Finds records that were written by the nests for which `is_theirs` returns `true`. Starts at
    /// the hash `from`, and examines about `looks` records. Also returns the hash at which the next
    /// call must continue, or `None` after the last record.
    pub fn written_by(
        &self,
        is_theirs: impl Fn(NestId) -> bool,
        from: u64,
        looks: usize,
    ) -> (Vec<(BirdName, Dot)>, Option<u64>) {
        let mut found = Vec::new();
        for (looked, entry) in self.live.range(from..=u64::MAX).enumerate() {
            if looked >= looks && entry.hash() > from {
                return (found, Some(entry.hash()));
            }
            if is_theirs(entry.dot.origin) {
                found.push((BirdName::trusted(entry.name), entry.dot));
            }
        }
        (found, None)
    }

    /// Replaces a dead nest's record by a copy under this nest's ID, so that the dead nest can be
    /// dropped from the version vector. Other records of the name stay. The copy keeps the
    /// timestamp, so lookups still choose the same winner.
    pub fn rewrite(&mut self, name: &BirdName, dot: Dot) -> Option<Change> {
        let record = self.siblings(name).into_iter().find(|record| record.dot == dot)?;
        let entry =
            Entry { dot: self.next_dot(), is_copy: record.is_original_or_copy(), ..record.entry() };
        self.issue(name.hash64(), vec![dot], Op::Add(entry))
    }

    /// Adds a record that a peer holds, and has sent without its operation.
    ///
    /// A record by a nest that is retired here can't be added. But it may have replaced the name's
    /// last record, which this nest has just removed. In that case, this nest writes a copy under
    /// its own ID, so that the bird isn't lost.
    pub(super) fn put_peers<'a>(&mut self, entry: &Entry<'a>, touched: &mut Touched<'a>) {
        let hash = entry.hash();
        if !self.vector.is_retired(entry.dot.origin) {
            self.note_late(hash, entry);
            self.put(hash, entry, touched);
        } else if touched.get(entry.name).is_some_and(Touch::had_bird)
            && self.live.siblings(hash, entry.name).next().is_none()
        {
            let is_copy = entry.is_copy || entry.dot == entry.birth;
            let copy = Entry { dot: self.next_dot(), is_copy, ..*entry };
            self.apply(copy.dot, hash, Vec::new(), Op::Add(copy), touched);
        }
    }

    /// Drops a dead nest's record that a peer has seen and no longer holds. This needs no
    /// operation, because the one that removed the record is already part of the version vector.
    pub(crate) fn drop_removed(&mut self, name: &BirdName, dot: Dot) -> Option<Change> {
        let mut touched = Touched::default();
        self.kill(name.hash64(), dot, RecordEvent::Missing, &mut touched);
        self.finish(touched).next()
    }

    /// Remembers the last operations of nests that were just retired: see [`Vector::has_seen`].
    ///
    /// [`Vector::has_seen`]: crate::Vector::has_seen
    pub(crate) fn note_last_ops(&mut self, last_ops: &[Dot]) {
        self.vector.note_last_ops(last_ops);
    }

    /// Called when the records in `covers` are removed. Queues any other records of the same birds
    /// for `remove_racing_rewrites`. Such a record exists if one nest rewrote a record while
    /// another nest removed it.
    pub(super) fn note_racing_rewrites(&mut self, hash: u64, covers: &[Dot], removal: Removal) {
        let left = self.live.group(hash).filter(|entry| covers.contains(&entry.birth));
        self.racing_rewrites
            .extend(left.filter_map(|entry| RacingRewrite::of(&entry, Some(removal))));
    }

    /// Handles a rewritten record that arrives when its bird has no record any more. The bird may
    /// have been stopped concurrently, so the record is queued for `remove_racing_rewrites` to
    /// check.
    pub(super) fn note_late(&mut self, hash: u64, entry: &Entry<'_>) {
        if entry.dot != entry.birth
            && self.covers(entry.birth)
            && !self.live.group(hash).any(|other| other.birth == entry.birth)
        {
            self.racing_rewrites.extend(RacingRewrite::of(entry, None));
        }
    }

    /// Resolves a race: one nest rewrote a record while another nest removed it. Removes the new
    /// record too, because it would keep a stopped bird alive.
    pub fn remove_racing_rewrites(&mut self) -> Vec<Change> {
        if self.racing_rewrites.is_empty() {
            return Vec::new();
        }
        let mut racing_rewrites = std::mem::take(&mut self.racing_rewrites);
        self.find_removals(&mut racing_rewrites);
        let mut changes = Vec::new();
        for late in racing_rewrites {
            let Some(removal) = late.removal.filter(|removal| late.yields_to(*removal)) else {
                continue;
            };
            let RacingRewrite { name, dot, birth, .. } = late;
            if !self.siblings(&name).iter().any(|record| record.dot == dot) {
                continue;
            }
            changes.extend(self.issue(name.hash64(), vec![dot, birth], Op::Remove(removal)));
        }
        changes
    }

    /// For each record in `racing_rewrites`, searches the log for a removal of its bird. Usually
    /// there is none: the earlier record is gone only because this one replaced it.
    fn find_removals(&self, racing_rewrites: &mut [RacingRewrite]) {
        let late = racing_rewrites.iter_mut().filter(|rewrite| rewrite.removal.is_none());
        let mut late: BTreeMap<Dot, &mut RacingRewrite> =
            late.map(|late| (late.birth, late)).collect();
        if late.is_empty() {
            return;
        }
        for logged in self.log.iter().filter(|logged| logged.removal.is_some()) {
            for removed in &logged.covers {
                if let Some(late) = late.get_mut(removed) {
                    late.removal =
                        logged.removal.filter(|removal| late.yields_to(*removal)).or(late.removal);
                }
            }
        }
    }

    /// Reissues removals under this nest's ID on behalf of the dead nests `origins`. This covers
    /// each logged operation in which they removed or replaced another nest's record. A nest
    /// that is cut off may lack the original operations, and can't get them once they are pruned.
    pub fn reissue_removals(&mut self, origins: &[NestId]) {
        let logged = self.log.iter().filter(|logged| origins.contains(&logged.dot.origin));
        for Logged { hash, mut covers, removal, .. } in logged.cloned().collect::<Vec<_>>() {
            covers.retain(|dot| !origins.contains(&dot.origin));
            if !covers.is_empty() {
                // These records are already gone here, so nothing changes on this nest.
                let _nothing = self.issue(hash, covers, removal.map_or(Op::Void, Op::Remove));
            }
        }
    }

    /// Removes the dead nests `gone` from the version vector, and raises the vector's watermark (its
    /// greatest retired ID) to `watermark`. Returns `false` and changes nothing if one of these nests
    /// wrote a live record, has an ID above `watermark`, or is this nest.
    pub fn retire(&mut self, watermark: NestId, gone: &[NestId]) -> bool {
        let none = |id| self.live_of(id) == 0;
        let may = gone.iter().all(|&id| none(id) && id <= watermark && id != self.me);
        if may {
            self.revision += 1;
            self.vector.retire(watermark, gone);
            self.log.retain(|logged| !gone.contains(&logged.dot.origin));
            self.dead.retain(|dot| !self.vector.covers(*dot));
        }
        may
    }
}
