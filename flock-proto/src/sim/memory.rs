//! The state of simulated birds: which calls each instance handled.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{Fence, NestId};

/// Identifies an instance by the incarnation of the nest on which it hatched, and by its first fencing token. A host
/// and a token aren't unique together, because a host that restarts during a partition may use a token again.
pub(super) type HostedInstanceId = (NestId, Fence);

/// The state of a simulated bird, including what it inherited from earlier instances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Memory {
    /// The instance that this state belongs to.
    instance: HostedInstanceId,
    /// The sequence number of the checkpoint from which this state was read. `None` for the state
    /// of a running instance, and for the final state of an ended one.
    number: Option<u64>,
    /// The handled calls, grouped by the instance that handled them.
    instances: BTreeMap<HostedInstanceId, Known>,
}

/// The part of a bird's state that one instance contributed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Known {
    /// The version of this instance's state that was last restored or merged: a checkpoint number,
    /// or `u64::MAX` for the final state.
    reach: u64,
    numbers: BTreeSet<u64>,
}

/// Returns a number that orders the states of one instance: checkpoints by number, and the final
/// state last.
fn reach(number: Option<u64>) -> u64 {
    number.unwrap_or(u64::MAX)
}

/// The result of merging a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The two states didn't overlap.
    Fresh,
    /// The two states overlapped, because both descend from the same checkpoint.
    Partly,
    /// A duplicate: this state, or a later state of the same instance, had already been merged.
    Twice,
}

impl Memory {
    /// Creates the empty state of a new instance.
    pub(super) fn of(instance: HostedInstanceId) -> Self {
        Self { instance, ..Self::default() }
    }

    pub(super) const fn instance(&self) -> HostedInstanceId {
        self.instance
    }

    /// Whether this state was read from a checkpoint.
    pub(super) const fn is_checkpoint(&self) -> bool {
        self.number.is_some()
    }

    pub(super) fn note(&mut self, number: u64) {
        self.instances.entry(self.instance).or_default().numbers.insert(number);
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.instances.values().flat_map(|known| &known.numbers).copied()
    }

    /// Iterates over the instances that contributed to this state: the current one, and those whose
    /// states it inherited or merged.
    pub(super) fn known_instances(&self) -> impl Iterator<Item = HostedInstanceId> {
        self.instances.keys().copied().chain([self.instance])
    }

    pub(super) fn knows(&self, instance: HostedInstanceId) -> bool {
        self.instance == instance || self.instances.contains_key(&instance)
    }

    /// Returns the initial state of the next instance, which continues from this state.
    pub(super) fn passed_on(self, instance: HostedInstanceId) -> Self {
        let mut instances = self.instances;
        // Add an entry even for an instance that handled no call, so that a second merge is
        // detected.
        instances.entry(self.instance).or_default().reach = reach(self.number);
        Self { instance, instances, number: None }
    }

    /// Merges another instance's state into this one.
    pub(super) fn merge(&mut self, other: Self) -> Taken {
        let known = self.instances.get(&other.instance).map(|known| known.reach);
        let twice = other.instance == self.instance
            || known.is_some_and(|known| known >= reach(other.number));
        let numbers: BTreeSet<u64> = self.numbers().collect();
        let partly = other.numbers().any(|number| numbers.contains(&number));
        for (instance, known) in other.passed_on(self.instance).instances {
            let mine = self.instances.entry(instance).or_default();
            mine.reach = mine.reach.max(known.reach);
            mine.numbers.extend(known.numbers);
        }
        match (twice, partly) {
            (true, _) => Taken::Twice,
            (false, true) => Taken::Partly,
            (false, false) => Taken::Fresh,
        }
    }

    /// Encodes the state as a checkpoint with this number, or as the final state if `number` is
    /// `None`.
    pub(super) fn encode(&self, number: Option<u64>) -> Bytes {
        let mut bytes = BytesMut::new();
        put_instance(&mut bytes, self.instance);
        bytes.put_u64_le(reach(number));
        for (instance, Known { reach, numbers }) in &self.instances {
            put_instance(&mut bytes, *instance);
            bytes.put_u64_le(*reach);
            bytes.put_u32_le(numbers.len() as u32);
            numbers.iter().for_each(|&number| bytes.put_u64_le(number));
        }
        bytes.freeze()
    }

    /// Decodes a state. Returns `None` if the bytes are invalid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut bytes = bytes;
        let mut memory = Self::of(get_instance(&mut bytes)?);
        memory.number = Some(bytes.try_get_u64_le().ok()?).filter(|number| *number != u64::MAX);
        while !bytes.is_empty() {
            let instance = get_instance(&mut bytes)?;
            let known = memory.instances.entry(instance).or_default();
            known.reach = bytes.try_get_u64_le().ok()?;
            for _ in 0..bytes.try_get_u32_le().ok()? {
                known.numbers.insert(bytes.try_get_u64_le().ok()?);
            }
        }
        Some(memory)
    }
}

fn put_instance(bytes: &mut BytesMut, (nest, fence): HostedInstanceId) {
    bytes.put_u64_le(nest.0);
    bytes.put_u64_le(fence.0);
}

fn get_instance(bytes: &mut &[u8]) -> Option<HostedInstanceId> {
    let nest = NestId(bytes.try_get_u64_le().ok()?);
    Some((nest, Fence(bytes.try_get_u64_le().ok()?)))
}

#[cfg(test)]
mod tests {
    use crate::sim::memory::*;

    #[test]
    fn a_state_is_inherited_completely_and_merged_once() {
        let mut first = Memory::of((NestId(0), Fence(1)));
        first.note(7);
        let read = Memory::decode(&first.encode(None)).expect("a memory");
        assert_eq!(read, first);
        let mut next = read.passed_on((NestId(0), Fence(2)));
        next.note(8);
        assert_eq!(next.numbers().collect::<Vec<_>>(), [7, 8]);
        let mut other = Memory::of((NestId(0), Fence(3)));
        assert_eq!(other.merge(next.clone()), Taken::Fresh);
        assert_eq!([other.merge(next), other.merge(first)], [Taken::Twice; 2]);
        assert_eq!(other.numbers().count(), 2);
    }

    #[test]
    fn a_state_after_a_restored_checkpoint_is_partly_known() {
        let mut first = Memory::of((NestId(0), Fence(1)));
        first.note(7);
        let read = |bytes: Bytes| Memory::decode(&bytes).expect("a memory");
        let checkpoint = read(first.encode(Some(3)));
        let mut next = checkpoint.clone().passed_on((NestId(1), Fence(2)));
        first.note(8);
        let (later, end) = (read(first.encode(Some(4))), read(first.encode(None)));
        assert_eq!(next.merge(checkpoint), Taken::Twice);
        assert_eq!([next.merge(later), next.merge(end.clone())], [Taken::Partly; 2]);
        assert_eq!(next.merge(end), Taken::Twice);
        assert_eq!(next.numbers().collect::<Vec<_>>(), [7, 8]);
    }
}
