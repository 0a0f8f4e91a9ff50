//! The receiving side of a registry comparison: range-based set reconciliation with a peer. Used if
//! this nest lacks operations that the peer's log no longer holds.
//!
//! The peer sends digests or records of hash ranges ([`Ranges`]), and this nest compares each range
//! as the message arrives. If the digests of a range differ, this nest requests the digests of its
//! subranges. For a range with few records, it requests the records instead.
//!
//! When only one side has a record, the other side's version vector tells why. If that vector
//! covers the record, the record was removed. If not, the record is new.
//!
//! Both registries may change during a comparison. Two rules make that safe:
//!
//! - When *all* ranges have been compared, this nest adopts the version vector that the peer sent
//!   at the beginning. A later vector could cover new operations in ranges that were already
//!   compared. This nest would then appear to have those operations, and no peer would ever send
//!   them.
//! - Until the comparison ends, this nest remembers which ranges are done. Otherwise a message from
//!   a third nest could bring back a record that the peer has removed.
//!
//! An answer may span several messages. Each message says at which hash the whole answer ends
//! ([`Ranges::upto`]). This nest can therefore request the next ranges as soon as the first message
//! arrives, and neither side waits for the other.
//!
//! If this nest has few or none of the peer's records in a range, it requests all records of the
//! range at once, because more digests would only take time. A new nest therefore receives the
//! whole registry as a stream.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::registry::changes::{RecordEvent, Touched};
use crate::registry::codec::{Blob, Item, Items, MAX_SEQ, Writer};
use crate::registry::digest::Sum;
use crate::registry::ranges::{Opening, Ranges, RangesWanted, parts};
use crate::registry::vector::MAX_LAST_OPS;
use crate::registry::{Change, DecodeError, Registry, Vector};
use crate::{Dot, NestId};

/// The result of handling one message of a registry comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Compared {
    /// The message was applied, and the comparison continues. Contains the changed names, and the
    /// next request to the peer if there is one.
    Going(Vec<Change>, Option<RangesWanted>),
    /// The message was applied and completed the comparison: this nest now has everything that the
    /// peer had when the comparison began. Contains the changed names.
    Done(Vec<Change>),
    /// The message is outdated, or doesn't belong to the current comparison. Nothing changed.
    Ignored,
    /// The message can't be decoded. Nothing changed.
    Bad(DecodeError),
}

/// A running comparison of this nest's registry with a peer's.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    peer: NestId,
    /// The peer's version vector when the comparison began. `dead` holds the peer's tombstones from
    /// the same moment.
    vector: Vector,
    dead: BTreeSet<Dot>,
    /// The revision of the peer's registry when the comparison began. Messages with a lower
    /// revision are rejected: they predate `vector`, so they may lack records that it covers.
    revision: u64,
    repair: bool,
    /// The hash ranges that remain to be compared. The key is the last hash of the range.
    open: BTreeMap<u64, Open>,
    /// The sequence number of the last `RangesWanted` message sent to the peer.
    number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Open {
    first: u64,
    wants: Wants,
}

/// What to request from the peer for a hash range in which the two registries differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wants {
    /// Request the digests of the subranges.
    Parts,
    /// Request the records that this nest lacks. The request lists those that it has.
    Missing,
    /// Request all records of the range.
    All,
}

impl Comparison {
    /// Whether the comparison has already dealt with the record `dot`. Two things must hold: the
    /// peer had seen the record when the comparison began, and the range containing `hash` is done.
    /// If this nest doesn't have such a record, the record was removed or replaced.
    pub(super) fn compared(&self, hash: u64, dot: Dot) -> bool {
        self.knew(dot) && !self.is_open(hash)
    }

    fn knew(&self, dot: Dot) -> bool {
        // Don't use `Vector::covers`. It returns `true` for every operation of a pruned nest, even
        // one that the peer never received. This nest would conclude that the peer had removed the
        // record, and might delete the only copy.
        self.vector.has_seen(dot) || self.dead.contains(&dot)
    }

    /// Whether this record must go if the peer lacks it. In a repair, that includes the records of
    /// retired nests. The peer rejects those, so the registries would differ for ever if this nest
    /// kept them.
    fn removes(&self, dot: Dot) -> bool {
        self.knew(dot) || (self.repair && self.vector.is_retired(dot.origin))
    }

    fn is_open(&self, hash: u64) -> bool {
        self.open.range(hash..).next().is_some_and(|(_, open)| open.first <= hash)
    }

    fn open_in(&self, range: &RangeInclusive<u64>) -> Vec<(RangeInclusive<u64>, Wants)> {
        let (first, last) = (*range.start(), *range.end());
        let parts = self.open.range(first..).take_while(|(_, open)| open.first <= last);
        parts.map(|(&end, open)| (open.first.max(first)..=end.min(last), open.wants)).collect()
    }

    fn close(&mut self, range: &RangeInclusive<u64>) {
        let (first, last) = (*range.start(), *range.end());
        while let Some((&end, &open)) = self.open.range(first..).next()
            && open.first <= last
        {
            self.open.remove(&end);
            if open.first < first {
                self.open.insert(first - 1, open);
            }
            if end > last {
                self.open.insert(end, Open { first: last + 1, ..open });
            }
        }
    }
}

impl Registry {
    /// Returns the peer whose registry is being compared with this one, if there is one.
    pub fn comparing_with(&self) -> Option<NestId> {
        self.comparison.as_ref().map(|comparison| comparison.peer)
    }

    /// Whether the running comparison is a repair: the nests have equal version vectors, but
    /// different records.
    pub fn is_repairing(&self) -> bool {
        self.comparison.as_ref().is_some_and(|comparison| comparison.repair)
    }

    /// Aborts the comparison with this peer. Records already received are kept.
    pub fn forget_comparison(&mut self, peer: NestId) {
        if self.comparing_with() == Some(peer) {
            self.comparison = None;
        }
    }

    /// Handles a peer's message with digests or records of hash ranges. A message with an
    /// [`Opening`] starts a comparison, unless one is already running.
    pub fn compare(&mut self, peer: NestId, message: &Ranges) -> Compared {
        let blob = match Blob::parse(&message.items) {
            Ok(blob) => blob,
            Err(error) => return Compared::Bad(error),
        };
        if let Err(error) = self.check_message(message, &blob) {
            return Compared::Bad(error);
        }
        let known = self.vector_digest();
        let fits = |comparison: &Comparison| {
            // A repair continues only while the nests' version vectors are equal. Otherwise a
            // difference may be due to an operation that only one of them has.
            let comparable = !comparison.repair || message.known == known;
            comparison.peer == peer && message.revision >= comparison.revision && comparable
        };
        let mut comparison = match (self.comparison.take(), &message.opening) {
            (None, Some(opening)) => begin(peer, message.revision, opening, &blob),
            (Some(comparison), None) if fits(&comparison) => comparison,
            (other, _) => {
                self.comparison = other;
                return Compared::Ignored;
            }
        };
        let (mut touched, mut items) = (Touched::default(), blob.items);
        while let Some(Ok(item)) = items.next() {
            // Each `Range` item is a header. The range's digests or records are the items after it.
            match item {
                Item::Range { first, last, in_parts: true } => {
                    self.compare_parts(&mut comparison, &(first..=last), items.clone());
                }
                Item::Range { first, last, in_parts: false } => {
                    let range = first..=last;
                    self.compare_records(&mut comparison, &range, items.clone(), &mut touched);
                }
                _ => {}
            }
        }
        if comparison.open.is_empty() {
            self.finish_comparison(&comparison);
            return Compared::Done(self.finish(touched).collect());
        }
        let wanted = if message.number != comparison.number {
            // This message answers an older request. A newer request was already sent.
            None
        } else if message.last {
            Some(self.next_request(&mut comparison, 0))
        } else {
            let from = message.upto.checked_add(1);
            let from = from.filter(|&from| comparison.open.range(from..).next().is_some());
            from.map(|from| self.next_request(&mut comparison, from))
        };
        self.comparison = Some(comparison);
        Compared::Going(self.finish(touched).collect(), wanted)
    }

    /// If a comparison is running, returns the peer and a new request for all ranges that remain to
    /// be compared. Used when the last request or its answer may have been lost.
    pub fn ranges_wanted(&mut self) -> Option<(NestId, RangesWanted)> {
        let mut comparison = self.comparison.take()?;
        let wanted = self.next_request(&mut comparison, 0);
        let peer = comparison.peer;
        self.comparison = Some(comparison);
        Some((peer, wanted))
    }

    fn next_request(&self, comparison: &mut Comparison, from: u64) -> RangesWanted {
        comparison.number += 1;
        let mut blob = Writer::default();
        for (&last, open) in comparison.open.range(from..) {
            let range = open.first.max(from)..=last;
            blob.range(&range, open.wants == Wants::Parts);
            if open.wants == Wants::Missing {
                self.live.range(range).for_each(|entry| blob.have(entry.dot));
            }
            if blob.len() >= self.config.message_bytes {
                break;
            }
        }
        RangesWanted { number: comparison.number, items: blob.finish(0).into() }
    }

    fn compare_parts(
        &self,
        comparison: &mut Comparison,
        range: &RangeInclusive<u64>,
        inside: Items<'_>,
    ) {
        let sums = inside.map_while(|item| match item {
            Ok(Item::Sum(sum)) => Some(sum),
            _ => None,
        });
        let sums: Vec<_> = sums.collect();
        for (part, theirs) in parts(range, sums.len() as u64).zip(sums) {
            let mine = self.live.sum(&part);
            if mine == theirs {
                comparison.close(&part);
                continue;
            }
            // Choose the next request only if the whole subrange is still waiting for digests.
            // Otherwise this message is a duplicate, and the choice was already made.
            if let [(open, Wants::Parts)] = &*comparison.open_in(&part)
                && *open == part
            {
                comparison.close(&part);
                let (first, last) = part.into_inner();
                let wants = self.wants(first == last, mine, theirs);
                comparison.open.insert(last, Open { first, wants });
            }
        }
    }

    /// Chooses what to request for a range in which the two replicas differ.
    fn wants(&self, is_single: bool, mine: Sum, theirs: Sum) -> Wants {
        let far_more = mine.records.saturating_mul(self.config.far_more) <= theirs.records;
        if far_more || theirs.records == 0 {
            Wants::All
        } else if is_single || mine.records.max(theirs.records) <= self.config.leaf_records.into() {
            Wants::Missing
        } else {
            Wants::Parts
        }
    }

    /// Compares the records of one range. The peer's records are the leading items of `inside`.
    fn compare_records<'a>(
        &mut self,
        comparison: &mut Comparison,
        range: &RangeInclusive<u64>,
        inside: Items<'a>,
        touched: &mut Touched<'a>,
    ) {
        let (mut theirs, mut held) = (Vec::new(), BTreeSet::new());
        for item in inside.flatten() {
            match item {
                Item::Record(entry) => theirs.push(entry),
                Item::Have(dot) => _ = held.insert(dot),
                _ => break,
            }
        }
        held.extend(theirs.iter().map(|entry| entry.dot));
        for (open, _) in comparison.open_in(range) {
            // Remove the records that the peer has seen but no longer holds.
            let missing = self.live.range(open.clone());
            let missing = missing.filter(|e| comparison.removes(e.dot) && !held.contains(&e.dot));
            for (hash, dot) in missing.map(|e| (e.hash(), e.dot)).collect::<Vec<_>>() {
                self.kill(hash, dot, RecordEvent::Missing, touched);
            }
            for entry in theirs.iter().filter(|entry| open.contains(&entry.hash())) {
                self.put_peers(entry, touched);
            }
        }
        comparison.close(range);
    }

    /// Completes a comparison by merging the version vector and tombstones that the peer sent at
    /// the beginning.
    ///
    /// That includes the last operations of the nests that the peer has retired. Otherwise a third
    /// nest could bring back one of their records, whose removal this nest has just skipped.
    fn finish_comparison(&mut self, comparison: &Comparison) {
        self.revision += 1;
        self.dead.extend(&comparison.dead);
        let me = self.me;
        let last_ops =
            comparison.vector.last_ops().iter().copied().filter(|last| last.origin != me);
        self.adopt(comparison.vector.iter().chain(last_ops));
    }

    /// Advances the version vector to include these operations, and drops the tombstones that
    /// become redundant.
    pub(super) fn adopt(&mut self, known: impl Iterator<Item = Dot>) {
        for dot in known {
            if !self.vector.covers(dot) {
                self.vector.raise(dot);
            }
        }
        self.dead.retain(|dot| !self.vector.covers(*dot));
    }

    /// Validates the whole message before anything is applied.
    fn check_message(&self, message: &Ranges, blob: &Blob<'_>) -> Result<(), DecodeError> {
        if let Some(Opening { vector, .. }) = &message.opening {
            if vector.seq(self.me) > self.last_dot().seq {
                return Err(DecodeError::Forged);
            }
            let mut dots = vector.iter().chain(vector.last_ops().iter().copied());
            if vector.last_ops().len() > MAX_LAST_OPS || dots.any(|dot| dot.seq > MAX_SEQ) {
                return Err(DecodeError::Number);
            }
        }
        let mut within: Option<(RangeInclusive<u64>, bool)> = None;
        for item in blob.items.clone() {
            match (item?, &within) {
                (Item::Range { first, last, in_parts }, _) => {
                    within = Some((first..=last, in_parts))
                }
                (Item::Sum(_), Some((_, true))) => {}
                (Item::Seen(dot), None) if message.opening.is_some() => {
                    self.check_own(dot)?;
                }
                (Item::Have(dot), Some((_, false))) => self.check_own(dot)?,
                (Item::Record(entry), Some((range, false))) => {
                    entry.check()?;
                    self.check_own(entry.dot)?;
                    if !range.contains(&entry.hash()) {
                        return Err(DecodeError::Misplaced);
                    }
                }
                _ => return Err(DecodeError::Misplaced),
            }
        }
        Ok(())
    }
}

fn begin(peer: NestId, revision: u64, opening: &Opening, blob: &Blob<'_>) -> Comparison {
    let seen = blob.items.clone().map_while(|item| match item {
        Ok(Item::Seen(dot)) => Some(dot),
        _ => None,
    });
    let all = Open { first: 0, wants: Wants::Parts };
    Comparison {
        peer,
        vector: opening.vector.clone(),
        dead: seen.collect(),
        revision,
        repair: opening.repair,
        open: BTreeMap::from([(u64::MAX, all)]),
        number: 0,
    }
}
