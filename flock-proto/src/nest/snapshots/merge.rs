//! Decides which states an instance restores and which it merges.
//!
//! When a bird moves, its new instance is restored from the snapshot of the previous one. After a
//! partition, a bird may have had several instances. The instance that continues then merges the
//! states of the others. Each state must be merged exactly once, no matter how often and from where
//! it arrives. For this, each snapshot names the instances whose states it already contains.

use bytes::Bytes;

use crate::bugs::{Bug, planted};
use crate::nest::Nest;
use crate::nest::instances::instance::Bird;
use crate::nest::instances::lineage::Lineage;
use crate::registry::Record;
use crate::wire::{Carried, LifeId, Snapshot};
use crate::{BirdName, Effect, Event, Fence, Time};

/// The state of an instance that ended. This nest keeps it for the bird's next instance to merge.
#[derive(Debug)]
pub(crate) struct Leftover {
    snapshot: Snapshot,
    until: Time,
}

/// Builds the snapshot of an instance. `number` is the checkpoint's sequence number, or `None` for
/// the final state of an ended instance.
pub(crate) fn snapshot_of(
    bird: &Bird,
    number: Option<u64>,
    state: Option<Bytes>,
) -> Option<Snapshot> {
    let (species, life) = (bird.species, bird.lineage.own);
    let past = bird.lineage.past().to_vec();
    state.map(|state| Snapshot { species, life, number, past, state })
}

impl Nest {
    /// The states that a bird takes along when it moves. `state` is the last state of its instance,
    /// as reported by the driver.
    pub(crate) fn carried_by(
        &mut self,
        name: &BirdName,
        bird: &mut Bird,
        state: Option<Bytes>,
    ) -> Carried {
        let mut carried = if !bird.born {
            std::mem::take(bird.lineage.unborn())
        } else if planted(Bug::ForgottenStates) {
            Carried::default()
        } else {
            Carried { snapshot: snapshot_of(bird, None, state), ..Carried::default() }
        };
        carried.others.extend(self.take_leftovers(name));
        carried.standby |= self.is_kept(name);
        self.cap(name, &mut carried);
        carried
    }

    /// If an ended instance lost a name conflict, returns its snapshots for the winner to merge.
    ///
    /// If this nest owns the name, the snapshots also go to the current or next local instance.
    /// That isn't always enough, because the winner may run on a nest that this nest hasn't met
    /// yet. So the caller must still forward the snapshots if the name gets a new owner.
    pub(crate) fn left_by(
        &mut self,
        name: &BirdName,
        bird: &mut Bird,
        state: Option<Bytes>,
    ) -> Vec<Snapshot> {
        let winner = self.registry.winner_birth(name);
        if bird.ends_here || winner.is_none_or(|(winner, _)| winner == bird.birth) {
            return Vec::new();
        }
        let left: Vec<Snapshot> = self.carried_by(name, bird, state).into_all().collect();
        if self.owns_name(name) {
            left.iter().for_each(|state| self.merge(name, state.clone()));
        }
        left
    }

    /// Drops snapshots until `carried` fits into `Config::carried_bytes`. Unmerged snapshots of
    /// other instances are dropped before the bird's own.
    pub(crate) fn cap(&mut self, name: &BirdName, carried: &mut Carried) {
        let mut lost = 0;
        while carried.size() > self.io.config.carried_bytes {
            lost += 1;
            if carried.others.pop().is_none() {
                carried.snapshot = None;
            }
        }
        if lost > 0 {
            let why = format!(
                "the states that a bird carries are limited to {} bytes",
                self.io.config.carried_bytes
            );
            self.io.report(Event::StateLost { bird: name.clone(), why });
        }
    }

    /// Returns the state from which a new instance is restored, and the states that it must merge.
    /// This nest keeps copies of these states until the bird has hatched.
    pub(crate) fn inherit(
        &mut self,
        record: &Record,
        fence: Fence,
        mut carried: Carried,
    ) -> (Lineage, Option<Bytes>, Vec<Bytes>) {
        let mut lineage = Lineage::new(LifeId(self.io.id(), fence));
        carried.others.extend(self.take_leftovers(&record.name));
        let reads = |snapshot: &Snapshot| snapshot.species == record.species;
        carried.snapshot.take_if(|snapshot| !reads(snapshot));
        if let Some(snapshot) = &carried.snapshot {
            lineage.take_in(snapshot);
        }
        carried.others.retain(|other| {
            let due = reads(other) && !lineage.has(other);
            if due {
                lineage.take_in(other);
            }
            due
        });
        let snapshot = carried.snapshot.as_ref().map(|snapshot| snapshot.state.clone());
        let merges = carried.others.iter().map(|other| other.state.clone()).collect();
        if !carried.is_nothing() {
            *lineage.unborn() = carried;
        }
        (lineage, snapshot, merges)
    }

    /// Merges the state of another instance of this name into the instance here. If there is no
    /// instance here, the state is kept for the next one.
    pub(crate) fn merge(&mut self, name: &BirdName, snapshot: Snapshot) {
        if self.was_merged_before_idle(name, &snapshot) {
            return;
        }
        let alive = self.instances.bird_mut(name).filter(|bird| bird.is_alive());
        let Some(bird) = alive else { return self.add_leftover(name, snapshot) };
        let known = bird.lineage.has(&snapshot);
        if snapshot.species != bird.species || known {
            return;
        }
        bird.lineage.take_in(&snapshot);
        let (fence, state) = (bird.fence, snapshot.state.clone());
        if !bird.born {
            bird.lineage.unborn().others.push(snapshot.clone());
        }
        bird.lineage.queue(snapshot);
        self.io.emit(Effect::Merge { name: name.clone(), fence, state });
        self.renew_checkpoint(name);
    }

    pub(crate) fn on_merge_received(&mut self, name: &BirdName, fence: Fence) {
        if let Some(bird) = self.instances.bird_mut(name).filter(|it| fence >= it.first_fence()) {
            bird.lineage.dequeue();
        }
    }

    /// Keeps a state for the next instance of this bird to merge.
    pub(crate) fn add_leftover(&mut self, name: &BirdName, snapshot: Snapshot) {
        let leftover = Leftover { snapshot, until: self.io.now() + self.io.config.aftermath };
        self.snapshots.leftovers.get_or_insert_with(name, Vec::new).push(leftover);
    }

    pub(crate) fn take_leftovers(
        &mut self,
        name: &BirdName,
    ) -> impl Iterator<Item = Snapshot> + use<> {
        let leftovers = self.snapshots.leftovers.remove(name).unwrap_or_default();
        leftovers.into_iter().map(|leftover| leftover.snapshot)
    }

    /// Drops the snapshots of ended instances if no local instance has merged them within
    /// `Config::aftermath`.
    pub(crate) fn forget_leftovers(&mut self) {
        let now = self.io.now();
        for leftovers in self.snapshots.leftovers.values_mut() {
            leftovers.retain(|leftover| now < leftover.until);
        }
        self.snapshots.leftovers.retain(|_, leftovers| !leftovers.is_empty());
    }

    /// The states on this nest that are waiting for an instance to hatch. Each is paired with the
    /// registry operation that started its bird. States offered to nest `dead` are omitted: that
    /// nest may have accepted them before it died, so they count as lost.
    #[cfg(feature = "sim")]
    pub(crate) fn states_on_the_way(
        &self,
        dead: Option<crate::NestId>,
    ) -> Vec<(crate::Dot, Bytes)> {
        let birds = self.instances.birds();
        let birds = birds.filter_map(|(_, bird)| Some((bird.birth, bird.lineage.to_hatch_from()?)));
        let kept = self.instances.snaps().map(|(_, snap)| snap);
        let kept = kept.filter(move |snap| !dead.is_some_and(|dead| snap.is_sent_to(dead)));
        let snaps = kept.map(|snap| (snap.birth, &snap.carried));
        let offers = self.instances.offers().map(|(_, offer)| (offer.birth, &offer.carried));
        let carried = birds.chain(snaps).chain(offers);
        let carried =
            carried.flat_map(|(birth, c)| c.clone().into_all().map(move |s| (birth, s.state)));
        let left = self.snapshots.leftovers.iter().flat_map(|(name, left)| {
            let winner = self.registry.winner_birth(name);
            left.iter().filter_map(move |left| Some((winner?.0, left.snapshot.state.clone())))
        });
        carried.chain(left).collect()
    }
}
