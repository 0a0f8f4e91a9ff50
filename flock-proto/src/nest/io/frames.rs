//! Sending, receiving and relaying control frames.
//!
//! A relay forwards a frame only over a direct link, so a frame crosses at most two links.
//!
//! Once a link has been quiet for 500 ms, retried requests, their claims and their answers also go
//! through two relays. Such a request is answered after about 1 s. A nest that owns the name asks
//! its peers in turn for an acknowledgement instead, so each silent link can add 250 ms.

use bytes::Bytes;

use crate::nest::io::Io;
use crate::nest::io::links::Link;
use crate::wire::{Frame, FrameError, Header, is_about_liveness, is_replication};
use crate::{Effect, Event, NestId};

impl Io {
    /// Handles a frame that has arrived on the link to `from`. Relays it if it is for another nest,
    /// and counts it if it is invalid. Otherwise returns it.
    #[inline]
    pub(crate) fn receive(&mut self, from: NestId, bytes: &Bytes) -> Option<(Header, Frame)> {
        self.peers.links.get_mut(&from)?.last_received = self.now;
        let header =
            Header::decode(bytes).inspect_err(|error| self.on_bad_frame(from, error)).ok()?;
        if header.hops == 0 && header.author != from {
            // Reject the frame: it wasn't relayed, but its author isn't the peer at the other end
            // of the link.
            self.counters.bad_frames += 1;
            return None;
        }
        if header.dest != self.peers.id {
            self.pass_on(from, header.dest, bytes);
            return None;
        }
        let is_plausible =
            self.clocks.observe_peer(self.now, &self.peers, &header, &mut self.effects);
        // A ping can overtake the inputs that wait, and then comes from after this nest's `now`.
        if !is_plausible && !is_about_liveness(bytes) {
            self.clocks.report_skew(self.now, &self.peers, &header, &mut self.effects);
        }
        if is_replication(bytes) {
            self.counters.replication_received += bytes.len() as u64;
        }
        match Frame::decode(bytes) {
            Ok(frame) => return self.peers.takes(&header, &frame).then_some((header, frame)),
            Err(FrameError::Kind(_)) => self.counters.unknown_frames += 1,
            Err(error) => self.on_bad_frame(from, &error),
        }
        None
    }

    /// Records that a frame is sent over this link, so that the link needs no heartbeat for a
    /// while.
    fn note_frame_sent(&mut self, over: NestId) {
        if let Some(link) = self.peers.links.get_mut(&over) {
            link.last_sent = self.now;
        }
    }

    /// Sends a frame to a nest, either over a direct link or relayed by a peer. The frame is
    /// dropped if no route exists. Frames that must arrive are resent when a link opens, or by a
    /// timer.
    pub(crate) fn send(&mut self, to: NestId, frame: &Frame) {
        if to == self.id() {
            return;
        }
        if frame.state_bytes() > self.config.large_bytes {
            return self.transfer(to, frame.clone());
        }
        let link = self.peers.links.get(&to);
        // A link that drops frames silently takes seconds to notice, the more the larger the flock.
        // Requests can't wait that long, so they also go through relays once a link is quiet.
        let is_quiet = |link: &Link| self.now >= link.last_received + self.config.retry_every;
        let relays = match link {
            None => [self.peers.relay_to(to), None],
            Some(link) if is_quiet(link) && frame.holds_up_a_request() => {
                let quiet_for = self.now.since(link.last_received);
                self.peers
                    .detours_to(to, quiet_for.div_duration_f64(self.config.retry_every) as usize)
            }
            Some(_) => [None; 2],
        };
        for over in link.map(|_| to).into_iter().chain(relays.into_iter().flatten()) {
            self.note_frame_sent(over);
            let frame = frame.encode(self.header(to));
            if is_replication(&frame) {
                self.counters.replication_sent += frame.len() as u64;
            }
            self.emit(Effect::Send { to: over, frame });
        }
    }

    pub(super) fn header(&mut self, dest: NestId) -> Header {
        Header { hops: 0, stamp: self.stamp(), author: self.id(), dest }
    }

    pub(crate) fn send_to_all(&mut self, to: impl IntoIterator<Item = NestId>, frame: &Frame) {
        to.into_iter().for_each(|to| self.send(to, frame));
    }

    fn pass_on(&mut self, from: NestId, dest: NestId, bytes: &[u8]) {
        if dest == from || !self.peers.is_linked(dest) {
            self.counters.undeliverable_frames += 1;
            return;
        }
        match Header::pass_on(bytes) {
            Some(frame) => {
                self.note_frame_sent(dest);
                self.emit(Effect::Send { to: dest, frame });
            }
            None => self.counters.undeliverable_frames += 1,
        }
    }

    fn on_bad_frame(&mut self, from: NestId, error: &FrameError) {
        self.counters.bad_frames += 1;
        let name = self.peers.links.get(&from).map(|link| link.peer.name.clone());
        self.report(Event::BadFrame { from: name, why: error.to_string() });
    }
}
