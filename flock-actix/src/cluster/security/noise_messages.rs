//! The frames of the key exchange, and the frame that refuses a peer with the wrong key or
//! certificate. If the flock has a key, the exchange comes before the `Hello` frame.
//!
//! The dialling nest sends `First`, the first message of the Noise handshake (see `noise`). The
//! accepting nest answers with `Second`, and everything after that is encrypted. To refuse the
//! connection, the accepting nest answers with `Refusal` and a one-byte reason instead. A peer must
//! prove that it has the key before any other frames are exchanged.

use std::fmt;

use bytes::{BufMut, BytesMut};

use crate::cluster::security::{HANDSHAKE, PREFIX};

const FIRST: u8 = 4;
const SECOND: u8 = 5;
const REFUSAL: u8 = 6;

/// A frame that is sent before the encrypted hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecurityFrame<'a> {
    /// The dialling nest's handshake message.
    First(&'a [u8]),
    /// The accepting nest's handshake message. Everything after this frame is encrypted.
    Second(&'a [u8]),
    /// The keys or certificates don't match. The connection ends after this frame.
    Refusal(Mismatch),
}

/// Why the keys or certificates of two nests don't match. This is a byte of the wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mismatch(pub(crate) u8);

impl Mismatch {
    /// The peer uses a key, and this nest doesn't.
    pub(crate) const KEY_NEEDED: Self = Self(1);
    /// This nest uses a key, and the peer doesn't.
    pub(crate) const NO_KEY: Self = Self(2);
    /// Both nests use keys, but the handshake message can't be decrypted.
    pub(crate) const OTHER_KEY: Self = Self(3);
    /// The peer uses a certificate, and this nest doesn't.
    pub(crate) const CERTIFICATE_NEEDED: Self = Self(4);
    /// This nest uses a certificate, and the peer doesn't.
    pub(crate) const NO_CERTIFICATE: Self = Self(5);
    /// Neither nest has a key or a certificate, and they run as different users.
    pub(crate) const OTHER_USER: Self = Self(6);

    /// The same mismatch, as the peer sees it.
    pub(crate) const fn mirrored(self) -> Self {
        match self {
            Self::KEY_NEEDED => Self::NO_KEY,
            Self::NO_KEY => Self::KEY_NEEDED,
            Self::CERTIFICATE_NEEDED => Self::NO_CERTIFICATE,
            Self::NO_CERTIFICATE => Self::CERTIFICATE_NEEDED,
            same => same,
        }
    }
}

/// In these messages, "it" refers to the peer.
impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match *self {
            Self::KEY_NEEDED => {
                "it has a key, and this nest has none: give this nest the same key with `.key(…)`"
            }
            Self::NO_KEY => {
                "it has no key, and this nest has one: give all nests of the flock the same key"
            }
            Self::OTHER_KEY => {
                "it has another key, or belongs to another flock: give both nests the same key and \
                 flock name"
            }
            Self::CERTIFICATE_NEEDED => {
                "it has a certificate, and this nest has none: give this nest one of the same \
                 authority with `.tls(…)`"
            }
            Self::NO_CERTIFICATE => {
                "it has no certificate, and this nest has one: give all nests of the flock \
                 certificates of one authority"
            }
            Self::OTHER_USER => {
                "it runs as another user of this machine: run both nests as one user, or give them \
                 the same key with `.key(…)`"
            }
            Self(code) => {
                return write!(
                    f,
                    "it refused this nest for reason {code}, which this version doesn't know: run \
                     the same version of Flock on both"
                );
            }
        })
    }
}

impl<'a> SecurityFrame<'a> {
    /// Encodes the frame, with its length prefix.
    pub(crate) fn encode(self) -> BytesMut {
        match self {
            Self::First(message) => handshake_frame(FIRST, message),
            Self::Second(message) => handshake_frame(SECOND, message),
            Self::Refusal(Mismatch(code)) => handshake_frame(REFUSAL, &[code]),
        }
    }

    /// Decodes a frame whose length prefix has been removed. Returns `None` if it isn't a
    /// `SecurityFrame`.
    pub(crate) fn decode(frame: &'a [u8]) -> Option<Self> {
        match frame {
            [HANDSHAKE, FIRST, message @ ..] => Some(Self::First(message)),
            [HANDSHAKE, SECOND, message @ ..] => Some(Self::Second(message)),
            [HANDSHAKE, REFUSAL, code] => Some(Self::Refusal(Mismatch(*code))),
            _ => None,
        }
    }
}

/// Encodes a frame of a handshake, with its length prefix.
pub(crate) fn handshake_frame(kind: u8, body: &[u8]) -> BytesMut {
    let mut frame = BytesMut::with_capacity(PREFIX + 2 + body.len());
    frame.put_u32_le(body.len() as u32 + 2);
    frame.put_slice(&[HANDSHAKE, kind]);
    frame.put_slice(body);
    frame
}

#[cfg(test)]
mod tests {
    use crate::cluster::security::noise_messages::*;

    #[test]
    fn frames_can_be_decoded_again_and_trailing_bytes_are_rejected() {
        for frame in [SecurityFrame::First(b"abc"), SecurityFrame::Second(b"")] {
            assert_eq!(SecurityFrame::decode(&frame.encode()[4..]), Some(frame));
        }
        for code in 0..=255 {
            let frame = SecurityFrame::Refusal(Mismatch(code));
            assert_eq!(SecurityFrame::decode(&frame.encode()[4..]), Some(frame));
            assert_eq!(Mismatch(code).mirrored().mirrored(), Mismatch(code));
        }
        assert_eq!(SecurityFrame::decode(&[HANDSHAKE, REFUSAL, 1, 1]), None);
        assert_eq!(SecurityFrame::decode(&[HANDSHAKE, REFUSAL]), None);
        assert_eq!(SecurityFrame::decode(&[HANDSHAKE + 1, FIRST, 1]), None);
    }
}
