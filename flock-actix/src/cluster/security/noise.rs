//! The handshake in which two nests prove to each other that they have the same key. A connection
//! with a wrong key is refused here.
//!
//! It is the pattern NNpsk0 of the Noise protocol framework, revision 34
//! (<https://noiseprotocol.org/noise.html>), with a fixed cipher suite. It takes two messages of 48
//! bytes.
//!
//! Each link has its own keys, which are discarded when the link closes. So somebody who learns the
//! flock's key later can't decrypt earlier traffic (forward secrecy).

use std::sync::Arc;

use snow::{Builder, HandshakeState, StatelessTransportState};

use crate::cluster::security::HANDSHAKE;
use crate::cluster::security::cluster_key::ClusterKey;
use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::security::noise_messages::Mismatch;

const SUITE: &str = "Noise_NNpsk0_25519_AESGCM_BLAKE2s";

/// Length of a handshake message: an ephemeral public key, and the tag of an empty payload.
const MESSAGE: usize = 32 + 16;

/// The keys of this nest. An outgoing handshake uses the first key, and an incoming handshake may
/// use any of the keys, so that keys can be rotated.
#[derive(Clone, Debug)]
pub(crate) struct Keyring(Arc<[ClusterKey]>);

/// The keys of one link, for both directions.
pub(crate) type Ciphers = Arc<StatelessTransportState>;

/// A handshake that this nest started, waiting for the peer's message.
pub(crate) struct Initiator(HandshakeState);

const OTHER_KEY: HandshakeError = HandshakeError::Mismatch(Mismatch::OTHER_KEY);

impl Keyring {
    /// Maximum number of keys. Each key is tried against an unauthenticated peer's message, so this
    /// limits the work that a peer can cause.
    pub(crate) const MOST: usize = 8;

    /// Returns `None` if there are no keys, or more than [`Keyring::MOST`].
    pub(crate) fn new(keys: Vec<ClusterKey>) -> Option<Self> {
        (1..=Self::MOST).contains(&keys.len()).then(|| Self(keys.into()))
    }

    /// Starts a handshake. Returns its state and the first message for the peer.
    pub(crate) fn initiate(&self, flock: &str) -> Result<(Initiator, Vec<u8>), HandshakeError> {
        let key = self.0.first().ok_or(OTHER_KEY)?;
        let mut state = builder(key, &prologue(flock))?.build_initiator()?;
        let first = write(&mut state)?;
        Ok((Initiator(state), first))
    }

    /// Answers a peer's first message. This doesn't authenticate the peer, because the message may
    /// be a replay. The peer proves that it has the key later, by sending a valid encrypted record.
    pub(crate) fn respond(
        &self,
        flock: &str,
        first: &[u8],
    ) -> Result<(Ciphers, Vec<u8>), HandshakeError> {
        let prologue = prologue(flock);
        for key in self.0.iter() {
            let mut state = builder(key, &prologue)?.build_responder()?;
            // This check comes before any Diffie-Hellman computation, so a peer without the key
            // can't trigger that expensive step.
            if state.read_message(first, &mut []).is_ok() {
                let second = write(&mut state)?;
                return Ok((ciphers(state)?, second));
            }
        }
        Err(OTHER_KEY)
    }
}

impl Initiator {
    /// Completes the handshake with the peer's message, which proves that the peer has the key,
    /// too.
    pub(crate) fn finish(mut self, second: &[u8]) -> Result<Ciphers, HandshakeError> {
        self.0.read_message(second, &mut []).map_err(|_| OTHER_KEY)?;
        ciphers(self.0)
    }
}

/// Returns the flock name and the handshake's version as bytes. Both ends mix these bytes into the
/// handshake without sending them, and the handshake fails if they differ.
fn prologue(flock: &str) -> Vec<u8> {
    [b"flock\0", &[HANDSHAKE][..], flock.as_bytes()].concat()
}

fn builder<'a>(key: &'a ClusterKey, prologue: &'a [u8]) -> Result<Builder<'a>, snow::Error> {
    Builder::new(SUITE.parse()?).prologue(prologue)?.psk(0, key.bytes())
}

fn write(state: &mut HandshakeState) -> Result<Vec<u8>, snow::Error> {
    let mut message = vec![0; MESSAGE];
    let length = state.write_message(&[], &mut message)?;
    message.truncate(length);
    Ok(message)
}

fn ciphers(state: HandshakeState) -> Result<Ciphers, HandshakeError> {
    Ok(Arc::new(state.into_stateless_transport_mode()?))
}

/// Converts a failure to create a handshake message. One possible cause is that the operating
/// system provides no random bytes.
impl From<snow::Error> for HandshakeError {
    fn from(e: snow::Error) -> Self {
        Self::Other(format!("the encrypted handshake failed: {e}"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use crate::cluster::security::noise::*;
    use crate::cluster::security::noise_record;
    use crate::cluster::security::secure_stream::Session;

    pub(crate) fn key(n: u8) -> ClusterKey {
        let hex = format!("{n:02x}2c0a71d4e85b36c7118fa2604de39b7c5512e0ad9846f3b1d70e6a28c4953f");
        hex.parse().unwrap()
    }

    pub(crate) fn ring(keys: &[u8]) -> Keyring {
        Keyring::new(keys.iter().map(|n| key(*n)).collect()).unwrap()
    }

    /// The encryption states of both ends of a link.
    pub(crate) fn sessions() -> (Session, Session) {
        let (one, other) = handshake(&ring(&[1]), &ring(&[1]), "canaries").unwrap();
        (noise_record::session(one), noise_record::session(other))
    }

    fn is_other_key<T>(result: Result<T, HandshakeError>) -> bool {
        matches!(result, Err(HandshakeError::Mismatch(Mismatch::OTHER_KEY)))
    }

    pub(crate) fn handshake(
        caller: &Keyring,
        answers: &Keyring,
        of: &str,
    ) -> Result<(Ciphers, Ciphers), HandshakeError> {
        let (call, first) = caller.initiate("canaries")?;
        assert_eq!(first.len(), MESSAGE);
        let (theirs, second) = answers.respond(of, &first)?;
        Ok((call.finish(&second)?, theirs))
    }

    #[test]
    fn outgoing_handshakes_use_the_first_key_and_incoming_ones_any() {
        for (caller, answers, succeeds) in [
            (&[1][..], &[1][..], true),
            (&[1], &[2, 1], true),
            (&[1, 2], &[2, 1], true),
            (&[2, 1], &[1, 2], true),
            (&[1], &[2], false),
            (&[2, 1], &[1], false),
        ] {
            let result = handshake(&ring(caller), &ring(answers), "canaries");
            assert_eq!(result.is_ok(), succeeds, "{caller:?} calls {answers:?}");
        }
    }

    #[test]
    fn another_flock_fails_like_a_wrong_key() {
        assert!(is_other_key(handshake(&ring(&[1]), &ring(&[1]), "sparrows")));
    }

    #[test]
    fn the_prologue_is_the_same_in_every_wire_version() {
        assert_eq!(prologue("canaries"), b"flock\0\x01canaries");
    }

    #[test]
    fn a_changed_or_shortened_message_is_rejected() {
        let ring = ring(&[1]);
        let (_, first) = ring.initiate("canaries").unwrap();
        for bit in 0..first.len() * 8 {
            let mut first = first.clone();
            first[bit / 8] ^= 1 << (bit % 8);
            assert!(is_other_key(ring.respond("canaries", &first)), "bit {bit}");
        }
        for length in 0..first.len() {
            assert!(ring.respond("canaries", &first[..length]).is_err());
        }
        assert!(ring.respond("canaries", &[&first[..], &[0]].concat()).is_err());
        for bit in (0..MESSAGE * 8).step_by(7) {
            let (call, first) = ring.initiate("canaries").unwrap();
            let (_, mut second) = ring.respond("canaries", &first).unwrap();
            second[bit / 8] ^= 1 << (bit % 8);
            assert!(is_other_key(call.finish(&second)), "bit {bit}");
        }
    }

    #[test]
    fn an_answer_to_another_handshake_is_rejected() {
        let ring = ring(&[1]);
        let (_, heard) = ring.initiate("canaries").unwrap();
        let (_, old) = ring.respond("canaries", &heard).unwrap();
        let (call, _) = ring.initiate("canaries").unwrap();
        assert!(is_other_key(call.finish(&old)));
    }
}
