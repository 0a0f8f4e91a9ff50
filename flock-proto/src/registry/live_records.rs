//! The records of the registry, in a tree ordered by the hashes of the names. Each node has a
//! digest.
//!
//! A node with few records holds them as a sorted list. Each list entry is a hash with a pointer to
//! the record, so a search reads only the records with the right hash. If a list gets too long, it
//! is split among sixteen child nodes (`parts` in the code), by the next four bits of the hash.
//!
//! The hash function has no secret key, because every nest must compute the same hashes. An
//! attacker can therefore find many names whose hashes start with the same bits. That only makes
//! the tree deeper: long lists are still split, so they stay short.
//!
//! The digest of a node is the sum of the digests of its records. The digest of a hash range can
//! therefore be computed from whole nodes. Only the leaves at the two ends of the range need to be
//! read record by record.

use std::ops::RangeInclusive;

use crate::registry::codec::Entry;
use crate::registry::digest::{Sum, digest};
use crate::registry::packed::{Packed, Tables};
use crate::{Dot, NestId};

/// A list with more records than this is split, unless all its records have the same hash.
const FULL: usize = 64;
/// If a node has fewer records than this, its children are merged into one list.
const SPARSE: u64 = 16;
/// How many bits of the hash select a node's child.
const PART_BITS: u32 = 4;
const PARTS: usize = 1 << PART_BITS;
/// At this depth in the tree, all records of a node have the same hash, so the node can't be split.
const LOWEST: u32 = u64::BITS / PART_BITS;
/// A list that runs out of capacity grows by this many slots. Doubling the capacity would leave a
/// third of the memory unused.
const SPARE: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) struct LiveRecords {
    tree: Tree,
    tables: Tables,
    names: usize,
    /// Whether a record with a diversion was added since `take_new_diversion` was last called.
    has_new_diversion: bool,
}

#[derive(Clone, Debug)]
struct Tree {
    /// The nodes of the tree, starting with the root. The children of a node are adjacent. A single
    /// list keeps all nodes close together in memory, which avoids TLB misses during searches.
    nodes: Vec<Node>,
    /// For each node, the index of its first child, or 0 for a leaf. The other children follow the
    /// first one. Keeping the indexes apart from `nodes` makes them compact enough to fit into the
    /// CPU caches.
    parts: Vec<u32>,
    /// The start indexes of unused blocks in `nodes`. Each block has room for one node's children.
    free: Vec<usize>,
}

/// All records whose hashes start with the same bits.
#[derive(Clone, Debug, Default)]
struct Node {
    sum: Sum,
    /// The records, sorted by hash and name, so that all records of one name are adjacent. Empty
    /// unless the node is a leaf.
    list: Vec<Packed>,
}

impl Default for Tree {
    fn default() -> Self {
        Self { nodes: vec![Node::default()], parts: vec![0], free: Vec::new() }
    }
}

impl LiveRecords {
    pub(super) const fn names(&self) -> usize {
        self.names
    }

    pub(super) const fn take_new_diversion(&mut self) -> bool {
        std::mem::replace(&mut self.has_new_diversion, false)
    }

    /// Returns the digest and the number of all records.
    pub(super) fn total(&self) -> Sum {
        self.tree.nodes.first().map_or(Sum::default(), |root| root.sum)
    }

    pub(super) fn written_by(&self, origin: NestId) -> usize {
        self.tables.written_by(origin)
    }

    /// Returns all records with this hash. If several names have the hash, the records of each name
    /// are adjacent.
    pub(super) fn group(&self, hash: u64) -> impl Iterator<Item = Entry<'_>> + Clone {
        let (list, _) = self.tree.list(hash);
        // A linear scan beats a binary search if the list isn't in the CPU caches. The scan reads
        // the whole list, but the CPU can run those loads in parallel. In a binary search, each
        // load must wait for the previous one.
        let start = list.iter().filter(|record| record.hash < hash).count();
        group(list, start, hash).filter_map(|record| self.tables.unpack(record))
    }

    pub(super) fn siblings<'a>(
        &'a self,
        hash: u64,
        name: &'a str,
    ) -> impl Iterator<Item = Entry<'a>> + Clone {
        self.group(hash).filter(move |entry| entry.name == name)
    }

    /// Warms the CPU caches with the records that have these hashes, and with their lists. The CPU
    /// runs these loads in parallel, which makes applying a batch of operations much faster.
    pub(super) fn prefetch(&self, hashes: impl Iterator<Item = u64>) {
        let lists: Vec<_> = hashes.map(|hash| (self.tree.list(hash).0, hash)).collect();
        // A cache line holds at least two entries, so reading every second entry loads the whole
        // list.
        let entries = lists.iter().flat_map(|(list, _)| list.iter().step_by(2));
        std::hint::black_box(entries.fold(0, |read, record| read ^ record.hash));
        let records = lists.iter().flat_map(|&(list, hash)| group(list, start(list, hash), hash));
        std::hint::black_box(records.fold(0, |read, record| read ^ record.first()));
    }

    /// Iterates over the records in this hash range, ordered by hash and name.
    pub(super) fn range(&self, hashes: RangeInclusive<u64>) -> impl Iterator<Item = Entry<'_>> {
        let (first, end) = (self.tree.list(*hashes.start()), *hashes.end());
        let lists = std::iter::successors(Some(first), move |&(_, last)| {
            (last < end).then(|| self.tree.list(last + 1))
        });
        let inside = lists.flat_map(|(list, _)| list).filter(move |r| hashes.contains(&r.hash));
        inside.filter_map(|record| self.tables.unpack(record))
    }

    /// Returns the digest and the number of the records in a hash range.
    pub(super) fn sum(&self, hashes: &RangeInclusive<u64>) -> Sum {
        let after = hashes.end().checked_add(1);
        after.map_or(self.total(), |after| self.sum_below(after)) - self.sum_below(*hashes.start())
    }

    /// Counts the records whose hashes are lower than `hash`, and computes their combined digest.
    fn sum_below(&self, hash: u64) -> Sum {
        let (mut sum, mut at, mut depth) = (Sum::default(), 0, 0);
        while let Some(first) = self.tree.first_part(at) {
            at = first + part_of(hash, depth);
            depth += 1;
            let lower = self.tree.nodes.get(first..at).into_iter().flatten();
            lower.for_each(|lower| sum += lower.sum);
        }
        let list = self.tree.nodes.get(at).into_iter().flat_map(|node| &node.list);
        let lower = list.take_while(|record| record.hash < hash);
        lower.for_each(|record| sum += self.tables.sum(record));
        sum
    }

    pub(super) fn insert(&mut self, hash: u64, entry: &Entry<'_>) {
        self.has_new_diversion |= entry.needs().diversion().is_some();
        let added = Sum { digest: digest(hash, entry.dot), records: 1 };
        let (at, depth) = self.tree.update(hash, |sum| *sum += added);
        let Some(node) = self.tree.nodes.get_mut(at) else { return };
        let (start, list) = (start(&node.list, hash), &mut node.list);
        let group = group(list, start, hash).filter_map(|record| self.tables.unpack(record));
        self.names += usize::from(!group.clone().any(|other| other.name == entry.name));
        let place = start + group.take_while(|other| other.name < entry.name).count();
        if list.len() == list.capacity() {
            list.reserve_exact(SPARE);
        }
        list.insert(place, self.tables.pack(hash, entry));
        if list.len() > FULL && depth < LOWEST {
            self.tree.split(at, depth, &self.tables);
        }
    }

    pub(super) fn remove(&mut self, hash: u64, dot: Dot) {
        let group = self.group(hash);
        let Some((place, entry)) = (0..).zip(group.clone()).find(|(_, entry)| entry.dot == dot)
        else {
            return;
        };
        let is_last = group.filter(|other| other.name == entry.name).count() == 1;
        let species = entry.species;
        self.names -= usize::from(is_last);
        self.tables.release(dot.origin, species);
        let removed = Sum { digest: digest(hash, dot), records: 1 };
        let (at, _) = self.tree.update(hash, |sum| *sum = *sum - removed);
        let Some(node) = self.tree.nodes.get_mut(at) else { return };
        node.list.remove(start(&node.list, hash) + place);
        node.list.shrink_to(node.list.len() + 2 * SPARE);
        self.tree.merge(hash);
    }
}

impl Tree {
    fn first_part(&self, at: usize) -> Option<usize> {
        self.parts.get(at).filter(|first| **first > 0).map(|first| *first as usize)
    }

    /// Finds the leaf for this hash. Returns its records and the last hash of its range.
    fn list(&self, hash: u64) -> (&[Packed], u64) {
        let (mut at, mut depth) = (0, 0);
        while let Some(first) = self.first_part(at) {
            at = first + part_of(hash, depth);
            depth += 1;
        }
        let list = self.nodes.get(at).map_or(&[][..], |node| &node.list);
        (list, hash | u64::MAX.checked_shr(depth * PART_BITS).unwrap_or(0))
    }

    /// Applies `update` to the digest and record count of each node on the path to this hash.
    /// Returns the index and depth of the leaf.
    fn update(&mut self, hash: u64, update: impl Fn(&mut Sum)) -> (usize, u32) {
        let (mut at, mut depth) = (0, 0);
        loop {
            if let Some(node) = self.nodes.get_mut(at) {
                update(&mut node.sum);
            }
            let Some(first) = self.first_part(at) else { return (at, depth) };
            at = first + part_of(hash, depth);
            depth += 1;
        }
    }

    /// Distributes a leaf's records among new children.
    fn split(&mut self, at: usize, depth: u32, tables: &Tables) {
        let Some(node) = self.nodes.get_mut(at) else { return };
        let (list, mut parts) = (std::mem::take(&mut node.list), <[Node; PARTS]>::default());
        // Load the records into the CPU caches: see `prefetch`.
        std::hint::black_box(list.iter().fold(0, |read, record| read ^ record.first()));
        for record in list {
            if let Some(part) = parts.get_mut(part_of(record.hash, depth)) {
                part.sum += tables.sum(&record);
                part.list.push(record);
            }
        }
        let first = self.free.pop().unwrap_or(self.nodes.len());
        let end = self.nodes.len().min(first + PARTS);
        drop(self.nodes.splice(first..end, parts));
        self.parts.resize(self.nodes.len(), 0);
        if let Some(part) = self.parts.get_mut(at) {
            *part = first as u32;
        }
    }

    /// Walks from the root towards this hash. The first subtree with fewer than `SPARSE` records is
    /// collapsed into a leaf.
    fn merge(&mut self, hash: u64) {
        let (mut at, mut depth) = (0, 0);
        while let Some(first) = self.first_part(at) {
            let sum = self.nodes.get(at).map_or(Sum::default(), |node| node.sum);
            if sum.records < SPARSE {
                let list = self.take_records(at);
                if at == 0 {
                    // The root is now a leaf, so free the memory of all other nodes.
                    *self = Self::default();
                }
                if let Some(node) = self.nodes.get_mut(at) {
                    node.sum = sum;
                    node.list = list;
                }
                return;
            }
            at = first + part_of(hash, depth);
            depth += 1;
        }
    }

    /// Removes and returns all records of a subtree, and frees the nodes below its root.
    fn take_records(&mut self, at: usize) -> Vec<Packed> {
        let node = self.nodes.get_mut(at);
        let mut records = node.map(|node| std::mem::take(&mut node.list)).unwrap_or_default();
        if let Some(first) = self.first_part(at) {
            (first..first + PARTS).for_each(|part| records.extend(self.take_records(part)));
            if let Some(part) = self.parts.get_mut(at) {
                *part = 0;
            }
            self.free.push(first);
        }
        records
    }
}

/// Returns the index of the child that contains this hash. The root has `depth` 0.
const fn part_of(hash: u64, depth: u32) -> usize {
    (hash << (depth * PART_BITS) >> (u64::BITS - PART_BITS)) as usize
}

/// Returns the index of the first record whose hash is at least `hash`.
fn start(list: &[Packed], hash: u64) -> usize {
    list.partition_point(|record| record.hash < hash)
}

/// Returns the records with this hash. `start` is the index of the first one.
fn group(list: &[Packed], start: usize, hash: u64) -> impl Iterator<Item = &Packed> + Clone {
    list.iter().skip(start).take_while(move |record| record.hash == hash)
}

#[cfg(test)]
mod tests {
    use crate::registry::digest::mix;
    use crate::registry::live_records::*;
    use crate::{Hlc, Rng, SpeciesId, hash64};

    fn dot(seq: u64) -> Dot {
        Dot { origin: NestId(7), seq }
    }

    /// Creates a tree with one record for each hash. Also returns each hash with the sequence
    /// number of its record.
    fn fill(hashes: impl Iterator<Item = u64>) -> (LiveRecords, Vec<(u64, u64)>) {
        let mut live = LiveRecords::default();
        let all: Vec<_> = hashes.zip(1..).collect();
        for &(hash, seq) in &all {
            let entry = Entry {
                dot: dot(seq),
                birth: dot(seq),
                hlc: Hlc(seq),
                species: SpeciesId(seq % 3),
                started_by: crate::StartedBy::Request(2),
                halt: None,
                is_copy: false,
                name: &format!("bird-{seq}"),
                args: crate::placement::arguments::ArgumentsRef { payload: b"args", fields: &[] },
            };
            live.insert(hash, &entry);
            assert!(live.group(hash).any(|found| found == entry));
        }
        (live, all)
    }

    /// Checks a subtree and returns its number of leaves.
    fn check_node(live: &LiveRecords, at: usize, prefix: u64, depth: u32) -> usize {
        let (node, mut sum, mut lists) = (&live.tree.nodes[at], Sum::default(), 0);
        if let Some(first) = live.tree.first_part(at) {
            assert!(node.list.is_empty() && node.sum.records >= SPARSE);
            for part in 0..PARTS {
                let prefix = prefix | (part as u64) << (u64::BITS - PART_BITS - depth * PART_BITS);
                lists += check_node(live, first + part, prefix, depth + 1);
                sum += live.tree.nodes[first + part].sum;
            }
        }
        for record in &node.list {
            assert_eq!(record.hash & prefix_mask(depth), prefix);
            sum += live.tables.sum(record);
        }
        assert!(node.list.len() <= FULL + 16 || depth == LOWEST);
        assert!(node.list.is_sorted_by_key(|record| record.hash));
        assert_eq!(node.sum, sum);
        lists.max(1)
    }

    fn prefix_mask(depth: u32) -> u64 {
        !u64::MAX.checked_shr(depth * PART_BITS).unwrap_or(0)
    }

    /// Checks the tree. In random hash ranges, its records must be those of the list `all`.
    fn check(live: &LiveRecords, all: &[(u64, u64)], rng: &mut Rng) {
        check_node(live, 0, 0, 0);
        for _ in 0..200 {
            let near =
                all.get(rng.below(all.len().max(1) as u64) as usize).map_or(5, |(hash, _)| *hash);
            let far = near ^ (rng.next_u64() >> rng.below(64));
            let range = near.min(far)..=near.max(far);
            let (mut sum, mut seqs) = (Sum::default(), Vec::new());
            for &(hash, seq) in all.iter().filter(|(hash, _)| range.contains(hash)) {
                sum += Sum { digest: digest(hash, dot(seq)), records: 1 };
                seqs.push(seq);
            }
            assert_eq!(live.sum(&range), sum, "{range:x?}");
            let mut found: Vec<_> = live.range(range).map(|entry| entry.dot.seq).collect();
            found.sort_unstable();
            seqs.sort_unstable();
            assert_eq!(found, seqs);
        }
        assert_eq!(live.sum(&(0..=u64::MAX)), live.total());
        assert_eq!((live.names(), live.written_by(NestId(7))), (all.len(), all.len()));
    }

    #[test]
    fn splitting_and_merging_lists_keeps_records_order_and_digests() {
        let even = |seq| hash64(&format!("bird-{seq}"));
        let crowded = |seq| match seq % 8 {
            0 => hash64(&format!("bird-{seq}")),
            1 => 0x7777_7777_7777_7777,
            // These hashes differ only in the last eighteen bits.
            _ => 0x7777_7777_7777_7777 ^ (mix(seq) >> 46),
        };
        let hashes: [fn(u64) -> u64; 2] = [even, crowded];
        for hash_of in hashes {
            let mut rng = Rng::new(5);
            let (mut live, mut all) = fill((1..=4000).map(hash_of));
            assert!(check_node(&live, 0, 0, 0) > 100);
            check(&live, &all, &mut rng);
            while !all.is_empty() {
                let (hash, seq) = all.swap_remove(rng.below(all.len() as u64) as usize);
                live.remove(hash, dot(seq));
                if all.len().is_multiple_of(500) {
                    check(&live, &all, &mut rng);
                }
            }
            assert!(live.total() == Sum::default() && live.tree.parts[0] == 0);
        }
    }
}
