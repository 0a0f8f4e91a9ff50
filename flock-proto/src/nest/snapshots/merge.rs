//! Decides which states an instance restores and which it merges.
//!
//! When a bird moves, its new instance is restored from the snapshot of the previous one. After a
//! partition, a bird may have had several instances. The instance that continues then merges the
//! states of the others. Each state must be merged exactly once, no matter how often and from where
//! it arrives. For this, each snapshot names the instances whose states it already contains.

use crate::bugs::{Bug, planted};
use crate::collections::name_map::NameMap;
use crate::nest::instances::Instances;
use crate::nest::instances::instance::Instance;
use crate::nest::instances::lineage::Lineage;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::snapshots::checkpoint_sender::Standby;
use crate::nest::snapshots::saved::SavedStates;
use crate::registry::Record;
#[cfg(feature = "sim")]
use crate::registry::Registry;
use crate::wire::{CarriedSnapshots, InstanceId, Saved, Snapshot};
use crate::{BirdName, BirdState, Config, Effect, Fence, Time};

/// The state of an instance that ended. This nest keeps it for the bird's next instance to merge.
#[derive(Debug)]
struct Leftover {
    snapshot: Snapshot,
    until: Time,
}

/// The states that wait to be merged.
#[derive(Debug, Default)]
pub(crate) struct Merges {
    /// States of instances that ended, for the next instance of each name.
    leftovers: NameMap<Vec<Leftover>>,
    pub(crate) saved: SavedStates,
}

impl Merges {
    /// The states that a bird takes along when it moves. `state` is the last state of its instance,
    /// as reported by the driver.
    pub(crate) fn carried_by(
        &mut self,
        standby: &Standby,
        name: &BirdName,
        bird: &mut Instance,
        state: Option<BirdState>,
    ) -> CarriedSnapshots {
        let mut carried = if !bird.has_hatched {
            std::mem::take(bird.lineage.hatch_states())
        } else if planted(Bug::ForgottenStates) {
            CarriedSnapshots::default()
        } else {
            CarriedSnapshots { snapshot: bird.snapshot(None, state), ..CarriedSnapshots::default() }
        };
        carried.others.extend(self.take_leftovers(name));
        carried.standby |= standby.is_kept(name);
        carried.drop_included();
        carried
    }

    /// Returns the state from which a new instance is restored, and the states that it must merge.
    /// This nest keeps copies of these states until the bird has hatched.
    pub(crate) fn inherit(
        &mut self,
        peers: &Peers,
        record: &Record,
        fence: Fence,
        mut carried: CarriedSnapshots,
    ) -> (Lineage, Option<BirdState>, Vec<BirdState>) {
        let mut lineage = Lineage::new(InstanceId(peers.id, fence));
        carried.others.extend(self.take_leftovers(&record.name));
        let reads = |snapshot: &Snapshot| snapshot.species == record.species;
        carried.snapshot.take_if(|snapshot| !reads(snapshot));
        carried.others.retain(reads);
        carried.drop_included();
        carried.snapshot.iter().chain(&carried.others).for_each(|state| lineage.take_in(state));
        let snapshot = carried.snapshot.as_ref().map(Snapshot::to_state);
        let merges = carried.others.iter().map(Snapshot::to_state).collect();
        if !carried.is_nothing() {
            *lineage.hatch_states() = carried;
        }
        (lineage, snapshot, merges)
    }

    /// Merges the state of another instance of this name into the instance here. If there is no
    /// instance here, the state is kept for the next one.
    pub(crate) fn merge(
        &mut self,
        io: &mut Io,
        instances: &mut Instances,
        standby: &mut Standby,
        name: &BirdName,
        snapshot: Snapshot,
    ) {
        if self.saved.contains(name, &snapshot) {
            return;
        }
        let alive = instances.bird_mut(name).filter(|bird| bird.is_alive());
        let Some(bird) = alive else {
            return self.add_leftover(io.now(), &io.config, name, snapshot);
        };
        let known = bird.lineage.has(&snapshot);
        if snapshot.species != bird.species || known {
            return;
        }
        bird.lineage.take_in(&snapshot);
        let (fence, state) = (bird.fence, snapshot.to_state());
        if !bird.has_hatched {
            bird.lineage.hatch_states().others.push(snapshot.clone());
        }
        bird.lineage.queue(snapshot);
        io.emit(Effect::Merge { name: name.clone(), fence, state });
        standby.renew_checkpoint(io, instances, name);
    }

    pub(crate) fn on_merge_received(instances: &mut Instances, name: &BirdName, fence: Fence) {
        if let Some(bird) = instances.bird_mut(name).filter(|bird| fence >= bird.first_fence()) {
            bird.lineage.dequeue();
        }
    }

    /// Keeps the states that an instance would have merged, if its hatch hadn't failed.
    pub(crate) fn keep_for_next_hatch(&mut self, io: &Io, name: &BirdName, failed: &mut Instance) {
        for snapshot in std::mem::take(failed.lineage.hatch_states()).into_all() {
            self.add_leftover(io.now(), &io.config, name, snapshot);
        }
    }

    /// Keeps a state for the next instance of this bird to merge.
    fn add_leftover(&mut self, now: Time, config: &Config, name: &BirdName, snapshot: Snapshot) {
        let leftover = Leftover { snapshot, until: now + config.aftermath };
        self.leftovers.get_or_insert_with(name, Vec::new).push(leftover);
    }

    pub(crate) fn take_leftovers(
        &mut self,
        name: &BirdName,
    ) -> impl Iterator<Item = Snapshot> + use<> {
        let leftovers = self.leftovers.remove(name).unwrap_or_default();
        leftovers.into_iter().map(|leftover| leftover.snapshot)
    }

    /// Drops the snapshots of ended instances if no local instance has merged them within
    /// `Config::aftermath`.
    pub(crate) fn forget_leftovers(&mut self, now: Time) {
        for leftovers in self.leftovers.values_mut() {
            leftovers.retain(|leftover| now < leftover.until);
        }
        self.leftovers.retain(|_, leftovers| !leftovers.is_empty());
    }

    #[cfg(feature = "sim")]
    pub(crate) fn states_on_the_way(
        &self,
        registry: &Registry,
        instances: &Instances,
        dead: Option<crate::NestId>,
    ) -> Vec<(crate::Dot, bytes::Bytes)> {
        let birds = instances.birds();
        let birds = birds.filter_map(|(_, bird)| Some((bird.birth, bird.lineage.to_hatch_from()?)));
        let kept = instances.suspended().map(|(_, handover)| handover);
        let kept = kept.filter(move |handover| !dead.is_some_and(|dead| handover.is_sent_to(dead)));
        let suspended = kept.map(|handover| (handover.birth, &handover.carried));
        let offers = instances.offers().map(|(_, offer)| (offer.birth, &offer.carried));
        let carried = birds.chain(suspended).chain(offers);
        let carried =
            carried.flat_map(|(birth, c)| c.clone().into_all().map(move |s| (birth, s.state)));
        let left = self.leftovers.iter().flat_map(|(name, left)| {
            let winner = registry.registration(name);
            left.iter().filter_map(move |left| Some((winner?.birth, left.snapshot.state.clone())))
        });
        carried.chain(left).collect()
    }

    /// Keeps what the next instance of a bird must know about an instance that ended because it was
    /// idle.
    pub(crate) fn keep_after_idle(&mut self, io: &mut Io, name: &BirdName, lineage: &mut Lineage) {
        let mut past = lineage.past().to_vec();
        // These states were queued for merging after the instance had saved its own state. Store
        // them, which wakes the bird again to merge them.
        while let Some(state) = lineage.dequeue() {
            past.retain(|snapshot_id| *snapshot_id != state.id());
            self.add_leftover(io.now(), &io.config, name, state);
        }
        self.saved.on_idle(io, name, &past);
    }

    /// Handles the news that a bird has saved some states on another nest.
    pub(crate) fn on_saved(&mut self, io: &Io, saved: &Saved) {
        self.saved.on_frame(io, saved);
        if let Some(leftovers) = self.leftovers.get_mut(&saved.name) {
            leftovers.retain(|leftover| !self.saved.contains(&saved.name, &leftover.snapshot));
            if leftovers.is_empty() {
                self.leftovers.remove(&saved.name);
            }
        }
    }

    pub(crate) fn has_leftovers(&self, name: &BirdName) -> bool {
        self.leftovers.contains_key(name)
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::io::testing::bird;
    use crate::nest::snapshots::merge::*;
    use crate::{Hlc, NestId, SpeciesId};

    fn state(nest: u64, number: Option<u64>, text: &'static str) -> Snapshot {
        let instance = InstanceId(NestId(nest), Fence(nest));
        Snapshot {
            species: SpeciesId(1),
            instance,
            number,
            past: Vec::new(),
            state: text.into(),
            history: "".into(),
        }
    }

    #[test]
    fn a_bird_hatches_without_the_states_that_its_other_states_include() {
        let io = Io::with_peers(0, Config::default());
        let mut registry = io.registry();
        registry.start(&bird("a"), SpeciesId(1), b"", 1, Hlc(1));
        let record = registry.winner(&bird("a")).expect("a record");
        let early = state(1, Some(1), "early");
        let last = state(1, None, "last");
        let rival = state(2, None, "rival");
        let both = Snapshot { past: vec![last.id(), rival.id()], ..state(3, None, "both") };
        for (first, others, expected) in [
            (&early, [&rival, &last], &["last", "rival"][..]),
            (&rival, [&early, &last], &["rival", "last"]),
            (&rival, [&last, &early], &["rival", "last"]),
            (&early, [&rival, &both], &["both"]),
        ] {
            let others = others.map(Snapshot::clone).into();
            let carried = CarriedSnapshots {
                snapshot: Some(first.clone()),
                others,
                ..CarriedSnapshots::default()
            };
            let (_, restored, merged) =
                Merges::default().inherit(io.peers(), &record, Fence(9), carried);
            assert_eq!(restored.expect("a state").bytes, expected[0]);
            let merged: Vec<_> = merged.into_iter().map(|state| state.bytes).collect();
            assert_eq!(merged, expected[1..]);
        }
    }
}
