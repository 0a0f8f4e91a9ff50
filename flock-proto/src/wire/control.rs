//! Frames of the control plane: membership, registry, ownership and users' requests.
//!
//! A frame consists of a fixed header of [`HEADER`] bytes and a body in MessagePack with field
//! names (rmp-serde). A nest ignores unknown fields and skips frames of unknown kinds, so a later
//! release can add both.
//!
//! | bytes | content |
//! |---|---|
//! | 0 | wire version |
//! | 1 | kind |
//! | 2 | flags, always 0 |
//! | 3 | number of links crossed so far |
//! | 4..12 | timestamp of the sender's clock; all numbers are little-endian |
//! | 12..20 | sender (`author`): the nest that created the frame, never a relay |
//! | 20..28 | receiver |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::ids::shared_text;
use crate::registry::{Delta, Ranges, RangesWanted, Status, Vector};
use crate::wire::carried::{CarriedSnapshots, Snapshot};
use crate::wire::decode::Decoder;
use crate::wire::walk::{check_body, without_preallocation};
use crate::wire::{Claimed, Claims, Requests, Responses};
use crate::{BirdName, Dot, Fence, Fingerprint, Hlc, NestId, NestName, NestState, Profile};

/// The version of the wire format. A nest speaks only this one, and refuses nests of any other.
pub const WIRE_VERSION: u8 = 2;

/// Length of the fixed header in bytes.
pub const HEADER: usize = 28;

/// The maximum number of links that a frame may cross before it is dropped. Without a limit, nests
/// with different views could relay a frame in a circle. The sender of a dropped frame retries.
pub const MAX_HOPS: u8 = 3;

/// An error from decoding a control frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The bytes are shorter than a header.
    #[error("the frame is shorter than its header")]
    Short,
    /// The frame has a wire version that this build doesn't support.
    #[error("this nest doesn't support wire version {0}")]
    Version(u8),
    /// This build doesn't know the frame's kind. Not an error of the peer, which may run a later
    /// release.
    #[error("this nest doesn't know frames of kind {0}")]
    Kind(u8),
    /// The body can't be decoded, or further bytes follow it.
    #[error("the frame's body can't be decoded: {0}")]
    Body(String),
}

/// The fixed header of a control frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The number of links that the frame has crossed.
    pub hops: u8,
    /// The timestamp of the sender's clock.
    pub stamp: Hlc,
    /// The nest that created the frame. Relays don't change this field.
    pub author: NestId,
    /// The nest that should handle the frame.
    pub dest: NestId,
}

macro_rules! frames {
    ($($(#[$doc:meta])* $kind:literal $name:ident($body:ty),)*) => {
        /// A message between two nests on the control plane.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Frame {
            $($(#[$doc])* $name($body),)*
        }

        impl Frame {
            /// Encodes a frame with this header.
            pub fn encode(&self, header: Header) -> Bytes {
                match self { $(Self::$name(body) => encode($kind, header, body),)* }
            }

            /// Decodes a frame. Its header must have been checked by [`Header::decode`].
            ///
            /// # Errors
            /// [`FrameError::Short`], [`FrameError::Kind`] or [`FrameError::Body`], depending on
            /// what is wrong with the frame.
            pub fn decode(frame: &[u8]) -> Result<Self, FrameError> {
                let kind = *frame.get(1).ok_or(FrameError::Short)?;
                let bytes = frame.get(HEADER..).ok_or(FrameError::Short)?;
                match kind {
                    $($kind => body(bytes).map(Self::$name),)*
                    other => Err(FrameError::Kind(other)),
                }
            }
        }
    };
}

fn encode(kind: u8, header: Header, body: &impl Serialize) -> Bytes {
    let mut bytes = Vec::with_capacity(HEADER + 100);
    bytes.extend_from_slice(&header.encode(kind));
    let done = rmp_serde::encode::write_named(&mut bytes, body);
    debug_assert!(done.is_ok(), "frames contain only values that can be encoded: {done:?}");
    bytes.into()
}

frames! {
    /// A heartbeat on a link that would otherwise be idle.
    10 Heartbeat(Heartbeat),
    /// A packet of the SWIM failure detector.
    11 Swim(Swim),
    /// Gossips members' metadata, such as address, state and weight.
    12 Roster(Roster),
    /// Asks the receiver whether another nest's address accepts connections.
    13 Probe(Probe),
    /// The answer to `Probe`.
    14 Probed(Probed),
    /// The sender has left the flock for good.
    15 Goodbye(()),
    /// Confirms that a joining nest is in the sender's member list. Also tells the joining nest
    /// which registry operations and other confirmations it needs to become `Up`.
    16 JoinAck(JoinAck),
    /// Tells the receiver that the sender suspects it to be dead, so that the receiver can refute
    /// the suspicion.
    17 Suspected(Suspected),
    /// Tells a nest that waits for its share that the sender has dialled it at its advertised address.
    18 DialledBack(()),
    /// Tells a joining nest that it can't become `Up`, because the flock has no quorum.
    19 KeptOut(KeptOut),
    /// Digests of the sender's registry, to detect differences.
    20 Status(Status),
    /// Registry operations.
    21 Ops(Ops),
    /// Confirms that the sender has the receiver's registry operations up to a sequence number.
    22 Acked(Acked),
    /// Digests or records of hash ranges of the sender's registry, for anti-entropy.
    23 Ranges(Ranges),
    /// Requests digests or records of hash ranges of the receiver's registry.
    24 RangesWanted(RangesWanted),
    /// Requests registry operations that the sender lacks.
    25 OpsWanted(OpsWanted),
    /// Requests the members' metadata that the sender lacks. The answer is `Roster`.
    26 CardsWanted(CardsWanted),
    /// Part of a list of birds to hand over. Sent ahead of a `Seal` frame if the list is too long
    /// for that frame.
    29 SealPart(SealPart),
    /// A barrier after a membership change: confirms the sender's member list and version vector.
    /// Also lists the birds that the sender will hand over to the receiver.
    30 Seal(Seal),
    /// Asks the receiver to begin handing over birds. Sent once all members have confirmed the
    /// sender's member list with a `Seal` frame.
    31 Ready(Ready),
    /// Hands over a bird to the receiver. The sender has already stopped the bird.
    32 Depart(Depart),
    /// The answer to `Depart`: the sender has taken over the bird. Also sent if the sender already
    /// runs an instance that takes precedence over the offered one.
    33 Hatched(InstanceKey),
    /// The answer to `Depart`: the sender doesn't own the name in its view.
    34 Refused(Refused),
    /// The answer to `Depart`: the bird was stopped, or lost a conflict with another bird of the
    /// same name.
    35 Gone(InstanceKey),
    /// Cancels a hand-over announced in the sender's last `Seal` frame, because the bird has ended.
    36 Ended(Ended),
    /// A bird's checkpoint, for the nest that would own the bird if the sender died.
    37 Checkpoint(Checkpoint),
    /// The answer to `Checkpoint`.
    38 Checkpointed(Checkpointed),
    /// Tells the receiver to delete its copy of a checkpoint.
    39 Forget(Forget),
    /// Users' requests to start, stop or revive birds, sent to the owner of the birds' names.
    42 Requests(Requests),
    /// The answers to `Requests`.
    43 Responses(Responses),
    /// Asks the requesting nest for the exclusive right to execute its requests. A retried request
    /// may have reached several nests, and only one may execute it.
    44 Claims(Claims),
    /// The answer to `Claims`.
    45 Claimed(Claimed),
    /// Reports a large jump of the sender's system clock. The sender doesn't use the new time until
    /// a peer confirms it.
    46 SystemClock(SystemClock),
    /// A query of the live status page, or its answer. The core passes it to the driver unread.
    47 Post(Bytes),
    /// Passes a start request on to the nest that will run the bird. The sender has already
    /// registered the bird. The receiver hatches it and answers the request.
    49 Delegated(super::Delegated),
    /// Asks the name's owner on the hash ring to start a bird on demand. The call that triggered
    /// this frame stays queued at the sender.
    50 FirstCall(crate::FirstCall),
    /// Changed reminders, or the answer to `RemindersWanted`.
    51 Reminders(super::Reminders),
    /// Acknowledges a `Reminders` frame by returning its `ack` number.
    52 RemindersStored(u64),
    /// A digest of the sender's reminders, to detect differences.
    53 RemindersDigest(super::RemindersDigest),
    /// Sends digests of the sender's reminders, and requests the reminders that differ.
    54 RemindersWanted(super::RemindersWanted),
    /// Lists the states that a bird had merged when it went idle, so that no nest merges them
    /// again.
    55 Saved(super::Saved),
    /// A part of the large states of a `Depart`, `Ended` or `Checkpoint` frame.
    56 TransferPart(super::TransferPart),
    /// The answer to `TransferPart`.
    57 TransferAck(super::TransferAck),
    /// The frame itself, once the receiver has all parts of its states.
    58 TransferEnd(super::TransferEnd),
}

impl Frame {
    /// Whether an encoded frame is a [`Frame::Ops`]. Its body isn't checked.
    pub const fn is_ops(frame: &[u8]) -> bool {
        matches!(frame, [_, 21, ..])
    }

    /// Whether a user's request waits for this frame, and a duplicate of the frame does no harm.
    /// The first attempt of a request doesn't count, because a quiet link is usually just idle.
    pub(crate) fn holds_up_a_request(&self) -> bool {
        match self {
            Self::Requests(batch) => batch.requests.iter().any(|request| request.again),
            _ => matches!(self, Self::Responses(_) | Self::Claims(_) | Self::Claimed(_)),
        }
    }
}

pub(crate) const fn is_replication(frame: &[u8]) -> bool {
    matches!(frame, [_, 20..=25, ..])
}

/// Whether this is a `Swim` or a `Suspected` frame.
pub(crate) const fn is_about_liveness(frame: &[u8]) -> bool {
    matches!(frame, [_, 11 | 17, ..])
}

fn body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FrameError> {
    check_body(bytes).map_err(|why| FrameError::Body(why.into()))?;
    // `check_body` has made sure that no bytes follow the value.
    T::deserialize(&mut Decoder(bytes)).map_err(|e| FrameError::Body(e.to_string()))
}

impl Header {
    fn encode(self, kind: u8) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        let mut out = &mut bytes[..];
        out.put_slice(&[WIRE_VERSION, kind, 0, self.hops]);
        out.put_u64_le(self.stamp.0);
        out.put_u64_le(self.author.0);
        out.put_u64_le(self.dest.0);
        bytes
    }

    /// Decodes the header of a frame and checks the wire version.
    ///
    /// # Errors
    /// [`FrameError::Short`] or [`FrameError::Version`].
    pub fn decode(frame: &[u8]) -> Result<Self, FrameError> {
        let header: &[u8; HEADER] = frame.first_chunk().ok_or(FrameError::Short)?;
        if header[0] != WIRE_VERSION {
            return Err(FrameError::Version(header[0]));
        }
        let mut rest = &header[4..];
        Ok(Self {
            hops: header[3],
            stamp: Hlc(rest.get_u64_le()),
            author: NestId(rest.get_u64_le()),
            dest: NestId(rest.get_u64_le()),
        })
    }

    /// Returns a copy of the frame for relaying, with the hop count incremented. `None` if the
    /// frame has already crossed [`MAX_HOPS`] links.
    pub fn pass_on(frame: &[u8]) -> Option<Bytes> {
        let mut copy = BytesMut::from(frame);
        let hops = copy.get_mut(3)?;
        *hops = hops.saturating_add(1);
        (*hops <= MAX_HOPS).then(|| copy.freeze())
    }
}

/// The body of [`Frame::Heartbeat`], which keeps an idle link open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// A digest of all the member metadata that the sender has. If the receiver's own digest
    /// differs, it replies with a `CardsWanted` message.
    pub cards: u64,
}

/// The body of [`Frame::Swim`], a packet of the failure detector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swim {
    /// The packet, as encoded for foca, the library that implements SWIM.
    pub packet: Bytes,
    /// The sender's time in microseconds since the Unix epoch. Only set in the answer to a ping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<u64>,
}

/// The metadata that a member publishes about itself. For each incarnation, other nests keep the
/// metadata with the greatest `version`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// The nest's incarnation.
    pub id: NestId,
    /// The nest's name.
    pub name: NestName,
    /// The address on which the nest listens, as `host:port`.
    #[serde(with = "shared_text")]
    pub address: Arc<str>,
    /// Whether the nest is joining, up or leaving.
    pub state: NestState,
    /// The nest's share of the names, relative to the weights of the other nests.
    pub weight: u32,
    /// Members to which the nest has no link. The nest can't relay frames to these members.
    #[serde(deserialize_with = "without_preallocation")]
    pub unlinked: Vec<NestId>,
    /// Peers that the nest has failed to dial at their advertised addresses. The nest can't relay calls
    /// to these peers, even if they have dialled a link to it.
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub undialable: Vec<NestId>,
    /// The weight that the nest will have once calls can reach it, or 0 if they can. Until then, the nest
    /// publishes 0 for `weight` and `due`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreached: u32,
    /// Whether the nest has left the flock gracefully, or a user has declared it dead.
    pub left: bool,
    /// Whether the nest is rejoining while it still runs birds. That happens when a nest was
    /// unreachable for so long that the flock forgot its previous incarnation.
    pub renewed: bool,
    /// How the nest counts towards a majority.
    #[serde(default, skip_serializing_if = "is_default")]
    pub suffrage: Suffrage,
    /// The nest's pending weight, which takes effect at the next rebalance. 0 if the nest isn't
    /// waiting for a rebalance. While it waits, the nest publishes a `weight` of 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub due: u32,
    /// How many rebalances users have requested on this nest. When the number grows, every nest
    /// with a pending weight (`due`) applies that weight and takes over birds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rebalances: u64,
    /// What the nest can run. No nest is a member without its card, so every member has a profile.
    #[serde(deserialize_with = "shared", serialize_with = "inner")]
    pub profile: Arc<Profile>,
    /// Increases whenever the nest changes this metadata.
    pub version: u64,
}

/// How a nest counts under [`Policy::Majority`](crate::Policy::Majority).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Suffrage {
    /// No nest of this name is known to have been up.
    #[default]
    Uncounted,
    /// The nest has been up, but some members may not know that.
    NonVoter,
    /// All members of a side with a majority have confirmed that they count the nest.
    Voter,
}

impl Card {
    /// Whether the nest can dial this member, as far as it has published.
    pub(crate) fn can_dial(&self, member: NestId) -> bool {
        !self.unlinked.contains(&member) && !self.undialable.contains(&member)
    }

    /// When a user declares a nest dead, the version of its card is raised by this much. The nest
    /// may be alive behind a partition and keep publishing new versions. A large increase ensures
    /// that the user's declaration overrides those versions.
    pub(crate) const VERSION_LEAP: u64 = 1 << 32;

    /// Whether a user has declared the nest dead. It then counts as having left, but has handed
    /// nothing over.
    pub(crate) const fn is_forgotten(&self) -> bool {
        self.left && self.version >= Self::VERSION_LEAP
    }

    /// Whether the nest itself has said that it has left.
    pub(crate) const fn has_left_in_order(&self) -> bool {
        self.left && !self.is_forgotten()
    }

    /// Whether the nest is or was a full member of a flock, so that it may run birds.
    pub(crate) fn has_been_up(&self) -> bool {
        self.state != NestState::Joining || self.renewed
    }
}

fn shared<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Profile>, D::Error> {
    Profile::deserialize(from).map(Arc::new)
}

fn inner<S: Serializer>(profile: &Arc<Profile>, to: S) -> Result<S::Ok, S::Error> {
    profile.as_ref().serialize(to)
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The body of [`Frame::Roster`], which gossips members' metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// The metadata of the sender alone, of the members that changed, or of those that the receiver lacks.
    #[serde(deserialize_with = "without_preallocation")]
    pub cards: Vec<Card>,
}

/// The body of [`Frame::CardsWanted`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardsWanted {
    /// The digest of each card that the sender has.
    #[serde(deserialize_with = "without_preallocation")]
    pub have: Vec<u64>,
    /// True if the sender asks in reaction to the receiver's request. The receiver then doesn't ask back.
    pub is_answer: bool,
}

/// The body of [`Frame::Probe`], which asks whether a nest accepts connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The nest to be dialled.
    pub target: NestId,
}

/// The body of [`Frame::Probed`], the answer to a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probed {
    /// The nest that was dialled.
    pub target: NestId,
    /// Whether the nest's address refused the connection, so that its process is probably dead.
    pub refused: bool,
}

/// The body of [`Frame::Suspected`], which tells a nest that it is suspected to be dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspected {
    /// The receiver's SWIM incarnation, as far as the sender knows. The receiver refutes the
    /// suspicion by announcing a greater incarnation.
    pub incarnation: u16,
}

/// The body of [`Frame::KeptOut`], which tells a joining nest that the flock has no quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptOut {
    /// How many nests are up.
    pub up: u32,
    /// Known members of the flock that aren't up. The list is sorted by name and truncated to
    /// [`MAX_MISSING`](Self::MAX_MISSING) entries.
    #[serde(deserialize_with = "without_preallocation")]
    pub missing: Vec<NestName>,
}

impl KeptOut {
    /// The maximum number of nests in `missing`. That many are enough for an operator to see what
    /// is wrong.
    pub const MAX_MISSING: usize = 32;
}

/// The body of [`Frame::SystemClock`], which reports a large jump of the sender's system clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemClock {
    /// The time of the sender's system clock, in microseconds since the Unix epoch.
    pub micros: u64,
}

/// The body of [`Frame::JoinAck`], which confirms that a joining nest is in the sender's member list.
/// The joining nest needs this confirmation from every other nest to become `Up`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinAck {
    /// The sender's version vector. The joining nest's registry must catch up with it before the
    /// nest becomes `Up`.
    pub vector: Vector,
    /// The nests that are up in the sender's view. The joining nest becomes `Up` only when all
    /// these nests have it in their views.
    #[serde(deserialize_with = "without_preallocation")]
    pub up: Vec<NestId>,
    /// Under a quorum policy: how much longer the sender waits for each missing nest to stop its
    /// birds. Empty if the sender has no quorum.
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub waits: Vec<(NestName, Duration)>,
    /// Whether the sender has dialled the joining nest at its advertised address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dialled: bool,
    /// How the sender counts the joining nest's name. A restarted nest learns from this that it is a
    /// former member.
    #[serde(default, skip_serializing_if = "is_default")]
    pub suffrage: Suffrage,
}

/// The body of [`Frame::Ops`], which replicates registry operations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ops {
    /// The registry operations.
    pub delta: Delta,
    /// Whether the receiver should confirm the operations with `Acked`.
    pub ack: bool,
}

/// The body of [`Frame::Acked`], which confirms registry operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acked {
    /// The sender has all registry operations issued by the receiver, up to this sequence number.
    pub seq: u64,
}

/// The body of [`Frame::OpsWanted`], which requests missing registry operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpsWanted {
    /// For each nest, the sequence number of its last operation known to the sender. The sender
    /// requests all later operations.
    pub after: BTreeMap<NestId, u64>,
}

/// A bird that the sender will hand over to the receiver. It still runs on the sender, or has
/// already been stopped for the hand-over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// The bird's name.
    pub name: BirdName,
    /// The registry operation that started the bird.
    pub birth: Dot,
    /// The fencing token of the bird's last instance.
    pub fence: Fence,
}

/// The body of [`Frame::Seal`], with which a nest confirms its member list to every other nest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The hash of the member list that the sender confirms.
    pub view: Fingerprint,
    /// The sequence number of this `Seal` message, so that the receiver can ignore outdated ones.
    pub seq: u64,
    /// A digest of the sender's version vector.
    pub known: u64,
    /// The sender's version vector. Omitted if the receiver probably has the same vector. This
    /// saves a lot of traffic, because every ring change makes each nest send a `Seal` message to
    /// every other nest.
    pub vector: Option<Vector>,
    /// Asks the receiver to reply with its own `Seal` for this member list. The sender may have
    /// missed the first copy while it considered the receiver dead. The receiver can't detect that,
    /// so it wouldn't resend the frame by itself.
    pub wanted: bool,
    /// The birds that must move from the sender to the receiver under this member list. Includes
    /// birds that are already stopped but not yet handed over.
    #[serde(deserialize_with = "without_preallocation")]
    pub listing: Vec<Listed>,
    /// How many [`SealPart`] frames preceded this frame. They carry the overflow of `listing`.
    pub parts: u32,
    /// The `seq` of the last seal that the sender has received from the receiver, or 0. It tells a
    /// nest that was frozen whether this seal was written since.
    pub received: u64,
}

/// The body of [`Frame::SealPart`]: birds to hand over that didn't fit into `Seal::listing`,
/// executed requests, or fencing tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealPart {
    /// The sequence number of the [`Seal`] frame that this part belongs to.
    pub seal: u64,
    /// The index of this part, from 0.
    pub part: u32,
    /// The hash of the member list that the [`Seal`] frame confirms.
    pub view: Fingerprint,
    /// Further birds of the list in [`Seal::listing`].
    #[serde(deserialize_with = "without_preallocation")]
    pub listing: Vec<Listed>,
    /// Requests that the sender knows to be executed, and whose retries may reach the receiver.
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub executed: Vec<super::Executed>,
    /// Fencing tokens of the receiver's names that are ahead of the sender's clock.
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub highest_fences: Vec<(BirdName, Fence)>,
}

/// The body of [`Frame::Ready`], which asks the receiver to begin handing over birds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ready {
    /// The hash of the sender's member list. All members have confirmed this list.
    pub view: Fingerprint,
    /// The `seq` of the [`Seal`] frame that this frame answers. That `Seal` listed the birds to
    /// hand over.
    pub seal: u64,
}

/// The body of [`Frame::Depart`], which hands over a bird.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Depart {
    /// The bird, with the fencing token of the instance that ended.
    pub instance: InstanceKey,
    /// The age of each of the bird's crashes within the restart window.
    #[serde(deserialize_with = "without_preallocation")]
    pub crashes: Vec<Duration>,
    /// The bird's state, and states of other instances to merge.
    #[serde(default, skip_serializing_if = "CarriedSnapshots::is_nothing")]
    pub carried: CarriedSnapshots,
    /// Whether the bird is in the registry but has never run. If such a bird fails to hatch on the
    /// receiver, the user's start request fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unhatched: bool,
}

/// Identifies one instance of a bird.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceKey {
    /// The bird's name.
    pub name: BirdName,
    /// The registry operation that started the bird.
    pub birth: Dot,
    /// The instance's fencing token.
    pub fence: Fence,
}

/// The body of [`Frame::Refused`], which rejects a hand-over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// The bird that the sender didn't take over.
    pub instance: InstanceKey,
    /// The hash of the sender's member list. Under that list, the sender doesn't own the name.
    pub view: Fingerprint,
}

/// The body of [`Frame::Ended`], which cancels an announced hand-over because the bird has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// The bird's name.
    pub name: BirdName,
    /// The registry operation that started the bird.
    pub birth: Dot,
    /// The fencing token of the instance that ended.
    pub fence: Fence,
    /// The sequence number of the sender's registry operation that ended the bird. The receiver
    /// must apply that operation before handling this frame. Otherwise the receiver would hatch the
    /// bird again.
    pub after: u64,
    /// The final state of an instance that was ended as a duplicate. The surviving instance merges
    /// this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<Snapshot>,
    /// Whether the bird is known to have hatched, so that its start has succeeded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hatched: bool,
}

/// The body of [`Frame::Checkpoint`], which stores a bird's state on another nest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The bird, with the current fencing token of its instance.
    pub instance: InstanceKey,
    /// The checkpoint's sequence number, counted per instance.
    pub number: u64,
    /// The bird's state.
    pub snapshot: Snapshot,
}

/// The body of [`Frame::Checkpointed`], the answer to a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpointed {
    /// The bird's name.
    pub name: BirdName,
    /// The sequence number of the checkpoint that this message answers.
    pub number: u64,
    /// Whether the sender has no room for the checkpoint and didn't store it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refused: bool,
}

/// The body of [`Frame::Forget`], which deletes a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forget {
    /// An instance of the bird. The receiver deletes all checkpoints of earlier instances.
    pub instance: InstanceKey,
    /// The receiver also deletes the checkpoints of `instance` itself, up to this sequence number.
    pub number: u64,
}

#[cfg(test)]
mod tests {
    use crate::wire::control::*;

    fn header() -> Header {
        Header { hops: 1, stamp: Hlc(0x0102), author: NestId(3), dest: NestId(4) }
    }

    #[test]
    fn a_frame_has_its_fixed_encoding_and_decodes_again() {
        let frame = Frame::Ready(Ready { view: Fingerprint(7), seal: 5 });
        let bytes = frame.encode(header());
        let golden = [
            &[2, 31, 0, 1, 2, 1, 0, 0, 0, 0, 0, 0][..],
            &[3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0],
            b"\x82\xa4view\x07\xa4seal\x05",
        ]
        .concat();
        assert_eq!(&bytes[..], &golden[..]);
        assert_eq!(Header::decode(&bytes), Ok(header()));
        assert_eq!(Frame::decode(&bytes), Ok(frame));
    }

    #[test]
    fn a_card_has_a_pending_weight_only_if_its_nest_waits_for_its_share() {
        let mut card = Card {
            id: NestId(7),
            name: NestName::new("a").expect("a valid name"),
            address: "b:1".into(),
            state: NestState::Up,
            weight: 2,
            unlinked: vec![NestId(9)],
            left: false,
            renewed: true,
            undialable: Vec::new(),
            unreached: 0,
            due: 0,
            rebalances: 0,
            suffrage: Suffrage::Uncounted,
            profile: Arc::default(),
            version: 3,
        };
        let before = &b"\x81\xa5cards\x91"[..];
        let ever = [
            &b"\xa2id\x07\xa4name\xa1a\xa7address\xa3b:1\xa5state\xa2Up"[..],
            b"\xa6weight\x02\xa8unlinked\x91\x09\xa4left\xc2\xa7renewed\xc3",
        ]
        .concat();
        let read = |bytes: &[u8]| Frame::decode(&[&[2, 12][..], &[0; HEADER - 2], bytes].concat());
        let roster = |card: &Card| Frame::Roster(Roster { cards: vec![card.clone()] });
        let last = [
            &b"\xa7profile\x88\xa7species\x90\xa7durable\x90\xa6labels\x90\xa4zone\xc0"[..],
            b"\xa6builds\x80\xafanswers_queries\xc2\xb0separates_builds\xc2\xa7version\x00",
            b"\xa7version\x03",
        ]
        .concat();
        let golden = [before, b"\x8a", &ever, &last].concat();
        assert_eq!(&roster(&card).encode(header())[HEADER..], &golden[..]);
        assert_eq!(read(&golden), Ok(roster(&card)));
        (card.due, card.rebalances) = (2, 5);
        let more = b"\xa3due\x02\xaarebalances\x05";
        let golden = [before, b"\x8c", &ever, more, &last].concat();
        assert_eq!(&roster(&card).encode(header())[HEADER..], &golden[..]);
        assert_eq!(read(&golden), Ok(roster(&card)));
    }

    #[test]
    fn an_added_field_is_skipped_and_trailing_bytes_are_an_error() {
        let mut bytes = Frame::Acked(Acked { seq: 1 }).encode(header()).to_vec();
        bytes.truncate(HEADER);
        bytes.extend_from_slice(b"\x82\xa3seq\x07\xa3new\x01");
        assert_eq!(Frame::decode(&bytes), Ok(Frame::Acked(Acked { seq: 7 })));
        bytes.push(0);
        assert!(matches!(Frame::decode(&bytes), Err(FrameError::Body(_))));
    }

    #[test]
    fn bad_bytes_are_errors_of_their_kind() {
        assert_eq!(Header::decode(&[1; 5]), Err(FrameError::Short));
        let mut bytes = Frame::Goodbye(()).encode(header()).to_vec();
        bytes[1] = 99;
        assert_eq!(Frame::decode(&bytes), Err(FrameError::Kind(99)));
        bytes[0] = 9;
        assert_eq!(Header::decode(&bytes), Err(FrameError::Version(9)));
        let deep = [&bytes[..1], &[30], &bytes[2..HEADER], &[0x91; 5000][..]].concat();
        assert!(Frame::decode(&deep).is_err());
    }

    #[test]
    fn a_frame_is_relayed_three_times_at_most() {
        let mut bytes = Frame::Goodbye(()).encode(Header { hops: 0, ..header() });
        for hop in 1..=MAX_HOPS {
            bytes = Header::pass_on(&bytes).unwrap_or_default();
            assert_eq!(bytes.get(3), Some(&hop));
        }
        assert_eq!(Header::pass_on(&bytes), None);
    }
}
