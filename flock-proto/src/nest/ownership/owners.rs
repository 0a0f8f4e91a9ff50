//! Finds the owner of a name: the one nest that may hatch its bird and execute requests for it.
//!
//! An unused name belongs to its *ring owner*: the nest that the name hashes to. An existing bird
//! belongs to its *runner*: the first nest on the ring with the required species and labels.
//!
//! The ring owner and the runner can be different nests. In that case, adding the bird's record
//! transfers the name to the runner, and removing the record transfers it back. Only the current
//! owner adds or removes the record, so a nest always knows when it has given a name away. A nest
//! with a stale registry therefore forwards a request instead of answering it wrongly.

use crate::nest::Nest;
use crate::nest::ownership::in_transit::Snap;
use crate::registry::{Record, Registry};
use crate::wire::Carried;
use crate::{BirdName, Event, Fence, Needs, NestId, View, Why};

/// The owner of a name in this view. `None` if the ring is empty.
#[inline]
pub(crate) fn owner_in(
    view: &View,
    registry: &Registry,
    name: &BirdName,
    hash: u64,
) -> Option<NestId> {
    if !view.is_uniform()
        && let Some(needs) = registry.needs(hash, name)
    {
        return view.owner_for(hash, needs);
    }
    view.owner(hash)
}

impl Nest {
    /// The owner of a name, as far as this nest knows. `None` if the ring is empty.
    pub fn owner_of(&self, name: &BirdName) -> Option<NestId> {
        self.owner_at(name, name.hash64())
    }

    pub(crate) fn owner_at(&self, name: &BirdName, hash: u64) -> Option<NestId> {
        owner_in(self.io.view(), &self.registry, name, hash)
    }

    pub(crate) fn owns(&self, name: &BirdName, hash: u64) -> bool {
        self.owner_at(name, hash) == Some(self.io.id())
    }

    pub(crate) fn owns_name(&self, name: &BirdName) -> bool {
        self.owns(name, name.hash64())
    }

    pub(crate) fn can_run(&self, needs: Needs<'_>) -> bool {
        self.io.me.species.contains(&needs.species)
            && self.io.view().is_eligible(self.io.id(), needs)
            // The view ignores all needs while a nest of version 0.1.0 is a member.
            && (!needs.is_durable() || self.io.me.hosting.rules(needs.species).durable)
    }

    /// How many birds this nest owns although it can't run them.
    pub fn unplaced(&self) -> usize {
        self.ownership.unplaced.len()
    }

    /// The birds that this nest owns although it can't run them.
    pub fn unplaced_birds(&self) -> impl Iterator<Item = &BirdName> {
        self.ownership.unplaced.iter()
    }

    /// Reports a bird that can't run here, and keeps its state for the next owner.
    pub(super) fn keep_unplaced(&mut self, record: &Record, mut snap: Option<Snap>) {
        let name = &record.name;
        for state in self.take_leftovers(name) {
            let empty = || Snap::new(record.birth, Fence(0), Carried::default());
            snap.get_or_insert_with(empty).carried.others.push(state);
        }
        if let Some(snap) = snap {
            // Include any checkpoint stored here, because it may be newer than the state that
            // another nest has offered.
            let mut snap = self.with_copy(record, Why::Move, snap);
            // The start of such a bird succeeds without a hatch, so a failed hatch must not undo it.
            snap.unhatched = false;
            // Issue a new fencing token. With the old token, the next owner could mistake the
            // hand-over for a duplicate.
            snap.fence = self.next_fence(name, snap.fence);
            self.cap(name, &mut snap.carried);
            self.ownership.snaps.insert(name.clone(), snap);
        }
        if self.ownership.unplaced.insert(name.clone()) {
            let event = if self.io.view().has_profiles() {
                Event::NoEligibleNest
            } else {
                Event::UnknownSpecies
            };
            self.io.report(event(name.clone()));
        }
    }

    /// Handles a name whose owner may have changed although the view hasn't. For example, a running
    /// bird may lose a name conflict to a bird with another species or other labels.
    pub(super) fn follow_owner(&mut self, name: &BirdName, hash: u64) {
        let owner = self.owner_at(name, hash).filter(|&owner| owner != self.io.id());
        if owner.is_some() {
            self.refuse_offers(name);
        }
        let ownership = &mut self.ownership;
        if !ownership.birds.contains_key(name) && !ownership.snaps.contains_key(name) {
            return;
        }
        for former in ownership.unlist_except(name, owner) {
            self.agreement.reseal(former);
        }
        if let Some(owner) = owner
            && ownership.away.entry(owner).or_default().insert(name.clone())
        {
            self.agreement.reseal(owner);
        }
    }
}
