//! The handshake phase of a new connection. If this nest uses a key or a certificate, both ends
//! first authenticate and set up the encryption.

#[cfg(any(feature = "noise", feature = "tls"))]
use std::sync::Mutex;

#[cfg(feature = "noise")]
use crate::base::runtime::lock;
use crate::base::runtime::sockets::Stream;
use crate::cluster::security::handshake_error::HandshakeError;
#[cfg(feature = "noise")]
use crate::cluster::security::noise::{Ciphers, Keyring};
#[cfg(feature = "noise")]
use crate::cluster::security::noise_messages::{Mismatch, SecurityFrame};
use crate::cluster::security::secure_stream::{self, Incoming, Outgoing};
use crate::cluster::transport::frame::{FrameDecoder, MAX_HELLO};
use crate::cluster::transport::links::Links;

/// A connection whose link isn't open yet.
pub(super) struct NewConnection {
    pub(super) incoming: Incoming,
    pub(super) outgoing: Outgoing,
    /// Holds bytes that have been received but not yet read as a frame.
    pub(super) frames: FrameDecoder,
    pub(super) resumes: Resumption,
}

/// Where a connection continues its link. The default is for a new link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Resumption {
    /// The number of the connection.
    pub(super) generation: u64,
    /// The positions of the first byte that the connection writes, and of the first that it reads.
    pub(super) writes_from: u64,
    pub(super) reads_from: u64,
}

impl Links {
    /// Encrypts a new connection if this nest uses a key or a certificate. `dialled` says whether
    /// this nest opened the connection.
    ///
    /// With a key, the peer of an incoming connection is still unauthenticated when this function
    /// returns, because its first message could be a replay. The peer proves that it has the key
    /// later, when it sends a valid encrypted record.
    #[cfg_attr(
        not(any(feature = "noise", feature = "tls")),
        expect(unused_variables, clippy::unused_async, reason = "there is no encryption")
    )]
    pub(super) async fn secure(
        &self,
        connection: &mut NewConnection,
        dialled: bool,
    ) -> Result<(), HandshakeError> {
        #[cfg(feature = "noise")]
        if let Some(keys) = &self.config.keys {
            let flock = lock(&self.me).flock.clone();
            let ciphers = if dialled {
                connection.initiate(keys, &flock).await?
            } else {
                connection.respond(keys, &flock).await?
            };
            connection.encrypt(crate::cluster::security::noise_record::session(ciphers));
        }
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.config.tls {
            let NewConnection { incoming, outgoing, .. } = connection;
            let session =
                crate::cluster::security::tls_session::handshake(tls, dialled, incoming, outgoing)
                    .await?;
            connection.encrypt(session);
        }
        Ok(())
    }
}

impl NewConnection {
    pub(super) fn move_here(&self) {
        self.incoming.socket().inspect(|socket| socket.move_here());
    }

    /// Ends the encryption between this nest and a relay, so that a second handshake can pass through the relay.
    pub(super) fn into_tunnel(mut self) -> Self {
        (self.incoming.opener, self.outgoing.sealer) = (None, None);
        self
    }

    pub(super) fn new(stream: Stream) -> Self {
        let (incoming, outgoing) = secure_stream::plain(stream);
        Self {
            incoming,
            outgoing,
            frames: FrameDecoder::new(MAX_HELLO),
            resumes: Resumption::default(),
        }
    }

    pub(super) async fn read_frame<T>(
        &mut self,
        decode: impl Fn(&[u8]) -> Result<T, HandshakeError>,
    ) -> Result<T, HandshakeError> {
        loop {
            match self.frames.next(&decode) {
                Ok(Some(frame)) => return frame,
                Ok(None) => {}
                Err(too_long) => return Err(HandshakeError::of_length(too_long.0)),
            }
            let is_first = self.frames.is_empty();
            self.incoming.read(self.frames.room(), is_first).await?;
        }
    }

    /// Encrypts both directions from here on.
    #[cfg(any(feature = "noise", feature = "tls"))]
    fn encrypt(&mut self, session: secure_stream::Session) {
        self.incoming.opener = Some(session.opener);
        self.outgoing.sealer = Some(Mutex::new(session.sealer));
    }

    #[cfg(feature = "noise")]
    async fn initiate(&mut self, keys: &Keyring, flock: &str) -> Result<Ciphers, HandshakeError> {
        let (initiator, first) = keys.initiate(flock)?;
        self.outgoing.write_all(&SecurityFrame::First(&first).encode()).await?;
        let second = self.read_only_frame(|frame| match SecurityFrame::decode(frame) {
            Some(SecurityFrame::Second(message)) => Ok(message.to_vec()),
            Some(SecurityFrame::Refusal(mismatch)) => Err(HandshakeError::Mismatch(mismatch)),
            _ => Err(HandshakeError::Foreign),
        });
        initiator.finish(&second.await?)
    }

    #[cfg(feature = "noise")]
    async fn respond(&mut self, keys: &Keyring, flock: &str) -> Result<Ciphers, HandshakeError> {
        // Only the kind of this frame is examined, because the peer isn't authenticated yet.
        let first = self.read_only_frame(|frame| match SecurityFrame::decode(frame) {
            Some(SecurityFrame::First(message)) => Ok(message.to_vec()),
            _ if crate::cluster::transport::hello::is_handshake(frame) => {
                Err(HandshakeError::Mismatch(Mismatch::NO_KEY))
            }
            _ => Err(HandshakeError::Foreign),
        });
        let (ciphers, second) = keys.respond(flock, &first.await?)?;
        self.outgoing.write_all(&SecurityFrame::Second(&second).encode()).await?;
        Ok(ciphers)
    }

    /// Reads one frame. Trailing data is an error, because a well-behaved peer waits for a reply
    /// before sending more.
    #[cfg(feature = "noise")]
    async fn read_only_frame<T>(
        &mut self,
        decode: impl Fn(&[u8]) -> Result<T, HandshakeError>,
    ) -> Result<T, HandshakeError> {
        let frame = self.read_frame(decode).await?;
        if !self.frames.is_empty() {
            return Err(HandshakeError::Other("it didn't wait for this nest's answer".into()));
        }
        Ok(frame)
    }
}
