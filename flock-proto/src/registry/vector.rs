//! Version vectors, which say which registry operations a replica has received.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::collections::nest_map::NestMap;
use crate::registry::digest::mix;
use crate::{Dot, NestId};

/// A version vector: for each incarnation of a nest, the sequence number up to which all its
/// operations are known.
///
/// An incarnation that isn't listed is *retired* if its ID is at or below the *watermark*. A retired
/// incarnation is dead, all members know all its operations, and other nests have replaced the
/// records that it wrote. Leaving retired incarnations out keeps the vector's size proportional to
/// the number of live nests.
///
/// Source: Parker et al., "Detection of Mutual Inconsistency in Distributed Systems", 1983.
#[derive(Clone, Debug, Default, Eq, Serialize, Deserialize)]
pub struct Vector {
    #[serde(with = "as_map")]
    seqs: NestMap<u64>,
    watermark: NestId,
    /// The last operations of the incarnations that were most recently retired after an orderly
    /// end. They tell a peer that lags behind which of its records are gone rather than unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    last_ops: Vec<Dot>,
}

pub(super) const MAX_LAST_OPS: usize = 16;

// Replicas with the same operations may remember different `last_ops`.
impl PartialEq for Vector {
    fn eq(&self, other: &Self) -> bool {
        (&self.seqs, self.watermark) == (&other.seqs, other.watermark)
    }
}

impl Vector {
    /// Creates an empty vector.
    pub const fn new() -> Self {
        Self { seqs: NestMap::new_vec(), watermark: NestId(0), last_ops: Vec::new() }
    }

    /// Returns the sequence number up to which the operations of nest `origin` are known, or 0 if
    /// the vector doesn't list the nest.
    pub fn seq(&self, origin: NestId) -> u64 {
        self.listed(origin).unwrap_or(0)
    }

    /// Like [`Vector::seq`], but returns `None` if the vector doesn't list the nest.
    pub fn listed(&self, origin: NestId) -> Option<u64> {
        self.seqs.get(&origin).copied()
    }

    /// Whether this operation and all earlier ones of the same nest are known. Also true if the
    /// nest is dead and was removed from the vector.
    pub fn covers(&self, dot: Dot) -> bool {
        match self.listed(dot.origin) {
            Some(seq) => seq >= dot.seq,
            None => dot.seq == 0 || dot.origin <= self.watermark,
        }
    }

    /// Whether this operation was certainly received. [`covers`](Self::covers) is also true for
    /// operations of a retired nest that never arrived.
    pub(crate) fn has_seen(&self, dot: Dot) -> bool {
        self.seq(dot.origin) >= dot.seq
            || self.last_ops.iter().any(|last| last.origin == dot.origin && last.seq >= dot.seq)
    }

    /// The last operations of some retired nests: see [`has_seen`](Self::has_seen).
    pub(crate) fn last_ops(&self) -> &[Dot] {
        &self.last_ops
    }

    /// Remembers the last operations of retired nests, and forgets the oldest beyond the limit.
    pub(super) fn note_last_ops(&mut self, last_ops: &[Dot]) {
        for &last in last_ops.iter().rev().take(MAX_LAST_OPS).rev() {
            if !self.has_seen(last) {
                self.last_ops.push(last);
            }
        }
        self.last_ops.drain(..self.last_ops.len().saturating_sub(MAX_LAST_OPS));
    }

    /// Whether this vector covers every operation that `other` covers.
    pub fn covers_all(&self, other: &Self) -> bool {
        other.iter().all(|dot| self.covers(dot))
    }

    /// Returns the watermark: the greatest ID of a dead nest that was removed from the vector, or 0
    /// if there is none. Nests with lower IDs that the vector doesn't list were removed too.
    pub const fn watermark(&self) -> NestId {
        self.watermark
    }

    /// Whether the nest `origin` is dead and was removed from the vector.
    pub fn is_retired(&self, origin: NestId) -> bool {
        origin <= self.watermark && self.listed(origin).is_none()
    }

    /// Whether `other` still lists a dead nest that was removed from this vector.
    pub fn retires_of(&self, other: &Self) -> bool {
        self.watermark > NestId(0) && other.iter().any(|dot| self.is_retired(dot.origin))
    }

    /// Marks the operation `to` and all earlier ones of the same nest as known. Does nothing if
    /// they are known already.
    pub fn raise(&mut self, to: Dot) {
        if to.seq > self.seq(to.origin) {
            self.seqs.insert(to.origin, to.seq);
        }
    }

    /// Removes the dead nests `gone`, and raises `self.watermark` to at least `watermark`. All IDs in
    /// `gone` must be at most `watermark`.
    pub(super) fn retire(&mut self, watermark: NestId, gone: &[NestId]) {
        self.seqs.retain(|origin, _| !gone.contains(origin));
        self.watermark = self.watermark.max(watermark);
    }

    /// Returns a digest, for comparing vectors without sending them.
    pub(super) fn digest(&self) -> u64 {
        // No operation has this number, so pruning a nest always changes the digest.
        let watermark =
            (self.watermark > NestId(0)).then_some(Dot { origin: self.watermark, seq: u64::MAX });
        let digests = self.iter().chain(watermark).map(|dot| mix(dot.origin.0 ^ mix(dot.seq)));
        digests.fold(0, u64::wrapping_add)
    }

    /// Iterates over the last known operation of each listed nest, ordered by the nests' IDs.
    pub fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        self.seqs.iter().map(|(&origin, &seq)| Dot { origin, seq })
    }

    /// Returns how many nests the vector lists.
    pub fn len(&self) -> usize {
        self.seqs.len()
    }

    /// Whether the vector lists no nest.
    pub fn is_empty(&self) -> bool {
        self.seqs.is_empty()
    }
}

impl FromIterator<Dot> for Vector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let seqs = dots.into_iter().filter(|dot| dot.seq > 0).map(|dot| (dot.origin, dot.seq));
        Self { seqs: sorted(seqs.collect()), watermark: NestId(0), last_ops: Vec::new() }
    }
}

/// Makes a map from a list of nests and sequence numbers, which a peer may send in any order. If a
/// nest appears several times, its greatest sequence number is kept.
fn sorted(mut seqs: Vec<(NestId, u64)>) -> NestMap<u64> {
    seqs.sort_unstable_by_key(|&(origin, seq)| (origin, Reverse(seq)));
    seqs.dedup_by_key(|(origin, _)| *origin);
    NestMap::from_sorted_store_unchecked(seqs)
}

/// Serializes the entries as a map. The deserializer of `NestMap` isn't used, because it trusts the
/// entry count in a message and reserves that much memory.
mod as_map {
    use std::fmt;

    use serde::de::{MapAccess, Visitor};
    use serde::{Deserializer, Serializer};

    use crate::NestId;
    use crate::collections::nest_map::NestMap;

    pub(super) fn serialize<S: Serializer>(seqs: &NestMap<u64>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(seqs.iter())
    }

    struct Entries;

    impl<'de> Visitor<'de> for Entries {
        type Value = NestMap<u64>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map from incarnations to sequence numbers")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
            let mut seqs = Vec::new();
            while let Some(entry) = entries.next_entry::<NestId, u64>()? {
                seqs.push(entry);
            }
            Ok(super::sorted(seqs))
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<NestMap<u64>, D::Error> {
        from.deserialize_map(Entries)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::Rng;
    use crate::registry::vector::*;

    fn random(rng: &mut Rng) -> Vector {
        let dot = |rng: &mut Rng| Dot { origin: NestId(1 + rng.below(12)), seq: rng.below(4) };
        let mut vector: Vector = (0..rng.below(10)).map(|_| dot(rng)).collect();
        vector.retire(NestId(rng.below(6)), &[]);
        vector
    }

    #[test]
    fn a_vector_covers_another_if_it_covers_each_of_its_operations() {
        let mut rng = Rng::new(3);
        let mut covered = 0;
        for _ in 0..2_000 {
            let (a, b) = (random(&mut rng), random(&mut rng));
            assert_eq!(a.covers_all(&b), b.iter().all(|dot| a.covers(dot)), "{a:?} {b:?}");
            let retires = a.watermark() > NestId(0) && b.iter().any(|dot| a.is_retired(dot.origin));
            assert_eq!(a.retires_of(&b), retires, "{a:?} {b:?}");
            let of = |id: NestId| a.iter().find(|dot| dot.origin == id).map(|dot| dot.seq);
            let ids: Vec<NestId> = b.iter().map(|dot| dot.origin).collect();
            assert!(ids.iter().all(|&id| a.listed(id) == of(id)), "{a:?} {b:?}");
            covered += usize::from(a.covers_all(&b) && !b.is_empty());
        }
        assert!(covered > 20, "{covered}");
    }

    #[test]
    fn the_first_pruning_changes_the_digest_however_many_operations_the_nest_issued() {
        for seq in 1..=3 {
            let before: Vector = [Dot { origin: NestId(5), seq }].into_iter().collect();
            let mut after = before.clone();
            after.retire(NestId(5), &[NestId(5)]);
            assert!(after.is_retired(NestId(5)));
            assert_ne!(after.digest(), before.digest(), "{seq} operations");
        }
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the test measures the duration")]
    fn collecting_a_vector_gives_the_same_result_fast_in_any_order() {
        let mut rng = Rng::new(11);
        for _ in 0..2_000 {
            let dot = |rng: &mut Rng| Dot { origin: NestId(rng.below(9)), seq: rng.below(4) };
            let dots: Vec<Dot> = (0..rng.below(12)).map(|_| dot(&mut rng)).collect();
            let mut raised = Vector::new();
            dots.iter().for_each(|&dot| raised.raise(dot));
            assert_eq!(dots.iter().copied().collect::<Vector>(), raised, "{dots:?}");
        }
        // Guard against quadratic time. The IDs descend, so inserting them one by one would shift
        // the whole sorted list each time. That would take half a minute here, and an hour for the
        // longest vector that fits into a frame.
        let begun = std::time::Instant::now();
        let many = (1..=200_000).rev().map(|id| Dot { origin: NestId(id), seq: 1 });
        assert_eq!(many.collect::<Vector>().len(), 200_000);
        assert!(begun.elapsed().as_secs() < 5, "{:?}", begun.elapsed());
    }

    #[test]
    fn a_vector_is_serialized_as_a_map_and_read_in_any_order()
    -> Result<(), Box<dyn std::error::Error>> {
        #[derive(Serialize)]
        struct Map {
            seqs: BTreeMap<NestId, u64>,
            watermark: NestId,
        }
        let vector: Vector =
            [(7, 2), (3, 5)].map(|(id, seq)| Dot { origin: NestId(id), seq }).into_iter().collect();
        let seqs = BTreeMap::from([(NestId(3), 5), (NestId(7), 2)]);
        let bytes = rmp_serde::to_vec_named(&Map { seqs, watermark: NestId(0) })?;
        assert_eq!(rmp_serde::to_vec_named(&vector)?, bytes);
        assert_eq!(rmp_serde::from_slice::<Vector>(&bytes)?, vector);
        // MessagePack for {"seqs": {7: 1, 3: 5, 7: 2}, "watermark": 0}: unsorted, with a duplicate.
        let odd = [&b"\x82\xa4seqs"[..], &[0x83, 7, 1, 3, 5, 7, 2], b"\xa9watermark\x00"].concat();
        assert_eq!(rmp_serde::from_slice::<Vector>(&odd)?, vector);
        Ok(())
    }
}
