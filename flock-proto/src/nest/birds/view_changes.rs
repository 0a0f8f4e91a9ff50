//! What a new view, a new link, or the loss of a quorum means for the birds.

use std::sync::Arc;
use std::time::Duration;

use crate::nest::agreement::Agreement;
use crate::nest::agreement::quorum::QuorumChange;
use crate::nest::agreement::seals::Confirmation;
use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::io::Io;
use crate::nest::replication::Replication;
use crate::nest::requests::executed::lists_all;
use crate::wire::{Card, KeptOut};
use crate::{Member, NestId, NestName, NestState, Policy, View};

impl Birds {
    /// Call this before the hash ring changes. A member stops counting as new once it has confirmed
    /// a view, and the confirmations of the old one are about to be discarded.
    pub(crate) fn leave_ring(&mut self) {
        if self.agreement.drop_sealed_newcomers(&self.registry, &self.replication) {
            self.check_waiting_names();
        }
    }

    /// Whether the view `next` lacks a joining member whose birds' checkpoints this nest holds.
    ///
    /// A nest that was wrongly declared dead counts as joining while it returns, and still runs birds.
    /// If it dies then, the ring stays the same, but those checkpoints must still be recovered.
    pub(crate) fn loses_joining_runner(&self, view: &View, next: &View) -> bool {
        let joining = view.members().iter().filter(|member| member.state == NestState::Joining);
        let mut gone = joining.filter(|member| next.member(member.id).is_none());
        gone.any(|member| self.copies.has_any_of(member.id))
    }

    /// Records which members of the view `before` are gone. They may still run birds, or have
    /// executed requests.
    pub(crate) fn note_disappeared(&mut self, io: &Io, before: &Arc<View>) {
        let is_settled = self.agreement.is_complete();
        let owes = |id| !is_settled || self.elsewhere.has_birds_on(id);
        self.missing.note_disappeared(io, before, owes);
        // A leaving nest may die, too. Its last card can come later than the news that it is gone.
        let has_left = |member: &Member| {
            io.peers().roster.card(member.id).is_some_and(Card::has_left_in_order)
                || (member.state == NestState::Leaving && self.agreement.has_sealed(member.id))
        };
        let mut gone =
            before.members().iter().filter(|member| io.view().member(member.id).is_none());
        if !gone.all(has_left) || !lists_all(before) {
            self.requests.lose_trace();
        }
    }

    /// Handles a new hash ring: finds the birds that must move, and lists them in new seals.
    pub(crate) fn enter_ring(&mut self, io: &mut Io, before: &Arc<View>) {
        let arrivals = self.agreement.begin_agreement(io.peers(), before);
        // If all moves of an earlier heal are done, restore the rate limit first, so that it
        // applies to the moves that this ring causes.
        self.moves.note_away(self.regrouping.is_some() || self.instances.has_birds_to_move());
        if arrivals.from_partition {
            self.moves.on_partition_ended();
            self.recall_idle_ends(io);
        }
        if arrivals.from_partition && arrivals.has_rivals {
            self.duplicates_until = io.now() + io.config.aftermath;
        }
        if arrivals.any && self.fences.must_raise_all(io.now(), arrivals.from_partition) {
            self.raise_all_fences(io);
        }
        self.enter_ring_with_diversions(io, before, arrivals.from_partition);
        self.demand.note_cut(io, &self.registry, &self.replication);
        self.report_lost(io, None);
        self.elsewhere.retain_owned(io.view(), &self.registry);
        self.on_new_owners(io, before);
        for id in Agreement::sealing(io.peers()).collect::<Vec<_>>() {
            self.send_seal(io, id);
        }
        let (requests, cx) = &mut self.requests_with(io);
        requests.resend_outgoing(cx, None);
    }

    /// Handles the news that peers have wrongly declared this nest dead, for example while it was
    /// frozen. They may have hatched any bird that this nest owns. So local birds get greater
    /// fencing tokens, and all other names wait until the members have listed their birds again.
    pub(crate) fn on_declared_dead(&mut self, io: &mut Io) {
        self.raise_all_fences(io);
        self.conflict_reports.on_declared_dead(io);
        self.report_lost(io, None);
        self.requests.lose_trace();
        self.agreement.discard_seals();
        self.ask_missing_seals(io);
    }

    /// Raises the tokens of all local birds, without knowing which of them had a rival.
    fn raise_all_fences(&mut self, io: &mut Io) {
        self.passes.begin(Table::Fences);
        self.continue_passes(io);
    }

    /// Suspends or resumes birds if the quorum has changed, and checks the names that no missing
    /// nest can run any more.
    pub(super) fn check_reachable(&mut self, io: &mut Io) {
        match self.quorum.check(io, &self.registry) {
            Some(QuorumChange::Lost) => self.check_local_names(),
            Some(QuorumChange::Regained) => {
                // The nests that are still unreachable may have had a quorum until just now, so
                // their birds may still be running. Wait before hatching those birds here.
                self.missing.note_absent(io, |_| None);
                self.check_all_names();
            }
            None => {}
        }
        if self.missing.expire(io.now(), io.peers()) {
            self.check_all_names();
        }
    }

    /// Notes that a member has died or left.
    ///
    /// If it hadn't handed over all its birds, or was new and hadn't listed them, this nest waits
    /// for new `Seal` messages. It already owns those birds, so it would otherwise hatch them at
    /// once. But their checkpoints may be on a third nest, which lists them in its next `Seal`.
    pub(crate) fn note_gone(&mut self, io: &Io, gone: &Member) {
        self.replication.note_gone(io.now(), gone.id, &gone.name);
        // It may have diverted birds, and died before it listed them.
        let has_left = io.peers().roster.card(gone.id).is_some_and(Card::has_left_in_order);
        let may_have_diverted = !has_left && self.diversions.writers.contains(&gone.id);
        if may_have_diverted
            || self.agreement.is_newcomer(gone.id)
            || self.elsewhere.has_birds_on(gone.id)
        {
            self.agreement.confirm_again();
        }
    }

    /// The refusal for the joining nest `id`, if the quorum policy keeps it out.
    pub(crate) fn keeps_out(&mut self, io: &Io, id: NestId) -> Option<KeptOut> {
        let may_admit = self.quorum.may_admit(io.peers(), &io.config, &self.registry, id);
        (!may_admit).then(|| self.quorum.kept_out(io.view()))
    }

    /// How much longer the quorum policy makes this nest wait for each missing nest. Empty without
    /// a quorum, because the missing nests may then have one, and keep their birds.
    pub(crate) fn remaining_waits(&self, io: &Io) -> Vec<(NestName, Duration)> {
        if io.config.policy == Policy::Available || self.quorum.lacks_quorum() {
            return Vec::new();
        }
        self.missing.remaining_waits(io)
    }

    /// Notes that a new member comes from the other side of a partition.
    pub(crate) fn note_from_other_side(&mut self, io: &Io, member: &Member) {
        self.agreement.note_from_other_side(io.peers(), member.id);
        self.missing.note_from_other_side(io, member);
    }

    /// Recomputes which local birds must move after a change of the hash ring, and refuses offers
    /// for names that this nest no longer owns.
    fn on_new_owners(&mut self, io: &mut Io, before: &Arc<View>) {
        // A name may have a new owner, or its next step may have been blocked by a nest that is now
        // gone.
        self.passes.begin(Table::Sleepers);
        self.check_waiting_names();
        // Refuse hand-over offers first. If an offer's sender is gone, this nest keeps the bird's
        // state, so the regrouping must include that bird.
        self.refuse_foreign_offers(io);
        self.standby.forget_lanes_to_former_members(io.view());
        self.passes.begin(Table::Checkpoints);
        self.moves.clear_queues();
        self.begin_regrouping(io, before);
    }

    /// Drops a former member's `Seal` message, acknowledgements and list of running birds.
    pub(crate) fn forget_member(&mut self, io: &mut Io, id: NestId) {
        self.agreement.forget_member(id);
        self.elsewhere.drop_ends_from(id);
        self.replication.forget_peer(io, &mut self.registry, id);
        self.unlist_all(io, id);
        self.withdraw_offers_to(id);
    }

    /// Call this before anything is sent over the new link to nest `id`.
    pub(crate) fn on_link_opened(&mut self, id: NestId) {
        self.replication.forget_in_flight(id);
    }

    pub(crate) fn send_digests(&mut self, io: &mut Io, to: NestId) {
        self.replication.send_digests(io, &self.registry, to);
    }

    /// Begins or resumes the comparison of this nest's registry with that of nest `id`.
    pub(crate) fn compare_with(&mut self, io: &mut Io, id: NestId) {
        self.send_digests(io, id);
        Replication::go_on_comparing(io, &mut self.registry, id);
    }

    /// Repeats what nest `id` may have missed. Call it when a link to that nest has opened.
    pub(crate) fn repeat_to(&mut self, io: &mut Io, id: NestId) {
        let seals = io.view().member(id).is_some_and(|m| m.state != NestState::Joining);
        if seals {
            self.send_seal(io, id);
        }
        io.resend_parts(id);
        self.resend_departs(io, id);
        self.standby.resend_checkpoints(io, &self.instances, id);
        self.standby.forgets.resend(io, id);
        self.report_lost(io, Some(id));
        let (requests, cx) = &mut self.requests_with(io);
        requests.resend_outgoing(cx, Some(id));
    }

    pub(crate) fn on_confirmation(
        &mut self,
        io: &mut Io,
        from: NestId,
        confirmation: Confirmation,
    ) {
        let Confirmation { seq, listing, after, wants_reply } = confirmation;
        self.add_listed(io, from, seq, listing);
        self.elsewhere.end_listing(from, seq, after.unwrap_or(0));
        self.finish_early_ends(io);
        self.refuse_foreign_offers(io);
        if after.is_some() {
            self.replication.request_ops(io, &self.registry, from);
        }
        if wants_reply {
            self.send_seal(io, from);
        }
    }
}
