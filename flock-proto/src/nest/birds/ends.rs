//! Sends and handles `Ended` messages, which tell a bird's owner that an instance on another nest
//! has ended. Until the message arrives, the owner assumes that the instance still runs.

use crate::nest::birds::Birds;
use crate::nest::fencing::EndedInstance;
use crate::nest::instances::instance::Instance;
use crate::nest::io::Io;
use crate::wire::{Ended, Frame, InstanceKey, Listed, Snapshot};
use crate::{BirdName, Dot, Effect, Fence, NestId};

impl Birds {
    /// Tells the name's owner that a local instance has ended. The owner may be waiting for this
    /// before it hatches the bird. `left` holds the snapshots that the instance left behind, which
    /// another instance must merge.
    pub(super) fn report_ended(
        &mut self,
        io: &mut Io,
        instance: InstanceKey,
        left: Vec<Snapshot>,
        hatched: bool,
    ) {
        let InstanceKey { name, birth, fence } = instance;
        let owner = self.owner(io, &name).filter(|&owner| owner != io.id());
        // Notify former owners too, because they may still be waiting for this instance to end.
        // Removing the bird's record may have changed the owner a moment ago.
        let mut waiting = self.instances.unlist_except(&name, owner);

        if owner.is_none() && waiting.is_empty() {
            return;
        }
        if !self.instances.is_here(&name) {
            self.instances.unlist_except(&name, None);
        }
        // Send this nest's registry operations first. One of them says why the bird ended, and the
        // owner would otherwise have to ask for it.
        self.replication.flush(io, &self.registry);
        self.reminders.push(io, &self.registry, &mut self.replication);
        let after = self.registry.last_dot().seq;
        let ended = Ended { name, birth, fence, after, left: None, hatched };
        waiting.extend(owner.filter(|_| left.is_empty()));
        for state in left {
            io.send_to_all(owner, &Frame::Ended(Ended { left: Some(state), ..ended.clone() }));
        }
        io.send_to_all(waiting, &Frame::Ended(ended));
    }

    pub(super) fn on_listed_ended(&mut self, io: &mut Io, from: NestId, ended: Ended) {
        // Handle the fencing token at once. The rest of the message is buffered, and a later `Seal`
        // may discard it.
        self.fences.on_ended_elsewhere(io, &mut self.instances, &ended.name, from, ended.fence);
        if ended.left.is_some() {
            // Even if this nest drops the state, it may arrive as part of a bird that moves here.
            self.merges.saved.note_rival(io, &ended.name);
        }
        let after = Dot { origin: from, seq: ended.after };
        self.elsewhere.buffer_end(from, ended);
        self.finish_early_ends(io);
        if !self.registry.covers(after) {
            self.replication.request_ops_once(io, &self.registry, from);
        }
    }

    fn handle_end(&mut self, io: &mut Io, from: NestId, ended: Ended) {
        let Ended { name, birth, fence, left, hatched, .. } = ended;
        if hatched
            && self
                .registry
                .winner(&name)
                .is_none_or(|winner| winner.birth != birth || winner.is_stopping())
        {
            // The bird won't hatch here, but a start request may be waiting for that.
            let (requests, cx) = &mut self.requests_with(io);
            requests.finish_starts(cx, &name, birth);
        }
        // Remove the ended instance from the list of running birds. If the list already shows a
        // later instance, leave that entry alone.
        let is_that = |listed: &Listed| listed.birth == birth && listed.fence <= fence;
        if self.elsewhere.listed(&name).any(|(by, listed)| by == from && is_that(listed)) {
            self.unlist(io, &name, from);
        }
        // If nests have different species or labels, keep the state even if this nest doesn't own
        // the name. This nest may become the owner when a delayed registry record arrives.
        if let Some(left) = left
            && (self.owns_name(io, &name) || !io.view().is_uniform())
            && self.registry.registration(&name).is_some()
        {
            self.merge_left(io, &name, left);
            self.dirty.insert(name);
        }
    }

    /// Stops waiting for the birds on nest `from` to end, because that nest is gone.
    pub(super) fn unlist_all(&mut self, io: &mut Io, from: NestId) {
        for entry in self.elsewhere.listed_before(from, u64::MAX) {
            self.unlist(io, &entry.name, from);
        }
    }

    /// Records that nest `from` no longer runs this bird, which has ended or was handed over.
    pub(super) fn unlist(&mut self, io: &mut Io, name: &BirdName, from: NestId) {
        if from != io.id() && io.view().member(from).is_some() {
            io.emit(Effect::Vacated { name: name.clone(), by: from });
        }
        if let Some(listed) = self.elsewhere.remove_listed(name, from) {
            self.fences.on_ended_elsewhere(io, &mut self.instances, name, from, listed.fence);
        }
        self.dirty.insert(name.clone());
    }

    /// Reports instances that ended here to the owners of their names. If `to` is given, reports
    /// only to that owner. Repeated when a link opens, because earlier reports may have been lost.
    ///
    /// The owners also learn which of the reported states their birds have already saved.
    pub(super) fn report_lost(&mut self, io: &mut Io, to: Option<NestId>) {
        let owner = |io: &Io, name: &BirdName| {
            self.owner(io, name).filter(|owner| to.is_none_or(|to| to == *owner))
        };
        self.merges.saved.repeat(io, owner);
        let is_due = |name: &&BirdName| to.is_none() || self.owner(io, name) == to;
        for name in self.fences.lost_names().filter(is_due).cloned().collect::<Vec<_>>() {
            self.report_lost_instance(io, &name);
        }
    }

    /// If an instance of this name ended here, reports it to the owner of the name. A new bird of
    /// this name needs a greater fencing token than that instance had.
    pub(super) fn report_lost_instance(&mut self, io: &mut Io, name: &BirdName) {
        let Some(EndedInstance { instance, mut left, .. }) =
            self.fences.lost_instance(name).cloned()
        else {
            return;
        };
        left.retain(|state| !self.merges.saved.contains(name, state));
        if !self.instances.is_here(name) {
            self.merge_if_owner(io, name, &left);
            self.report_ended(io, instance, left, false);
        }
    }

    /// Merges the states that a local instance has left into the bird that has its name now, if
    /// this nest owns that bird.
    pub(super) fn merge_if_owner(&mut self, io: &mut Io, name: &BirdName, left: &[Snapshot]) {
        if self.owns_name(io, name) && self.registry.registration(name).is_some() {
            left.iter().for_each(|state| self.merge_left(io, name, state.clone()));
        }
    }

    /// Merges the state of an instance that has lost a conflict. Its nest may send the state again.
    fn merge_left(&mut self, io: &mut Io, name: &BirdName, state: Snapshot) {
        self.merges.saved.note_rival(io, name);
        self.merges.merge(io, &mut self.instances, &mut self.standby, name, state);
    }

    /// Handles the buffered `Ended` messages that are ready. A message is ready once this nest has
    /// all registry operations that the sender issued before the message.
    pub(super) fn finish_early_ends(&mut self, io: &mut Io) {
        // If nests differ in species or labels, a third nest's operation may have given the name
        // another owner. The bird then leaves the sender's list, although it still runs.
        let is_list_clear =
            |id| io.view().is_uniform() || self.agreement.has_caught_up_with(&self.registry, id);
        for (from, ended) in self.elsewhere.take_ready_ends(&self.registry, is_list_clear) {
            self.handle_end(io, from, ended);
        }
    }

    /// Removes and returns the local instance of this name. Returns `None` if `fence` is the token
    /// of an earlier instance.
    pub(super) fn take_bird(&mut self, io: &Io, name: &BirdName, fence: Fence) -> Option<Instance> {
        self.instances.bird(name).filter(|bird| fence >= bird.first_fence())?;
        let bird = self.instances.birds.remove(name)?;
        self.fences.note_highest_fence(io, name, bird.fence);
        self.moves.large.forget_size(name);
        if !self.diversions.asked.is_empty() {
            self.diversions.asked.remove(name);
        }
        if !bird.has_ended_for_good && self.reminders.has_reminders(name) {
            self.demand.backups.keep(bird.record(name), io.now() + io.config.aftermath);
        }
        Some(*bird)
    }

    /// Cleans up after an ended instance, and reports the end to the owner of the name. If the
    /// instance lost a name conflict, `left` holds its snapshots for the winner to merge.
    pub(super) fn forget_instance(
        &mut self,
        io: &mut Io,
        instance: InstanceKey,
        left: Vec<Snapshot>,
        has_hatched: bool,
    ) {
        // If the bird was moving, free its slot in the limit on concurrent moves.
        self.moves.finish(&instance.name);
        self.standby.stop_keeping(io, &self.instances, &instance.name);
        self.dirty.insert(instance.name.clone());
        self.report_ended(io, instance, left, has_hatched);
    }
}
