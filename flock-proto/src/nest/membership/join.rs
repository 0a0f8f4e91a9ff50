//! How a nest gets from `Joining` to `Up`: the metadata that it publishes, and the conditions for
//! becoming `Up`.

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::without;
use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::wire::{Card, Frame, Held, KeptOut};
use crate::{Config, Effect, Event, NestId, NestState, Time};

impl Nest {
    /// Publishes a new version of this nest's metadata.
    pub(crate) fn write_card(&mut self) {
        let card = self.io.peers().roster.card(self.io.id());
        let unlinked = card.map(|card| card.unlinked.clone()).unwrap_or_default();
        self.write_card_with(unlinked);
    }

    fn write_card_with(&mut self, unlinked: Vec<NestId>) {
        self.membership.card_version += 1;
        let (weight, due, rebalances) = self.balance.on_card();
        let card = Card {
            id: self.io.id(),
            name: self.io.me.name.clone(),
            address: self.io.me.address.as_str().into(),
            state: self.io.state(),
            weight,
            unlinked,
            left: self.io.peers().has_left,
            renewed: self.io.peers().is_renewed,
            due,
            rebalances,
            version: self.membership.card_version,
        };
        self.io.peers_mut().roster.put(card);
        self.io.peers_mut().note_change();
    }

    /// Publishes the list of members to which this nest has no link. Peers then don't choose this
    /// nest as a relay to those members.
    ///
    /// A member is listed only if its link is missing at two checks in a row, which leaves time to
    /// dial it. Without this delay, nests that join together would each list nearly all the others
    /// at first.
    pub(crate) fn note_unlinked(&mut self) {
        let alive = self.io.peers().alive().iter().copied();
        let known = |id: &NestId| self.io.peers().roster.card(*id).is_some();
        let missing: Vec<NestId> = without(alive, self.io.peers().linked()).filter(known).collect();
        let before = std::mem::replace(&mut self.membership.unlinked, missing.clone());
        let unlinked: Vec<NestId> = missing.into_iter().filter(|id| before.contains(id)).collect();
        if self.io.peers().roster.card(self.io.id()).is_some_and(|card| card.unlinked != unlinked) {
            self.write_card_with(unlinked);
        }
    }

    /// Whether this joining nest may form a new flock with other joining nests.
    ///
    /// To avoid overlooking an existing flock, this nest waits a while for seeds that haven't
    /// answered. It also waits until all linked nests are in the member list.
    fn may_form(&self) -> bool {
        let waited = self.io.now() >= self.joining.since + self.io.config.form_after;
        let (links, alive) = (self.io.peers().linked(), self.io.peers().alive().iter().copied());
        (waited || self.have_seeds_answered()) && without(links, alive).next().is_none()
    }

    pub(crate) fn send_held_to_joiners(&mut self) {
        for id in self.io.view().clone().ids() {
            self.send_held(id);
        }
    }

    /// Sends `Held` to a joining nest, to confirm that this nest has added it to the view. The
    /// message carries this nest's version vector and the list of nests that are up. The joining
    /// nest needs both to become `Up`.
    pub(crate) fn send_held(&mut self, to: NestId) {
        let joining = self.io.view().member(to).is_some_and(|m| m.state == NestState::Joining);
        if !joining || (self.io.state() == NestState::Joining && !self.may_form()) {
            return;
        }
        if self.awaits_admission(to) {
            return;
        }
        if !self.quorum.may_admit(self.io.peers(), &self.io.config, &self.registry, to) {
            let kept_out = self.quorum.kept_out(self.io.view());
            return self.io.send(to, &Frame::KeptOut(kept_out));
        }
        let vector = self.registry.vector().clone();
        // Find the `Up` nests in the gossiped metadata, because the view lags behind. The view may
        // still show any nest, even this one, as joining after it has come up.
        let is_up = |id: &NestId| {
            self.io.peers().roster.card(*id).is_some_and(|card| card.state == NestState::Up)
        };
        let others = self.io.peers().alive().iter().copied().filter(is_up);
        let me = (self.io.state() == NestState::Up).then_some(self.io.id());
        let up = others.chain(me).collect();
        self.io.send(to, &Frame::Held(Held { vector, up }));
    }

    pub(crate) fn on_held(&mut self, from: NestId, held: Held) {
        if self.io.state() == NestState::Joining {
            self.joining.kept_out_since = None;
            if !self.registry.vector().covers_all(&held.vector) {
                self.replication.request_ops(&mut self.io, &self.registry, from);
            }
            self.replication.note_known(self.io.peers(), &self.registry, from, Some(&held.vector));
            self.joining.held.insert(from, held);
        }
    }

    /// Changes the state from `Joining` to `Up` as soon as that is safe.
    pub(crate) fn try_up(&mut self) {
        self.io.timers.stop(Timer::Join);
        if self.io.state() != NestState::Joining {
            return;
        }
        // A joining nest receives many frames. So in a large flock, run this check at most once per
        // `refresh_every`.
        let again_at = self.joining.checked_at + self.io.config.refresh_every;
        if self.io.now() < again_at && self.io.peers().alive().len() > self.io.config.few_members {
            self.io.timers.set(Timer::Join, again_at);
            return;
        }
        self.joining.checked_at = self.io.now();
        let may_form = self.may_form();
        if may_form && !self.joining.may_form_before {
            self.send_held_to_joiners();
        }
        self.joining.may_form_before = may_form;
        if !self.joining.is_excluded && self.may_be_up() && self.try_follow() {
            self.registry.arrive();
            self.missing.note_absent(&self.io);
            self.io.peers_mut().state =
                if self.io.peers().is_leaving { NestState::Leaving } else { NestState::Up };
            self.joining.held.clear();
            self.begin_to_wait();
            self.write_card();
            self.send_held_to_joiners();
        }
    }

    /// Whether nest `id` has acknowledged this nest's join, and this nest has caught up with the
    /// version vector in that ack.
    fn is_held_by(&self, id: NestId) -> bool {
        let held = self.joining.held.get(&id);
        held.is_some_and(|held| self.registry.vector().covers_all(&held.vector))
    }

    /// Whether nest `id` was `Up` when it acknowledged this nest's join. An ack from a joining nest
    /// may list only some of the `Up` nests.
    fn is_held_by_up_nest(&self, id: NestId) -> bool {
        self.joining.held.get(&id).is_some_and(|held| held.up.contains(&id)) && self.is_held_by(id)
    }

    fn may_be_up(&mut self) -> bool {
        let alive = self.io.peers().alive().iter();
        let cards: Option<Vec<&Card>> = alive.map(|&id| self.io.peers().roster.card(id)).collect();
        // Wait for the metadata of all live nests, because any of them may be up.
        let Some(cards) = cards else { return false };
        let ups: Vec<NestId> =
            cards.iter().filter(|card| card.state == NestState::Up).map(|card| card.id).collect();
        if !ups.is_empty() {
            // Every nest that is up must confirm the join, but this nest may not know all of them
            // yet. So also wait for the nests listed in the `Held` messages received so far.
            let held = ups.iter().filter_map(|id| self.joining.held.get(id));
            let needed = ups.iter().chain(held.flat_map(|held| &held.up));
            let is_held = planted(Bug::UnheldJoiner)
                || needed.filter(|id| **id != self.io.id()).all(|id| self.is_held_by_up_nest(*id));
            return self.may_share_store_with(&ups) && is_held && self.may_bring_species(&ups);
        }
        let is_held_by_all = cards.iter().all(|card| self.is_held_by(card.id));
        let mut joining = cards.iter().filter(|card| card.state == NestState::Joining).peekable();
        if joining.peek().is_some() {
            // No nest is up. The joining nest whose name sorts first forms the flock, and the
            // others join it.
            if joining.any(|card| card.name <= self.io.me.name) {
                return false;
            }
            let contact = self.joining.first_contact.unwrap_or(Time::NEVER);
            let mut form_at = contact + self.io.config.gather_for;
            if !self.have_seeds_answered() {
                form_at = form_at.max(self.joining.since + self.io.config.form_after);
            }
            return self.is_time_to_form(form_at) && self.may_form() && is_held_by_all;
        }
        if !cards.is_empty() {
            // All other members are leaving. They wait until this nest is up, so that they can hand
            // their birds over to it.
            return is_held_by_all;
        }
        let Config { listen_for, form_after, .. } = self.io.config;
        let patience = if self.io.me.seeds.is_empty() { listen_for } else { form_after };
        self.is_time_to_form(self.joining.since + patience)
            && self.io.peers().linked().next().is_none()
            && self.may_found()
    }

    /// Fails the join if this nest's durable birds could run without their store among these
    /// members. Call it after they have sent `Held`, which follows their profiles.
    fn may_bring_species(&mut self, members: &[NestId]) -> bool {
        // The profile of a member without a link may still be on its way.
        let is_old = |id| self.io.peers().is_linked(id) && self.io.peers().profile_of(id).is_none();
        let old = members.iter().copied().filter(|&id| is_old(id));
        let old: Vec<_> = old.filter_map(|id| self.io.peers().roster.card(id)).collect();
        let applies = !old.is_empty() && !self.io.peers().is_renewed;
        let Some(why) = applies.then(|| self.io.peers().own_exclusion()).flatten() else {
            return true;
        };
        self.give_up(old.iter().map(|card| (card.address.to_string(), why.to_string())).collect());
        false
    }

    /// Whether this nest has waited long enough to form a flock, normally until time `at`. If not,
    /// schedules the next check.
    ///
    /// If this nest was rejected because its name is taken, it waits longer. The rejection proves
    /// that a flock exists. Without the extra wait, several rejected nests could form a second
    /// flock together.
    fn is_time_to_form(&mut self, at: Time) -> bool {
        let at = at.max(self.refused_until()).max(self.awaits_hints_until());
        let at = at.max(self.awaits_names_until());
        if self.io.now() < at {
            self.io.timers.set(Timer::Join, at);
        }
        self.io.now() >= at
    }

    /// Fails the join, because the nest at `address` refuses this nest for good. A flock of its own
    /// would run the same birds without their store, so this nest never forms one.
    pub(crate) fn on_excluded(&mut self, address: &str, why: &str) {
        if self.io.peers().is_first_join() {
            self.joining.is_excluded = true;
            self.give_up([(address.to_owned(), why.to_owned())].into());
        }
    }

    /// Handles the rejection of this joining nest by a peer that lacks a quorum. The join fails
    /// only after `wait_for_quorum`, because the missing nests may come back.
    pub(crate) fn on_kept_out(&mut self, KeptOut { up, missing }: KeptOut) {
        if !self.io.peers().is_first_join() {
            return;
        }
        let (now, first) = (self.io.now(), self.joining.kept_out_since.is_none());
        let since = *self.joining.kept_out_since.get_or_insert(now);
        if first {
            self.io.report(Event::Outnumbered { up, missing: missing.clone() });
        }
        if now >= since + self.io.config.wait_for_quorum {
            self.io.emit(Effect::KeptOut { up, missing });
        }
    }
}
