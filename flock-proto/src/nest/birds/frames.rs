//! Passes each frame about birds or the registry to its component.

use crate::NestId;
use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::replication::Replication;
use crate::wire::{Depart, Frame, Header};

impl Birds {
    pub(crate) fn on_frame(&mut self, io: &mut Io, header: &Header, frame: Frame) {
        let from = header.author;
        match frame {
            Frame::Delegated(start) => self.requests.on_delegated(io.now(), &mut self.dirty, start),
            Frame::FirstCall(call) => self.demand.note_first_call(io, &mut self.dirty, call),
            Frame::Reminders(reminders) => self.on_reminders(io, from, reminders),
            Frame::RemindersStored(number) => self.reminders.on_stored(io, number),
            Frame::RemindersDigest(digest) => self.reminders.on_digest(io.peers(), from, digest),
            Frame::RemindersWanted(wanted) => {
                self.reminders.on_wanted(io, &self.registry, &mut self.replication, from, &wanted)
            }
            Frame::Status(status) => {
                self.agreement.note_knowledge(from, status.known);
                self.replication.on_status(io, &mut self.registry, from, status);
            }
            Frame::Ops(ops) => self.on_ops(io, from, &ops),
            Frame::Acked(acked) => self.replication.note_acked(from, acked.seq),
            Frame::RangesWanted(wanted) => {
                Replication::on_ranges_wanted(io, &self.registry, from, &wanted)
            }
            Frame::OpsWanted(wanted) => {
                self.replication.on_ops_wanted(io, &self.registry, from, &wanted)
            }
            Frame::SealPart(part) => self.on_seal_part(io, from, part),
            Frame::Ready(ready) => self.on_ready(io, from, ready),
            Frame::Depart(depart) => self.on_depart(io, from, depart),
            Frame::Hatched(instance) => self.on_taken_over(io, from, instance),
            Frame::Refused(refused) => self.on_refused(io, from, refused),
            Frame::Gone(instance) => self.on_gone(io, from, instance),
            Frame::Ended(ended) => self.on_listed_ended(io, from, ended),
            Frame::Checkpoint(checkpoint) => {
                self.copies.on_checkpoint(io, &self.registry, from, checkpoint)
            }
            Frame::Checkpointed(answer) => {
                self.standby.on_checkpointed(io, &self.instances, from, answer)
            }
            Frame::Forget(forget) => self.copies.on_forget(from, &forget),
            Frame::Saved(saved) => self.merges.on_saved(io, &saved),
            Frame::Requests(frame) => {
                let (requests, cx) = &mut self.requests_with(io);
                requests.on_requests(cx, header, frame);
            }
            Frame::Responses(responses) => self.on_responses(io, from, responses),
            Frame::Claims(claims) => self.requests.on_claims(io, &self.registry, from, claims),
            Frame::Claimed(claimed) => self.on_claimed(io, from, header.stamp, claimed),
            // These concern the membership, too, so `Nest::on_frame` has handled them.
            Frame::Heartbeat(_)
            | Frame::Swim(_)
            | Frame::Roster(_)
            | Frame::CardsWanted(_)
            | Frame::Probe(_)
            | Frame::Probed(_)
            | Frame::DialledBack(_)
            | Frame::Goodbye(())
            | Frame::Suspected(_)
            | Frame::SystemClock(_)
            | Frame::Post(_)
            | Frame::JoinAck(_)
            | Frame::KeptOut(_)
            | Frame::Ranges(_)
            | Frame::Seal(_)
            | Frame::TransferPart(_)
            | Frame::TransferAck(_)
            | Frame::TransferEnd(_) => {}
        }
    }

    /// Whether a frame that has waited for the transfer of its states is still up to date.
    pub(crate) fn still_sends(&self, to: NestId, frame: &Frame) -> bool {
        match frame {
            Frame::Depart(Depart { instance, .. }) => {
                let handover = self.instances.handover(&instance.name);
                self.instances.is_my_handover(instance)
                    && handover.is_some_and(|handover| handover.is_sent_to(to))
            }
            Frame::Checkpoint(checkpoint) => self.standby.is_under_way(to, checkpoint),
            _ => true,
        }
    }
}
