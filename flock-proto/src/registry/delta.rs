//! Sends operations from the log to peers that lack them, and applies received operations. A
//! message with such operations is called a delta.

use std::collections::BTreeMap;

use bytes::Bytes;
use foldhash::fast::RandomState;
use serde::{Deserialize, Serialize};

use crate::registry::changes::{Changes, Touched};
use crate::registry::codec::{Blob, Item, MORE, Op, Removal, Span, Writer};
use crate::registry::{DecodeError, Registry, Vector};
use crate::{Dot, NestId};

/// Records are prefetched for this many operations at a time. Small enough that the records fit
/// into the CPU caches.
const PREFETCHED: usize = 64;

/// A batch of operations in the registry's binary format. The operations of each nest are
/// consecutive: none of them is left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Delta(pub(super) Bytes);

impl Delta {
    /// Whether the delta was truncated at its size limit. The receiver requests the remaining
    /// operations after applying it.
    pub fn more(&self) -> bool {
        Blob::parse(&self.0).is_ok_and(|blob| blob.more)
    }

    /// Returns the sequence number of nest `origin`'s last operation in the delta, or 0 if there is
    /// none.
    pub fn upto(&self, origin: NestId) -> u64 {
        let Ok(blob) = Blob::parse(&self.0) else { return 0 };
        let ends = blob.spans.into_iter().map(Span::to).filter(|to| to.origin == origin);
        ends.map(|to| to.seq).max().unwrap_or(0)
    }

    /// Returns the size in bytes.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the delta contains no operation.
    pub fn is_empty(&self) -> bool {
        Blob::parse(&self.0).is_ok_and(|blob| blob.spans.is_empty())
    }
}

/// The result of applying a delta to a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Joined<'a> {
    /// The operations were applied. Contains what changed for each name.
    Applied(Changes<'a>),
    /// Nothing was applied, because this replica lacks operations that precede those in the delta.
    /// Applying the delta would mark the missing operations as known, and no peer would ever send
    /// them. To request them, send this replica's version vector to the delta's sender.
    Gap,
    /// The delta can't be decoded. Nothing changed.
    Bad(DecodeError),
}

/// An operation in the log. The entry doesn't store the record, which is read from `Registry::live`
/// when needed. If the record has since been removed or replaced, peers don't need it anyway.
#[derive(Clone, Debug)]
pub(super) struct Logged {
    pub(super) dot: Dot,
    /// The hash of the name.
    pub(super) hash: u64,
    /// The IDs of the records that this operation removed or replaced.
    pub(super) covers: Vec<Dot>,
    /// Set if the operation is a removal, or marks a bird as being stopped.
    pub(super) removal: Option<Removal>,
}

impl Registry {
    /// Returns the operations that a peer with this version vector lacks. Returns `None` if the log
    /// no longer holds all of them. The peer must then compare its whole registry with this one
    /// ([`Registry::opening`]).
    pub fn delta_since(&self, peer: &Vector) -> Option<Delta> {
        let lacks = |origin| (!peer.is_retired(origin)).then(|| peer.seq(origin));
        self.encode(lacks, self.config.delta_bytes)
    }

    /// Returns the operations that each nest in `after` issued after the given sequence number.
    /// Returns `None` if the log no longer holds all of them. The peer must then compare its whole
    /// registry with this one ([`Registry::opening`]).
    pub fn delta_after(&self, after: &BTreeMap<NestId, u64>) -> Option<Delta> {
        self.encode(|origin| after.get(&origin).copied(), self.config.delta_bytes)
    }

    /// Returns the entries of this replica's version vector that are behind the peer's. The peer
    /// passes them to [`Registry::delta_after`].
    pub fn lacking(&self, peer: &Vector) -> BTreeMap<NestId, u64> {
        let lacking = peer.iter().filter(|&dot| !self.covers(dot));
        lacking.map(|dot| (dot.origin, self.vector.seq(dot.origin))).collect()
    }

    /// Returns all operations that this nest issued after sequence number `seq`. Returns `None` if
    /// the log no longer holds all of them. A delta of several megabytes is truncated; see
    /// [`Delta::more`].
    pub fn delta_of_mine(&self, seq: u64) -> Option<Delta> {
        self.encode(self.mine_after(seq), self.config.own_delta_bytes)
    }

    /// Like [`Registry::delta_of_mine`], but with a lower size limit. Used to send new operations
    /// to all peers, in several deltas if necessary.
    pub fn delta_to_push(&self, seq: u64) -> Option<Delta> {
        self.encode(self.mine_after(seq), self.config.delta_bytes)
    }

    fn mine_after(&self, seq: u64) -> impl Fn(NestId) -> Option<u64> {
        let me = self.me;
        move |origin| (origin == me).then_some(seq)
    }

    /// Returns the operations that this nest issued since the last call, to send them to all peers.
    /// Returns `None` if there are none, or if they no longer all fit in the log. Peers then notice
    /// the missing operations when they next see this nest's version vector.
    pub fn take_delta(&mut self) -> Option<Delta> {
        let last = self.last_dot();
        if self.taken >= last.seq {
            return None;
        }
        let delta = self.delta_of_mine(self.taken);
        self.taken = delta.as_ref().map_or(last.seq, |delta| delta.upto(self.me));
        delta
    }

    /// Applies a batch of operations from a peer.
    ///
    /// Operations with timestamps far in the future are applied too, because rejecting one would
    /// block all later operations of the same nest. A record with such a timestamp can still be
    /// overwritten.
    pub fn join<'a>(&mut self, delta: &'a Delta) -> Joined<'a> {
        let blob = match Blob::parse(&delta.0) {
            Ok(blob) => blob,
            Err(error) => return Joined::Bad(error),
        };
        if blob.spans.iter().any(|span| !self.covers(span.from)) {
            return Joined::Gap;
        }
        let hashes = match self.check(&blob) {
            Ok(hashes) => hashes,
            Err(error) => return Joined::Bad(error),
        };
        let mut touched = Touched::with_capacity_and_hasher(hashes.len(), RandomState::default());
        let mut by_retired = Vec::new();
        for (item, at) in blob.items.clone().flatten().zip(0..) {
            if at % PREFETCHED == 0 {
                self.live.prefetch(hashes.iter().skip(at).take(PREFETCHED).copied());
            }
            match item {
                Item::Op { dot, hash, covers, op } if !self.covers(dot) => {
                    self.apply(dot, hash, covers, op, &mut touched);
                }
                Item::Op { dot, op: Op::Add(entry), .. } if self.vector.is_retired(dot.origin) => {
                    by_retired.push(entry);
                }
                Item::Record(entry) => self.put_peers(&entry, &mut touched),
                _ => {}
            }
        }
        // Keep the records of a writer that this nest has retired since it asked for the delta.
        // Such a record can replace one that the operations above have removed.
        for entry in by_retired {
            self.put_peers(&entry, &mut touched);
        }
        let mut changes = self.finish(touched);
        changes.find_causes(blob.items.flatten());
        Joined::Applied(changes)
    }

    /// Validates the whole delta before anything is applied. All items must be readable, and the
    /// operations must be complete and in order. If the delta contains operations of this nest,
    /// this nest must really have issued them. Returns the hash of each item's name.
    fn check(&self, blob: &Blob<'_>) -> Result<Vec<u64>, DecodeError> {
        let mut hashes = Vec::new();
        let mut spans = blob.spans.iter();
        let (mut last, mut end) = (Dot { origin: NestId(0), seq: 0 }, 0);
        for item in blob.items.clone() {
            match item? {
                Item::Op { dot, hash, covers, op } => {
                    hashes.push(hash);
                    if last.seq == end {
                        let span = spans.next().ok_or(DecodeError::Sequence(dot.origin))?;
                        (last, end) = (span.from, span.to().seq);
                    }
                    last.seq += 1;
                    if dot != last {
                        return Err(DecodeError::Sequence(dot.origin));
                    }
                    covers.into_iter().chain([dot]).try_for_each(|dot| self.check_own(dot))?;
                    if let Op::Add(entry) = op {
                        entry.check()?;
                    }
                }
                Item::Record(entry) => {
                    hashes.push(entry.hash());
                    self.check_own(entry.dot)?;
                    entry.check()?;
                }
                _ => return Err(DecodeError::Misplaced),
            }
        }
        if last.seq < end {
            return Err(DecodeError::Sequence(last.origin));
        }
        spans.next().map_or(Ok(hashes), |span| Err(DecodeError::Sequence(span.from.origin)))
    }

    /// Rejects a forged operation: one that carries this nest's ID but wasn't issued by this nest.
    pub(super) fn check_own(&self, dot: Dot) -> Result<(), DecodeError> {
        let is_forged = dot.origin == self.me && !self.covers(dot);
        if is_forged { Err(DecodeError::Forged) } else { Ok(()) }
    }

    /// Marks an operation as known and adds it to the log. Drops the oldest operation if the log is
    /// full.
    pub(super) fn log(&mut self, logged: Logged) {
        self.revision += 1;
        self.vector.raise(logged.dot);
        self.dead.remove(&logged.dot);
        // Evict before pushing. Pushing onto a full `VecDeque` would double its capacity.
        if self.log.len() >= self.config.log_len {
            self.log.pop_front();
        }
        if self.config.log_len > 0 {
            self.log.push_back(logged);
        }
    }

    /// Encodes the operations that a peer lacks, up to about `max_bytes`. Returns `None` if the log
    /// no longer holds them all. `after(nest)` is the peer's version vector entry for `nest`, or
    /// `None` to skip that nest.
    pub(super) fn encode(
        &self,
        after: impl Fn(NestId) -> Option<u64>,
        max_bytes: usize,
    ) -> Option<Delta> {
        let lacks = |dot: Dot| after(dot.origin).is_some_and(|seq| seq < dot.seq);
        let lacking = self.vector.iter().filter(|last| lacks(*last));
        let lacking = lacking.map(|last| last.seq - after(last.origin).unwrap_or(0));
        let missing = lacking.fold(0, u64::saturating_add) as usize;
        // Search from the end, because a peer usually lacks only the latest operations.
        let newest_first = self.log.iter().rev().filter(|logged| lacks(logged.dot));
        let mut ops: Vec<_> = newest_first.take(missing).collect();
        if ops.len() < missing {
            return None;
        }
        ops.sort_unstable_by_key(|logged| logged.dot);
        let (mut blob, mut more) = (Writer::default(), false);
        let (mut sent, mut dead) = (BTreeMap::new(), Vec::new());
        for ops in ops.chunk_by(|a, b| a.dot.origin == b.dot.origin) {
            let Some(Dot { origin, seq }) = ops.first().map(|first| first.dot) else { continue };
            let from = Dot { origin, seq: seq - 1 };
            blob.start(from);
            let mut len = 0;
            for logged in ops {
                if blob.len() >= max_bytes {
                    more = true;
                    break;
                }
                self.encode_op(logged, &mut blob, &mut dead);
                len += 1;
            }
            if len > 0 {
                blob.span(Span { from, len });
                sent.insert(origin, from.seq + len);
            }
        }
        let knows = |dot: Dot| {
            let sent = sent.get(&dot.origin).copied().unwrap_or(0);
            sent.max(after(dot.origin).unwrap_or(0)) >= dot.seq
        };
        self.encode_successors(&mut dead, knows, &mut blob);
        Some(Delta(blob.finish(if more { MORE } else { 0 }).into()))
    }

    fn encode_op(&self, logged: &Logged, blob: &mut Writer, dead: &mut Vec<u64>) {
        let &Logged { dot, hash, ref covers, removal } = logged;
        let added = || self.live.group(hash).find(|entry| entry.dot == dot);
        let op = added().map(Op::Add).or(removal.map(Op::Remove)).unwrap_or_else(|| {
            dead.push(hash);
            Op::Void
        });
        blob.op(dot, hash, &op, covers);
    }

    /// Appends the current records for the name hashes in `dead`. These hashes belong to operations
    /// in the delta whose records have since been replaced.
    ///
    /// Example: nest A starts a bird, and nest B overwrites the record. A delta of only A's
    /// operations contains the start, but no record. Without B's record, the receiver would treat
    /// the bird as removed until B's operation arrives.
    fn encode_successors(
        &self,
        dead: &mut Vec<u64>,
        knows: impl Fn(Dot) -> bool,
        blob: &mut Writer,
    ) {
        dead.sort_unstable();
        dead.dedup();
        let successors = dead.iter().flat_map(|&hash| self.live.group(hash));
        successors.filter(|entry| !knows(entry.dot)).for_each(|entry| blob.record(&entry));
    }
}
