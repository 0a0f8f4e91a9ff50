//! Entry points for fuzzing the parsers of the links. Each takes received bytes and returns what
//! was parsed.

use std::cell::RefCell;
use std::{fmt, io};

use bytes::BytesMut;

use crate::cluster::security::cluster_key::ClusterKey;
use crate::cluster::security::noise::{Ciphers, Keyring};
use crate::cluster::security::noise_messages::SecurityFrame;
use crate::cluster::security::noise_record::session;
use crate::cluster::transport::frame::{FrameDecoder, MAX_FRAME, MAX_HELLO, PREFIX};
use crate::cluster::transport::hello::HandshakeFrame;

/// Decodes a frame of the handshake (a hello, its acceptance or a refusal), and encodes it again.
/// Input and output have no length prefix.
pub fn word(frame: &[u8]) -> Option<Vec<u8>> {
    without_prefix(&HandshakeFrame::decode(frame).ok()?.encode())
}

/// Decodes a frame of the key exchange, and encodes it again. Input and output have no length
/// prefix.
pub fn knock(frame: &[u8]) -> Option<Vec<u8>> {
    without_prefix(&SecurityFrame::decode(frame)?.encode())
}

fn without_prefix(frame: &[u8]) -> Option<Vec<u8>> {
    frame.get(PREFIX..).map(<[u8]>::to_vec)
}

/// The maximum length of a frame in bytes: during the handshake, and after it.
pub const LIMITS: [usize; 2] = [MAX_HELLO, MAX_FRAME];

/// Splits a stream into frames. The stream arrives in the given pieces. Parsing stops at the first
/// frame that exceeds `limit`, and that frame's length is returned as the second value.
pub fn frames<'a>(
    limit: usize,
    pieces: impl Iterator<Item = &'a [u8]>,
) -> (Vec<Vec<u8>>, Option<usize>) {
    let (mut decoder, mut frames) = (FrameDecoder::new(limit), Vec::new());
    for piece in pieces {
        decoder.room().extend_from_slice(piece);
        loop {
            match decoder.next(<[u8]>::to_vec) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(too_long) => return (frames, Some(too_long.0)),
            }
        }
    }
    (frames, None)
}

/// An encrypted link between two nests with the same key. It keeps no state between calls: each
/// `seal` or `open` acts as if the link had just been opened.
pub struct SealedLink {
    keys: Keyring,
    caller: Ciphers,
    answerer: Ciphers,
}

impl SealedLink {
    /// Connects two nests that have this key. `None` if the handshake fails, for example because
    /// the operating system has no randomness.
    pub fn new(key: ClusterKey) -> Option<Self> {
        let keys = Keyring::new(vec![key])?;
        let (initiator, first) = keys.initiate(FLOCK).ok()?;
        let (answerer, second) = keys.respond(FLOCK, &first).ok()?;
        Some(Self { keys, caller: initiator.finish(&second).ok()?, answerer })
    }

    /// Whether `first`, the opening message of a handshake, was created with this link's key.
    pub fn opens(&self, first: &[u8]) -> bool {
        self.keys.respond(FLOCK, first).is_ok()
    }

    /// Encrypts each item of `flushes` as one write of the dialling nest. Returns the bytes that
    /// would be sent over the network.
    ///
    /// # Errors
    /// The encryption failed.
    pub fn seal<'a>(&self, flushes: impl Iterator<Item = &'a [u8]>) -> io::Result<Vec<u8>> {
        let (mut sealer, wire) = (session(self.caller.clone()).sealer, RefCell::new(Vec::new()));
        for flush in flushes {
            sealer.try_write(flush, |some| {
                wire.borrow_mut().extend_from_slice(some);
                Ok(some.len())
            })?;
        }
        Ok(wire.into_inner())
    }

    /// Decrypts a stream as the accepting nest would. The stream arrives in the given pieces.
    /// Returns the plaintext, and an error if decryption stopped at an invalid record.
    ///
    /// If `trusted` is set, the peer counts as authenticated, so long records are allowed.
    pub fn open<'a>(
        &self,
        trusted: bool,
        pieces: impl Iterator<Item = &'a [u8]>,
    ) -> (BytesMut, io::Result<()>) {
        let (mut opener, mut plain) = (session(self.answerer.clone()).opener, BytesMut::new());
        if trusted {
            opener.allow_full_records();
        }
        let pieces = RefCell::new(pieces);
        let read = |into: &mut BytesMut| {
            let piece = pieces.borrow_mut().next().unwrap_or_default();
            into.extend_from_slice(piece);
            Ok(piece.len())
        };
        loop {
            match opener.try_read(&mut plain, read) {
                Ok(0) => return (plain, Ok(())),
                Ok(_) => {}
                Err(e) => return (plain, Err(e)),
            }
        }
    }
}

impl fmt::Debug for SealedLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealedLink(..)")
    }
}

const FLOCK: &str = "canaries";
