//! Sends and receives seals with the birds that they list. `agreement/seals.rs` explains seals.

use crate::collections::name_sets::NameSet;
use crate::nest::agreement::seals::{OwnershipHistory, Received};
use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::io::Io;
use crate::nest::owners::may_own;
use crate::wire::{Listed, Ready, Seal, SealPart};
use crate::{BirdName, Fingerprint, NestId, NestState};

impl Birds {
    pub(crate) fn send_seal(&mut self, io: &mut Io, to: NestId) {
        self.agreement.outgoing.request(to, false);
        self.write_seal(io, to);
    }

    /// Like [`Self::send_seal`], and asks for the peer's seal even if this nest has a valid one.
    pub(crate) fn exchange_seals(&mut self, io: &mut Io, with: NestId) {
        self.agreement.outgoing.request(with, true);
        self.write_seal(io, with);
    }

    /// Begins or continues a seal, and sends as much of it as this step's budget allows.
    fn write_seal(&mut self, io: &mut Io, to: NestId) {
        if to == io.id() || io.state() == NestState::Joining {
            return self.agreement.outgoing.forget(to);
        }
        // Until then, this nest doesn't know all birds that the seal must list.
        if self.regrouping.is_some() {
            return;
        }
        let mut draft = self.agreement.take_draft(to);
        let none = NameSet::default();
        let away = self.instances.away.get(&to).unwrap_or(&none);
        let mut names = draft.sweep.next(away.as_map(), &mut io.budget);
        names.extend(draft.added.drain(..).filter(|name| away.contains(name)));
        let mut listing: Vec<_> =
            names.into_iter().filter_map(|name| self.instances.listed(name)).collect();
        let most = io.config.listed_at_once.max(1);
        let in_last_frame = if draft.sweep.is_done() { most } else { 0 };
        while listing.len() > in_last_frame {
            let listing = listing.drain(..most.min(listing.len())).collect();
            draft.send_part(io, to, SealPart { listing, ..SealPart::default() });
        }
        if !draft.sweep.is_done() {
            return self.agreement.outgoing.keep_draft(to, draft);
        }
        self.reminders.send_digest(io, to, true);
        let is_theirs = |name: &BirdName| may_own(io.view(), &self.registry, to, name);
        let past = OwnershipHistory {
            executed: self
                .requests
                .all_executed()
                .filter(|executed| is_theirs(&executed.name))
                .collect(),
            highest_fences: self.fences.highest_fences(io, is_theirs),
        };
        let known = (&self.registry, &self.replication);
        self.agreement.finish_seal(io, known, to, draft, listing, &past);
    }

    pub(super) fn on_seal_part(&mut self, io: &mut Io, from: NestId, mut part: SealPart) {
        for (name, fence) in std::mem::take(&mut part.highest_fences) {
            self.fences.ensure_fence_above(io, &mut self.instances, &name, fence);
        }
        // Birds from the other side of a partition may already have lost their conflicts.
        let is_from_other_side =
            io.view().member(from).is_none() || self.agreement.is_returning(from);
        for request in std::mem::take(&mut part.executed) {
            if request.birth.is_none() || !is_from_other_side {
                self.requests.executed.insert(request, io.now() + io.config.aftermath);
            }
        }
        if self.agreement.on_seal_part(io.peers(), from, &part) {
            self.add_listed(io, from, part.seal, part.listing);
        }
    }

    /// Notes the birds that nest `from` lists in one frame of its seal for the current view.
    pub(super) fn add_listed(
        &mut self,
        io: &Io,
        from: NestId,
        seal: u64,
        mut listing: Vec<Listed>,
    ) {
        // If nests have different species or labels, also keep birds that this nest doesn't own. A
        // registry record still in transit may make this nest their owner.
        let keeps_all = !io.view().is_uniform();
        listing.retain(|entry| {
            (keeps_all || self.owns_name(io, &entry.name))
                && !self.instances.was_accepted(&entry.name, from, entry.fence)
        });
        // An update repeats most of the last list.
        let is_known =
            |entry: &Listed| self.elsewhere.listed(&entry.name).any(|it| it == (from, entry));
        let news = listing.iter().filter(|entry| !is_known(entry));
        self.dirty.extend(news.map(|entry| entry.name.clone()));
        self.elsewhere.add_listed(from, seal, listing);
    }

    pub(crate) fn receive_seal(&mut self, io: &Io, from: NestId, seal: Seal) -> Received {
        self.agreement.receive_seal(io, &self.registry, &mut self.replication, from, seal)
    }

    /// Voids all seals if the process has paused: see `agreement/pause.rs`.
    #[inline]
    pub(crate) fn check_pause(&mut self, io: &Io) {
        self.agreement.check_pause(io);
    }

    /// Resends this nest's `Seal` message to each member that hasn't confirmed the view, and asks
    /// for a reply. That recovers from the loss of either nest's message.
    pub(crate) fn ask_missing_seals(&mut self, io: &mut Io) {
        for id in self.agreement.lacking_seals(io.peers(), &self.registry, &self.replication) {
            self.send_seal(io, id);
        }
    }

    /// Continues the seals that have begun, and begins those that are due.
    #[inline]
    pub(super) fn send_due_seals(&mut self, io: &mut Io) {
        for to in self.agreement.outgoing.due(io.now()) {
            // On a slow machine, the passes of each second may never end. Their birds may be waiting for
            // these seals, so the seals always get a share of the step.
            io.budget = io.budget.max(std::mem::take(&mut io.seal_reserve));
            self.write_seal(io, to);
        }
    }

    /// Discards the view confirmation of nest `from`, and requests a new one. Called when that nest
    /// refuses a hand-over in `view`, which shows that the two nests disagree about the owner.
    pub(super) fn void_seal(&mut self, io: &mut Io, from: NestId, view: Fingerprint) {
        // Nests with the same view and operations can disagree only until more operations arrive.
        // For example, a comparison may have brought a record ahead of its operation. So this nest
        // pauses, and leaves the request to `ask_missing_seals`.
        let can_help = view != io.view().fingerprint()
            || !self.agreement.has_same_operations(&self.registry, from);
        if self.agreement.discard_seal(from) && can_help {
            self.send_seal(io, from);
        }
    }

    pub(super) fn on_ready(&mut self, io: &Io, from: NestId, ready: Ready) {
        if self.agreement.accept_ready(io.view(), from, &ready) {
            self.passes.begin(Table::Away(from));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::birds::seals::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;

    #[test]
    fn a_seal_is_finished_although_other_passes_use_up_every_step() {
        let mut io = Io::with_peers(1, Config { names_per_step: 2, ..Config::default() });
        let mut birds = Birds::new(io.registry(), Requests::new(1));
        let owner = NestId(1);
        for name in ["a", "b", "c"] {
            birds.instances.away.entry(owner).or_default().insert(bird(name));
        }
        birds.agreement.outgoing.request(owner, false);
        for _ in 0..3 {
            io.begin_step();
            io.budget = 0;
            birds.send_due_seals(&mut io);
        }
        assert!(!birds.agreement.outgoing.has_work());
    }
}
