//! Sends the states of a frame ahead of it, in parts, if they are large.
//!
//! As one frame, they would hold up the link's heartbeats and requests, and overflow its buffer. So a nest has one
//! *transfer* under way to each peer, with at most `Config::large_bytes` unacknowledged. Other frames pass it. After a
//! lost part or a broken link, it goes on from the last acknowledgement.
//!
//! The frame itself follows when the peer has all parts, and only if its component would still send it then. So to the
//! rest of the protocol, a transfer looks like a frame that was lost and is sent again.

use std::collections::VecDeque;
use std::mem::discriminant;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::collections::nest_map::NestMap;
use crate::nest::io::Io;
use crate::wire::{Frame, Snapshot, TransferAck, TransferEnd, TransferPart};
use crate::{BirdName, NestId, Time};

/// How many parts may be unacknowledged.
const WINDOW: usize = 8;

/// Parts are sent again if the peer has acknowledged none for this long.
const ACK_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// The first of each queue is under way.
    outgoing: NestMap<VecDeque<Outgoing>>,
    incoming: NestMap<Incoming>,
    last_number: u64,
}

#[derive(Debug)]
struct Outgoing {
    /// 0 until the first part is sent.
    number: u64,
    frame: Frame,
    sent: usize,
    acknowledged: usize,
    resend_at: Time,
}

#[derive(Debug, Default)]
struct Incoming {
    number: u64,
    bytes: BytesMut,
    until: Time,
}

impl Outgoing {
    fn has_states_of(&self, other: &Frame) -> bool {
        discriminant(&self.frame) == discriminant(other)
            && self.frame.bird() == other.bird()
            && self.frame.snapshots().map(Snapshot::id).eq(other.snapshots().map(Snapshot::id))
    }

    /// `None` if all is sent, or the window is full.
    fn next_part(&mut self, window_bytes: usize) -> Option<TransferPart> {
        if self.sent - self.acknowledged >= window_bytes.max(1) {
            return None;
        }
        let mut start = self.sent;
        for Snapshot { state, .. } in self.frame.snapshots() {
            if start < state.len() {
                let end = state.len().min(start + (window_bytes / WINDOW).max(1));
                let (offset, bytes) = (self.sent, state.slice(start..end));
                self.sent += bytes.len();
                return Some(TransferPart { transfer: self.number, offset, bytes });
            }
            start -= state.len();
        }
        None
    }
}

impl Io {
    /// Queues a frame with large states. If it is a repeat, its transfer goes on.
    #[cold]
    pub(super) fn transfer(&mut self, to: NestId, frame: Frame) {
        let queue = self.transfers.outgoing.entry(to).or_default();
        if let Some(earlier) = queue.iter_mut().find(|earlier| earlier.has_states_of(&frame)) {
            earlier.frame = frame;
            return;
        }
        // Calls wait for a moving bird, so it passes the checkpoints that haven't begun.
        let is_checkpoint = |frame: &Frame| matches!(frame, Frame::Checkpoint(_));
        let passed = queue.iter().position(|other| {
            other.number == 0 && is_checkpoint(&other.frame) && !is_checkpoint(&frame)
        });
        let new = Outgoing { number: 0, frame, sent: 0, acknowledged: 0, resend_at: self.now };
        queue.insert(passed.unwrap_or(queue.len()), new);
        self.send_parts(to);
    }

    fn current_transfer(&mut self, to: NestId) -> Option<&mut Outgoing> {
        let Transfers { outgoing, last_number, .. } = &mut self.transfers;
        let first = outgoing.get_mut(&to)?.front_mut()?;
        if first.number == 0 {
            *last_number += 1;
            first.number = *last_number;
        }
        Some(first)
    }

    fn send_parts(&mut self, to: NestId) {
        let (window_bytes, resend_at) = (self.config.large_bytes, self.now + ACK_WITHIN);
        while let Some(transfer) = self.current_transfer(to)
            && let Some(part) = transfer.next_part(window_bytes)
        {
            transfer.resend_at = resend_at;
            self.send(to, &Frame::TransferPart(part));
        }
    }

    /// `is_wanted` tells whether a frame would still be sent to that nest.
    pub(crate) fn on_transfer_ack(
        &mut self,
        from: NestId,
        TransferAck { transfer, received }: TransferAck,
        is_wanted: impl Fn(NestId, &Frame) -> bool,
    ) {
        let Some(queue) = self.transfers.outgoing.get_mut(&from) else { return };
        while queue.pop_front_if(|first| !is_wanted(from, &first.frame)).is_some() {}
        if let Some(first) = queue.front_mut().filter(|first| first.number == transfer) {
            let received = received.min(first.frame.state_bytes());
            let has_lost_parts = received < first.acknowledged;
            first.sent = if has_lost_parts { received } else { first.sent.max(received) };
            first.acknowledged = received;
        }
        if let Some(done) =
            queue.pop_front_if(|first| first.acknowledged == first.frame.state_bytes())
        {
            self.end_transfer(from, done);
        }
        self.send_parts(from);
    }

    fn end_transfer(&mut self, to: NestId, Outgoing { number, mut frame, .. }: Outgoing) {
        let states = frame.snapshots_mut().map(|snapshot| std::mem::take(&mut snapshot.state));
        let sizes = states.map(|state| state.len()).collect();
        let frame = frame.encode(self.header(to));
        self.send(to, &Frame::TransferEnd(TransferEnd { transfer: number, sizes, frame }));
    }

    /// Sends the unacknowledged parts again, because they may have been lost.
    pub(crate) fn resend_parts(&mut self, to: NestId) {
        if let Some(transfer) = self.current_transfer(to) {
            transfer.sent = transfer.acknowledged;
            self.send_parts(to);
        }
    }

    /// Drops the transfers that nobody needs, and resumes those that are stuck. Runs once a second.
    pub(crate) fn maintain_transfers(&mut self, is_wanted: impl Fn(NestId, &Frame) -> bool) {
        let (now, view) = (self.now, &self.peers.view);
        self.transfers.incoming.retain(|_, transfer| now < transfer.until);
        let mut stuck = Vec::new();
        for (&to, queue) in &mut self.transfers.outgoing {
            queue.retain(|transfer| view.member(to).is_some() && is_wanted(to, &transfer.frame));
            stuck.extend(queue.front().filter(|first| first.resend_at <= now).map(|_| to));
        }
        self.transfers.outgoing.retain(|_, queue| !queue.is_empty());
        stuck.into_iter().for_each(|to| self.resend_parts(to));
    }

    /// The frames whose states aren't with their receivers yet.
    pub(crate) fn frames_in_transfer(&self) -> impl Iterator<Item = &Frame> {
        self.transfers.outgoing.values().flatten().map(|transfer| &transfer.frame)
    }

    pub(crate) fn is_transferring(&self, name: &BirdName) -> bool {
        self.frames_in_transfer().any(|frame| frame.bird() == Some(name))
    }

    pub(crate) fn on_transfer_part(&mut self, from: NestId, part: &TransferPart) {
        let incoming = self.transfers.incoming.entry(from).or_default();
        if part.transfer < incoming.number {
            return;
        }
        if part.transfer > incoming.number {
            *incoming = Incoming { number: part.transfer, ..Incoming::default() };
        }
        if part.offset == incoming.bytes.len() {
            incoming.bytes.extend_from_slice(&part.bytes);
        }
        incoming.until = self.now + self.config.aftermath;
        let ack = TransferAck { transfer: part.transfer, received: incoming.bytes.len() };
        self.send(from, &Frame::TransferAck(ack));
    }

    /// Returns the frame with its states, unless this nest lacks them.
    pub(crate) fn on_transfer_end(&mut self, from: NestId, end: &TransferEnd) -> Option<Frame> {
        self.transfers.incoming.get(&from).filter(|incoming| incoming.number == end.transfer)?;
        let states = self.transfers.incoming.remove(&from)?.bytes.freeze();
        let frame = with_states(end, states);
        self.counters.bad_frames += u64::from(frame.is_none());
        frame
    }
}

fn with_states(end: &TransferEnd, mut states: Bytes) -> Option<Frame> {
    let mut frame = Frame::decode(&end.frame).ok().filter(|frame| frame.bird().is_some())?;
    let mut sizes = end.sizes.iter();
    for snapshot in frame.snapshots_mut() {
        let size = sizes.next().filter(|size| **size <= states.len())?;
        snapshot.state = states.split_to(*size);
    }
    states.is_empty().then_some(frame)
}

#[cfg(test)]
mod tests {
    use crate::nest::io::testing::bird;
    use crate::nest::io::transfers::*;
    use crate::wire::{CarriedSnapshots, Checkpoint, Depart, InstanceId, InstanceKey};
    use crate::{Config, Dot, Fence, SpeciesId};

    const PEER: NestId = NestId(1);

    fn nest() -> Io {
        Io::with_peers(1, Config { large_bytes: 80, ..Config::default() })
    }

    fn depart(sizes: &[u8]) -> Frame {
        let mut snapshots = sizes.iter().map(|&size| Snapshot {
            species: SpeciesId(1),
            instance: InstanceId(PEER, Fence(size.into())),
            number: None,
            past: Vec::new(),
            state: (0..size).collect(),
            history: Bytes::new(),
        });
        let (snapshot, others) = (snapshots.next(), snapshots.collect());
        let birth = Dot { origin: PEER, seq: 1 };
        Frame::Depart(Depart {
            instance: InstanceKey { name: bird("a"), birth, fence: Fence(1) },
            crashes: Vec::new(),
            carried: CarriedSnapshots { snapshot, others, ..CarriedSnapshots::default() },
            unhatched: false,
        })
    }

    /// Passes frames to and fro until both are silent. Returns the frames that have arrived whole.
    fn exchange(
        [sender, receiver]: [&mut Io; 2],
        mut is_lost: impl FnMut(&TransferPart) -> bool,
        is_wanted: bool,
    ) -> Vec<Frame> {
        let mut arrived = Vec::new();
        loop {
            let frames = sender.sent();
            assert!(frames.len() <= WINDOW + 3, "{} frames at once", frames.len());
            if frames.is_empty() {
                return arrived;
            }
            for (_, frame) in frames {
                match frame {
                    Frame::TransferPart(part) if is_lost(&part) => {}
                    Frame::TransferPart(part) => receiver.on_transfer_part(PEER, &part),
                    Frame::TransferEnd(end) => arrived.extend(receiver.on_transfer_end(PEER, &end)),
                    other => arrived.push(other),
                }
            }
            for (_, frame) in receiver.sent() {
                let Frame::TransferAck(ack) = frame else { panic!("{frame:?}") };
                sender.on_transfer_ack(PEER, ack, |_, _| is_wanted);
            }
        }
    }

    #[test]
    fn a_small_frame_passes_large_ones_which_arrive_once_although_they_are_repeated() {
        let (mut sender, mut receiver) = (nest(), nest());
        let [large, larger, small] = [&[200][..], &[95, 0, 250], &[80]].map(depart);
        [&large, &larger, &large, &small].iter().for_each(|frame| sender.send(PEER, frame));
        assert_eq!(exchange([&mut sender, &mut receiver], |_| false, true), [small, large, larger]);
        assert!(!sender.is_transferring(&bird("a")) && receiver.transfers.incoming.is_empty());
    }

    #[test]
    fn a_moving_bird_passes_the_checkpoints_that_wait() {
        let checkpoint = |size| {
            let Frame::Depart(Depart { instance, carried, .. }) = depart(&[size]) else { panic!() };
            let snapshot = carried.snapshot.expect("a state");
            Frame::Checkpoint(Checkpoint { instance, number: 1, snapshot })
        };
        let (mut sender, mut receiver) = (nest(), nest());
        let [begun, waiting, moving] = [checkpoint(100), checkpoint(101), depart(&[102])];
        [&begun, &waiting, &moving].iter().for_each(|frame| sender.send(PEER, frame));
        assert_eq!(
            exchange([&mut sender, &mut receiver], |_| false, true),
            [begun, moving, waiting]
        );
    }

    #[test]
    fn a_transfer_goes_on_after_a_lost_part_and_begins_anew_if_the_receiver_has_given_up() {
        for (pause, first) in [(ACK_WITHIN, 100), (Config::default().aftermath, 0)] {
            let (mut sender, mut receiver) = (nest(), nest());
            sender.send(PEER, &depart(&[200]));
            assert_eq!(exchange([&mut sender, &mut receiver], |part| part.offset == 100, true), []);
            for nest in [&mut sender, &mut receiver] {
                nest.pass(pause);
                nest.maintain_transfers(|_, _| true);
            }
            let mut lowest = usize::MAX;
            let note = |part: &TransferPart| {
                lowest = lowest.min(part.offset);
                false
            };
            assert_eq!(exchange([&mut sender, &mut receiver], note, true), [depart(&[200])]);
            assert_eq!(lowest, first);
        }
    }

    #[test]
    fn a_frame_that_is_outdated_meanwhile_never_arrives() {
        let (mut sender, mut receiver) = (nest(), nest());
        sender.send(PEER, &depart(&[200]));
        assert_eq!(exchange([&mut sender, &mut receiver], |_| false, false), []);
        assert!(!sender.is_transferring(&bird("a")));
    }

    #[test]
    fn sizes_that_do_not_match_the_parts_are_refused() {
        let frame = depart(&[0, 0]).encode(nest().header(PEER));
        for (sizes, is_valid) in
            [(&[1, 2][..], true), (&[1, 1], false), (&[1, 3], false), (&[3], false)]
        {
            let end = TransferEnd { transfer: 1, sizes: sizes.into(), frame: frame.clone() };
            assert_eq!(with_states(&end, "abc".into()).is_some(), is_valid, "{sizes:?}");
        }
    }
}
