//! Moves a bird to another build of its species, because its own can't read a message or a stored value.
//!
//! 1. The driver names the builds that can, and holds the bird's messages.
//! 2. If this is the deploy's first such bird, the nest asks the flock to tell builds apart
//!    (`membership/builds.rs`). Until then, placement costs no more than with one build.
//! 3. The owner writes a [`Diversion`] into the bird's record. That gives the name another owner, to
//!    which the bird moves as usual.
//!
//! The record may reach the new owner before the seal that lists the running bird. The new owner
//! could then hatch a second instance. So the diversion contains the sequence number of its
//! writer's last seal, and the new owner waits for a later one.
//!
//! The other side of a partition may add or remove a diversion, too. When the partition heals, that
//! operation may reach the bird's new owner before it reaches the nest that runs the bird. So the
//! new owner waits until all members have the operation (`agreement/late_ops.rs`).
//!
//! A bird never returns to a build that it has left, so it can't move back and forth between two
//! builds that each lack something of the other. The diversion ends when the bird's record does, or
//! when the flock has one build again.

use crate::base::diversion::Diversion;
use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::nest::agreement::Agreement;
use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::io::Io;
use crate::placement::eligibility::Builds;
use crate::registry::Record;
use crate::{BirdName, BuildId, Effect, Fence, NestId, NestState, View};

#[derive(Debug, Default)]
pub(super) struct Diversions {
    /// The instances that wait for an answer, with the builds to which they could move.
    pub(super) asked: NameMap<Vec<BuildId>>,
    /// Whether one of them waits until the view tells builds apart.
    needs_separation: bool,
    /// The members that may have written diversions, so that this nest may have to wait for their
    /// seals. Empty once a view without diversions is confirmed.
    pub(super) writers: Vec<NestId>,
    /// Whether the registry may have diversions, and whether a search for them has begun in this view.
    may_be_registered: bool,
    is_searched: bool,
    /// The hash at which that search continues.
    pub(super) unsearched: Option<u64>,
    /// The names whose outdated diversions stay until their birds have moved here.
    pub(super) moving: NameSet,
}

impl Diversions {
    /// Gives up the search, so that the next one begins from the start.
    const fn cancel_search(&mut self) {
        self.may_be_registered |= self.unsearched.take().is_some();
        self.is_searched = false;
    }
}

/// What a bird that wants another build does next.
enum Step {
    Move(Diversion),
    /// A nest with that build is joining.
    Wait,
    Stay,
}

impl Birds {
    pub(super) fn on_divert(&mut self, name: BirdName, fence: Fence, to: Vec<BuildId>) {
        if self.instances.bird(&name).is_some_and(|bird| fence >= bird.first_fence()) {
            self.diversions.asked.insert(name.clone(), to);
            self.dirty.insert(name);
        }
    }

    /// Whether a bird has begun to wait until the view tells builds apart.
    pub(crate) const fn take_need_for_separation(&mut self) -> bool {
        std::mem::replace(&mut self.diversions.needs_separation, false)
    }

    /// `has_met_others` says whether records may arrive that were written in another view.
    pub(super) fn enter_ring_with_diversions(
        &mut self,
        io: &Io,
        before: &View,
        has_met_others: bool,
    ) {
        let apply = io.view().builds() == Builds::Separated;
        if apply && (has_met_others || before.builds() != Builds::Separated) {
            // Some members may still have diversions that others have removed or replaced.
            self.agreement.note_changed_diversions();
        }
        let diversions = &mut self.diversions;
        // A bird may still be on its way to the nest that an earlier view has diverted it to.
        if apply || !diversions.writers.is_empty() {
            diversions.writers = Agreement::sealing(io.peers()).collect();
        }
        diversions.may_be_registered |= apply;
        diversions.cancel_search();
        diversions.moving = NameSet::default();
    }

    /// Answers an instance that has asked for another build. This nest must own the name, and be settled.
    pub(super) fn divert_if_asked(&mut self, io: &mut Io, name: &BirdName) {
        let Some(builds) = self.diversions.asked.get(name) else { return };
        let Some(record) = self.registry.winner(name) else { return };
        let Some(fence) = self.instances.bird(name).map(|bird| bird.fence) else { return };
        match self.next_step(io, &record, builds) {
            Step::Wait => {}
            Step::Move(_) if io.view().builds() != Builds::Separated => {
                self.diversions.needs_separation = true;
            }
            Step::Move(diversion) => {
                let args = record.args.with_diversion(Some(&diversion));
                let change = self.registry.change_needs(record, args);
                self.on_own_change(io, [change]);
            }
            Step::Stay => {
                self.diversions.asked.remove(name);
                io.emit(Effect::Stay { name: name.clone(), fence });
            }
        }
    }

    fn next_step(&self, io: &Io, record: &Record, builds: &[BuildId]) -> Step {
        let view = io.view();
        let needs = record.needs();
        let Some(own) = view.member(io.id()).and_then(|me| me.profile.build(record.species)) else {
            return Step::Stay;
        };
        // If the ring itself has placed the bird here, an earlier diversion is outdated.
        let is_diverted = view.first_eligible(record.name.hash64(), needs) != Some(io.id());
        let earlier = needs.diversion().filter(|_| is_diverted);
        let mut left = earlier.map(|diversion| diversion.left).unwrap_or_default();
        left.push(own);
        let mut step = Step::Stay;
        for (member, to) in view.other_builds(record.species) {
            if !builds.contains(&to) || left.contains(&to) {
                continue;
            }
            if view.is_eligible(member.id, needs) {
                let after_seal = self.agreement.outgoing.last_seq();
                return Step::Move(Diversion { to, left, by: io.id(), after_seal });
            }
            if member.state == NestState::Joining {
                step = Step::Wait;
            }
        }
        step
    }

    /// Checks the waiting instances again, because a joining nest can vanish without a change of the
    /// ring. Also removes the outdated diversions of birds that have arrived.
    pub(super) fn review_diversions(&mut self) {
        self.passes.begin(Table::Diverting);
        self.passes.begin(Table::Diverted);
    }

    /// Removes the diversions once they apply on no member.
    #[inline]
    pub(super) fn remove_outdated_diversions(&mut self, io: &mut Io) {
        // A diversion may arrive long after the search, for example from a nest that has died.
        if self.registry.take_new_diversion() {
            self.diversions.may_be_registered = true;
            self.diversions.cancel_search();
        }
        let Diversions { may_be_registered, is_searched, unsearched, .. } = self.diversions;
        if unsearched.is_none() && (!may_be_registered || is_searched) {
            return;
        }
        if !self.are_diversions_outdated(io) {
            return self.diversions.cancel_search();
        }
        if unsearched.is_none() {
            self.diversions.may_be_registered = false;
            self.diversions.is_searched = true;
            self.diversions.writers.clear();
            self.diversions.moving = NameSet::default();
        }
        let first = unsearched.unwrap_or(0);
        let last = first.saturating_add(self.registry.span_of(std::mem::take(&mut io.budget)));
        self.diversions.unsearched = last.checked_add(1);
        for name in self.registry.diverted_names(first..=last) {
            self.diversions.may_be_registered = true;
            self.remove_diversion(io, name);
        }
    }

    fn are_diversions_outdated(&self, io: &Io) -> bool {
        io.view().builds() != Builds::Separated
            // A diverted bird may still run on an unreachable nest. Without its diversion, the new
            // owner wouldn't wait for that nest.
            && self.missing.is_empty()
            // In a heal, operations arrive before their nests are members. Those nests would write the diversion again.
            && !io.joins_wait()
            && !self.quorum.lacks_quorum()
            && self.agreement.is_confirmed(io.peers(), &self.registry, &self.replication)
    }

    pub(super) fn remove_diversion(&mut self, io: &mut Io, name: BirdName) {
        self.diversions.moving.remove(&name);
        let Some(record) = self.registry.winner(&name) else { return };
        if !self.owns_name(io, &name)
            || record.is_stopping()
            || record.needs().diversion().is_none()
        {
            return;
        }
        // If the bird ended on its old nest meanwhile, the new record could bring it back.
        if self.runs_on(&name).is_some() {
            self.diversions.moving.insert(name);
            return;
        }
        let args = record.args.with_diversion(None);
        let change = self.registry.change_needs(record, args);
        self.on_own_change(io, [change]);
    }
}
