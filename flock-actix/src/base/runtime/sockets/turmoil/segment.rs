//! The messages between the two ends of a simulated connection. Each datagram holds one segment.

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Length of a segment's header, in bytes.
const HEAD: usize = 28;

/// The largest payload of a segment. Larger than on a real network, so that simulations have fewer
/// segments to process.
pub(super) const MAX_PAYLOAD: usize = 16 * 1024;

pub(super) const MAX_DATAGRAM: usize = HEAD + MAX_PAYLOAD;

/// Identifies one end of a connection. The dialling end chooses `id` at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) id: u64,
    /// Whether this is the dialling end.
    pub(super) dialled: bool,
}

impl Key {
    pub(super) const fn other_end(self) -> Self {
        Self { id: self.id, dialled: !self.dialled }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    /// The end that receives this segment.
    pub(super) to: Key,
    /// A cumulative ack: all bytes before this stream position have been received.
    pub(super) acked: u64,
    pub(super) kind: SegmentKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SegmentKind {
    /// Requests a connection to the listener on this port.
    Open { port: u16 },
    /// Confirms the connection.
    Opened,
    /// Carries bytes that start at stream position `at`. If `last` is set, the stream ends after
    /// them. Like TCP's FIN, this end marker takes up one stream position.
    Data { at: u64, bytes: Bytes, last: bool },
    /// Carries nothing but the acknowledgement (`acked`).
    Ack,
    /// Reports that the connection doesn't exist, or that nothing listens on the port.
    Reset,
}

impl Segment {
    pub(super) fn encode(&self) -> BytesMut {
        let (kind, port, at, payload) = match &self.kind {
            SegmentKind::Open { port } => (0, *port, 0, &[][..]),
            SegmentKind::Opened => (1, 0, 0, &[][..]),
            SegmentKind::Data { at, bytes, last: false } => (2, 0, *at, &bytes[..]),
            SegmentKind::Data { at, bytes, last: true } => (3, 0, *at, &bytes[..]),
            SegmentKind::Ack => (4, 0, 0, &[][..]),
            SegmentKind::Reset => (5, 0, 0, &[][..]),
        };
        let mut out = BytesMut::with_capacity(HEAD + payload.len());
        out.put_u8(kind);
        out.put_u8(u8::from(self.to.dialled));
        out.put_u16(port);
        out.put_u64(self.to.id);
        out.put_u64(self.acked);
        out.put_u64(at);
        out.put_slice(payload);
        out
    }

    /// Returns `None` if the datagram isn't a segment.
    pub(super) fn decode(mut datagram: &[u8]) -> Option<Self> {
        if datagram.len() < HEAD {
            return None;
        }
        let (kind, dialled) = (datagram.get_u8(), datagram.get_u8() != 0);
        let (port, id) = (datagram.get_u16(), datagram.get_u64());
        let (acked, at) = (datagram.get_u64(), datagram.get_u64());
        let bytes = || Bytes::copy_from_slice(datagram);
        let kind = match kind {
            0 => SegmentKind::Open { port },
            1 => SegmentKind::Opened,
            2 => SegmentKind::Data { at, bytes: bytes(), last: false },
            3 => SegmentKind::Data { at, bytes: bytes(), last: true },
            4 => SegmentKind::Ack,
            5 => SegmentKind::Reset,
            _ => return None,
        };
        Some(Self { to: Key { id, dialled }, acked, kind })
    }
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::sockets::turmoil::segment::*;

    #[test]
    fn a_segment_can_be_decoded_again() {
        let bytes = Bytes::from_static(b"chirp");
        let kinds = [
            SegmentKind::Open { port: 7400 },
            SegmentKind::Opened,
            SegmentKind::Data { at: 7, bytes: bytes.clone(), last: false },
            SegmentKind::Data { at: 7, bytes, last: true },
            SegmentKind::Ack,
            SegmentKind::Reset,
        ];
        for (id, kind) in (5..).zip(kinds) {
            let to = Key { id, dialled: id % 2 == 0 };
            let segment = Segment { to, acked: 3, kind };
            assert_eq!(Segment::decode(&segment.encode()), Some(segment));
        }
    }
}
