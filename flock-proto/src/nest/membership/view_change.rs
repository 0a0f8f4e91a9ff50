//! Builds the view from the list of members: decides which nests are in the ring, and reacts when
//! the ring has changed.

use std::sync::Arc;
use std::time::Duration;

use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::placement::view::fingerprint;
use crate::wire::Card;
use crate::{Effect, Event, Member, NestId, NestState, Time, View};

/// How long the card that says that a nest has left may take by gossip.
const LAST_CARD_WITHIN: Duration = Duration::from_secs(2);

/// Whether a member has stopped waiting for a rebalancing: it was waiting in `before`, and has its
/// configured weight in `now`.
const fn took_share(before: &Member, now: &Member) -> bool {
    before.due > 0 && now.due == 0 && now.weight > 0
}

impl Nest {
    /// Updates the view from the member list.
    ///
    /// If a nest dies or leaves, the view changes at once. Additions to the hash ring are delayed
    /// by up to `coalesce_joins`, so that one ring change can add many nests. A nest is normally
    /// added when it becomes `Up`. A nest that waits for a rebalancing is added when that wait
    /// ends.
    pub(crate) fn refresh_view(&mut self) {
        if !self.io.peers().changed && self.io.now() < self.io.timers.get(Timer::RingChange) {
            return;
        }
        // While many nests join, nearly every frame changes some member. So in a large flock,
        // compare the view with the members at most once per `refresh_every`.
        let again_at = self.membership.refreshed_at + self.io.config.refresh_every;
        if self.io.now() < again_at.min(self.io.timers.get(Timer::RingChange))
            && self.io.view().members().len() > self.io.config.few_members
        {
            self.io.timers.set(Timer::Refresh, again_at);
            return;
        }
        self.io.timers.stop(Timer::Refresh);
        self.membership.refreshed_at = self.io.now();
        self.io.peers_mut().changed = false;
        let mut next = self.io.peers().members_now();
        let mut ring_change_at = Time::NEVER;
        if self.io.now() < self.io.timers.get(Timer::RingChange)
            && fingerprint(&next) != self.io.view().fingerprint()
            && self.are_joins_of_others(&next)
        {
            ring_change_at = self
                .io
                .timers
                .get(Timer::RingChange)
                .min(self.io.now() + self.io.config.coalesce_joins);
            // Delay only the additions to the hash ring. All other changes are published at once,
            // because calls are routed by the published view.
            self.hold_back(&mut next);
        }
        let waited = self.io.joins_wait();
        self.io.timers.set(Timer::RingChange, ring_change_at);
        if waited && !self.io.joins_wait() {
            self.check_on_hold();
        }
        let features = self.io.peers().common_features(self.io.config.features, &next);
        if next != self.io.view().members() || features != self.io.view().features() {
            self.enter(self.io.view().revised(next, features));
        }
    }

    /// Whether the only change is that other nests enter the hash ring: they became `Up`, or
    /// stopped waiting for a rebalancing.
    fn are_joins_of_others(&self, next: &[Member]) -> bool {
        let is_joining = |old: &Member| old.state == NestState::Joining && old.id != self.io.id();
        let is_kept = |old: &Member| {
            next.iter().find(|new| new.id == old.id).is_some_and(|new| {
                let took_share = old.id != self.io.id() && took_share(old, new);
                new.state == old.state && (new.weight == old.weight || took_share)
            })
        };
        self.io.view().my_state().is_some()
            && self.io.view().members().iter().all(|old| is_joining(old) || is_kept(old))
    }

    /// Delays additions to the hash ring by reverting them in `members`. New `Up` nests go back to
    /// `Joining`. Nests that stopped waiting for a rebalancing get their previous weight back.
    fn hold_back(&self, members: &mut [Member]) {
        for member in members {
            match self.io.view().member(member.id) {
                Some(before) if before.state != NestState::Joining => {
                    if took_share(before, member) {
                        (member.weight, member.due) = (before.weight, before.due);
                    }
                }
                _ => member.state = NestState::Joining,
            }
        }
    }

    pub(crate) fn enter(&mut self, next: View) {
        let new_ring = next.fingerprint() != self.io.view().fingerprint();
        if new_ring {
            // A member stops counting as new once it has confirmed a view. Check for confirmations
            // of the old view before replacing it.
            if self.agreement.drop_sealed_newcomers(&self.registry, &self.replication) {
                self.check_waiting_names();
            }
        }
        let view = Arc::new(next);
        let before = std::mem::replace(&mut self.io.peers_mut().view, view.clone());
        let is_settled = self.agreement.is_complete();
        let owes = |id| !is_settled || !self.elsewhere.listed_by(id).is_empty();
        self.missing.note_disappeared(&self.io, &before, owes);
        self.tell_members(&before, &view);
        self.note_shares(&before, &view);
        self.io.emit(Effect::Publish(view.clone()));
        for gone in before.members().iter().filter(|m| view.member(m.id).is_none()) {
            self.replication.note_gone(self.io.now(), gone.id, &gone.name);
            self.await_checkpoints_of(gone.id);
            self.forget_member(gone.id);
        }
        for new in view.members().iter().filter(|m| before.member(m.id).is_none()) {
            if !self.io.peers().is_linked(new.id) {
                self.io.send_profile(new.id);
            }
            self.send_held(new.id);
            // Take the new member's state from its gossiped metadata (`Card`). The view may still
            // show the member as joining when it is already `Up`.
            let comes_back = self.io.peers().is_renewed && self.io.state() == NestState::Joining;
            let lived = |card: &Card| card.state != NestState::Joining || card.renewed;
            if comes_back || self.io.peers().roster.card(new.id).is_some_and(lived) {
                self.agreement.note_stranger(new.id);
            }
        }
        if new_ring {
            self.enter_ring(&before);
        }
    }

    /// Reports which members appeared, changed their states, or disappeared.
    fn tell_members(&mut self, before: &View, view: &View) {
        self.report_gone();
        let me = self.io.id();
        for member in view.members().iter().filter(|m| m.id != me) {
            let name = || member.name.clone();
            let old = before.member(member.id).map(|m| m.state);
            if old.is_none() {
                self.io.report(Event::NestSeen(name()));
            }
            match member.state {
                state if old == Some(state) => {}
                NestState::Joining => {}
                NestState::Up => self.io.report(Event::NestUp(name())),
                NestState::Leaving => self.io.report(Event::NestLeaving(name())),
            }
        }
        for gone in before.members().iter().filter(|m| view.member(m.id).is_none()) {
            // Don't report this nest's own previous incarnation as gone.
            if gone.name != self.io.me.name {
                self.membership.unreported.push((gone.clone(), self.io.now()));
            }
        }
        self.report_gone();
    }

    /// Emits `NestLeft` or `NestDown` for each former member.
    ///
    /// Gossip may declare a leaving nest dead before its `Goodbye` message arrives. To avoid a
    /// false `NestDown`, the event waits while the link to that nest is open. Without a link, it waits
    /// a moment for the gossip to bring the nest's last card.
    pub(crate) fn report_gone(&mut self) {
        for (gone, since) in std::mem::take(&mut self.membership.unreported) {
            let is_back = self.io.view().member(gone.id).is_some();
            if self.io.peers().roster.card(gone.id).is_some_and(|card| card.left) {
                self.io.report(Event::NestLeft(gone.name));
            } else if gone.state == NestState::Leaving
                && (self.io.peers().is_linked(gone.id) || self.io.now() < since + LAST_CARD_WITHIN)
                && !is_back
            {
                self.membership.unreported.push((gone, since));
            } else {
                self.io.report(Event::NestDown(gone.name));
            }
        }
    }

    /// Clears all state that depends on the view, before this nest rejoins the flock.
    pub(crate) fn forget_view(&mut self) {
        let members: Vec<NestId> = self.io.view().ids().collect();
        for id in members {
            self.forget_member(id);
        }
        self.agreement.forget_view();
        self.elsewhere.forget_listed();
        self.instances.forget_owners();
        self.moves.forget_moves();
        self.standby.forget_lanes();
        self.replication.forget_sent();
        self.connections.forget_broken();
        self.io.peers_mut().note_change();
    }

    /// Drops a former member's `Seal` message, acknowledgements and list of running birds. Birds
    /// that it has handed over to this nest stay.
    fn forget_member(&mut self, id: NestId) {
        self.agreement.forget_member(id);
        self.elsewhere.drop_ends_from(id);
        self.joining.held.remove(&id);
        self.replication.forget_peer(&mut self.io, &mut self.registry, id);
        self.io.forget_clock_of(id);
        self.io.peers_mut().forget_features(id);
        self.unlist_all(id);
        self.free_snaps_sent_to(id);
    }
}
