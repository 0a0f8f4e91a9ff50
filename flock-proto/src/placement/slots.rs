//! Multi-probe consistent hashing, precomputed for 65,536 slots.
//!
//! The top 16 bits of a hash select a slot. Each slot probes the ring at [`PROBES`] positions, and
//! each probe measures its distance to the next point. The point with the shortest distance wins
//! the slot for its nest. A new nest only adds points, so slots move only to that nest.
//!
//! Source: Appleton and O'Reilly, "Multi-probe consistent hashing", 2015.

use crate::Rng;

const SLOT_BITS: u32 = 16;
const SLOTS: usize = 1 << SLOT_BITS;

/// The bits of a hash that don't select its slot.
const WITHIN: u64 = u64::MAX >> SLOT_BITS;

/// Ring lookups per slot. With 48 and three nests, each nest's share of the names has a standard
/// deviation below 1 %.
const PROBES: usize = 48;

/// The offsets from a slot's first hash at which the ring is probed. They must be the same on all
/// nests.
fn offsets() -> impl Iterator<Item = u64> {
    let mut rng = Rng::new(0);
    (0..PROBES).map(move |_| rng.next_u64())
}

/// The ring positions to look up for this hash. They are the same for all hashes in a slot.
pub(super) fn probes(hash: u64) -> impl Iterator<Item = u64> {
    offsets().map(move |offset| (hash & !WITHIN).wrapping_add(offset))
}

const fn slot_of(hash: u64) -> usize {
    (hash >> (u64::BITS - SLOT_BITS)) as usize
}

/// The owner of each slot, as an index into the ring's list of nests.
#[derive(Clone)]
pub(super) struct Slots(Box<[u16]>);

impl Slots {
    /// Assigns all slots. Each point is a position on the ring with the index of its nest.
    pub(super) fn new(points: &[(u64, u16)]) -> Self {
        // Each probe is at a slot's start plus an offset. Searching for the next point from every
        // probe would be slow. Instead, subtract the offset from each point. The top bits of the
        // result are then a slot, and the remaining bits are the point's distance from that slot's
        // probe.
        //
        // `closest[slot]` packs the shortest distance (high bits) with the index of that point's
        // nest (low 16 bits).
        let mut closest = vec![u64::MAX; SLOTS];
        for offset in offsets() {
            for &(at, nest) in points {
                let at = at.wrapping_sub(offset);
                if let Some(slot) = closest.get_mut(slot_of(at)) {
                    *slot = (*slot).min(at << SLOT_BITS | u64::from(nest));
                }
            }
        }
        // A slot without a point has the same owner as the next slot.
        let mut next = closest.iter().copied().find(|&slot| slot != u64::MAX).unwrap_or(0);
        let mut owners = vec![0; SLOTS];
        for (owner, &slot) in owners.iter_mut().zip(&closest).rev() {
            next = std::hint::select_unpredictable(slot == u64::MAX, next, slot);
            *owner = next as u16;
        }
        Self(owners.into())
    }

    pub(super) fn owner(&self, hash: u64) -> Option<usize> {
        self.0.get(slot_of(hash)).map(|&owner| owner.into())
    }

    /// The first and the last hash of each slot that this nest owns.
    pub(super) fn owned_by(&self, nest: usize) -> impl Iterator<Item = (u64, u64)> {
        let owned = (0u64..).zip(&self.0).filter(move |(_, owner)| usize::from(**owner) == nest);
        owned.map(|(slot, _)| slot << (u64::BITS - SLOT_BITS)).map(|first| (first, first | WITHIN))
    }
}
