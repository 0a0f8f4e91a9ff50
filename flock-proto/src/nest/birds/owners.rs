//! Whether this nest owns a name, may decide about it, and can run its bird. `nest/owners.rs` says
//! who the owner is.

use crate::base::diversion::Diversion;
use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::owners::owner_in;
use crate::wire::Listed;
use crate::{BirdName, Dot, Needs, NestId};

impl Birds {
    pub(crate) fn owner_at(&self, io: &Io, name: &BirdName, hash: u64) -> Option<NestId> {
        owner_in(io.view(), &self.registry, name, hash)
    }

    pub(super) fn owns(&self, io: &Io, name: &BirdName, hash: u64) -> bool {
        self.owner_at(io, name, hash) == Some(io.id())
    }

    pub(super) fn owns_name(&self, io: &Io, name: &BirdName) -> bool {
        self.owns(io, name, name.hash64())
    }

    pub(super) fn can_run(io: &Io, needs: Needs<'_>) -> bool {
        io.view().is_eligible(io.id(), needs)
    }

    /// Whether this nest may hatch and stop this bird. Assumes that this nest owns the name.
    pub(super) fn is_settled(&self, name: &BirdName, hash: u64) -> bool {
        self.agreement.covers(&self.registry, name, hash)
            && !self.missing.may_run_on_missing_nest(&self.registry, name)
            && (!self.missing.may_be_owed_to_former_owner(&self.registry, name)
                || self.is_accounted_for(name))
            && self.lacking_seal(name, hash).is_none()
    }

    /// Whether this nest has the bird, or a member has listed or offered it. A checkpoint doesn't
    /// count, because its bird may still run on the missing nest.
    fn is_accounted_for(&self, name: &BirdName) -> bool {
        let offers = self.instances.offers.get(name).into_iter().flatten().map(|(_, offer)| offer);
        let mut handovers = offers.chain(self.instances.suspended.get(name));
        self.instances.birds.contains_key(name)
            || handovers.any(|handover| !handover.carried.copy)
            || self.runs_on(name).is_some()
    }

    /// The seal without which this nest can't know whether the bird still runs on its former nest.
    #[inline]
    pub(super) fn lacking_seal(&self, name: &BirdName, hash: u64) -> Option<(NestId, u64)> {
        if self.diversions.writers.is_empty() {
            return None;
        }
        let Diversion { by, after_seal, .. } =
            self.registry.needs(hash, name.as_str())?.diversion()?;
        let is_lacking = self.diversions.writers.contains(&by)
            && !self.agreement.has_sealed_after(&self.registry, by, after_seal);
        is_lacking.then_some((by, after_seal))
    }

    /// Whether this nest may execute requests for this name. First, this nest must know every
    /// instance with this name, and must have received the registry operations that started them.
    pub(super) fn may_decide(&self, name: &BirdName, hash: u64) -> bool {
        self.is_settled(name, hash)
            && self.knows_listed(name)
            && !self.registry.is_stopping(hash, name)
            // Wait until stopped instances have ended. A new bird may hatch on another nest, which
            // wouldn't know that an old instance still runs.
            && self.is_over(name)
    }

    /// Whether no stopped bird of this name still has an instance. A newer bird of the same name
    /// may be running.
    pub(super) fn is_over(&self, name: &BirdName) -> bool {
        let bird = self.instances.bird(name).map(|bird| bird.birth);
        let handover = self.instances.handover(name).map(|handover| handover.birth);
        let listed = self.elsewhere.listed(name).map(|(_, listed)| listed.birth);
        let mut births = bird.into_iter().chain(handover).chain(listed);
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

    pub(crate) fn owner(&self, io: &Io, name: &BirdName) -> Option<NestId> {
        self.owner_at(io, name, name.hash64())
    }

    pub(super) fn is_winner(&self, name: &BirdName, birth: Dot) -> bool {
        self.registry.registration(name).is_some_and(|winner| winner.birth == birth)
    }

    /// A peer that is known to run this bird and hasn't offered that instance yet. An older offer
    /// doesn't count: the peer may have declared this nest dead, and hatched the bird again.
    pub(super) fn runs_on(&self, name: &BirdName) -> Option<NestId> {
        let offer = |by: &NestId| self.instances.offers.get(name)?.get(by);
        let mut nests = self.elsewhere.listed(name);
        let running =
            nests.find(|(by, instance)| offer(by).is_none_or(|offer| offer.fence < instance.fence));
        running.map(|(by, _)| by)
    }

    /// Whether a hand-over offer has arrived from every peer that is known to run this bird.
    pub(super) fn offers_complete(&self, name: &BirdName) -> bool {
        self.runs_on(name).is_none()
    }
}
