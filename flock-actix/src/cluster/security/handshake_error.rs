//! Why a handshake failed.

use std::io;

use crate::cluster::security::noise_messages::Mismatch;

/// Why a handshake failed. In the error messages, "it" refers to the peer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// The connection broke.
    #[error("the connection broke: {0}")]
    Lost(io::Error),
    /// The peer closed the connection without sending anything, as health checks do.
    #[error("the peer closed the connection without sending anything")]
    Silent,
    /// The peer connected, but didn't complete the handshake.
    #[error("it didn't complete the handshake in time: it may be overloaded, or not a nest")]
    TimedOut,
    /// The received bytes aren't a handshake frame at all.
    #[error("it doesn't speak Flock's protocol: the received bytes are not a nest's handshake")]
    Foreign,
    /// A web server answered.
    #[error("this port speaks HTTP; a seed is the address that a nest binds")]
    Http,
    /// The frame is longer than 1 KiB.
    #[error("a handshake frame of {0} bytes is too long")]
    TooLong(usize),
    /// The frame's body can't be decoded.
    #[error("{0}")]
    Malformed(String),
    /// The two nests' keys or certificates don't match.
    #[error("{0}")]
    Mismatch(Mismatch),
    /// The peer rejected this nest, usually because of this nest's certificate.
    #[cfg_attr(not(feature = "tls"), allow(dead_code))]
    #[error("it doesn't accept this nest's certificate: {0}")]
    Refused(String),
    /// This nest rejected the peer, usually because of the peer's certificate.
    #[error("{0}")]
    Distrusted(String),
    /// Another reason, as text.
    #[error("{0}")]
    Other(String),
}

impl HandshakeError {
    /// Returns the error for a length prefix that exceeds the limit. Such a prefix usually isn't a
    /// length at all, but the first four bytes of another protocol.
    pub(crate) fn of_length(length: usize) -> Self {
        match &(length as u32).to_le_bytes() {
            // The type and version of a TLS handshake record.
            [0x16, 3, 1 | 3, _] => Self::Mismatch(Mismatch::CERTIFICATE_NEEDED),
            b"HTTP" | b"<htm" | b"<HTM" | b"<!DO" => Self::Http,
            // A TLS alert, or a protocol that consists of text.
            [0x15, 3, ..] | [b' '..=b'~', b' '..=b'~', b' '..=b'~', b' '..=b'~'] => Self::Foreign,
            _ => Self::TooLong(length),
        }
    }

    pub(crate) const fn is_violation(&self) -> bool {
        matches!(self, Self::Foreign | Self::Http | Self::TooLong(_) | Self::Malformed(_))
    }
}

impl From<io::Error> for HandshakeError {
    fn from(e: io::Error) -> Self {
        // In TLS 1.3, the client completes its handshake before the server has checked the client's
        // certificate. So the dialling nest only learns of a rejection on its next read, which
        // fails with the peer's alert.
        #[cfg(feature = "tls")]
        if let Some(alert @ rustls::Error::AlertReceived(_)) =
            e.get_ref().and_then(|inner| inner.downcast_ref())
        {
            return alert.clone().into();
        }
        Self::Lost(e)
    }
}

#[cfg(feature = "tls")]
impl From<rustls::Error> for HandshakeError {
    fn from(e: rustls::Error) -> Self {
        match e {
            rustls::Error::AlertReceived(_) => Self::Refused(e.to_string()),
            rustls::Error::InvalidMessage(_) => Self::Foreign,
            e => Self::Distrusted(crate::cluster::security::certificates::why(&e)),
        }
    }
}
