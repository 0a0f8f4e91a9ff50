//! The two directions of an open connection. If the link is encrypted, bytes are encrypted here
//! before they are sent, and decrypted after they are received.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use flock_proto::NestName;

use crate::base::runtime::lock;
use crate::base::runtime::sockets::tcp::Socket;
use crate::base::runtime::sockets::{ReadHalf, Stream, WriteHalf};
use crate::cluster::security::handshake_error::HandshakeError;

/// The encryption of a link, in both directions.
pub(crate) trait Cipher: Send {
    /// Encrypts bytes from the start of `plain`, and replaces the content of `sealed` with the
    /// result. Returns how many bytes were encrypted.
    fn encrypt(&mut self, plain: &[u8], sealed: &mut Vec<u8>) -> io::Result<usize>;

    /// Decrypts complete records at the start of `sealed`, and appends the plaintext to `into`.
    /// Returns the number of decrypted bytes; 0 is the end of the stream. If no record is complete,
    /// reserves room for more bytes in `sealed` and returns `None`.
    ///
    /// # Errors
    /// `InvalidData`: a record has an invalid length, or can't be decrypted. Nothing of it is
    /// written to `into`, and no later record can be decrypted.
    fn decrypt(&mut self, sealed: &mut BytesMut, into: &mut BytesMut) -> io::Result<Option<usize>>;

    /// Allows records of full length. A cipher may accept only short records during the handshake.
    /// Call this only after the peer's hello has been accepted.
    fn allow_full_records(&mut self) {}

    /// Checks that the peer's certificate allows this nest name. A peer authenticated by a shared
    /// key may use any name.
    fn check_name(&self, _: &NestName) -> Result<(), String> {
        Ok(())
    }
}

/// The encryption state for both directions of a link, after a successful key exchange.
#[cfg_attr(not(any(feature = "noise", feature = "tls")), expect(dead_code))]
pub(crate) struct Session {
    pub(crate) sealer: Sealer,
    pub(crate) opener: Opener,
}

/// Sends encrypted records.
pub(crate) struct Sealer {
    cipher: Arc<Mutex<dyn Cipher>>,
    /// The record that is being sent; the bytes before `sent` are already written. The buffer is
    /// reused for the next record.
    record: Vec<u8>,
    sent: usize,
    /// The number of plaintext bytes in the record.
    holds: usize,
}

/// Receives encrypted records.
pub(crate) struct Opener {
    cipher: Arc<Mutex<dyn Cipher>>,
    /// Received bytes that aren't decrypted yet.
    pub(super) sealed: BytesMut,
}

impl Session {
    /// `sealed` holds encrypted bytes that have already been received.
    #[cfg_attr(not(any(feature = "noise", feature = "tls")), expect(dead_code))]
    pub(super) fn new(cipher: impl Cipher + 'static, sealed: BytesMut) -> Self {
        let cipher = Arc::new(Mutex::new(cipher));
        Self {
            sealer: Sealer { cipher: cipher.clone(), record: Vec::new(), sent: 0, holds: 0 },
            opener: Opener { cipher, sealed },
        }
    }
}

impl Sealer {
    /// Encrypts a prefix of `bytes` as one record, and writes the record. Once the whole record is
    /// sent, returns the length of that prefix.
    ///
    /// After an error such as `WouldBlock`, a part of the record may have been sent. So the caller
    /// must pass the same bytes again, and may append more.
    pub(crate) fn try_write(
        &mut self,
        bytes: &[u8],
        write: impl Fn(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.sent == self.record.len() {
            if bytes.is_empty() {
                return Ok(0);
            }
            self.holds = lock(&self.cipher).encrypt(bytes, &mut self.record)?;
            self.sent = 0;
        }
        while let Some(rest @ [_, ..]) = self.record.get(self.sent..) {
            match write(rest)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                n => self.sent += n,
            }
        }
        Ok(self.holds)
    }
}

impl Opener {
    /// Decrypts the next records once they have been received completely. `Ok(0)` is the end of the
    /// stream. Errors come from `read` or from [`Cipher::decrypt`].
    pub(crate) fn try_read(
        &mut self,
        into: &mut BytesMut,
        read: impl Fn(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        loop {
            if let Some(n) = lock(&self.cipher).decrypt(&mut self.sealed, into)? {
                return Ok(n);
            }
            if read(&mut self.sealed)? == 0 {
                return Ok(0);
            }
        }
    }

    /// See [`Cipher::allow_full_records`].
    pub(crate) fn allow_full_records(&mut self) {
        lock(&self.cipher).allow_full_records();
    }
}

/// The receiving direction of a connection.
pub(crate) struct Incoming {
    stream: ReadHalf,
    /// Set once the connection is encrypted.
    pub(crate) opener: Option<Opener>,
}

/// The sending direction of a connection. Dropping it tells the peer that no more data will come.
pub(crate) struct Outgoing {
    stream: WriteHalf,
    /// The encryption state, in a mutex because several threads update it. The mutex is never
    /// contended, because each writer holds the lock of the link's send buffer.
    pub(crate) sealer: Option<Mutex<Sealer>>,
}

/// Returns the two directions of a connection, not encrypted yet.
pub(crate) fn plain((read, write): Stream) -> (Incoming, Outgoing) {
    (Incoming { stream: read, opener: None }, Outgoing { stream: write, sealer: None })
}

impl Incoming {
    /// See [`ReadHalf::socket`].
    pub(crate) const fn socket(&self) -> Option<&Socket> {
        self.stream.socket()
    }

    /// Resolves when [`try_read`](Self::try_read) may have something to read. Call it only after
    /// `try_read` returned `WouldBlock`.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        self.stream.readable().await
    }

    /// Reads the available bytes without waiting. `Ok(0)` is the end of the stream. `WouldBlock`
    /// means that nothing has arrived yet, and `InvalidData` that the data can't be decrypted.
    pub(crate) fn try_read(&mut self, into: &mut BytesMut) -> io::Result<usize> {
        match &mut self.opener {
            None => self.stream.try_read(into),
            Some(opener) => opener.try_read(into, |sealed| self.stream.try_read(sealed)),
        }
    }

    /// Waits for the next bytes of a handshake. `is_first` means that nothing has been received
    /// yet. If the peer closes the connection at that stage, the error is
    /// [`HandshakeError::Silent`].
    pub(crate) async fn read(
        &mut self,
        into: &mut BytesMut,
        is_first: bool,
    ) -> Result<usize, HandshakeError> {
        loop {
            match self.try_read(into) {
                Ok(0) if is_first => return Err(HandshakeError::Silent),
                Ok(0) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(n) => return Ok(n),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.readable().await?,
                Err(e) if e.kind() == io::ErrorKind::ConnectionReset && is_first => {
                    return Err(HandshakeError::Silent);
                }
                Err(e) => return Err(e.into()),
            }
        }
    }

    /// Allows encrypted records of full length. A cipher may accept only short records during the
    /// handshake. Call this only after the peer's hello has been accepted.
    pub(crate) fn allow_full_records(&mut self) {
        if let Some(opener) = &mut self.opener {
            opener.allow_full_records();
        }
    }

    /// Checks that the peer's certificate is for this nest name. If not, the error says which names
    /// are in the certificate.
    pub(crate) fn check_name(&self, name: &NestName) -> Result<(), String> {
        self.opener.as_ref().map_or(Ok(()), |opener| lock(&opener.cipher).check_name(name))
    }
}

impl Outgoing {
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.stream.writable().await
    }

    /// Makes the connection fail if sent data stays unacknowledged for this long.
    pub(crate) fn expect_acks_within(&self, time_limit: Duration) {
        self.stream.expect_acks_within(time_limit);
    }

    /// Writes without waiting, and returns how many bytes were sent. The next call must start with
    /// the unsent bytes, because some of them may already be encrypted.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match &self.sealer {
            None => self.stream.try_write(bytes),
            Some(sealer) => lock(sealer).try_write(bytes, |sealed| self.stream.try_write(sealed)),
        }
    }

    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.writable().await?;
            match self.try_write(bytes) {
                Ok(n) => bytes = bytes.get(n..).unwrap_or_default(),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}
