//! Encrypted records. All bytes of one write are encrypted together, and the peer can decrypt a
//! record only as a whole.
//!
//! A record consists of a two-byte length and the ciphertext, which includes an authentication tag.
//! Both ends count the records and use the count as nonce, so records can't be dropped, repeated or
//! reordered unnoticed.

use std::io;

use bytes::{Buf, BytesMut};

use crate::cluster::security::noise::Ciphers;
use crate::cluster::security::secure_stream::{Cipher, Session};
use crate::cluster::security::{MAX_HELLO, PREFIX};

/// Size of the length field, in bytes.
const HEAD: usize = 2;

/// Size of the authentication tag, in bytes.
const TAG: usize = 16;

/// The longest record that Noise allows, without the length field.
const MAX_RECORD: usize = 65_535;

const MAX_PLAIN: usize = MAX_RECORD - TAG;

/// Creates the initial encryption state of a link. Call this only once for each end of the link. A
/// second state with the same ciphers would reuse nonces, which breaks the encryption.
pub(crate) fn session(ciphers: Ciphers) -> Session {
    let limit = PREFIX + MAX_HELLO + TAG;
    Session::new(Records { ciphers, sent: 0, received: 0, limit }, BytesMut::new())
}

struct Records {
    ciphers: Ciphers,
    /// How many records were sent. This is the nonce of the next one.
    sent: u64,
    received: u64,
    /// The maximum length of a received record, without the length field.
    limit: usize,
}

impl Cipher for Records {
    fn encrypt(&mut self, plain: &[u8], sealed: &mut Vec<u8>) -> io::Result<usize> {
        let plain = plain.get(..MAX_PLAIN).unwrap_or(plain);
        sealed.resize(HEAD + plain.len() + TAG, 0);
        let Some((head, body)) = sealed.split_first_chunk_mut::<HEAD>() else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let length = self.ciphers.write_message(self.sent, plain, body);
        let length = length.map_err(|e| io::Error::other(e.to_string()))?;
        *head = u16::try_from(length).map_err(io::Error::other)?.to_le_bytes();
        self.sent += 1;
        Ok(plain.len())
    }

    fn decrypt(&mut self, sealed: &mut BytesMut, into: &mut BytesMut) -> io::Result<Option<usize>> {
        let length = sealed.first_chunk().map(|head| usize::from(u16::from_le_bytes(*head)));
        if let Some(length) = length.filter(|length| *length > self.limit || *length <= TAG) {
            return Err(bad(&format!(
                "an encrypted record of {length} bytes is too long or too short"
            )));
        }
        let record = length.and_then(|length| sealed.get(HEAD..HEAD + length));
        let Some(record) = record else {
            sealed.reserve((HEAD + self.limit).saturating_sub(sealed.len()));
            return Ok(None);
        };
        let (before, length) = (into.len(), record.len());
        // Decrypt directly into this buffer, which temporarily needs extra room for the
        // authentication tag.
        into.resize(before + length, 0);
        let room = into.get_mut(before..).unwrap_or_default();
        let opened = self.ciphers.read_message(self.received, record, room);
        into.truncate(before + opened.as_ref().unwrap_or(&0));
        let opened = opened.map_err(|_| {
            bad("a record can't be decrypted: the peer lacks the key, or the data was changed")
        })?;
        self.received += 1;
        sealed.advance(HEAD + length);
        Ok(Some(opened))
    }

    fn allow_full_records(&mut self) {
        self.limit = MAX_RECORD;
    }
}

fn bad(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests;
