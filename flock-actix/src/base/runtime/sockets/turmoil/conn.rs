//! One end of a simulated connection. Buffers unacknowledged outgoing data and unread incoming
//! data.
//!
//! This module uses no socket. The host passes received segments in, and sends the segments that
//! are pushed to `out`.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::runtime::sockets::turmoil::segment::{Key, MAX_PAYLOAD, Segment, SegmentKind};

/// The retransmission timeout for a connection request, the same as on Linux.
const CONNECT_RTO: Duration = Duration::from_secs(1);

/// The initial retransmission timeout for data. It doubles with each attempt.
const INITIAL_RTO: Duration = Duration::from_millis(200);

/// Upper limit for the time between two attempts to send data.
const MAX_RTO: Duration = Duration::from_secs(10);

/// The connection fails after this many consecutive attempts. Together they take over a minute.
const MAX_TRIES: u32 = 12;

/// Size of the send buffer and of the receive buffer, in bytes.
const BUFFER: usize = 256 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnPhase {
    Dialling {
        port: u16,
    },
    Open,
    /// The connection failed, was reset or was refused.
    Reset,
}

#[derive(Debug)]
pub(super) struct Conn {
    me: Key,
    pub(super) peer: SocketAddr,
    pub(super) phase: ConnPhase,
    /// Wakes waiting readers and writers when the connection's state changes.
    pub(super) changed: Arc<Notify>,
    sent: Sent,
    received: Received,
    /// Whether the reading half still exists.
    has_reader: bool,
    /// Whether the writing half still exists.
    has_writer: bool,
    /// How many segments were retransmitted since the host last added this counter to its total.
    pub(super) retransmissions: u64,
}

#[derive(Debug)]
struct Sent {
    /// The stream position of the next byte to send.
    next: u64,
    /// Unacknowledged segments, in order: stream position, bytes, and whether this is the end of
    /// the stream.
    open: VecDeque<(u64, Bytes, bool)>,
    /// The number of bytes in `open`.
    waiting: usize,
    retransmit_at: Option<Instant>,
    rto: Duration,
    tries: u32,
    /// When the connection started waiting for an acknowledgement. `None` if all data is
    /// acknowledged.
    unacked_since: Option<Instant>,
    /// The connection fails if nothing is acknowledged for this long.
    ack_timeout: Duration,
    /// The value of `next` at the last retransmission timeout. Any segment before this position may
    /// have been lost. So until the acks reach this position, each new ack triggers a
    /// retransmission of the first unacknowledged segment.
    recovery_point: u64,
}

#[derive(Debug, Default)]
struct Received {
    /// The stream position of the next byte expected in order.
    next: u64,
    /// Segments that arrived before their predecessors.
    early: BTreeMap<u64, (Bytes, bool)>,
    ready: VecDeque<Bytes>,
    /// The number of bytes in `ready`.
    waiting: usize,
    has_ended: bool,
}

impl Conn {
    /// Creates the dialling end, and requests the connection.
    pub(super) fn dial(
        me: Key,
        peer: SocketAddr,
        port: u16,
        now: Instant,
        out: &mut Vec<Segment>,
    ) -> Self {
        let mut conn = Self::new(me, peer, ConnPhase::Dialling { port });
        conn.sent.rto = CONNECT_RTO;
        conn.sent.retransmit_at = Some(now + CONNECT_RTO);
        out.push(conn.segment(SegmentKind::Open { port }));
        conn
    }

    /// Creates the accepting end, and confirms the connection.
    pub(super) fn answer(me: Key, peer: SocketAddr, out: &mut Vec<Segment>) -> Self {
        let conn = Self::new(me, peer, ConnPhase::Open);
        out.push(conn.segment(SegmentKind::Opened));
        conn
    }

    fn new(me: Key, peer: SocketAddr, phase: ConnPhase) -> Self {
        let sent = Sent {
            next: 0,
            open: VecDeque::new(),
            waiting: 0,
            retransmit_at: None,
            rto: INITIAL_RTO,
            tries: 0,
            unacked_since: None,
            ack_timeout: Duration::MAX,
            recovery_point: 0,
        };
        Self {
            me,
            peer,
            phase,
            changed: Arc::default(),
            sent,
            received: Received::default(),
            has_reader: true,
            has_writer: true,
            retransmissions: 0,
        }
    }

    const fn segment(&self, kind: SegmentKind) -> Segment {
        Segment { to: self.me.other_end(), acked: self.received.next, kind }
    }

    /// Whether the connection can be removed. That is the case once both halves have been dropped,
    /// and the connection was either reset or has had all its data acknowledged.
    pub(super) fn is_done(&self) -> bool {
        let sent = self.phase == ConnPhase::Reset || self.sent.open.is_empty();
        !self.has_reader && !self.has_writer && sent
    }

    pub(super) fn can_read(&self) -> bool {
        !self.received.ready.is_empty() || self.received.has_ended || self.phase == ConnPhase::Reset
    }

    pub(super) fn can_write(&self) -> bool {
        self.sent.waiting < BUFFER || self.phase == ConnPhase::Reset
    }

    pub(super) fn read(&mut self, into: &mut BytesMut) -> io::Result<usize> {
        if let Some(bytes) = self.received.ready.pop_front() {
            self.received.waiting -= bytes.len();
            into.extend_from_slice(&bytes);
            return Ok(bytes.len());
        }
        match self.phase {
            ConnPhase::Reset => Err(io::ErrorKind::ConnectionReset.into()),
            _ if self.received.has_ended => Ok(0),
            _ => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    pub(super) fn write(
        &mut self,
        bytes: &[u8],
        now: Instant,
        out: &mut Vec<Segment>,
    ) -> io::Result<usize> {
        if self.phase == ConnPhase::Reset {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let taken = bytes.get(..BUFFER.saturating_sub(self.sent.waiting)).unwrap_or(bytes);
        if taken.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        for piece in taken.chunks(MAX_PAYLOAD) {
            self.send(Bytes::copy_from_slice(piece), false, now, out);
        }
        Ok(taken.len())
    }

    fn send(&mut self, bytes: Bytes, last: bool, now: Instant, out: &mut Vec<Segment>) {
        let at = self.sent.next;
        self.sent.next += bytes.len() as u64 + u64::from(last);
        self.sent.waiting += bytes.len();
        self.sent.retransmit_at.get_or_insert(now + self.sent.rto);
        self.sent.unacked_since.get_or_insert(now);
        out.push(self.segment(SegmentKind::Data { at, bytes: bytes.clone(), last }));
        self.sent.open.push_back((at, bytes, last));
    }

    /// Sends the end of the stream. Called when the write half is dropped.
    pub(super) fn finish(&mut self, now: Instant, out: &mut Vec<Segment>) {
        self.has_writer = false;
        if self.phase != ConnPhase::Reset {
            self.send(Bytes::new(), true, now, out);
        }
    }

    /// Called when the read half is dropped. If data was left unread, the connection is reset, as
    /// with TCP.
    pub(super) fn close_reader(&mut self, out: &mut Vec<Segment>) {
        self.has_reader = false;
        if !self.received.ready.is_empty() {
            self.reset(out);
        }
    }

    /// Closes both directions at once, and informs the other end.
    pub(super) fn reset(&mut self, out: &mut Vec<Segment>) {
        if self.phase != ConnPhase::Reset {
            out.push(self.segment(SegmentKind::Reset));
            self.ended();
        }
    }

    fn ended(&mut self) {
        self.phase = ConnPhase::Reset;
        (self.sent.retransmit_at, self.sent.unacked_since) = (None, None);
        self.changed.notify_waiters();
    }

    /// Makes the connection fail if sent data stays unacknowledged for this long, like Linux's
    /// `TCP_USER_TIMEOUT`.
    pub(super) const fn expect_acks_within(&mut self, ack_timeout: Duration) {
        self.sent.ack_timeout = ack_timeout;
    }

    /// Retransmits data that hasn't been acknowledged in time. After too many attempts or too long
    /// a wait, the connection fails.
    pub(super) fn on_time(&mut self, now: Instant, out: &mut Vec<Segment>) {
        let unacked_since = self.sent.unacked_since;
        if unacked_since.is_some_and(|since| now.duration_since(since) >= self.sent.ack_timeout) {
            return self.ended();
        }
        if self.sent.retransmit_at.is_none_or(|at| now < at) {
            return;
        }
        self.sent.tries += 1;
        if self.sent.tries > MAX_TRIES {
            return self.ended();
        }
        self.sent.rto = (self.sent.rto * 2).min(MAX_RTO);
        self.sent.retransmit_at = Some(now + self.sent.rto);
        if let ConnPhase::Dialling { port } = self.phase {
            self.retransmissions += 1;
            return out.push(self.segment(SegmentKind::Open { port }));
        }
        self.sent.recovery_point = self.sent.next;
        self.retransmit_first(out)
    }

    /// Retransmits only the first unacknowledged segment, because the later ones may have arrived.
    fn retransmit_first(&mut self, out: &mut Vec<Segment>) {
        let Some((at, bytes, last)) = self.sent.open.front() else { return };
        out.push(self.segment(SegmentKind::Data { at: *at, bytes: bytes.clone(), last: *last }));
        self.retransmissions += 1;
    }

    pub(super) fn on_segment(&mut self, segment: Segment, now: Instant, out: &mut Vec<Segment>) {
        if self.phase == ConnPhase::Reset {
            return;
        }
        if segment.kind == SegmentKind::Reset {
            return self.ended();
        }
        if let ConnPhase::Dialling { .. } = self.phase {
            // Any segment from the other end shows that the connection request was received.
            self.phase = ConnPhase::Open;
            self.sent.rto = INITIAL_RTO;
            self.sent.retransmit_at = None;
            self.sent.tries = 0;
        }
        self.on_acked(segment.acked, now, out);
        match segment.kind {
            // The peer repeats its request, because the confirmation was lost.
            SegmentKind::Open { .. } => out.push(self.segment(SegmentKind::Opened)),
            SegmentKind::Data { at, bytes, last } => self.on_data(at, bytes, last, out),
            SegmentKind::Opened | SegmentKind::Ack | SegmentKind::Reset => {}
        }
        self.changed.notify_waiters();
    }

    fn on_acked(&mut self, acked: u64, now: Instant, out: &mut Vec<Segment>) {
        let before = self.sent.open.len();
        while let Some((at, bytes, last)) = self.sent.open.front()
            && at + bytes.len() as u64 + u64::from(*last) <= acked
        {
            self.sent.waiting -= bytes.len();
            self.sent.open.pop_front();
        }
        if self.sent.open.len() < before {
            self.sent.rto = INITIAL_RTO;
            self.sent.tries = 0;
            let open = !self.sent.open.is_empty();
            self.sent.retransmit_at = open.then(|| now + INITIAL_RTO);
            self.sent.unacked_since = open.then_some(now);
            if acked < self.sent.recovery_point {
                self.retransmit_first(out);
            }
        }
    }

    fn on_data(&mut self, at: u64, bytes: Bytes, last: bool, out: &mut Vec<Segment>) {
        if !self.has_reader && !bytes.is_empty() {
            return self.reset(out);
        }
        // A segment that doesn't fit into the buffer is dropped. The other end will send it again.
        if at >= self.received.next && self.received.waiting < BUFFER {
            self.received.early.insert(at, (bytes, last));
        }
        while let Some((bytes, last)) = self.received.early.remove(&self.received.next) {
            self.received.next += bytes.len() as u64 + u64::from(last);
            self.received.waiting += bytes.len();
            self.received.has_ended |= last;
            if !bytes.is_empty() {
                self.received.ready.push_back(bytes);
            }
        }
        out.push(self.segment(SegmentKind::Ack));
    }
}
