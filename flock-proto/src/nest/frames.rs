//! Sending, receiving and relaying control frames.

use bytes::Bytes;

use crate::bugs::{Bug, planted};
use crate::membership::Swim;
use crate::nest::Nest;
use crate::nest::connections::links::Link;
use crate::wire::{Frame, FrameError, Header, Suspected, is_replication};
use crate::{Effect, Event, Hlc, NestId, Time, wire};

impl Nest {
    /// Sends a frame to a nest, either over a direct link or relayed by a peer. The frame is
    /// dropped if no route exists. Frames that must arrive are resent when a link opens, or by a
    /// timer.
    pub(super) fn send(&mut self, to: NestId, frame: &Frame) {
        if to == self.id {
            return;
        }
        let link = self.connections.link(to);
        // A link that drops frames silently takes seconds to notice, the more the larger the flock.
        // Requests can't wait that long, so they take both ways once a link is quiet.
        let is_quiet = |link: &Link| self.now >= link.last_received + self.config.retry_every;
        let needs_relay = link.is_none_or(|link| is_quiet(link) && frame.holds_up_a_request());
        let relay = if needs_relay { self.relay_to(to) } else { None };
        for over in link.map(|_| to).into_iter().chain(relay) {
            self.note_frame_sent(over);
            let frame =
                frame.encode(Header { hops: 0, stamp: self.stamp(), author: self.id, dest: to });
            if is_replication(&frame) {
                self.counters.replication_sent += frame.len() as u64;
            }
            self.out.push(Effect::Send { to: over, frame });
        }
    }

    pub(super) fn send_to_all(&mut self, to: impl IntoIterator<Item = NestId>, frame: &Frame) {
        to.into_iter().for_each(|to| self.send(to, frame));
    }

    /// Records that a frame is sent over this link, so that the link needs no heartbeat for a
    /// while.
    fn note_frame_sent(&mut self, over: NestId) {
        if let Some(link) = self.connections.link_mut(over) {
            link.last_sent = self.now;
        }
    }

    /// Chooses a peer to relay frames to nest `to` when there is no direct link.
    ///
    /// The relay is the first linked peer that has its own link to `to`, judging by the `unlinked`
    /// list that each nest publishes. Always choosing the same peer keeps the frames in order.
    pub(super) fn relay_to(&self, to: NestId) -> Option<NestId> {
        if !self.swim.alive().contains(&to) {
            return None;
        }
        self.connections.linked().find(|&over| {
            over != to
                && self.swim.alive().contains(&over)
                && self.roster.card(over).is_some_and(|card| !card.unlinked.contains(&to))
        })
    }

    /// Runs `act` on SWIM, the failure detector. Then sends the packets that SWIM has produced, and
    /// reacts if the list of members has changed.
    pub(super) fn with_swim<R>(&mut self, act: impl FnOnce(&mut Swim, Time) -> R) -> R {
        let result = act(&mut self.swim, self.now);
        let out = self.swim.take_out();
        self.counters.suspicions += out.suspicions;
        self.counters.false_suspicions += out.false_suspicions;
        if out.changed {
            self.membership.note_change();
        }
        if out.held_dead {
            self.on_declared_dead();
        }
        for (to, packet) in out.packets {
            self.send_swim(to, packet);
        }
        result
    }

    pub(super) fn on_frame(&mut self, from: NestId, bytes: &Bytes) {
        let Some(link) = self.connections.link_mut(from) else { return };
        link.last_received = self.now;
        let header = match Header::decode(bytes) {
            Ok(header) => header,
            Err(error) => return self.on_bad_frame(from, &error),
        };
        if header.hops == 0 && header.author != from {
            // Reject the frame: it wasn't relayed, but its author isn't the peer at the other end
            // of the link.
            self.counters.bad_frames += 1;
            return;
        }
        if header.dest != self.id {
            return self.pass_on(from, header.dest, bytes);
        }
        self.observe_peer(header.author, header.stamp);
        if is_replication(bytes) {
            self.counters.replication_received += bytes.len() as u64;
        }
        match Frame::decode(bytes) {
            Ok(frame) => self.on_good_frame(header.author, header.stamp, frame),
            Err(FrameError::Kind(_)) => self.counters.unknown_frames += 1,
            Err(error) => self.on_bad_frame(from, &error),
        }
    }

    fn on_good_frame(&mut self, from: NestId, stamp: Hlc, frame: Frame) {
        match frame {
            Frame::Heartbeat(heartbeat) => self.on_heartbeat(from, heartbeat),
            Frame::Swim(swim) => self.on_swim(from, &swim),
            Frame::Roster(roster) => self.on_roster(from, roster),
            Frame::Probe(probe) => self.on_probe(from, probe.target),
            Frame::Probed(probed) => self.on_probed(from, probed.target, probed.refused),
            Frame::Goodbye(()) => self.on_goodbye(from),
            Frame::Knows(knows) => self.on_knows(from, knows.features),
            Frame::Profile(profile) => self.on_profile(from, profile),
            Frame::Delegated(start) => self.on_delegated(start),
            Frame::FirstCall(call) => self.note_first_call(call),
            Frame::Reminders(reminders) => self.on_reminders(from, reminders),
            Frame::RemindersStored(number) => self.on_reminders_stored(number),
            Frame::RemindersDigest(digest) => self.on_reminders_digest(from, digest),
            Frame::RemindersWanted(wanted) => self.on_reminders_wanted(from, &wanted),
            Frame::Suspected(suspected) => self.on_suspected(suspected.incarnation),
            Frame::SystemClock(clock) => self.on_peers_system_clock(from, clock),
            Frame::Post(body) => self.out.push(Effect::Posted { from, body }),
            Frame::Held(held) => self.on_held(from, held),
            Frame::KeptOut(kept_out) => self.on_kept_out(kept_out),
            Frame::Status(status) => self.on_status(from, status),
            Frame::Ops(ops) => self.on_ops(from, ops),
            Frame::Acked(acked) => self.sync.note_acked(from, acked.seq),
            Frame::Ranges(ranges) => self.on_ranges(from, &ranges),
            Frame::RangesWanted(wanted) => self.on_ranges_wanted(from, &wanted),
            Frame::OpsWanted(wanted) => self.on_ops_wanted(from, &wanted),
            Frame::Listing(part) => self.on_listing(from, part),
            Frame::Seal(seal) => self.on_seal(from, seal),
            Frame::Ready(ready) => self.on_ready(from, ready),
            Frame::Depart(depart) => self.on_depart(from, depart),
            Frame::Hatched(life) => self.on_taken_over(from, life),
            Frame::Refused(refused) => self.on_refused(from, refused),
            Frame::Gone(life) => self.on_gone(from, life),
            Frame::Ended(ended) => self.on_listed_ended(from, ended),
            Frame::Checkpoint(checkpoint) => self.on_checkpoint(from, checkpoint),
            Frame::Checkpointed(answer) => self.on_checkpointed(from, answer),
            Frame::Forget(forget) => self.on_forget(from, &forget),
            Frame::Requests(requests) => self.on_requests(from, stamp, requests),
            Frame::Responses(responses) => self.on_responses(from, responses),
            Frame::Claims(claims) => self.on_claims(from, claims),
            Frame::Claimed(claimed) => self.on_claimed(from, stamp, claimed),
        }
    }

    fn on_swim(&mut self, from: NestId, frame: &wire::Swim) {
        self.measure_ping(from, frame);
        if !self.with_swim(|swim, now| swim.on_packet(now, &frame.packet)) {
            // Only counted, not reported as an error: foca, the SWIM library, also rejects valid
            // packets that arrive late.
            self.counters.odd_swim_packets += 1;
        }
    }

    /// Refutes a peer's suspicion that this nest is dead.
    fn on_suspected(&mut self, incarnation: u16) {
        if !planted(Bug::UnansweredSuspicion) {
            self.with_swim(|swim, now| swim.refute(now, incarnation));
        }
    }

    /// Informs nests that they are suspected to be dead, so that they can refute the suspicion.
    /// `which` selects the nests to inform.
    ///
    /// SWIM alone isn't enough, because it announces a suspicion only a few times. A nest that
    /// misses all these announcements stays suspected. One late answer to a ping would then get it
    /// declared dead.
    pub(super) fn notify_suspects(&mut self, which: impl Fn(NestId) -> bool) {
        for (id, incarnation) in self.swim.suspects().into_iter().filter(|(id, _)| which(*id)) {
            self.send(id, &Frame::Suspected(Suspected { incarnation }));
        }
    }

    fn pass_on(&mut self, from: NestId, dest: NestId, bytes: &[u8]) {
        if dest == from || !self.connections.is_linked(dest) {
            self.counters.undeliverable_frames += 1;
            return;
        }
        match Header::pass_on(bytes) {
            Some(frame) => {
                self.note_frame_sent(dest);
                self.out.push(Effect::Send { to: dest, frame });
            }
            None => self.counters.undeliverable_frames += 1,
        }
    }

    fn on_bad_frame(&mut self, from: NestId, error: &FrameError) {
        self.counters.bad_frames += 1;
        let name = self.connections.link(from).map(|link| link.peer.name.clone());
        self.report(Event::BadFrame { from: name, why: error.to_string() });
    }
}
