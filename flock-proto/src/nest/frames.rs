//! Passes each received frame to its component. `birds/frames.rs` does so for the frames about
//! birds.

use crate::nest::Nest;
use crate::nest::agreement::seals::Received;
use crate::wire::{Frame, Header, Seal};
use crate::{Effect, NestId};

impl Nest {
    pub(super) fn on_frame(&mut self, header: &Header, frame: Frame) {
        let from = header.author;
        match frame {
            Frame::Heartbeat(heartbeat) => {
                self.card_requests.on_heartbeat(&mut self.io, from, heartbeat)
            }
            Frame::CardsWanted(wanted) => self.card_requests.on_request(&mut self.io, from, wanted),
            Frame::Swim(swim) => self.on_swim(from, &swim),
            Frame::Roster(roster) => self.on_roster(from, roster),
            Frame::Probe(probe) => self.probes.on_probe(&mut self.io, from, probe.target),
            Frame::Probed(probed) => {
                if self.probes.on_probed(from, probed.target, probed.refused) {
                    self.declare_down(probed.target);
                }
            }
            Frame::DialledBack(()) => self.reachability.on_dialled_by(self.io.peers_mut(), from),
            Frame::Goodbye(()) => self.on_goodbye(from),
            Frame::Suspected(suspected) => self.on_suspected(suspected.incarnation),
            Frame::SystemClock(clock) => self.io.on_peers_system_clock(from, clock),
            Frame::Post(body) => self.io.emit(Effect::Posted { from, body }),
            Frame::JoinAck(ack) => self.on_join_ack(from, ack),
            Frame::KeptOut(kept_out) => self.joining.on_kept_out(&mut self.io, kept_out),
            Frame::Ranges(ranges) => {
                self.birds.on_ranges(&mut self.io, from, &ranges, self.joining.acks())
            }
            Frame::Seal(seal) => self.on_seal(from, seal),
            Frame::TransferPart(part) => self.io.on_transfer_part(from, &part),
            Frame::TransferAck(ack) => {
                self.io.on_transfer_ack(from, ack, |to, frame| self.birds.still_sends(to, frame));
            }
            Frame::TransferEnd(end) => {
                if let Some(frame) = self.io.on_transfer_end(from, &end) {
                    self.birds.on_frame(&mut self.io, header, frame);
                }
            }
            frame => self.birds.on_frame(&mut self.io, header, frame),
        }
    }

    fn on_seal(&mut self, from: NestId, seal: Seal) {
        match self.birds.receive_seal(&self.io, from, seal) {
            Received::Ignored | Received::ForOtherView => {}
            Received::LacksVector => self.birds.exchange_seals(&mut self.io, from),
            Received::Current(confirmation) => {
                self.birds.on_confirmation(&mut self.io, from, confirmation);
            }
        }
    }
}
