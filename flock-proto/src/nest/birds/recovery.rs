//! Continues birds from the checkpoints that this nest holds, after their nests are gone.

use crate::nest::birds::Birds;
use crate::nest::instances::in_transit::Handover;
use crate::nest::io::Io;
use crate::nest::snapshots::checkpoint_store::HeldCopy;
use crate::{BirdName, Why};

impl Birds {
    /// Recovers a bird from the checkpoints that this nest holds, if the nest that ran it is gone.
    ///
    /// The copy here may be the last one. If this nest owns the name now, the bird continues here
    /// from the copy. Otherwise the copy is handed over to the owner.
    pub(super) fn release_orphaned_copies(&mut self, io: &mut Io, name: &BirdName) {
        if !self.copies.has_orphaned(io.view(), name) {
            return;
        }
        let alive = self.instances.bird(name).is_some();
        if self.owns_name(io, name) && !alive {
            self.dirty.insert(name.clone());
            return;
        }
        let mut copies = self.copies.take_orphaned(io.view(), name);
        copies.retain(|held| self.registry.is_alive(name, held.birth));
        if alive {
            // The local instance didn't hatch from these copies, so merge their states into it.
            copies.into_iter().for_each(|held| {
                self.merges.merge(io, &mut self.instances, &mut self.standby, name, held.snapshot)
            });
        } else if let Some(waiting) = self.instances.handover(name) {
            let state = waiting.carried.snapshot.as_ref();
            let is_new =
                |held: &HeldCopy| state.is_none_or(|state| !state.has(&held.snapshot.id()));
            copies.retain(is_new);
            // After a name conflict, the bird that waits here may be the loser.
            let rivals: Vec<_> =
                copies.extract_if(.., |held| held.birth != waiting.birth).collect();
            self.add_to_handover(name, copies);
            for HeldCopy { birth, fence, snapshot, .. } in rivals {
                self.keep_offer(io, name, Handover::of_copy(birth, fence, snapshot));
            }
        } else if let Some(HeldCopy { birth, fence, snapshot, .. }) = copies.pop() {
            let mut handover = Handover::of_copy(birth, fence, snapshot);
            for held in copies {
                if held.birth == birth {
                    held.add_to(&mut handover, Why::NestLost);
                } else {
                    handover.carried.others.push(held.snapshot);
                }
            }
            self.instances.suspended.insert(name.clone(), handover);
        }
    }

    /// Adds checkpoints to a bird that already waits here for its owner, and offers the bird anew.
    /// This happens if its nest was taken for dead, returned, and then died.
    fn add_to_handover(&mut self, name: &BirdName, copies: Vec<HeldCopy>) {
        if copies.is_empty() {
            return;
        }
        let Some(mut handover) = self.instances.suspended.remove(name) else { return };
        for held in copies.into_iter().rev() {
            held.add_to(&mut handover, Why::NestLost);
        }
        handover.carried.drop_included();
        self.instances.suspended.insert(name.clone(), handover);
    }
}

#[cfg(test)]
mod tests {
    use crate::collections::nest_map::NestMap;
    use crate::nest::birds::recovery::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::wire::{Checkpoint, InstanceId, InstanceKey, Snapshot};
    use crate::{Config, Fence, Hlc, NestId, SpeciesId};

    fn state(nest: u64, number: Option<u64>) -> Snapshot {
        let instance = InstanceId(NestId(nest), Fence(nest));
        Snapshot {
            species: SpeciesId(1),
            instance,
            number,
            past: Vec::new(),
            state: "".into(),
            history: "".into(),
        }
    }

    #[test]
    fn a_bird_continues_from_its_checkpoint_and_merges_the_backup_of_an_instance_that_gave_way() {
        for is_standby in [false, true] {
            let mut io = Io::with_peers(2, Config::default());
            io.see(2);
            let mut birds = Birds::new(io.registry(), Requests::new(1));
            let name = bird("a");
            birds.registry.start(&name, SpeciesId(1), b"", 1, Hlc(1));
            let record = birds.registry.winner(&name).expect("a record");
            let birth = record.birth;
            let confirmed = state(1, Some(7));
            let backup = state(2, None);
            let offers = birds.instances.offers.get_or_insert_with(&name, NestMap::new);
            offers.insert(NestId(2), Handover::of_copy(birth, Fence(2), backup.clone()));
            if is_standby {
                let instance = InstanceKey { name: name.clone(), birth, fence: Fence(1) };
                let checkpoint = Checkpoint { instance, number: 7, snapshot: confirmed.clone() };
                birds.copies.on_checkpoint(&mut io, &birds.registry, NestId(1), checkpoint);
            } else {
                offers.insert(NestId(1), Handover::of_copy(birth, Fence(1), confirmed.clone()));
            }
            let offer = birds.take_offers(&mut io, &name, Some(birth)).0.expect("an offer");
            let mut carried = birds.copies.with_copy(&record, Why::Move, offer).carried;
            carried.others.extend(birds.merges.take_leftovers(&name));
            assert_eq!(carried.snapshot, Some(confirmed), "{is_standby}");
            assert_eq!(carried.others, [backup], "{is_standby}");
        }
    }
}
