//! TLS for links between nests with certificates: the handshake, and encryption in both directions.

use std::io;

use bytes::{Buf, BytesMut};
use flock_proto::NestName;
use rustls::{Connection, Error};

use crate::cluster::security::certificates::revocation::RevocationCheck;
use crate::cluster::security::certificates::{ALPN, Tls, names};
use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::security::noise_messages::{Mismatch, SecurityFrame};
use crate::cluster::security::secure_stream::{Cipher, Incoming, Outgoing, Session};
use crate::cluster::security::{HANDSHAKE, PREFIX};

/// Maximum size of a handshake, in bytes. Certificates take a few KiB.
const MAX_HANDSHAKE: usize = 16 * 1024;

/// How many bytes are read at a time: `SMALL` during the handshake, and `LARGE` after it.
const SMALL: usize = 4 * 1024;
const LARGE: usize = 64 * 1024;

/// Maximum plaintext bytes per write. This much fits into one TLS record, so the peer receives a
/// write either completely or not at all. If a link ends during a write, all frames of that write
/// are resent over another link. If the peer could receive part of a write, it would get some
/// frames twice.
const MAX_PLAIN: usize = 16 * 1024;

/// Performs the TLS handshake. Both nests must show a valid certificate. `dialled` says whether this nest has
/// opened the connection.
pub(crate) async fn handshake(
    certificates: &Tls,
    dialled: bool,
    incoming: &mut Incoming,
    outgoing: &Outgoing,
) -> Result<Session, HandshakeError> {
    let revocation = RevocationCheck::new(certificates);
    let mut tls: Connection =
        if dialled { certificates.dialler()?.into() } else { certificates.dialled()?.into() };
    let (mut received, mut total) = (BytesMut::new(), 0);
    loop {
        send(&mut tls, outgoing).await?;
        if !tls.is_handshaking() {
            break;
        }
        received.reserve(SMALL);
        total += incoming.read(&mut received, total == 0).await?;
        if total > MAX_HANDSHAKE {
            let why = format!("a TLS handshake of more than {MAX_HANDSHAKE} bytes is too long");
            return Err(HandshakeError::Other(why));
        }
        if total == received.len() && !is_tls(&received)? {
            continue;
        }
        while !received.is_empty() && tls.is_handshaking() {
            if let Err(e) = feed(&mut tls, &mut received) {
                // Sends the peer a TLS alert with the reason. Best effort: without the alert, the
                // peer only sees a closed connection.
                let _ = send(&mut tls, outgoing).await;
                return Err(e.into());
            }
        }
    }
    // Check the application protocol explicitly, because rustls also accepts a peer that doesn't
    // use ALPN.
    if tls.alpn_protocol() != Some(ALPN) {
        return Err(HandshakeError::Foreign);
    }
    let certificate = tls.peer_certificates().and_then(<[_]>::first);
    let names = names(certificate.ok_or(Error::NoCertificatesPresented)?)?;
    Ok(Session::new(TlsCipher { tls, names, revocation }, received))
}

/// Returns `true` if the peer's first bytes belong to TLS, and `false` if there are too few bytes
/// to decide.
///
/// # Errors
/// The peer isn't speaking TLS: it is either a nest without a certificate or a web server.
fn is_tls(received: &[u8]) -> Result<bool, HandshakeError> {
    let (Some(prefix), Some(first)) = (received.first_chunk::<PREFIX>(), received.get(PREFIX))
    else {
        return Ok(false);
    };
    let length = u32::from_le_bytes(*prefix) as usize;
    if let e @ HandshakeError::Http = HandshakeError::of_length(length) {
        return Err(e);
    }
    // A TLS record can't be mistaken for an unencrypted frame. The record starts with its type and
    // version. Interpreted as a length prefix, those bytes give a length of more than 64 KiB.
    if length > MAX_HANDSHAKE || *first != HANDSHAKE {
        return Ok(true);
    }
    let Some(frame) = received.get(PREFIX..PREFIX + length) else { return Ok(false) };
    Err(HandshakeError::Mismatch(match SecurityFrame::decode(frame) {
        Some(SecurityFrame::Refusal(mismatch)) => mismatch,
        _ => Mismatch::NO_CERTIFICATE,
    }))
}

async fn send(tls: &mut Connection, outgoing: &Outgoing) -> io::Result<()> {
    let mut bytes = Vec::new();
    while tls.wants_write() {
        tls.write_tls(&mut bytes)?;
    }
    outgoing.write_all(&bytes).await
}

fn feed(tls: &mut Connection, received: &mut BytesMut) -> Result<(), Error> {
    let read = tls.read_tls(&mut &received[..]).map_err(|e| Error::General(e.to_string()))?;
    received.advance(read);
    tls.process_new_packets()?;
    Ok(())
}

/// The encryption of a link to a nest with a certificate.
struct TlsCipher {
    tls: Connection,
    /// The nest names in the peer's certificate. The peer may only use one of these names.
    names: Vec<String>,
    revocation: RevocationCheck,
}

impl TlsCipher {
    fn check_revocation(&mut self) -> io::Result<()> {
        let chain = self.tls.peer_certificates().unwrap_or_default();
        self.revocation.check(chain).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
    }
}

impl Cipher for TlsCipher {
    fn encrypt(&mut self, plain: &[u8], sealed: &mut Vec<u8>) -> io::Result<usize> {
        self.check_revocation()?;
        sealed.clear();
        let plain = plain.get(..MAX_PLAIN).unwrap_or(plain);
        let encrypted = io::Write::write(&mut self.tls.writer(), plain)?;
        // rustls may have produced further messages while reading, such as a key update. They are
        // sent together with the data.
        while self.tls.wants_write() {
            self.tls.write_tls(sealed)?;
        }
        if encrypted == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(encrypted) }
    }

    /// If the peer sent an alert, the alert is the inner error of `InvalidData`.
    fn decrypt(&mut self, sealed: &mut BytesMut, into: &mut BytesMut) -> io::Result<Option<usize>> {
        self.check_revocation()?;
        let before = into.len();
        let mut has_ended = drain(&mut self.tls, into)?;
        while !has_ended && !sealed.is_empty() {
            feed(&mut self.tls, sealed)
                .map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
            has_ended = drain(&mut self.tls, into)?;
        }
        if into.len() == before && !has_ended {
            sealed.reserve(LARGE);
            return Ok(None);
        }
        Ok(Some(into.len() - before))
    }

    fn check_name(&self, name: &NestName) -> Result<(), String> {
        if self.names.iter().any(|own| own == name.as_str()) {
            return Ok(());
        }
        Err(format!(
            "the nest calls itself {name}, but its certificate is for {}",
            self.names.join(", ")
        ))
    }
}

/// Moves decrypted bytes from rustls to `into`. Returns whether the peer has announced the end of
/// its data.
fn drain(tls: &mut Connection, into: &mut BytesMut) -> io::Result<bool> {
    use io::BufRead as _;
    loop {
        let mut reader = tls.reader();
        match reader.fill_buf() {
            Ok([]) => return Ok(true),
            Ok(some) => {
                let taken = some.len();
                into.extend_from_slice(some);
                reader.consume(taken);
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(e) => return Err(e),
        }
    }
}
