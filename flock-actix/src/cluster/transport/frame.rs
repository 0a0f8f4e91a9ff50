//! Splits a byte stream into frames. Each frame starts with a length prefix.

use bytes::{Buf, BytesMut};
pub(crate) use flock_proto::wire::WIRE_VERSION as WIRE;

use crate::base::spare_buffers;
pub(crate) use crate::cluster::security::{HANDSHAKE, MAX_HELLO, PREFIX};

/// Maximum length of a frame: 16 MiB for a user's payload, and 64 KiB for the headers around it.
pub(crate) const MAX_FRAME: usize = 16 * 1024 * 1024 + 64 * 1024;

/// The least room for a read. The read buffer grows for a longer frame, and shrinks once it is empty.
const CHUNK: usize = 64 * 1024;

/// A length prefix beyond the limit, which only a faulty or hostile peer sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame of {0} bytes is longer than allowed")]
pub(crate) struct TooLong(pub(crate) usize);

#[derive(Debug)]
pub(crate) struct FrameDecoder {
    bytes: BytesMut,
    limit: usize,
}

impl FrameDecoder {
    /// Frames longer than `limit` are an error.
    pub(crate) fn new(limit: usize) -> Self {
        Self { bytes: BytesMut::new(), limit }
    }

    /// Raises the maximum length of a frame, after the handshake.
    pub(crate) const fn allow(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Returns the buffer to read into. It grows only as data arrives, so that a length prefix
    /// alone can't make this nest allocate 16 MiB.
    pub(crate) fn room(&mut self) -> &mut BytesMut {
        let frame = length(&self.bytes).filter(|length| *length <= self.limit).unwrap_or(0);
        let missing = (PREFIX + frame).saturating_sub(self.bytes.len());
        let is_long = frame > CHUNK && missing > 0;
        if is_long {
            spare_buffers::try_grow(&mut self.bytes, missing);
        }
        self.bytes.reserve(CHUNK.min(if is_long { missing } else { PREFIX + self.limit }));
        &mut self.bytes
    }

    /// Whether the buffer holds exactly one complete frame and nothing else. A frame before it may be ignored.
    pub(crate) fn holds_one(&self, is_ignored: impl Fn(&[u8]) -> bool) -> bool {
        let ignored = frames(&self.bytes).next().filter(|frame| is_ignored(frame));
        let rest = &self.bytes[ignored.map_or(0, |frame| PREFIX + frame.len())..];
        length(rest).is_some_and(|length| rest.len() == PREFIX + length)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Passes the next complete frame to `take`. `Ok(None)`: more bytes are needed.
    pub(crate) fn next<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, TooLong> {
        let Some(frame) = first(&self.bytes, self.limit)? else { return Ok(None) };
        let (length, taken) = (PREFIX + frame.len(), take(frame));
        self.discard(length);
        Ok(Some(taken))
    }

    /// Passes each complete frame to `take`, and returns the number of their bytes.
    #[inline]
    pub(crate) fn all(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, TooLong> {
        let mut rest = &self.bytes[..];
        while let Some(frame) = first(rest, self.limit)? {
            take(frame);
            rest = &rest[PREFIX + frame.len()..];
        }
        let length = self.bytes.len() - rest.len();
        self.discard(length);
        Ok(length)
    }

    /// Drops up to this many bytes, and returns how many there were.
    pub(super) fn skip(&mut self, most: u64) -> u64 {
        let length = most.min(self.bytes.len() as u64);
        self.bytes.advance(length as usize);
        length
    }

    fn discard(&mut self, length: usize) {
        self.bytes.advance(length);
        if self.bytes.is_empty() && self.bytes.try_reclaim(2 * CHUNK + 1) {
            spare_buffers::shrink(&mut self.bytes);
        }
    }
}

/// The complete frames at the start of these bytes, without their length prefixes.
pub(crate) fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let frame = first(bytes, MAX_FRAME).ok()??;
        bytes = &bytes[PREFIX + frame.len()..];
        Some(frame)
    })
}

/// The frame at the start of these bytes, if it is complete.
#[inline]
fn first(bytes: &[u8], limit: usize) -> Result<Option<&[u8]>, TooLong> {
    match length(bytes) {
        Some(length) if length > limit => Err(TooLong(length)),
        length => Ok(length.and_then(|length| bytes.get(PREFIX..PREFIX + length))),
    }
}

/// The length of the frame at the start of these bytes, if its prefix is complete.
fn length(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk::<PREFIX>().map(|prefix| u32::from_le_bytes(*prefix) as usize)
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;

    use crate::cluster::transport::frame::*;

    fn put(into: &mut BytesMut, frame: &[u8]) {
        into.put_u32_le(frame.len() as u32);
        into.put_slice(frame);
    }

    #[test]
    fn frames_survive_any_splitting_of_the_stream() {
        let frames: Vec<Vec<u8>> =
            [0, 1, 100, 16 * 1024, 16 * 1024 + 1, 1 << 20, 3].map(|n| vec![n as u8; n]).into();
        let mut wire = BytesMut::new();
        frames.iter().for_each(|f| put(&mut wire, f));
        for piece in [1000, 4096, 70_000, 3_000_000] {
            let (mut decoder, mut got) = (FrameDecoder::new(MAX_FRAME), Vec::new());
            for bytes in wire.chunks(piece) {
                decoder.room().extend_from_slice(bytes);
                decoder.all(|frame| got.push(frame.to_vec())).unwrap();
            }
            assert!(got == frames, "in pieces of {piece}");
        }
    }

    #[test]
    fn the_buffer_of_a_long_frame_shrinks_once_it_is_empty() {
        let mut decoder = FrameDecoder::new(MAX_FRAME);
        put(decoder.room(), &[1; 8 * CHUNK]);
        put(decoder.room(), b"next");
        assert_eq!(decoder.next(<[u8]>::len), Ok(Some(8 * CHUNK)));
        assert_eq!(decoder.next(<[u8]>::to_vec), Ok(Some(b"next".to_vec())));
        assert!(!decoder.bytes.try_reclaim(2 * CHUNK));
    }

    #[test]
    fn only_a_single_complete_frame_counts_as_alone() {
        let (mut decoder, mut wire) = (FrameDecoder::new(MAX_FRAME), BytesMut::new());
        put(&mut wire, b"abc");
        assert!(!decoder.holds_one(|_| false));
        for (bytes, alone) in [(&wire[..5], false), (&wire[5..], true), (&wire[..], false)] {
            decoder.room().extend_from_slice(bytes);
            assert_eq!(decoder.holds_one(|_| false), alone);
        }
        assert_eq!(decoder.next(<[u8]>::to_vec), Ok(Some(b"abc".to_vec())));
        assert!(decoder.holds_one(|_| false));
        put(decoder.room(), b"next");
        assert!(decoder.holds_one(|frame| frame == b"abc"));
    }

    #[test]
    fn a_length_beyond_the_limit_is_an_error_before_its_bytes_come() {
        let mut decoder = FrameDecoder::new(MAX_HELLO);
        decoder.room().put_u32_le(1025);
        assert_eq!(decoder.next(|_| ()), Err(TooLong(1025)));
    }
}
