//! Stores copies of the states of birds that run on other nests. If such a nest dies, its birds
//! continue from these copies.

#[cfg(feature = "sim")]
use std::collections::BTreeSet;

#[cfg(feature = "sim")]
use bytes::Bytes;

use crate::collections::name_map::NameMap;
use crate::collections::sweep::Sweep;
use crate::nest::instances::Instances;
use crate::nest::instances::in_transit::Handover;
use crate::nest::io::Io;
use crate::registry::{Record, Registry};
use crate::wire::{Checkpoint, Checkpointed, Forget, Frame, InstanceKey, Snapshot};
use crate::{BirdName, Config, Dot, Fence, NestId, Time, View, Why};

/// The copy of a bird's state that this nest holds for another nest.
#[derive(Debug)]
pub(crate) struct HeldCopy {
    pub(crate) birth: Dot,
    pub(crate) fence: Fence,
    number: u64,
    /// The nest that runs the bird. If the runner dies, this copy may be the last one.
    runner: NestId,
    pub(crate) snapshot: Snapshot,
}

/// Maximum number of stored copies of one bird from one nest. Those of other nests don't count: after a partition,
/// each may be the last of its state.
const MAX_COPIES: usize = 2;

impl HeldCopy {
    fn is_covered_by(&self, from: NestId, forget: &Forget) -> bool {
        self.runner == from && self.rank() <= (forget.instance.fence, forget.number)
    }

    fn is_replaced_by(&self, new: &Snapshot) -> bool {
        new.has(&self.snapshot.id()) || self.snapshot.instance == new.instance
    }

    pub(crate) const fn rank(&self) -> (Fence, u64) {
        (self.fence, self.number)
    }

    /// Lets the bird continue from this copy if it is newer than the state in `handover`. If neither
    /// includes the other, the bird will merge one of the two.
    pub(crate) fn add_to(self, handover: &mut Handover, why: Why) {
        let Self { fence, snapshot, .. } = self;
        let carried = &mut handover.carried;
        // Of two instances' checkpoints, the later one continues, wherever it was stored.
        let is_later = carried.copy && snapshot.number.is_some() && fence > handover.fence;
        handover.fence = handover.fence.max(fence);
        carried.standby = true;
        match &carried.snapshot {
            Some(present) if present.has(&snapshot.id()) => {}
            Some(present) if !snapshot.has(&present.id()) => {
                let merged = if is_later || carried.yields_to(&snapshot) {
                    carried.snapshot.replace(snapshot)
                } else {
                    Some(snapshot)
                };
                carried.others.extend(merged);
            }
            _ => {
                carried.snapshot = Some(snapshot);
                carried.copy |= why == Why::NestLost;
            }
        }
    }
}

/// All copies that this nest holds for other nests.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// Usually one copy of each bird. After a partition there may be one from each instance.
    held: NameMap<Vec<HeldCopy>>,
    bytes: usize,
    /// When each hand-over backup expires. After handing a bird over, this nest keeps the bird's
    /// last state as a backup.
    backup_expiry: NameMap<Time>,
}

impl Copies {
    pub(crate) fn contains(&self, name: &BirdName) -> bool {
        self.held.contains_key(name)
    }

    pub(crate) fn has_any_of(&self, runner: NestId) -> bool {
        self.held.values().flatten().any(|held| held.runner == runner)
    }

    /// Stores a copy, and drops the older copies that it replaces.
    pub(crate) fn put(&mut self, name: &BirdName, held: HeldCopy) {
        self.take(name, |old| old.is_replaced_by(&held.snapshot));
        self.bytes += held.snapshot.state.len();
        let runner = held.runner;
        let copies = self.held.get_or_insert_with(name, Vec::new);
        copies.push(held);
        copies.sort_by_key(HeldCopy::rank);
        let mut of_runner = copies.iter().rev().filter(|copy| copy.runner == runner);
        if let Some(oldest) = of_runner.nth(MAX_COPIES).map(HeldCopy::rank) {
            self.take(name, |other| other.runner == runner && other.rank() == oldest);
        }
    }

    /// Removes and returns this bird's copies that match the predicate `which`.
    pub(crate) fn take(
        &mut self,
        name: &BirdName,
        which: impl Fn(&HeldCopy) -> bool,
    ) -> Vec<HeldCopy> {
        let Some(copies) = self.held.get_mut(name) else { return Vec::new() };
        let (out, rest) = std::mem::take(copies).into_iter().partition(which);
        *copies = rest;
        if copies.is_empty() {
            self.held.remove(name);
            self.backup_expiry.remove(name);
        }
        self.bytes -= out.iter().map(|held: &HeldCopy| held.snapshot.state.len()).sum::<usize>();
        out
    }
}

impl Copies {
    pub(crate) fn on_checkpoint(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        from: NestId,
        checkpoint: Checkpoint,
    ) {
        let Checkpoint { instance: InstanceKey { name, birth, fence }, number, snapshot } =
            checkpoint;
        let stopped = registry.covers(birth) && !registry.is_alive(&name, birth);
        if io.view().member(from).is_none() || stopped {
            // Ignore the checkpoint if the sender isn't a member or the bird was stopped. The
            // sender retries until it gets an ack or learns that the bird was stopped.
            return;
        }
        let held = HeldCopy { birth, fence, number, runner: from, snapshot };
        let refused = !self.store_copy(&io.config, &name, held);
        io.send(from, &Frame::Checkpointed(Checkpointed { name, number, refused }));
    }

    /// Stores a copy, unless the same or a newer one is stored already. Returns `false` if there is
    /// no room for it.
    fn store_copy(&mut self, config: &Config, name: &BirdName, held: HeldCopy) -> bool {
        let snapshot_id = held.snapshot.id();
        let known = || self.held.get(name).into_iter().flatten();
        if known().any(|known| known.snapshot.has(&snapshot_id)) {
            return true;
        }
        let replaced = known().filter(|old| old.is_replaced_by(&held.snapshot));
        let freed: usize = replaced.map(|old| old.snapshot.state.len()).sum();
        let has_room = self.bytes - freed + held.snapshot.state.len() <= config.standby_bytes;
        if has_room {
            self.put(name, held);
        }
        has_room
    }

    pub(crate) fn on_forget(&mut self, from: NestId, forget: &Forget) {
        self.take(&forget.instance.name, |held| held.is_covered_by(from, forget));
    }

    /// Keeps the last state of a bird that was handed over to nest `runner`, as a backup until the
    /// new instance's first checkpoint is replicated.
    pub(crate) fn keep_for(
        &mut self,
        now: Time,
        config: &Config,
        instances: &Instances,
        name: &BirdName,
        runner: NestId,
    ) {
        let Some(handover) = instances.handover(name).filter(|handover| handover.carried.standby)
        else {
            return;
        };
        let Some(snapshot) = handover.carried.snapshot.clone() else { return };
        let (birth, fence, number) = (handover.birth, handover.fence, snapshot.id().reach());
        if self.store_copy(config, name, HeldCopy { birth, fence, number, runner, snapshot }) {
            let until = now + config.aftermath;
            self.backup_expiry.insert(name.clone(), until);
        }
    }

    /// Drops the expired backups of birds that this nest handed over. By now, the new instances
    /// have usually replicated a checkpoint.
    pub(crate) fn expire_backups(&mut self, now: Time, view: &View) {
        let old = self.backup_expiry.iter().filter(|(_, until)| **until <= now);
        for name in old.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.backup_expiry.remove(&name);
            self.take(&name, |held| held.number == u64::MAX && view.member(held.runner).is_some());
        }
    }

    pub(crate) fn forget_stopped(&mut self, registry: &Registry, name: &BirdName) {
        if self.held.contains_key(name) {
            self.take(name, |held| !registry.is_alive(name, held.birth));
        }
    }

    /// Moves a bird's stored checkpoints into `handover`, the data from which the bird will hatch
    /// next.
    pub(crate) fn with_copy(
        &mut self,
        record: &Record,
        why: Why,
        mut handover: Handover,
    ) -> Handover {
        let mut copies = self.take(&record.name, |_| true);
        copies.retain(|held| held.birth == record.birth);
        if matches!(why, Why::Revive) {
            copies.clear();
        }
        for held in copies.into_iter().rev() {
            held.add_to(&mut handover, why);
        }
        handover
    }

    pub(crate) fn copies(&self) -> (usize, usize) {
        (self.held.len(), self.bytes)
    }

    #[cfg(feature = "sim")]
    pub(crate) fn copies_of_lost(
        &self,
        alive: &BTreeSet<NestId>,
        forgets: &[(NestId, Forget)],
    ) -> Vec<(Dot, Bytes)> {
        let is_forgotten = |name: &BirdName, held: &HeldCopy| {
            forgets.iter().any(|(from, forget)| {
                forget.instance.name == *name && held.is_covered_by(*from, forget)
            })
        };
        let held =
            self.held.iter().flat_map(|(name, copies)| copies.iter().map(move |copy| (name, copy)));
        let lost =
            held.filter(|(name, held)| !alive.contains(&held.runner) && !is_forgotten(name, held));
        lost.map(|(_, held)| (held.birth, held.snapshot.state.clone())).collect()
    }

    /// Continues a pass over the birds of which this nest holds copies.
    pub(crate) fn next_names(&self, sweep: &mut Sweep, budget: &mut usize) -> Vec<BirdName> {
        sweep.next(&self.held, budget)
    }

    /// Whether this nest holds a copy of this bird for a nest that is gone.
    pub(crate) fn has_orphaned(&self, view: &View, name: &BirdName) -> bool {
        self.held.get(name).into_iter().flatten().any(|held| view.member(held.runner).is_none())
    }

    /// Removes and returns those copies of a bird whose nests are gone.
    pub(crate) fn take_orphaned(&mut self, view: &View, name: &BirdName) -> Vec<HeldCopy> {
        self.take(name, |held| view.member(held.runner).is_none())
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::io::testing::bird;
    use crate::nest::snapshots::checkpoint_store::*;
    use crate::wire::InstanceId;
    use crate::{Config, SpeciesId};

    #[test]
    fn the_copies_of_two_rivals_do_not_push_out_that_of_a_third_nest() {
        let mut copies = Copies::default();
        for (runner, fence) in [(1, 1), (2, 2), (3, 3), (3, 4), (3, 5)] {
            let (runner, fence) = (NestId(runner), Fence(fence));
            let snapshot = Snapshot {
                species: SpeciesId(1),
                instance: InstanceId(runner, fence),
                number: Some(1),
                past: Vec::new(),
                state: vec![7].into(),
                history: "".into(),
            };
            let birth = Dot { origin: NestId(1), seq: 1 };
            copies.put(&bird("a"), HeldCopy { birth, fence, number: 1, runner, snapshot });
        }
        let kept: Vec<_> =
            copies.take(&bird("a"), |_| true).iter().map(|copy| copy.fence.0).collect();
        assert_eq!(kept, [1, 2, 4, 5]);
    }

    #[test]
    fn a_bird_continues_from_the_checkpoint_of_its_later_instance_wherever_that_was_stored() {
        let birth = Dot { origin: NestId(1), seq: 1 };
        let checkpoint = |fence| Snapshot {
            species: SpeciesId(1),
            instance: InstanceId(NestId(1), fence),
            number: Some(1),
            past: Vec::new(),
            state: vec![7].into(),
            history: "".into(),
        };
        for (offered, fence) in [(Fence(1), Fence(2)), (Fence(2), Fence(1))] {
            let mut handover = Handover::of_copy(birth, offered, checkpoint(offered));
            let snapshot = checkpoint(fence);
            let held = HeldCopy { birth, fence, number: 1, runner: NestId(1), snapshot };
            held.add_to(&mut handover, Why::Move);
            assert_eq!(handover.carried.snapshot, Some(checkpoint(Fence(2))));
        }
    }

    #[test]
    fn a_full_store_refuses_checkpoints_until_the_runner_lets_it_forget_one() {
        let mut io = Io::with_peers(2, Config { standby_bytes: 10, ..Config::default() });
        let (mut copies, registry, runner) = (Copies::default(), io.registry(), NestId(1));
        let key = |name| InstanceKey {
            name: bird(name),
            birth: Dot { origin: runner, seq: 1 },
            fence: Fence(1),
        };
        let mut is_stored = |copies: &mut Copies, name| {
            let snapshot = Snapshot {
                species: SpeciesId(1),
                instance: InstanceId(runner, Fence(1)),
                number: Some(1),
                past: Vec::new(),
                state: vec![7; 6].into(),
                history: "".into(),
            };
            copies.on_checkpoint(
                &mut io,
                &registry,
                runner,
                Checkpoint { instance: key(name), number: 1, snapshot },
            );
            matches!(io.sent().as_slice(), [(_, Frame::Checkpointed(answer))] if !answer.refused)
        };
        assert!(is_stored(&mut copies, "a"));
        for (from, frees) in [(NestId(2), false), (runner, true)] {
            copies.on_forget(from, &Forget { instance: key("a"), number: 1 });
            assert_eq!(is_stored(&mut copies, "b"), frees);
        }
    }
}
