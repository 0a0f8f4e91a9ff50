//! The periodic anti-entropy message, which carries digests of a nest's registry. Usually the
//! receiver has the same digests, so no further messages are needed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::registry::codec::{Reader, put};
use crate::registry::{DecodeError, Registry, Vector};
use crate::{Dot, NestId};

/// How a peer's registry compares with this nest's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncState {
    /// Both nests have the same operations and records.
    Equal,
    /// The peer lacks operations that this nest has.
    PeerLacks,
    /// This nest lacks operations that the peer has.
    WeLack,
    /// Each nest has operations that the other nest lacks.
    BothLack,
    /// The version vectors are equal, but the records differ. This can happen for a moment, when
    /// operations arrive out of order. If the difference lasts for some seconds, the nests
    /// compare their registries in both directions, which repairs them.
    Diverged,
}

/// A summary of a nest's registry.
///
/// Every nest sends one each second, so the encoding is compact: a flags byte, the two digests, and
/// the version vector if there is one (watermark, count, and for each nest its ID and sequence
/// number). The vector's `last_ops` follow in the same form, if it has any. Decoding ignores trailing
/// bytes, so that later versions can add fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Bytes", try_from = "Bytes")]
pub struct Status {
    /// A digest of the sender's version vector.
    pub known: u64,
    /// A digest of the sender's live records.
    pub digest: u64,
    /// The sender's version vector. Omitted if it is large and the digests will probably be enough.
    pub vector: Option<Vector>,
    /// Whether the receiver should reply by requesting any operations that it lacks.
    pub answer: bool,
    /// Whether the receiver should send the operations that the sender lacks. Unset if the sender
    /// already expects them from another nest.
    pub wants: bool,
}

const ANSWER: u8 = 1;
const WANTS: u8 = 2;
const VECTOR: u8 = 4;
const LAST_OPS: u8 = 8;

impl Registry {
    /// Compares a peer's registry with this nest's. Returns `None` if that needs the peer's version
    /// vector, but `peer.vector` is omitted.
    pub fn sync_state(&self, peer: &Status) -> Option<SyncState> {
        if peer.known == self.vector_digest() {
            let is_equal = peer.digest == self.digest();
            return Some(if is_equal { SyncState::Equal } else { SyncState::Diverged });
        }
        let vector = peer.vector.as_ref()?;
        Some(match (self.vector().covers_all(vector), vector.covers_all(self.vector())) {
            (true, _) => SyncState::PeerLacks,
            (false, true) => SyncState::WeLack,
            (false, false) => SyncState::BothLack,
        })
    }
}

impl Status {
    fn encode(&self) -> Vec<u8> {
        let flag = |set, flag| if set { flag } else { 0 };
        let flags = flag(self.answer, ANSWER) | flag(self.wants, WANTS);
        let last_ops =
            self.vector.as_ref().map(Vector::last_ops).filter(|last_ops| !last_ops.is_empty());
        let parts = flag(self.vector.is_some(), VECTOR) | flag(last_ops.is_some(), LAST_OPS);
        let mut bytes = vec![flags | parts];
        bytes.extend_from_slice(&self.known.to_le_bytes());
        bytes.extend_from_slice(&self.digest.to_le_bytes());
        if let Some(vector) = &self.vector {
            bytes.extend_from_slice(&vector.watermark().0.to_le_bytes());
            put_dots(&mut bytes, vector.len(), vector.iter());
        }
        if let Some(last_ops) = last_ops {
            put_dots(&mut bytes, last_ops.len(), last_ops.iter().copied());
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut rest = Reader::new(bytes);
        let flags = rest.u8()?;
        let (known, digest) = (rest.u64()?, rest.u64()?);
        let vector = if flags & VECTOR == 0 {
            None
        } else {
            let watermark = NestId(rest.u64()?);
            let mut vector: Vector = read_dots(&mut rest)?;
            vector.retire(watermark, &[]);
            if flags & LAST_OPS != 0 {
                vector.note_last_ops(&read_dots::<Vec<Dot>>(&mut rest)?);
            }
            Some(vector)
        };
        let (answer, wants) = (flags & ANSWER != 0, flags & WANTS != 0);
        Ok(Self { known, digest, vector, answer, wants })
    }
}

fn put_dots(bytes: &mut Vec<u8>, count: usize, dots: impl Iterator<Item = Dot>) {
    put(bytes, count as u64);
    for dot in dots {
        bytes.extend_from_slice(&dot.origin.0.to_le_bytes());
        put(bytes, dot.seq);
    }
}

fn read_dots<T: FromIterator<Dot>>(rest: &mut Reader<'_>) -> Result<T, DecodeError> {
    let count = rest.varint()?;
    (0..count).map(|_| Ok(Dot { origin: NestId(rest.u64()?), seq: rest.varint()? })).collect()
}

impl From<Status> for Bytes {
    fn from(status: Status) -> Self {
        status.encode().into()
    }
}

impl TryFrom<Bytes> for Status {
    type Error = DecodeError;

    fn try_from(bytes: Bytes) -> Result<Self, DecodeError> {
        Self::decode(&bytes)
    }
}

#[cfg(test)]
mod tests {
    use crate::registry::status::*;

    #[test]
    fn a_status_is_encoded_as_documented_and_round_trips() {
        let mut status = Status { known: 1, digest: 2, vector: None, answer: true, wants: false };
        assert_eq!(status.encode(), [1, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(Status::decode(&status.encode()), Ok(status.clone()));
        status.vector = Some([Dot { origin: NestId(7), seq: 300 }].into_iter().collect());
        let bytes = status.encode();
        let vector = [0, 0, 0, 0, 0, 0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 0xac, 0x02];
        assert_eq!(bytes[17..], vector);
        assert_eq!(Status::decode(&bytes), Ok(status.clone()));
        for len in 0..bytes.len() {
            assert_eq!(Status::decode(&bytes[..len]), Err(DecodeError::Short));
        }
        let later = [&bytes[..], &[9, 9]].concat();
        assert_eq!(Status::decode(&later), Ok(status));
    }

    #[test]
    fn a_status_carries_the_last_operations_of_retired_nests() {
        let last = Dot { origin: NestId(3), seq: 9 };
        let mut vector = Vector::new();
        vector.note_last_ops(&[last]);
        let status =
            Status { known: 1, digest: 2, vector: Some(vector), answer: true, wants: true };
        let vector = Status::decode(&status.encode()).ok().and_then(|status| status.vector);
        assert_eq!(vector.as_ref().map(Vector::last_ops), Some(&[last][..]));
    }
}
