//! The consistent hash ring, which determines the owner of each name.
//!
//! A name is hashed to 48 positions, and each position measures its distance to the next point on
//! the ring. The point with the shortest distance gets the name. `slots.rs` precomputes that for the
//! whole ring, and a search among some of the nests walks the ring itself.

use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};

use hashring::HashRing;
use xxhash_rust::xxh3::xxh3_64;

use crate::collections::nest_map::NestMap;
use crate::placement::slots::{Slots, probes};
use crate::{NestId, NestName};

/// Number of points on the ring per unit of weight.
///
/// With 256 points, each of three equal nests owns a third of the names to within a few percent.
/// Building the ring for a hundred nests takes a few milliseconds.
pub const POINTS_PER_WEIGHT: u32 = 256;

/// The greatest weight of a nest. Together with [`POINTS_PER_WEIGHT`], it limits the size of the
/// ring.
pub const MAX_WEIGHT: u32 = 64;

/// A consistent hash ring, which assigns each name to a nest.
///
/// The same members with the same weights give the same owners on every machine and in every build:
/// positions are xxh3 hashes of bytes, and a test compares them with fixed values.
///
/// Source: Karger et al., "Consistent Hashing and Random Trees", 1997.
#[derive(Clone)]
pub struct Ring {
    circle: HashRing<Point, BuildHasherDefault<PassThrough>>,
    /// The nests that have points, with their weights.
    weights: NestMap<u32>,
    /// Set if there are several nests.
    slots: Option<Slots>,
}

impl Ring {
    /// Creates a ring over these nests, in any order. A nest with weight 0 gets no points.
    pub fn new<'a>(nests: impl IntoIterator<Item = (NestId, &'a NestName, u32)>) -> Self {
        let mut weights = NestMap::new();
        let nests = nests.into_iter().filter(|(_, _, weight)| *weight > 0);
        let points = nests.flat_map(|(nest, name, weight)| {
            weights.insert(nest, weight.min(MAX_WEIGHT));
            let count = weight.min(MAX_WEIGHT) * POINTS_PER_WEIGHT;
            positions(name, count).map(move |at| Point { at, nest })
        });
        let mut points: Vec<Point> = points.collect();
        // As one number, points compare without a branch.
        points.sort_unstable_by_key(|point| u128::from(point.at) << 64 | u128::from(point.nest.0));
        // Two points practically never have the same position. If they do, every machine keeps the
        // same one.
        points.dedup_by_key(|point| point.at);
        Self::with(points, weights)
    }

    fn with(points: Vec<Point>, weights: NestMap<u32>) -> Self {
        let slots = (weights.len() > 1).then(|| {
            let index = |nest| weights.find_index(&nest).unwrap_or_default() as u16;
            Slots::new(
                &points.iter().map(|point| (point.at, index(point.nest))).collect::<Vec<_>>(),
            )
        });
        let mut circle = HashRing::with_hasher(BuildHasherDefault::new());
        // `add` would sort the whole ring again for each point.
        circle.batch_add(points);
        Self { circle, weights, slots }
    }

    /// Returns the ring with only these nests, which must be sorted.
    pub(super) fn only(&self, nests: &[NestId]) -> Self {
        let mut weights = self.weights.clone();
        weights.retain(|nest, _| nests.binary_search(nest).is_ok());
        let points = self.points_from(0).filter(|point| weights.contains_key(&point.nest));
        Self::with(points.copied().collect(), weights)
    }

    /// The nest that owns this hash. `None` if the ring is empty.
    pub fn owner(&self, hash: u64) -> Option<NestId> {
        let index = self.slots.as_ref().map_or(Some(0), |slots| slots.owner(hash))?;
        self.weights.get_indexed(index).map(|(nest, _)| *nest)
    }

    /// The nest that would own this hash if the ring had only the nests that `accepts` selects.
    pub fn first(&self, hash: u64, accepts: &dyn Fn(NestId) -> bool) -> Option<NestId> {
        let owner = self.owner(hash)?;
        if accepts(owner) {
            return Some(owner);
        }
        let mut accepted = self.weights.keys().copied().filter(|&nest| accepts(nest));
        let any = accepted.next()?;
        if accepted.next().is_none() {
            return Some(any);
        }
        let (mut best, mut distance) = (None, u64::MAX);
        for probe in probes(hash) {
            let mut closer = self
                .points_from(probe)
                .take_while(move |point| point.at.wrapping_sub(probe) < distance);
            if let Some(point) = closer.find(|point| accepts(point.nest)) {
                (best, distance) = (Some(point.nest), point.at.wrapping_sub(probe));
            }
        }
        best
    }

    /// All points, beginning with the first one at or after this hash. `HashRing::get_with_replicas`
    /// would clone the ring.
    fn points_from(&self, mut hash: u64) -> impl Iterator<Item = &Point> {
        (0..self.circle.len()).map_while(move |_| {
            self.circle.get(&hash).inspect(|point| hash = point.at.wrapping_add(1))
        })
    }

    /// Whether the ring has no points, so that nobody owns any name.
    pub fn is_empty(&self) -> bool {
        self.weights.is_empty()
    }

    /// The nest's weight in the ring; 0 if the nest isn't part of it.
    pub fn weight(&self, nest: NestId) -> u32 {
        self.weights.get(&nest).copied().unwrap_or(0)
    }

    /// Whether each name has the same owner in both rings.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.weights == other.weights
    }

    /// Whether any nest has joined the ring or gained weight since `before`.
    pub(crate) fn has_grown(&self, before: &Self) -> bool {
        self.weights.iter().any(|(nest, weight)| *weight > before.weight(*nest))
    }

    pub(crate) fn may_gain(&self, before: &Self, nest: NestId) -> bool {
        let shrank = |(id, weight): (&NestId, &u32)| *id != nest && self.weight(*id) < *weight;
        let grew = self.weight(nest) > before.weight(nest);
        self.weight(nest) > 0 && (grew || before.weights.iter().any(shrank))
    }

    /// The fraction of all hashes that a nest owns, from 0 to 1.
    pub fn share(&self, nest: NestId) -> f64 {
        let owned: u128 = self.arcs(nest).map(Segment::len).sum();
        owned as f64 / (1u128 << 64) as f64
    }

    /// The hash ranges that a nest owns, in ascending order.
    pub fn arcs(&self, nest: NestId) -> impl Iterator<Item = Segment> + '_ {
        let mut arcs = Vec::<Segment>::new();
        for (first, to) in self.slots_of(nest) {
            let after = first.wrapping_sub(1);
            match arcs.last_mut() {
                Some(last) if last.to == after => last.to = to,
                _ => arcs.push(Segment { after, to }),
            }
        }
        if self.slots.is_none() && self.weights.contains_key(&nest) {
            arcs.push(Segment::whole());
        }
        arcs.into_iter()
    }

    /// The hash ranges that `nest` owns in this ring but didn't own in `before`. If only one of the
    /// rings has several nests, returns all ranges of `nest`.
    pub fn gained(&self, before: &Self, nest: NestId) -> Vec<Segment> {
        match (&self.slots, &before.slots) {
            (Some(_), Some(_)) => {
                let gained = self.slots_of(nest).filter(|&(_, to)| before.owner(to) != Some(nest));
                gained.map(|(first, to)| Segment { after: first.wrapping_sub(1), to }).collect()
            }
            (None, None) if before.weights.contains_key(&nest) => Vec::new(),
            _ => self.arcs(nest).collect(),
        }
    }

    /// The first and the last hash of each slot that a nest owns.
    fn slots_of(&self, nest: NestId) -> impl Iterator<Item = (u64, u64)> {
        let owner = self.slots.as_ref().zip(self.weights.find_index(&nest).ok());
        owner.into_iter().flat_map(|(slots, index)| slots.owned_by(index))
    }
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ring({} points)", self.circle.len())
    }
}

/// An arc of the ring: the hashes above `after`, up to and including `to`. If `to` isn't greater
/// than `after`, the arc wraps around the end of the circle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The last hash before the arc.
    pub after: u64,
    /// The last hash of the arc.
    pub to: u64,
}

impl Segment {
    /// The arc that contains all hashes.
    pub(crate) const fn whole() -> Self {
        Self { after: u64::MAX, to: u64::MAX }
    }

    /// Whether the arc contains a hash.
    pub const fn contains(self, hash: u64) -> bool {
        if self.after < self.to {
            hash > self.after && hash <= self.to
        } else {
            hash > self.after || hash <= self.to
        }
    }

    /// The arc as one or two inclusive ranges of hashes. There are two if the arc wraps around the
    /// end of the circle.
    pub fn ranges(self) -> impl Iterator<Item = (u64, u64)> {
        let above = self.after.checked_add(1);
        let parts = if self.after < self.to {
            [above.map(|from| (from, self.to)), None]
        } else {
            [above.map(|from| (from, u64::MAX)), Some((0, self.to))]
        };
        parts.into_iter().flatten()
    }

    /// The number of hashes in the arc.
    fn len(self) -> u128 {
        // For the whole ring, `to - after` wraps to 0, but the length is 2^64. To get this case
        // right, subtract 1 as `u64` and add it back as `u128`.
        u128::from(self.to.wrapping_sub(self.after).wrapping_sub(1)) + 1
    }
}

/// The positions of a nest's points. Each is the xxh3 hash of the nest's name, a zero byte, and the
/// point's index as four little-endian bytes. Names contain no zero byte, so no two points hash the
/// same bytes.
fn positions(name: &NestName, count: u32) -> impl Iterator<Item = u64> + use<> {
    let mut bytes = [name.as_str().as_bytes(), &[0]].concat();
    let prefix = bytes.len();
    (0..count).map(move |index| {
        bytes.truncate(prefix);
        bytes.extend_from_slice(&index.to_le_bytes());
        xxh3_64(&bytes)
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Point {
    at: u64,
    nest: NestId,
}

impl Hash for Point {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.at);
    }
}

/// The hasher for `hashring`. Names and points are already hashed by xxh3, so this hasher returns
/// the number that it is given.
#[derive(Clone, Default)]
struct PassThrough(u64);

impl Hasher for PassThrough {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {}

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

#[cfg(test)]
mod tests {
    use crate::BirdName;
    use crate::placement::ring::*;

    fn names(n: u64) -> Vec<NestName> {
        (1..=n).filter_map(|i| NestName::new(&format!("nest-{i}")).ok()).collect()
    }

    fn ring(names: &[NestName]) -> Ring {
        Ring::new(names.iter().zip(1..).map(|(name, id)| (NestId(id), name, 1)))
    }

    fn hashes(n: u64) -> Vec<u64> {
        (0..n).map(|i| xxh3_64(format!("bird-{i}").as_bytes())).collect()
    }

    #[test]
    fn positions_and_owners_never_change() {
        let names = names(3);
        assert_eq!(positions(&names[0], 1).next(), Some(10_383_316_208_020_439_202));
        let ring = ring(&names);
        let robin = BirdName::new("robin").map(|n| n.hash64()).unwrap_or_default();
        let owners: Vec<_> = [robin, 0, 1 << 63, u64::MAX].map(|h| ring.owner(h)).into();
        assert_eq!(owners, [3, 1, 1, 1].map(|id| Some(NestId(id))));
    }

    #[test]
    fn the_order_of_the_members_does_not_matter() {
        let names = names(5);
        let there = ring(&names);
        let back = Ring::new(
            (1..6)
                .map(NestId)
                .zip(&names)
                .collect::<Vec<_>>()
                .into_iter()
                .rev()
                .map(|(id, name)| (id, name, 1)),
        );
        assert!(hashes(1000).into_iter().all(|h| there.owner(h) == back.owner(h)));
    }

    #[test]
    fn a_join_moves_names_only_to_the_newcomer_and_shares_are_fair() {
        let names = names(4);
        let (three, four) = (ring(&names[..3]), ring(&names));
        let moved: Vec<_> =
            hashes(10_000).into_iter().filter(|&h| three.owner(h) != four.owner(h)).collect();
        assert!(moved.iter().all(|&h| four.owner(h) == Some(NestId(4))));
        assert!((1_800..3_200).contains(&moved.len()), "{}", moved.len());
        let total: f64 = (1..=4).map(|id| four.share(NestId(id))).sum();
        assert!((total - 1.0).abs() < 1e-9);
    }

    #[test]
    fn gained_arcs_contain_exactly_the_names_that_change_owners() {
        let names = names(4);
        let (three, four) = (ring(&names[..3]), ring(&names));
        for (id, (before, now)) in
            (1..=4).flat_map(|id| [(id, (&three, &four)), (id, (&four, &three))])
        {
            let gained = now.gained(before, NestId(id));
            for h in hashes(3000) {
                let expect = now.owner(h) == Some(NestId(id)) && before.owner(h) != now.owner(h);
                assert_eq!(gained.iter().any(|arc| arc.contains(h)), expect);
                let ranged =
                    gained.iter().flat_map(|a| a.ranges()).any(|(lo, hi)| lo <= h && h <= hi);
                assert_eq!(ranged, expect);
            }
        }
        assert_eq!(four.gained(&four, NestId(1)), []);
        assert!(four.gained(&Ring::new([]), NestId(1)).into_iter().eq(four.arcs(NestId(1))));
    }

    #[test]
    fn a_lone_nest_gains_all_hashes_unless_it_was_alone_before() {
        let names = names(2);
        let (none, one, two) = (ring(&[]), ring(&names[..1]), ring(&names));
        let other = Ring::new([(NestId(2), &names[1], 1)]);
        for before in [&none, &two, &other] {
            assert_eq!(one.gained(before, NestId(1)), [Segment::whole()]);
            assert_eq!(one.gained(before, NestId(2)), []);
        }
        assert_eq!(one.gained(&one, NestId(1)), []);
    }

    #[test]
    fn weight_zero_owns_nothing_and_an_empty_ring_has_no_owner() {
        let names = names(2);
        let ring = Ring::new([(NestId(1), &names[0], 0), (NestId(2), &names[1], 1)]);
        assert!(hashes(100).into_iter().all(|h| ring.owner(h) == Some(NestId(2))));
        assert_eq!(ring.first(7, &|nest| nest == NestId(1)), None);
        assert_eq!([1, 2, 3].map(|id| ring.weight(NestId(id))), [0, 1, 0]);
        assert_eq!(Ring::new([]).owner(7), None);
    }
}
