//! Links to other nests: dialling, closing silent links, and finding out whether the process behind
//! a broken link is dead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::collections::nest_map::without;
use crate::nest::Nest;
use crate::nest::io::links::Link;
use crate::nest::io::timers::Timer;
use crate::nest::replication::Replication;
use crate::wire::{Frame, Probe, Probed};
use crate::{Config, DialFailure, Effect, NestId, NestName, NestState, Peer, Time};

/// What is known about a nest whose link broke, and whose process may be dead.
#[derive(Debug)]
pub(crate) struct Death {
    since: Time,
    /// When to dial the nest again.
    next: Time,
    /// How many times a connection to the nest's address was refused.
    refusals: u32,
    /// Members that were asked to dial the suspect too. A member is removed when it reports
    /// "connection refused".
    witnesses: BTreeSet<NestId>,
}

impl Nest {
    pub(crate) fn dial_seeds(&mut self) {
        if !self.asks_for_name_later() {
            for address in self.io.me.seeds.clone() {
                self.io.dial(&address);
            }
        }
        self.dial_hints();
    }

    pub(crate) fn on_link_opened(&mut self, peer: Peer, dialled: Option<String>) {
        let Peer { id, name, address } = peer.clone();
        if id == self.io.id() {
            // Another nest has generated the same random ID, so this nest needs a new one.
            if name != self.io.me.name {
                let why = "it has the same incarnation as this nest".to_owned();
                self.io.emit(Effect::HangUp { peer: id, why });
                self.on_outdated(id);
            }
            return;
        }
        for address in dialled.into_iter().chain([address]) {
            self.on_reached(address, name.clone());
        }
        // Reset the backoff, so that the next `Alone` event is reported without delay.
        self.connections.reminder = None;
        self.joining.note_contact(self.io.now());
        self.stop_asking_for_name();
        self.io.peers_mut().note_change();
        self.connections.broken.remove(&id);
        self.replication.on_link_opened(id);
        self.answer_probers(id, false);
        self.drop_earlier_incarnations(id, &name);
        let link = Link::new(peer, self.io.now());
        self.io.peers_mut().links.insert(id, link);
        self.io.greet(id);
        if !self.io.peers().alive().contains(&id) {
            self.with_swim(|swim, now| swim.announce(now, id, name));
        }
        // If the nest is suspected to be dead, inform it at once. It may have been out of contact
        // for a while, and has little time left to refute the suspicion.
        self.io.notify_suspects(|suspect| suspect == id);
        self.replication.send_digests(&mut self.io, &self.registry, id);
        Replication::go_on_comparing(&mut self.io, &mut self.registry, id);
        self.send_held(id);
        let seals = self.io.view().member(id).is_some_and(|m| m.state != NestState::Joining);
        if seals {
            self.send_seal(id);
        }
        self.resend_departs(id);
        self.standby.resend_checkpoints(&mut self.io, &self.instances, id);
        self.standby.resend_forgets(&mut self.io, id);
        self.report_lost(Some(id));
        self.requests.resend_asks(
            &mut self.io,
            &self.registry,
            &mut self.replication,
            &mut self.dirty,
            Some(id),
        );
    }

    /// Records which nest answered at an address.
    pub(crate) fn on_reached(&mut self, address: String, nest: NestName) {
        self.io.peers_mut().dialing.remove(&address);
        self.io.peers_mut().failed.remove(&address);
        if self.io.me.seeds.contains(&address) {
            self.connections.found_at.insert(address, nest);
        }
    }

    /// Handles a restarted nest, whose new ID is `id`. Closes the links to its earlier
    /// incarnations, and declares those incarnations dead.
    fn drop_earlier_incarnations(&mut self, id: NestId, name: &NestName) {
        let links = self.io.peers().links.iter();
        let earlier = links.filter(|(other, link)| **other < id && link.peer.name == *name);
        for old in earlier.map(|(other, _)| *other).collect::<Vec<_>>() {
            self.io.peers_mut().links.remove(&old);
            self.io.emit(Effect::HangUp { peer: old, why: format!("{name} was restarted") });
            self.declare_down(old);
        }
    }

    pub(crate) fn on_link_closed(&mut self, id: NestId) {
        let Some(link) = self.io.peers_mut().links.remove(&id) else { return };
        self.io.peers_mut().note_change();
        self.io.peers_mut().forget_features(id);
        if self.io.peers().alive().contains(&id) {
            let (since, next) = (self.io.now(), self.io.now() + self.io.config.probe_every);
            let death = Death { since, next, refusals: 0, witnesses: BTreeSet::new() };
            self.connections.broken.insert(id, death);
            self.io.timers.advance(Timer::Probe, next);
            self.io.dial(&link.peer.address);
        }
    }

    pub(crate) fn on_dial_failed(&mut self, address: &str, how: DialFailure, why: String) {
        self.io.peers_mut().dialing.remove(address);
        if how == DialFailure::Closed {
            let cards = self.io.peers().roster.cards().filter(|card| &*card.address == address);
            for id in cards.map(|card| card.id).collect::<Vec<_>>() {
                self.answer_probers(id, true);
                self.on_refusal(id);
            }
        }
        if how == DialFailure::Excluded {
            self.on_excluded(address, &why);
            self.io.note_failure(address, DialFailure::Barred, why);
        } else {
            self.io.note_failure(address, how, why);
        }
        self.remind_of_seeds();
    }

    /// Answers the peers that asked this nest to dial nest `target`.
    fn answer_probers(&mut self, target: NestId, refused: bool) {
        let probers = self.connections.probing.remove(&target).unwrap_or_default();
        self.io.send_to_all(probers, &Frame::Probed(Probed { target, refused }));
    }

    /// Handles a refused connection to nest `id`. The nest may be unreachable only from here, so a
    /// few other members (witnesses) are asked to dial it too. The nest is declared dead if all
    /// witnesses get "connection refused" too. If no witness is available, several refusals in a
    /// row are enough.
    fn on_refusal(&mut self, id: NestId) {
        let is_witness = |other: &NestId| *other != id && self.io.peers().alive().contains(other);
        let witnesses: Vec<NestId> = self.io.peers().linked().filter(is_witness).collect();
        let witnesses = self.io.some_of(witnesses, self.io.config.witnesses);
        let Some(death) = self.connections.broken.get_mut(&id) else { return };
        death.refusals += 1;
        if witnesses.is_empty() {
            if death.refusals >= self.io.config.lone_refusals {
                self.declare_down(id);
            }
            return;
        }
        death.witnesses = witnesses.iter().copied().collect();
        self.io.send_to_all(witnesses, &Frame::Probe(Probe { target: id }));
    }

    pub(crate) fn on_probe(&mut self, from: NestId, target: NestId) {
        // Without the target's metadata, its address is unknown.
        let Some(card) = self.io.peers().roster.card(target) else { return };
        let is_linked = self.io.peers().is_linked(target);
        let broken = self.connections.broken.get(&target);
        let is_dead = !self.io.peers().alive().contains(&target);
        if is_linked || is_dead || broken.is_some_and(|death| death.refusals > 0) {
            return self.io.send(from, &Frame::Probed(Probed { target, refused: !is_linked }));
        }
        let address = card.address.clone();
        self.connections.probing.entry(target).or_default().insert(from);
        self.io.peers_mut().dialing.remove(&*address);
        self.io.dial(&address);
    }

    pub(crate) fn on_probed(&mut self, from: NestId, target: NestId, refused: bool) {
        // Declare the target dead only when all witnesses have reported "connection refused". The
        // witnesses are the members that were asked to dial the target.
        if refused
            && let Some(death) = self.connections.broken.get_mut(&target)
            && death.witnesses.remove(&from)
            && death.witnesses.is_empty()
        {
            self.declare_down(target);
        }
    }

    fn declare_down(&mut self, id: NestId) {
        self.connections.broken.remove(&id);
        self.io.peers_mut().note_change();
        self.with_swim(|swim, now| swim.declare_down(now, id));
    }

    /// Redials the nests whose links broke recently, to find out whether their processes are dead.
    pub(crate) fn redial_dead(&mut self) {
        let (now, alive) = (self.io.now(), self.io.peers().alive());
        let Config { probe_for, probe_every, .. } = self.io.config;
        let broken = &mut self.connections.broken;
        broken.retain(|id, death| now < death.since + probe_for && alive.contains(id));
        let mut due = Vec::new();
        for (id, death) in broken.iter_mut().filter(|(_, death)| death.next <= now) {
            death.next = now + probe_every;
            due.extend(self.io.peers().roster.card(*id).map(|card| card.address.clone()));
        }
        self.io.timers.set(
            Timer::Probe,
            broken.values().map(|death| death.next).min().unwrap_or(Time::NEVER),
        );
        for address in due {
            self.io.dial(&address);
        }
    }

    /// Dials the members that have no link to this nest, and resends messages that may have been
    /// lost. Runs once a second.
    ///
    /// Also dials one or two random addresses, in case a partition has ended. They are picked from
    /// the seeds and the nests that disappeared. SWIM itself never contacts a nest again after
    /// declaring it dead.
    pub(crate) fn redial(&mut self) {
        let jitter = self.io.rng.below(self.io.config.redial_every.as_micros() as u64 / 4);
        self.io.timers.set(
            Timer::Redial,
            self.io.now() + self.io.config.redial_every + Duration::from_micros(jitter),
        );
        let links = &self.io.peers().links;
        let is_unlinked = |id: NestId| id != self.io.id() && !links.contains_key(&id);
        let unlinked =
            self.io.peers().roster.cards().filter(|card| is_unlinked(card.id) && !card.left);
        let (mut wanted, mut missing): (Vec<Arc<str>>, Vec<Arc<str>>) = (Vec::new(), Vec::new());
        for card in unlinked {
            let is_alive = self.io.peers().alive().contains(&card.id);
            if is_alive { &mut wanted } else { &mut missing }.push(card.address.clone());
        }
        let seeds = self.io.me.seeds.iter().filter(|seed| !self.is_seed_linked(seed));
        let seeds: Vec<Arc<str>> = seeds.map(|seed| seed.as_str().into()).collect();
        if self.io.state() == NestState::Joining {
            // A joining nest dials all seeds. If it dialled only a random one, it could miss an
            // existing flock and form a second one.
            wanted.extend(seeds.iter().cloned());
        }
        missing.extend(seeds);
        wanted.extend((0..2).filter_map(|_| self.io.rng.pick(&missing).cloned()));
        for address in wanted {
            self.io.dial(&address);
        }
        self.dial_hints();
        let strangers = self.io.peers().links.iter();
        let strangers = strangers.filter(|(id, _)| !self.io.peers().alive().contains(id));
        let strangers = strangers.map(|(id, link)| (*id, link.peer.name.clone()));
        for (id, name) in strangers.collect::<Vec<_>>() {
            self.with_swim(|swim, now| swim.announce(now, id, name));
        }
        self.note_unlinked();
        self.io.notify_suspects(|_| true);
        self.requests.forget_late_requests(self.io.now(), self.io.view(), &mut self.dirty);
        self.agreement.keep_parts_of(|id| self.io.peers().is_present(id));
        self.ask_missing_seals();
        self.repeat_over_relays();
        self.judge_peers_without_profile();
        self.send_held_to_joiners();
        self.fences.forget_old_fences(&self.io);
        self.instances.forget_accepted(self.io.now());
        self.merges.forget_leftovers(self.io.now());
    }

    /// Resends important messages to members without a direct link. Their frames go through a
    /// relay, which may lose them silently. Resending `Seal` also recovers from lost `Ended` and
    /// `Ready` messages.
    ///
    /// Directly linked members don't need this, because the same messages are resent whenever a
    /// link opens.
    fn repeat_over_relays(&mut self) {
        let view = self.io.view().clone();
        for id in without(view.others(), self.io.peers().linked()).collect::<Vec<_>>() {
            self.repeat_over_relay(id);
        }
    }

    fn repeat_over_relay(&mut self, to: NestId) {
        self.io.send_features(to);
        if self.io.view().member(to).is_some_and(|m| m.state != NestState::Joining) {
            self.send_seal(to);
        }
        self.resend_departs(to);
    }

    /// Sends heartbeats over idle links, and closes links that have been silent for too long.
    pub(crate) fn heartbeat(&mut self) {
        let (every, silence) = self.io.heartbeat_times();
        for peer in self.io.silent_links(silence) {
            let why = "no frame has arrived for too long".to_owned();
            self.io.emit(Effect::HangUp { peer, why });
            self.on_link_closed(peer);
            // The link has swallowed frames for seconds, and requests are waiting for them.
            self.repeat_over_relay(peer);
        }
        self.io.send_heartbeats(every, silence);
    }

    pub(crate) fn on_goodbye(&mut self, from: NestId) {
        if self.io.peers_mut().links.remove(&from).is_some() {
            self.io.peers_mut().note_change();
            self.io.emit(Effect::Release { peer: from });
        }
        self.declare_down(from);
    }
}
