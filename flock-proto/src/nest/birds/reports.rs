//! Handles the driver's reports that an instance has hatched, failed or ended.

use crate::nest::birds::Birds;
use crate::nest::instances::instance::{Instance, InstancePhase};
use crate::nest::io::Io;
use crate::registry::{Grounding, Halt};
use crate::wire::{InstanceKey, Snapshot};
use crate::{BirdName, BirdState, Cause, Dot, Fence, SpeciesId};

impl Birds {
    pub(crate) fn on_hatched(&mut self, io: &mut Io, name: BirdName, fence: Fence) {
        let hash = name.hash64();
        if let Some(bird) = self.instances.birds.get_mut(&name)
            && fence >= bird.first_fence()
        {
            // Set `has_hatched` even if the bird has already begun to move. Otherwise the move
            // would carry the snapshot that the instance hatched from, instead of its current
            // state.
            bird.has_hatched = true;
            bird.lineage.forget_hatch_states();
            if bird.phase == InstancePhase::Hatching {
                bird.phase = InstancePhase::Running;
                // The driver may have asked for a route before it learned of the hatch.
                self.callers.remove(&name);
                self.standby.ensure_copy(io, &self.instances, &name);
            }
        }
        self.dirty.insert_at(hash, name);
    }

    pub(crate) fn on_hatch_failed(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        reason: String,
    ) {
        let Some(mut bird) = self.take_bird(io, &name, fence) else { return };
        // Another nest may have acknowledged the start meanwhile. The bird then hatches again.
        let record = self.registry.winner(&name).filter(|record| record.birth == bird.birth);
        if bird.first && record.is_some_and(|record| record.outlives_failed_hatch()) {
            self.merges.keep_for_next_hatch(io, &name, &mut bird);
        } else {
            self.drop_unhatched(io, &name, bird.birth, &reason);
        }
        self.forget_failed(io, bird.key(&name));
    }

    /// Removes the record of a bird whose name belongs to a sleeping bird in the store. Waiting
    /// start requests are answered as if the name had been taken from the beginning.
    pub(crate) fn on_displaced(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        species: SpeciesId,
    ) {
        let Some(bird) = self.take_bird(io, &name, fence) else { return };
        let change = self.registry.remove_birth(&name, bird.birth, Cause::Idle);
        let op = change.is_some().then(|| self.registry.last_dot());
        let (requests, cx) = &mut self.requests_with(io);
        requests.refuse_starts(cx, (&name, bird.birth), op, species);
        self.on_own_change(io, change);
        self.displaced.push(bird.key(&name));
    }

    /// Reports the ends of the displaced instances. Each report first pushes this nest's registry
    /// operations. So the reports are collected and made together, which lets many birds share one
    /// push.
    #[inline]
    pub(crate) fn forget_displaced(&mut self, io: &mut Io) {
        if !self.displaced.is_empty() {
            for instance in std::mem::take(&mut self.displaced) {
                self.forget_failed(io, instance);
            }
        }
    }

    pub(crate) fn on_grounded(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        reason: String,
        crashes: u32,
    ) {
        let Some(bird) = self.take_bird(io, &name, fence) else { return };
        if self.requests.is_start_open(&name, bird.birth) {
            // The bird moved here before its first hatch, and its start request is still pending.
            // Fail the request and free the name, instead of marking the bird as crashed.
            self.drop_unhatched(io, &name, bird.birth, &reason);
        } else if self.is_winner(&name, bird.birth)
            && !self.registry.is_stopping(name.hash64(), &name)
        {
            self.rewrite(io, &name, Some(Halt::Grounded(Grounding { reason, crashes })));
        }
        self.forget_failed(io, bird.key(&name));
    }

    /// Removes an instance that has ended. If the instance ended without being told to, also
    /// removes the bird's registry record.
    pub(crate) fn on_ended(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        state: Option<BirdState>,
    ) {
        let Some(mut bird) = self.take_bird(io, &name, fence) else { return };
        let has_hatched = !bird.is_unhatched();
        if has_hatched {
            // A start request may still wait for this bird to hatch. Answer it: the bird hatched,
            // although it has already ended.
            let (requests, cx) = &mut self.requests_with(io);
            requests.finish_starts(cx, &name, bird.birth);
        }
        if bird.phase != InstancePhase::Ending && self.registry.is_alive(&name, bird.birth) {
            if self.is_winner(&name, bird.birth) {
                let change = self.registry.end(&name, bird.fence);
                self.on_own_change(io, change);
            } else {
                // This bird lost a name conflict, so its record must go.
                let change = self.registry.keep_winner(&name);
                self.on_own_change(io, change);
            }
        }
        let left = self.left_by(io, &name, &mut bird, state);
        self.fences.note_lost(io, &self.registry, &self.replication, bird.key(&name), left.clone());
        self.forget_instance(io, bird.key(&name), left, has_hatched);
    }

    /// If an ended instance lost a name conflict, returns its snapshots for the winner to merge.
    ///
    /// If this nest owns the name, the snapshots also go to the current or next local instance.
    /// That isn't always enough, because the winner may run on a nest that this nest hasn't met
    /// yet. So the caller must still forward the snapshots if the name gets a new owner.
    fn left_by(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        bird: &mut Instance,
        state: Option<BirdState>,
    ) -> Vec<Snapshot> {
        let winner = self.registry.registration(name);
        if bird.has_ended_for_good || winner.is_none_or(|winner| winner.birth == bird.birth) {
            return Vec::new();
        }
        let left: Vec<Snapshot> =
            self.merges.carried_by(&self.standby, name, bird, state).into_all().collect();
        self.merge_if_owner(io, name, &left);
        left
    }

    /// Cleans up after an instance that failed. It may have used its fencing token before that.
    fn forget_failed(&mut self, io: &mut Io, instance: InstanceKey) {
        if self.fences.may_have_rival(io.peers(), &self.registry, &self.replication, &instance.name)
        {
            self.fences.note_lost_fence(io.now(), &io.config, instance.clone());
        }
        self.forget_instance(io, instance, Vec::new(), false);
    }

    /// Frees the name of a bird that was started but never hatched, and fails the start requests
    /// that wait for it.
    fn drop_unhatched(&mut self, io: &mut Io, name: &BirdName, birth: Dot, reason: &str) {
        let mut op = None;
        if self.is_winner(name, birth) {
            // Remove only this bird's record. If the name has a conflicting record, that record now
            // wins.
            let change = self.registry.remove_birth(name, birth, Cause::HatchFailed);
            self.on_own_change(io, change);
            op = Some(self.registry.last_dot());
        }
        let (requests, cx) = &mut self.requests_with(io);
        requests.fail_start(cx, (name, birth), op, reason);
    }
}
