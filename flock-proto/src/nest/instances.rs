//! The birds on this nest, and those that move to or from it. A table without rules.
//!
//! - `instance.rs`: one instance, and its phases.
//! - `lineage.rs`: which snapshots an instance has already restored or merged.
//! - `in_transit.rs`: the state and other data of a bird while it moves.
//! - `recent.rs`: instances of other nests that are remembered for a while.

pub(super) mod in_transit;
pub(super) mod instance;
pub(super) mod lineage;
pub(super) mod recent;

use std::collections::BTreeSet;
use std::time::Duration;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::collections::nest_map::NestMap;
use crate::nest::instances::in_transit::{Handover, Handovers};
use crate::nest::instances::instance::{Instance, InstancePhase, Suspension};
use crate::nest::instances::recent::RecentInstances;
use crate::nest::io::Io;
use crate::wire::{InstanceId, InstanceKey, Listed};
use crate::{BirdName, Config, Effect, EndWhy, Fence, NestId, Time};

/// How long a nest remembers a hand-over, so that a repeat of its offer gets the same answer.
const REMEMBER_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Instances {
    // Boxed, because an `IndexMap` reserves memory for more entries than it holds, and a `Instance`
    // is large.
    pub(crate) birds: NameMap<Box<Instance>>,
    pub(crate) suspended: Handovers,
    /// Birds that other nests want to hand over to this one.
    pub(crate) offers: NameMap<NestMap<Handover>>,
    /// The instances that this nest has lately taken over from other nests.
    pub(crate) accepted: RecentInstances,
    /// Local birds, running or suspended, that must move to other nests. Grouped by new owner, and
    /// rebuilt when this nest enters a view.
    pub(crate) away: NestMap<NameSet>,
}

impl Instances {
    pub(super) fn bird(&self, name: &BirdName) -> Option<&Instance> {
        self.birds.get(name).map(Box::as_ref)
    }

    pub(super) fn bird_mut(&mut self, name: &BirdName) -> Option<&mut Instance> {
        self.birds.get_mut(name).map(Box::as_mut)
    }

    pub(super) fn birds(&self) -> impl Iterator<Item = (&BirdName, &Instance)> {
        self.birds.iter().map(|(name, bird)| (name, bird.as_ref()))
    }

    /// Whether this nest runs no birds. Birds in transit don't count.
    pub(super) fn is_birdless(&self) -> bool {
        self.birds.is_empty()
    }

    /// Whether this nest has no birds, neither running nor in transit to or from it.
    pub(super) fn is_empty(&self) -> bool {
        self.birds.is_empty() && self.suspended.is_empty() && self.offers.is_empty()
    }

    /// The names of all birds on this nest, running or in transit.
    pub(super) fn names(&self) -> impl Iterator<Item = &BirdName> {
        self.birds.keys().chain(self.suspended.keys())
    }

    /// The hand-over data of a bird that was suspended here: state, crash times and fencing token.
    pub(super) fn handover(&self, name: &BirdName) -> Option<&Handover> {
        self.suspended.get(name)
    }

    #[cfg(feature = "sim")]
    pub(super) fn suspended(&self) -> impl Iterator<Item = (&BirdName, &Handover)> {
        self.suspended.iter()
    }

    /// The birds that other nests want to hand over to this one.
    pub(super) fn offers(&self) -> impl Iterator<Item = (&BirdName, &Handover)> {
        self.offers.iter().flat_map(|(name, by)| by.values().map(move |offer| (name, offer)))
    }

    pub(super) fn has_birds_to_move(&self) -> bool {
        self.away.values().flat_map(NameSet::iter).any(|name| self.is_here(name))
    }

    /// Removes `name` from the `away` set of each nest other than `owner`. Returns the nests whose
    /// sets contained the name.
    pub(super) fn unlist_except(&mut self, name: &BirdName, owner: Option<NestId>) -> Vec<NestId> {
        let others = self.away.iter_mut().filter(|(id, _)| Some(**id) != owner);
        others.filter_map(|(id, names)| names.remove(name).then_some(*id)).collect()
    }

    /// Whether the bird runs here, or is suspended here.
    pub(super) fn is_here(&self, name: &BirdName) -> bool {
        self.birds.contains_key(name) || self.suspended.contains_key(name)
    }

    /// Records that this nest has taken an instance over from another nest.
    pub(super) fn note_accepted(&mut self, now: Time, name: &BirdName, instance: InstanceId) {
        self.accepted.insert(now, REMEMBER_FOR, name, instance);
    }

    /// Clears the state of the current view, before this nest rejoins the flock.
    pub(super) fn forget_owners(&mut self) {
        self.away.clear();
        self.accepted = RecentInstances::default();
    }

    /// Whether this nest has already accepted this instance from nest `from`. The fencing token
    /// alone doesn't identify an instance, because two nests may have issued the same one before
    /// they met.
    pub(super) fn was_accepted(&self, name: &BirdName, from: NestId, fence: Fence) -> bool {
        self.accepted.contains(name, InstanceId(from, fence))
    }

    /// How a seal lists this bird. `None` if it is neither running nor suspended here.
    pub(super) fn listed(&self, name: BirdName) -> Option<Listed> {
        let running = self.bird(&name).map(|bird| (bird.birth, bird.fence));
        let suspended = || self.handover(&name).map(|handover| (handover.birth, handover.fence));
        let (birth, fence) = running.or_else(suspended)?;
        Some(Listed { name, birth, fence })
    }

    pub(super) fn sent_to(&self, nest: NestId) -> Vec<BirdName> {
        let sent = self.suspended.iter().filter(|(_, handover)| handover.is_sent_to(nest));
        sent.map(|(name, _)| name.clone()).collect()
    }

    /// The nests to which this nest has offered birds, and that haven't answered yet.
    pub(super) fn offered_to(&self) -> BTreeSet<NestId> {
        self.suspended.values().filter_map(|handover| handover.sent_to).collect()
    }

    pub(super) fn is_my_handover(&self, instance: &InstanceKey) -> bool {
        let handover = self.suspended.get(&instance.name);
        handover.is_some_and(|handover| {
            (handover.birth, handover.fence) == (instance.birth, instance.fence)
        })
    }

    /// Whether too many bytes of state are already in transit to this owner.
    pub(super) fn is_too_much(&self, config: &Config, name: &BirdName, owner: NestId) -> bool {
        let size = self.suspended.get(name).map_or(0, |handover| handover.carried.size());
        let (size, under_way) = (config.bytes_in_frame(size), self.suspended.under_way_to(owner));
        size > 0 && under_way > 0 && under_way + size > config.depart_bytes
    }

    pub(super) fn end(&mut self, io: &mut Io, name: &BirdName, why: EndWhy) {
        let Some(bird) = self.birds.get_mut(name) else { return };
        bird.phase = InstancePhase::Ending;
        let fence = bird.fence;
        io.emit(Effect::End { name: name.clone(), fence, why });
    }

    pub(super) fn set_suspension(
        &mut self,
        name: &BirdName,
        why: Suspension,
    ) -> Option<crate::Fence> {
        let bird = self.bird_mut(name)?;
        bird.phase = InstancePhase::Departing(why);
        Some(bird.fence)
    }

    pub(super) fn suspension_of(&self, name: &BirdName) -> Option<Suspension> {
        match self.bird(name)?.phase {
            InstancePhase::Departing(why) => Some(why),
            _ => None,
        }
    }
}
