//! What happens when a link opens or closes, a dial fails, or the failure detector has news.

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::without;
use crate::membership::Swim;
use crate::nest::Nest;
use crate::nest::io::links::Link;
use crate::nest::membership::names::Names;
use crate::{
    DialFailure, Effect, Event, Holder, NameClaim, NameRefusal, NestId, NestName, NestState, Peer,
    Time, wire,
};

impl Nest {
    /// Decides whether a peer may have its name. A driver asks during a handshake, so that it can
    /// tell the peer the reason. The nest judges again when the link opens.
    ///
    /// # Errors
    ///
    /// Fails with the reason for which the driver should refuse the peer.
    pub fn judge_claim(&self, now: Time, claim: NameClaim<'_>) -> Result<(), NameRefusal> {
        self.names.judge(&self.io, now, claim)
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
        match self.judge_claim(self.io.now(), NameClaim::proven(&peer)) {
            // An outdated peer learns of the later incarnation by gossip.
            Ok(()) | Err(NameRefusal::Outdated { .. }) => self.names.on_link_opened(id, &name),
            Err(refusal) => return self.refuse_link(peer, dialled, refusal),
        }
        if dialled.as_ref() == Some(&address) {
            self.note_dial_back(id, Ok(()));
        }
        for address in dialled.into_iter().chain([address]) {
            self.seeds.on_reached(&mut self.io, address, name.clone());
        }
        self.seeds.note_contact(&mut self.io);
        self.io.peers_mut().note_change();
        self.probes.end(id);
        self.birds.on_link_opened(id);
        self.card_requests.on_link_opened(id);
        self.probes.answer_probers(&mut self.io, id, false);
        self.drop_earlier_incarnations(id, &name);
        let link = Link::new(peer, self.io.now());
        self.io.peers_mut().links.insert(id, link);
        self.io.await_introduction(id);
        self.io.greet(id);
        self.io.dial_back(id);
        if !self.io.peers().alive().contains(&id) {
            self.with_swim(|swim, now| swim.announce(now, id, name));
        }
        // If the nest is suspected to be dead, inform it at once. It may have been out of contact
        // for a while, and has little time left to refute the suspicion.
        self.io.notify_suspects(|suspect| suspect == id);
        self.birds.compare_with(&mut self.io, id);
        self.send_held(id);
        self.birds.repeat_to(&mut self.io, id);
    }

    fn refuse_link(&mut self, peer: Peer, dialled: Option<String>, refusal: NameRefusal) {
        let why = format!("another nest has the name {}", peer.name);
        self.io.emit(Effect::HangUp { peer: peer.id, why: why.clone() });
        // The refused link may have replaced an earlier one.
        self.on_link_closed(peer.id);
        if matches!(refusal, NameRefusal::Taken { by: Holder::Running, .. }) {
            self.io.report(Event::NameTaken(peer.name));
        }
        if let Some(address) = dialled {
            self.on_dial_failed(&address, DialFailure::Other, why);
        }
    }

    pub(crate) fn on_link_closed(&mut self, id: NestId) {
        let Some(link) = self.io.peers_mut().links.remove(&id) else { return };
        self.io.peers_mut().note_change();
        self.io.peers_mut().forget_admission(id);
        let Peer { name, address, .. } = &link.peer;
        if !self.io.peers().alive().contains(&id) {
            self.seeds.on_cut_off(&mut self.io, address);
        } else if !Names::is_outbid(&self.io, NameClaim::proven(&link.peer)) {
            // Don't probe a nest that has lost its name. It is backing off under a new, greater ID,
            // and a new link would let it replace the winner.
            self.probes.begin(&mut self.io, id, address);
        }
        self.names.on_link_closed(&self.io, &link);
        // The join of a namesake may have waited for this.
        let namesake = self.io.peers().roster.named(name).filter(|card| *card.address != **address);
        if let Some(namesake) = namesake.map(|card| card.id) {
            self.send_held(namesake);
        }
    }

    /// Handles a restarted nest, whose new ID is `id`. Closes the links to its earlier
    /// incarnations, and declares those incarnations dead.
    fn drop_earlier_incarnations(&mut self, id: NestId, name: &NestName) {
        let linked = Names::links_of(&self.io, name).map(|link| link.peer.id);
        for old in linked.filter(|other| *other < id).collect::<Vec<_>>() {
            self.io.peers_mut().links.remove(&old);
            self.io.emit(Effect::HangUp { peer: old, why: format!("{name} was restarted") });
            self.declare_down(old);
        }
    }

    pub(crate) fn on_goodbye(&mut self, from: NestId) {
        if self.io.peers_mut().links.remove(&from).is_some() {
            self.io.peers_mut().note_change();
            self.io.emit(Effect::Release { peer: from });
        }
        self.declare_down(from);
    }

    pub(crate) fn on_dial_failed(&mut self, address: &str, how: DialFailure, why: String) {
        self.io.peers_mut().dialing.remove(address);
        if how == DialFailure::Closed {
            self.names.on_port_closed(address);
            let cards = self.io.peers().roster.cards().filter(|card| &*card.address == address);
            for id in cards.map(|card| card.id).collect::<Vec<_>>() {
                self.probes.answer_probers(&mut self.io, id, true);
                if self.probes.on_refusal(&mut self.io, id) {
                    self.declare_down(id);
                }
            }
        }
        if how == DialFailure::Excluded {
            self.joining.on_excluded(&mut self.io, &mut self.seeds, address, &why);
            self.io.note_failure(address, DialFailure::Barred, why);
        } else if how == DialFailure::Unproven && self.seeds.is_proof_overdue(&self.io) {
            self.io.note_failure(address, DialFailure::Barred, why);
        } else {
            self.io.note_failure(address, how, why);
        }
        self.seeds.report_if_alone(&mut self.io);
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

    /// Resends important messages to members without a direct link. Their frames go through a
    /// relay, which may lose them silently. Resending `Seal` also recovers from lost `Ended` and
    /// `Ready` messages.
    ///
    /// Directly linked members don't need this, because the same messages are resent whenever a
    /// link opens.
    pub(crate) fn repeat_over_relays(&mut self) {
        let view = self.io.view().clone();
        for id in without(view.others(), self.io.peers().linked()).collect::<Vec<_>>() {
            self.admit_relayed(id);
            self.repeat_over_relay(id);
        }
    }

    fn repeat_over_relay(&mut self, to: NestId) {
        if self.io.view().member(to).is_some_and(|m| m.state != NestState::Joining) {
            self.birds.send_seal(&mut self.io, to);
        }
        self.birds.resend_departs(&mut self.io, to);
    }

    pub(crate) fn declare_down(&mut self, id: NestId) {
        self.probes.end(id);
        self.io.peers_mut().note_change();
        self.with_swim(|swim, now| swim.declare_down(now, id));
    }

    pub(crate) fn on_swim(&mut self, from: NestId, frame: &wire::Swim) {
        self.io.measure_ping(from, frame);
        if !self.with_swim(|swim, now| swim.on_packet(now, &frame.packet)) {
            // Only counted, not reported as an error: foca, the SWIM library, also rejects valid
            // packets that arrive late.
            self.io.counters.odd_swim_packets += 1;
        }
    }

    /// Refutes a peer's suspicion that this nest is dead.
    pub(crate) fn on_suspected(&mut self, incarnation: u16) {
        if !planted(Bug::UnansweredSuspicion) {
            self.with_swim(|swim, now| swim.refute(now, incarnation));
        }
    }

    /// Runs `act` on SWIM, the failure detector. Then sends the packets that SWIM has produced, and
    /// reacts if the list of members has changed.
    pub(crate) fn with_swim<R>(&mut self, act: impl FnOnce(&mut Swim, Time) -> R) -> R {
        let now = self.io.now();
        let result = act(&mut self.io.peers_mut().swim, now);
        let out = self.io.peers_mut().swim.take_out();
        self.io.counters.suspicions += out.suspicions;
        self.io.counters.false_suspicions += out.false_suspicions;
        if out.changed {
            self.io.peers_mut().note_change();
        }
        if out.held_dead {
            self.birds.on_declared_dead(&mut self.io);
        }
        for (to, packet) in out.packets {
            self.io.send_swim(to, packet);
        }
        result
    }

    /// Introduces this nest to the linked nests that the failure detector doesn't know.
    pub(crate) fn announce_to_unknown_peers(&mut self) {
        let unknown = self.io.peers().links.iter();
        let unknown = unknown.filter(|(id, _)| !self.io.peers().alive().contains(id));
        let unknown = unknown.map(|(id, link)| (*id, link.peer.name.clone()));
        for (id, name) in unknown.collect::<Vec<_>>() {
            self.with_swim(|swim, now| swim.announce(now, id, name));
        }
    }
}
