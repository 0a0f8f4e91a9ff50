//! The handshake frames that two nests exchange, each at most 1 KiB. The dialling nest sends a
//! hello, and the other nest answers with a welcome or a refusal.
//!
//! If the flock has a key, these frames are encrypted. The frames of the key exchange, which comes
//! first, are in `security::noise_messages`.
//!
//! Nests of different wire versions must be able to refuse each other. So no version may change the fields of
//! [`Greeting`], a refusal's `code`, `why` and `above`, or the codes for another flock and another version.

use std::io;

use bytes::BytesMut;
use flock_proto::{Hlc, NestId, NestName};
use serde::{Deserialize, Serialize};

use crate::base::runtime::threads::WorkerIndex;
use crate::cluster::security::handshake_error::HandshakeError;
use crate::cluster::security::noise_messages::{Mismatch, SecurityFrame, handshake_frame};
use crate::cluster::transport::frame::{HANDSHAKE, MAX_HELLO, WIRE};

const MAGIC: &str = "flock";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LinkKind {
    /// Frames about membership, the registry and the ownership of birds.
    Control,
    /// Calls, casts and replies.
    Data,
}

impl LinkKind {
    /// Returns the kind of link on which this frame is allowed, judging by the frame's second byte.
    /// Returns `None` if the frame has another version or an unknown kind, or isn't allowed after the handshake.
    pub(crate) fn of(frame: &[u8]) -> Option<Self> {
        match frame {
            [WIRE, 10..=99, ..] => Some(Self::Control),
            [WIRE, 100..=199, ..] => Some(Self::Data),
            _ => None,
        }
    }
}

/// How a nest introduces itself: its identity, and its wire version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(super) magic: String,
    pub(crate) flock: String,
    /// The range of the sender's wire versions. A nest speaks only one, so both ends are equal.
    pub(crate) min: u8,
    pub(crate) max: u8,
    pub(crate) nest: NestName,
    pub(crate) id: NestId,
    pub(crate) address: String,
    pub(crate) clock: Hlc,
    pub(crate) link: LinkKind,
    /// A number that the peer echoes in its welcome, so that the dialler can match the reply to its
    /// hello.
    pub(crate) nonce: u64,
    /// How many worker threads of the sender read data links. With `n` such workers, a bird runs on
    /// worker `hash(name) % n`, counted from 0.
    pub(crate) workers: u8,
    /// Which of the receiver's worker threads should read this link. `None`: the data thread, on
    /// which no birds run.
    pub(crate) worker: WorkerIndex,
    /// The id of the sender's row in its store's table of nests. `None` if it has no store.
    pub(crate) store: Option<u64>,
    /// Whether the nests of the sender's store have accepted it.
    pub(crate) accepted: bool,
    /// The data link that this connection belongs to. `None` if the connection is a control link, or only asks who
    /// answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stream: Option<StreamPosition>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) relay: Option<Relay>,
    /// When the dialler of a data link has sent this hello, in microseconds by the clock of its time marks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sent_at: Option<u64>,
}

/// Where a data link goes on over a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StreamPosition {
    /// The link's number on the nest that has dialled it.
    pub(crate) id: u64,
    /// How many of the link's bytes the sender has received. `None` if the link has never been open.
    pub(crate) seen: Option<u64>,
}

/// The part that a third nest has in a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Relay {
    /// The receiver is to connect the sender to this member.
    To(NestId),
    /// This member has connected the sender to the receiver.
    By(NestId),
}

/// The fields that a hello has in every wire version.
#[derive(Debug, Deserialize)]
pub(super) struct Greeting {
    magic: String,
    pub(super) flock: String,
    min: u8,
    pub(super) max: u8,
    pub(super) nest: NestName,
    /// Checked like a nest's name, because it is logged.
    pub(super) address: NestName,
}

impl Greeting {
    /// Returns `None` unless this frame is the hello of a nest with another wire version.
    pub(super) fn of_other_version(frame: &[u8]) -> Option<Self> {
        let greeting: Self = read(frame.strip_prefix(&[HANDSHAKE, HELLO])?).ok()?;
        let is_other = !(greeting.min..=greeting.max).contains(&WIRE);
        (greeting.magic == MAGIC && is_other).then_some(greeting)
    }
}

/// A numeric code that says why a nest refuses a link. Later versions may add codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reason(u8);

impl Reason {
    /// The peer belongs to another flock.
    pub(crate) const OTHER_FLOCK: Self = Self(1);
    /// The refusing nest has wire version 1, and the peer hasn't. Later versions send [`Self::VERSION`].
    pub(crate) const NOT_VERSION_1: Self = Self(2);
    /// Another nest with the same name is running.
    pub(crate) const NAME_TAKEN: Self = Self(3);
    /// The refusing nest already knows a later incarnation of the refused nest.
    pub(crate) const OUTDATED: Self = Self(4);
    /// The nest dialled itself.
    pub(crate) const MYSELF: Self = Self(5);
    /// The refused nest lost a tie-break. Either both nests dialled at the same time, or both are
    /// joining under the same name.
    pub(crate) const BUSY: Self = Self(6);
    /// The hello can't be decoded.
    pub(crate) const UNREADABLE: Self = Self(7);
    /// The clocks of the two nests are too far apart.
    pub(crate) const CLOCK: Self = Self(8);
    /// The peer's certificate is for another name.
    pub(crate) const OTHER_NAME: Self = Self(9);
    /// The refusing nest has reached its maximum number of links.
    pub(crate) const TOO_MANY_LINKS: Self = Self(10);
    /// The peer has a store, but its row isn't in the refusing nest's store.
    pub(crate) const OTHER_STORE: Self = Self(11);
    /// The peer has another wire version. In every version, this code fails the peer's join at once.
    pub(crate) const VERSION: Self = Self(12);
    /// The peer would run durable birds without their store.
    pub(crate) const EXCLUDED: Self = Self(13);
    /// The refusing nest can't tell yet whether the two share a store.
    pub(crate) const UNPROVEN: Self = Self(14);
    /// The data link that the peer wants to resume has ended.
    pub(crate) const LINK_ENDED: Self = Self(15);
    /// The refusing nest can't connect the peer to the member that it has named.
    pub(crate) const NO_TUNNEL: Self = Self(16);

    /// The reason as a label for metrics.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::OTHER_FLOCK => "other_flock",
            Self::VERSION => "version",
            Self::NAME_TAKEN => "name_taken",
            Self::CLOCK => "clock",
            Self::OTHER_NAME => "credentials",
            Self::TOO_MANY_LINKS => "too_many_links",
            Self::OTHER_STORE => "other_store",
            Self::EXCLUDED => "not_durable",
            _ => "handshake",
        }
    }
}

/// The answer to a hello if the link is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refusal {
    pub(crate) code: Reason,
    pub(crate) why: String,
    /// For [`Reason::OUTDATED`]: the refused nest must choose an incarnation higher than this one. For
    /// [`Reason::LINK_ENDED`]: the refusing nest.
    pub(crate) above: NestId,
    /// For [`Reason::NAME_TAKEN`]: the other nest of this name is leaving, or is still joining, so
    /// the name may be free soon.
    #[serde(default)]
    pub(crate) soon_free: bool,
    /// For [`Reason::NAME_TAKEN`]: how many milliseconds ago the other nest was last heard from, if
    /// that is known.
    pub(crate) silent_ms: Option<u64>,
    /// For [`Reason::UNPROVEN`]: the id of the refusing nest's row in its store.
    pub(crate) store: Option<u64>,
}

impl Refusal {
    pub(crate) fn new(code: Reason, why: impl Into<String>) -> Self {
        Self {
            code,
            why: why.into(),
            above: NestId(0),
            soon_free: false,
            silent_ms: None,
            store: None,
        }
    }

    /// Creates a refusal that tells the peer to choose an incarnation higher than `above`.
    pub(crate) fn outdated(why: impl Into<String>, above: NestId) -> Self {
        Self { above, ..Self::new(Reason::OUTDATED, why) }
    }
}

/// One of the three frames of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeFrame {
    /// The request of the dialling nest.
    Hello(Hello),
    /// The hello was accepted, and the link is open.
    Welcome(Hello),
    Refusal(Refusal),
}

const HELLO: u8 = 1;
const WELCOME: u8 = 2;
const REFUSAL: u8 = 3;

impl HandshakeFrame {
    /// Encodes the frame, with its length prefix.
    pub(crate) fn encode(&self) -> BytesMut {
        let (kind, body) = match self {
            Self::Hello(hello) => (HELLO, rmp_serde::to_vec_named(hello)),
            Self::Welcome(hello) => (WELCOME, rmp_serde::to_vec_named(hello)),
            Self::Refusal(refusal) => (REFUSAL, rmp_serde::to_vec_named(refusal)),
        };
        // Encoding plain structs of numbers and strings into memory can't fail.
        handshake_frame(kind, &body.unwrap_or_default())
    }

    /// Decodes a frame without its length prefix.
    pub(crate) fn decode(frame: &[u8]) -> Result<Self, HandshakeError> {
        if frame.len() > MAX_HELLO {
            return Err(HandshakeError::TooLong(frame.len()));
        }
        match frame {
            [HANDSHAKE, HELLO, body @ ..] => hello(body).map(Self::Hello),
            [HANDSHAKE, WELCOME, body @ ..] => hello(body).map(Self::Welcome),
            [HANDSHAKE, REFUSAL, body @ ..] => read(body).map(Self::Refusal),
            _ => Err(match SecurityFrame::decode(frame) {
                Some(SecurityFrame::Refusal(why)) => HandshakeError::Mismatch(why),
                Some(SecurityFrame::First(_)) => HandshakeError::Mismatch(Mismatch::KEY_NEEDED),
                Some(SecurityFrame::Second(_)) | None => HandshakeError::Foreign,
            }),
        }
    }
}

/// Whether this is a handshake frame. Only its kind is checked.
#[cfg(feature = "noise")]
pub(crate) const fn is_handshake(frame: &[u8]) -> bool {
    matches!(frame, [HANDSHAKE, HELLO | WELCOME | REFUSAL, ..])
}

fn hello(body: &[u8]) -> Result<Hello, HandshakeError> {
    let hello: Hello = read(body)?;
    if hello.magic != MAGIC {
        return Err(HandshakeError::Foreign);
    }
    // The address is untrusted, and will be dialled and logged. Validate it like a nest name, which
    // rules out control characters, among other things.
    NestName::new(&hello.address).map_err(|e| HandshakeError::Malformed(e.to_string()))?;
    Ok(hello)
}

fn read<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, HandshakeError> {
    let mut rest = rmp_serde::Deserializer::new(io::Cursor::new(body));
    rest.set_max_depth(8);
    let value = T::deserialize(&mut rest).map_err(|e| HandshakeError::Malformed(e.to_string()))?;
    match rest.position() as usize {
        end if end == body.len() => Ok(value),
        end => {
            let more = body.len().saturating_sub(end);
            Err(HandshakeError::Malformed(format!("the handshake frame has {more} bytes too many")))
        }
    }
}

/// The identity that this nest sends in handshakes. Changes when the nest gets a new incarnation.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) flock: String,
    pub(crate) nest: NestName,
    pub(crate) id: NestId,
    pub(crate) address: String,
    /// How many worker threads of this nest read data links.
    pub(crate) workers: u8,
}

impl Identity {
    pub(crate) fn hello(&self, link: LinkKind, clock: Hlc, nonce: u64) -> Hello {
        Hello {
            magic: MAGIC.into(),
            flock: self.flock.clone(),
            min: WIRE,
            max: WIRE,
            nest: self.nest.clone(),
            id: self.id,
            address: self.address.clone(),
            clock,
            link,
            nonce,
            workers: self.workers,
            worker: None,
            store: None,
            accepted: false,
            stream: None,
            relay: None,
            sent_at: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;

    use crate::cluster::transport::hello::*;

    fn robin() -> Hello {
        let nest = NestName::new("nest-1").unwrap();
        let address = "127.0.0.1:7101".to_owned();
        let me = Identity { flock: "canaries".into(), nest, id: NestId(7), address, workers: 2 };
        me.hello(LinkKind::Control, Hlc(9), 11)
    }

    #[test]
    fn a_hello_can_be_decoded_again() {
        let frame = HandshakeFrame::Hello(robin()).encode();
        assert_eq!(HandshakeFrame::decode(&frame[4..]).unwrap(), HandshakeFrame::Hello(robin()));
    }

    #[test]
    fn a_trailing_byte_is_an_error() {
        let mut frame = HandshakeFrame::Hello(robin()).encode();
        frame.put_u8(0);
        let error = HandshakeFrame::decode(&frame[4..]).unwrap_err().to_string();
        assert_eq!(error, "the handshake frame has 1 bytes too many");
    }

    #[test]
    fn damaged_frames_never_panic() {
        let frame = HandshakeFrame::Hello(robin()).encode();
        for end in 4..frame.len() {
            assert!(HandshakeFrame::decode(&frame[4..end]).is_err());
        }
        for at in 4..frame.len() {
            for bit in 0..8 {
                let mut flipped = frame.clone();
                flipped[at] ^= 1 << bit;
                let _ = HandshakeFrame::decode(&flipped[4..]);
            }
        }
    }

    #[test]
    fn unknown_fields_are_ignored() {
        #[derive(Serialize)]
        struct Later {
            code: u8,
            why: &'static str,
            above: u64,
            mood: &'static str,
        }
        let later = Later { code: 77, why: "no", above: 1, mood: "bad" };
        let mut frame = vec![HANDSHAKE, REFUSAL];
        frame.extend(rmp_serde::to_vec_named(&later).unwrap());
        let refuse = Refusal { above: NestId(1), ..Refusal::new(Reason(77), "no") };
        assert_eq!(HandshakeFrame::decode(&frame).unwrap(), HandshakeFrame::Refusal(refuse));
    }
}
