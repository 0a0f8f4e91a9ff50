//! Builds the view from the list of members: decides which nests are in the ring, and reacts when
//! the ring has changed.

use std::sync::Arc;
use std::time::Duration;

use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::placement::view::fingerprint;
use crate::wire::Card;
use crate::{Effect, Event, Member, NestId, NestState, Time, Via, View};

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
        if !self.membership.changed && self.now < self.timers.get(Timer::RingChange) {
            return;
        }
        // While many nests join, nearly every frame changes some member. So in a large flock,
        // compare the view with the members at most once per `refresh_every`.
        let again_at = self.membership.refreshed_at + self.config.refresh_every;
        if self.now < again_at.min(self.timers.get(Timer::RingChange))
            && self.view.members().len() > self.config.few_members
        {
            self.timers.set(Timer::Refresh, again_at);
            return;
        }
        self.timers.stop(Timer::Refresh);
        self.membership.refreshed_at = self.now;
        self.membership.changed = false;
        let mut next = self.members_now();
        let mut ring_change_at = Time::NEVER;
        if self.now < self.timers.get(Timer::RingChange)
            && fingerprint(&next) != self.view.fingerprint()
            && self.are_joins_of_others(&next)
        {
            ring_change_at =
                self.timers.get(Timer::RingChange).min(self.now + self.config.coalesce_joins);
            // Delay only the additions to the hash ring. All other changes are published at once,
            // because calls are routed by the published view.
            self.hold_back(&mut next);
        }
        let waited = self.joins_wait();
        self.timers.set(Timer::RingChange, ring_change_at);
        if waited && !self.joins_wait() {
            self.check_on_hold();
        }
        let features = self.common_features(&next);
        if next != self.view.members() || features != self.view.features() {
            self.enter(self.view.revised(next, features));
        }
    }

    /// Whether a change of the hash ring is pending, because some nests are up but haven't been
    /// added yet.
    pub(crate) fn joins_wait(&self) -> bool {
        self.timers.get(Timer::RingChange) != Time::NEVER
    }

    /// The nests that are alive, including this one, sorted by ID.
    fn members_now(&self) -> Vec<Member> {
        let others = self.swim.alive().iter().copied().filter(|&id| id != self.id);
        let cards = others.chain([self.id]).filter_map(|id| self.roster.card(id));
        let members = cards.filter(|card| !card.left).map(|card| Member {
            id: card.id,
            name: card.name.clone(),
            address: card.address.clone(),
            state: card.state,
            weight: card.weight,
            due: card.due,
            profile: self.profile_of(card.id).cloned(),
            via: if card.id == self.id {
                Via::Me
            } else if self.connections.is_linked(card.id) {
                Via::Link
            } else {
                self.relay_to(card.id).map_or(Via::Nothing, Via::Relay)
            },
        });
        let mut members: Vec<Member> = members.collect();
        members.sort_unstable_by_key(|member| member.id);
        members
    }

    /// Whether the only change is that other nests enter the hash ring: they became `Up`, or
    /// stopped waiting for a rebalancing.
    fn are_joins_of_others(&self, next: &[Member]) -> bool {
        let is_joining = |old: &Member| old.state == NestState::Joining && old.id != self.id;
        let is_kept = |old: &Member| {
            next.iter().find(|new| new.id == old.id).is_some_and(|new| {
                let took_share = old.id != self.id && took_share(old, new);
                new.state == old.state && (new.weight == old.weight || took_share)
            })
        };
        self.view.my_state().is_some()
            && self.view.members().iter().all(|old| is_joining(old) || is_kept(old))
    }

    /// Delays additions to the hash ring by reverting them in `members`. New `Up` nests go back to
    /// `Joining`. Nests that stopped waiting for a rebalancing get their previous weight back.
    fn hold_back(&self, members: &mut [Member]) {
        for member in members {
            match self.view.member(member.id) {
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
        let new_ring = next.fingerprint() != self.view.fingerprint();
        if new_ring {
            // A member stops counting as new once it has confirmed a view. Check for confirmations
            // of the old view before replacing it.
            self.drop_sealed_newcomers();
        }
        let view = Arc::new(next);
        let before = std::mem::replace(&mut self.view, view.clone());
        self.note_disappeared(&before, &view);
        self.tell_members(&before, &view);
        self.note_shares(&before, &view);
        self.out.push(Effect::Publish(view.clone()));
        for gone in before.members().iter().filter(|m| view.member(m.id).is_none()) {
            self.note_gone(gone.id, &gone.name);
            self.await_checkpoints_of(gone.id);
            self.forget_member(gone.id);
        }
        for new in view.members().iter().filter(|m| before.member(m.id).is_none()) {
            if !self.connections.is_linked(new.id) {
                self.send_profile(new.id);
            }
            self.send_held(new.id);
            // Take the new member's state from its gossiped metadata (`Card`). The view may still
            // show the member as joining when it is already `Up`.
            let comes_back = self.joining.renewed && self.state == NestState::Joining;
            let lived = |card: &Card| card.state != NestState::Joining || card.renewed;
            if comes_back || self.roster.card(new.id).is_some_and(lived) {
                self.agreement.note_stranger(new.id);
            }
        }
        if new_ring {
            self.enter_ring(&before, &view);
        }
    }

    /// Reports which members appeared, changed their states, or disappeared.
    fn tell_members(&mut self, before: &View, view: &View) {
        self.report_gone();
        let me = self.id;
        for member in view.members().iter().filter(|m| m.id != me) {
            let name = || member.name.clone();
            let old = before.member(member.id).map(|m| m.state);
            if old.is_none() {
                self.report(Event::NestSeen(name()));
            }
            match member.state {
                state if old == Some(state) => {}
                NestState::Joining => {}
                NestState::Up => self.report(Event::NestUp(name())),
                NestState::Leaving => self.report(Event::NestLeaving(name())),
            }
        }
        for gone in before.members().iter().filter(|m| view.member(m.id).is_none()) {
            // Don't report this nest's own previous incarnation as gone.
            if gone.name != self.me.name {
                self.membership.unreported.push((gone.clone(), self.now));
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
            let is_back = self.view.member(gone.id).is_some();
            if self.roster.card(gone.id).is_some_and(|card| card.left) {
                self.report(Event::NestLeft(gone.name));
            } else if gone.state == NestState::Leaving
                && (self.connections.is_linked(gone.id) || self.now < since + LAST_CARD_WITHIN)
                && !is_back
            {
                self.membership.unreported.push((gone, since));
            } else {
                self.report(Event::NestDown(gone.name));
            }
        }
    }

    /// Clears all state that depends on the view, before this nest rejoins the flock.
    pub(crate) fn forget_view(&mut self) {
        let members: Vec<NestId> = self.view.ids().collect();
        for id in members {
            self.forget_member(id);
        }
        self.agreement.forget_view();
        self.ownership.forget_view();
        self.forget_lanes();
        self.sync.forget_sent();
        self.connections.forget_broken();
        self.membership.note_change();
    }

    /// Drops a former member's `Seal` message, acknowledgements and list of running birds. Birds
    /// that it has handed over to this nest stay.
    fn forget_member(&mut self, id: NestId) {
        self.agreement.forget_member(id);
        self.joining.held.remove(&id);
        self.forget_peer(id);
        self.clocks.forget(id);
        self.forget_features(id);
        self.unlist_all(id);
        self.free_snaps_sent_to(id);
    }
}
