//! Sending, receiving and relaying control frames.

use crate::nest::Nest;
use crate::nest::agreement::seals::Received;
use crate::nest::membership::rebalance::Balance;
use crate::nest::replication::Replication;
use crate::wire::{Frame, Header, Seal};
use crate::{Effect, NestId};

impl Nest {
    pub(super) fn on_frame(&mut self, header: &Header, frame: Frame) {
        let from = header.author;
        match frame {
            Frame::Heartbeat(heartbeat) => self.gossip.on_heartbeat(&mut self.io, from, heartbeat),
            Frame::Swim(swim) => self.on_swim(from, &swim),
            Frame::Roster(roster) => self.on_roster(from, roster),
            Frame::Probe(probe) => self.probes.on_probe(&mut self.io, from, probe.target),
            Frame::Probed(probed) => {
                if self.probes.on_probed(from, probed.target, probed.refused) {
                    self.declare_down(probed.target);
                }
            }
            Frame::Goodbye(()) => self.on_goodbye(from),
            Frame::Knows(knows) => self.io.peers_mut().on_knows(from, knows.features),
            Frame::Profile(profile) => self.on_profile(from, profile),
            Frame::Delegated(start) => {
                self.requests.on_delegated(self.io.now(), &mut self.dirty, start)
            }
            Frame::FirstCall(call) => self.note_first_call(call),
            Frame::Reminders(reminders) => self.on_reminders(from, reminders),
            Frame::RemindersStored(number) => {
                self.reminders.on_reminders_stored(&mut self.io, number)
            }
            Frame::RemindersDigest(digest) => {
                self.reminders.on_reminders_digest(self.io.peers(), &self.io.config, from, digest)
            }
            Frame::RemindersWanted(wanted) => self.reminders.on_reminders_wanted(
                &mut self.io,
                &self.registry,
                &mut self.replication,
                from,
                &wanted,
            ),
            Frame::Suspected(suspected) => self.on_suspected(suspected.incarnation),
            Frame::SystemClock(clock) => self.io.on_peers_system_clock(from, clock),
            Frame::Post(body) => self.io.emit(Effect::Posted { from, body }),
            Frame::Held(held) => self.joining.on_held(
                &mut self.io,
                &self.registry,
                &mut self.replication,
                from,
                held,
            ),
            Frame::KeptOut(kept_out) => self.joining.on_kept_out(&mut self.io, kept_out),
            Frame::Status(status) => {
                self.agreement.note_knowledge(from, status.known);
                self.replication.on_status(&mut self.io, &mut self.registry, from, status);
            }
            Frame::Ops(ops) => self.on_ops(from, &ops),
            Frame::Acked(acked) => self.replication.note_acked(from, acked.seq),
            Frame::Ranges(ranges) => self.on_ranges(from, &ranges, &self.joining.held().clone()),
            Frame::RangesWanted(wanted) => {
                Replication::on_ranges_wanted(&mut self.io, &self.registry, from, &wanted)
            }
            Frame::OpsWanted(wanted) => {
                self.replication.on_ops_wanted(&mut self.io, &self.registry, from, &wanted)
            }
            Frame::Listing(part) => self.agreement.on_listing(self.io.peers(), from, part),
            Frame::Seal(seal) => self.on_seal(from, seal),
            Frame::Ready(ready) => self.on_ready(from, ready),
            Frame::Depart(depart) => self.on_depart(from, depart),
            Frame::Hatched(life) => self.on_taken_over(from, life),
            Frame::Refused(refused) => self.on_refused(from, refused),
            Frame::Gone(life) => self.on_gone(from, life),
            Frame::Ended(ended) => self.on_listed_ended(from, ended),
            Frame::Checkpoint(checkpoint) => {
                self.copies.on_checkpoint(&mut self.io, &self.registry, from, checkpoint)
            }
            Frame::Checkpointed(answer) => {
                self.standby.on_checkpointed(&mut self.io, &self.instances, from, answer)
            }
            Frame::Forget(forget) => self.copies.on_forget(from, &forget),
            Frame::Requests(requests) => self.requests.on_requests(
                &mut self.io,
                &self.registry,
                &mut self.replication,
                &mut self.dirty,
                header,
                requests,
            ),
            Frame::Responses(responses) => self.on_responses(from, responses),
            Frame::Claims(claims) => {
                self.requests.on_claims(&mut self.io, &self.registry, from, claims)
            }
            Frame::Claimed(claimed) => self.on_claimed(from, header.stamp, claimed),
        }
    }

    fn on_seal(&mut self, from: NestId, seal: Seal) {
        let is_old_nest = seal.rule == 0;
        match self.agreement.receive_seal(
            self.io.peers(),
            &self.registry,
            &mut self.replication,
            from,
            seal,
        ) {
            Received::Ignored => {}
            Received::LacksVector => self.send_seal_and(from, true),
            Received::Stored { is_first, confirmation } => {
                if is_old_nest {
                    Balance::on_old_nest(&mut self.io, from, is_first);
                }
                if let Some(confirmation) = confirmation {
                    self.on_confirmation(from, confirmation);
                }
            }
        }
    }
}
