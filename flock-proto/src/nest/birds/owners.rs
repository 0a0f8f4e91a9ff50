//! Whether this nest owns a name and can run its bird. `nest/owners.rs` has the rule.

use crate::nest::birds::Birds;
use crate::nest::instances::in_transit::Snap;
use crate::nest::io::Io;
use crate::nest::owners::owner_in;
use crate::nest::snapshots::merge::Merges;
use crate::registry::Record;
use crate::wire::{Carried, Listed};
use crate::{BirdName, Event, Fence, Needs, NestId, Why};

impl Birds {
    pub(crate) fn owner_at(&self, io: &Io, name: &BirdName, hash: u64) -> Option<NestId> {
        owner_in(io.view(), &self.registry, name, hash)
    }

    pub(crate) fn owns(&self, io: &Io, name: &BirdName, hash: u64) -> bool {
        self.owner_at(io, name, hash) == Some(io.id())
    }

    pub(super) fn owns_name(&self, io: &Io, name: &BirdName) -> bool {
        self.owns(io, name, name.hash64())
    }

    pub(super) fn can_run(io: &Io, needs: Needs<'_>) -> bool {
        io.me.species.contains(&needs.species)
            && io.view().is_eligible(io.id(), needs)
            // The view ignores all needs while a nest of version 0.1.0 is a member.
            && (!needs.is_durable() || io.me.hosting.rules(needs.species).durable)
    }

    /// Reports a bird that can't run here, and keeps its state for the next owner.
    pub(super) fn keep_unplaced(&mut self, io: &mut Io, record: &Record, mut snap: Option<Snap>) {
        let name = &record.name;
        for state in self.merges.take_leftovers(name) {
            let empty = || Snap::new(record.birth, Fence(0), Carried::default());
            snap.get_or_insert_with(empty).carried.others.push(state);
        }
        if let Some(snap) = snap {
            // Include any checkpoint stored here, because it may be newer than the state that
            // another nest has offered.
            let mut snap = self.copies.with_copy(record, Why::Move, snap);
            // The start of such a bird succeeds without a hatch, so a failed hatch must not undo it.
            snap.unhatched = false;
            // Issue a new fencing token. With the old token, the next owner could mistake the
            // hand-over for a duplicate.
            snap.fence = self.fences.next_fence(io, name, snap.fence);
            Merges::cap(io, name, &mut snap.carried);
            self.instances.snaps.insert(name.clone(), snap);
        }
        if self.unplaced.insert(name.clone()) {
            let event = if io.view().has_profiles() {
                Event::NoEligibleNest
            } else {
                Event::UnknownSpecies
            };
            io.report(event(name.clone()));
        }
    }

    /// Handles a name whose owner may have changed although the view hasn't. For example, a running
    /// bird may lose a name conflict to a bird with another species or other labels.
    pub(super) fn follow_owner(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let owner = self.owner_at(io, name, hash).filter(|&owner| owner != io.id());
        if owner.is_some() {
            self.refuse_offers(io, name);
        }

        if !self.instances.is_here(name) {
            return;
        }
        for former in self.instances.unlist_except(name, owner) {
            self.agreement.reseal(former);
        }
        if let Some(owner) = owner
            && self.instances.away.entry(owner).or_default().insert(name.clone())
        {
            self.agreement.reseal(owner);
        }
    }

    /// Whether this nest may hatch and stop this bird. Assumes that this nest owns the name.
    pub(crate) fn is_settled(&self, name: &BirdName, hash: u64) -> bool {
        self.agreement.covers(&self.registry, name, hash)
            && !self.missing.may_run_on_missing_nest(&self.registry, name)
    }

    /// Whether this nest may execute requests for this name. First, this nest must know every
    /// instance with this name, and must have received the registry operations that started them.
    pub(super) fn may_decide(&self, io: &Io, name: &BirdName, hash: u64) -> bool {
        // Wait until stopped instances have ended. A new bird may hatch on another nest, which
        // wouldn't know that an old instance still runs.
        let have_ended = || !io.view().has_profiles() || self.is_over(name);
        self.is_settled(name, hash)
            && self.knows_listed(name)
            && !self.registry.is_stopping(hash, name)
            && have_ended()
    }

    /// Whether no stopped bird of this name still has an instance. A newer bird of the same name
    /// may be running.
    pub(super) fn is_over(&self, name: &BirdName) -> bool {
        let bird = self.instances.bird(name).map(|bird| bird.birth);
        let snap = self.instances.snap(name).map(|snap| snap.birth);
        let listed = self.elsewhere.listed(name).map(|(_, listed)| listed.birth);
        let mut births = bird.into_iter().chain(snap).chain(listed);
        births.all(|birth| self.registry.is_alive(name, birth))
    }

    /// Whether the local registry has caught up with all instances of this name that peers have
    /// reported. Otherwise requests would be executed as if these instances didn't exist.
    fn knows_listed(&self, name: &BirdName) -> bool {
        let known = |(by, listed): (NestId, &Listed)| {
            self.replication.is_known(&self.registry, name, listed.birth, by)
        };
        self.elsewhere.listed(name).all(known)
    }

    /// The owner of a name, as far as this nest knows. `None` if the ring is empty.
    pub(crate) fn owner(&self, io: &Io, name: &BirdName) -> Option<NestId> {
        self.owner_at(io, name, name.hash64())
    }
}
