//! The wire format of SWIM packets. It is the same in every release of Flock. The codecs that come
//! with foca, the SWIM library, can't produce this format because they encode numbers differently.
//!
//! A nest is encoded as its incarnation (`u64`), its `SwimId::bump` counter (`u32`), the length of
//! its name (`u8`), and the name. Numbers are little-endian unless noted. A packet contains, in
//! order:
//!
//! - The sending nest and its SWIM incarnation (`u16`).
//! - The receiving nest.
//! - The kind of message (`u8`). Some kinds add a third nest and the probe's sequence number
//!   (`u8`).
//! - The number of members (`u16`), which foca writes in big-endian order.
//! - For each member: the nest, its SWIM incarnation (`u16`) and its state (`u8`).

use bytes::{Buf, BufMut};
use foca::{Header, Identity, Member, Message, State};

use crate::{NestId, NestName};

/// The identity of a nest in foca.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SwimId {
    pub(super) id: NestId,
    pub(super) name: NestName,
    /// Incremented each time the nest is wrongly declared dead. That gives the nest a new identity,
    /// which it needs because foca never accepts a dead identity again.
    pub(super) bump: u32,
}

impl Identity for SwimId {
    type Addr = NestName;

    fn renew(&self) -> Option<Self> {
        Some(Self { bump: self.bump.checked_add(1)?, ..self.clone() })
    }

    fn addr(&self) -> NestName {
        self.name.clone()
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        (self.id, self.bump) > (other.id, other.bump)
    }
}

/// Decodes a packet's header. The members are decoded when the iterator reaches them, and the
/// iterator ends before the first invalid member.
pub(super) fn read(
    mut packet: &[u8],
) -> Option<(Header<SwimId>, impl Iterator<Item = Member<SwimId>>)> {
    let header = header(&mut packet)?;
    let count = packet.try_get_u16().unwrap_or(0);
    Some((header, (0..count).map_while(move |_| member(&mut packet))))
}

/// A direct ping or its answer, with the ping's sequence number.
pub(crate) enum Ping {
    Request(u8),
    Answer(u8),
}

/// Returns the ping or the answer that a packet contains. Unlike `read`, this doesn't allocate.
pub(crate) fn ping_in(packet: &[u8]) -> Option<Ping> {
    fn after_id(bytes: &[u8]) -> Option<&[u8]> {
        let (&length, name) = bytes.get(size_of::<u64>() + size_of::<u32>()..)?.split_first()?;
        name.get(length.into()..)
    }
    match after_id(after_id(packet)?.get(size_of::<u16>()..)?)? {
        [0, number, ..] => Some(Ping::Request(*number)),
        [1, number, ..] => Some(Ping::Answer(*number)),
        _ => None,
    }
}

/// Decodes a packet and encodes the result again, to test the decoder.
#[cfg(feature = "sim")]
pub(crate) fn reread(packet: &[u8]) -> Option<Vec<u8>> {
    let (header, members) = read(packet)?;
    let mut out = Vec::new();
    foca::Codec::encode_header(&mut Codec, &header, &mut out).ok()?;
    // Copy the two-byte member count from the packet. foca writes that count itself, so `Codec` has
    // no method for it.
    out.extend(packet.iter().skip(out.len()).take(2));
    for member in members {
        foca::Codec::encode_member(&mut Codec, &member, &mut out).ok()?;
    }
    out.extend(packet.iter().skip(out.len()));
    Some(out)
}

/// Encodes and decodes foca's messages.
pub(super) struct Codec;

/// Why foca's message can't be encoded or decoded.
#[derive(Debug, thiserror::Error)]
#[error("the SWIM packet is invalid or full")]
pub(super) struct BadPacket;

fn put_id(to: &mut Vec<u8>, SwimId { id, name, bump }: &SwimId) {
    to.put_u64_le(id.0);
    to.put_u32_le(*bump);
    // The conversion to `u8` is safe: a name has at most 255 bytes.
    to.put_u8(name.as_str().len() as u8);
    to.put_slice(name.as_str().as_bytes());
}

fn id(from: &mut impl Buf) -> Option<SwimId> {
    let (id, bump) = (NestId(from.try_get_u64_le().ok()?), from.try_get_u32_le().ok()?);
    let mut name = vec![0; from.try_get_u8().ok()?.into()];
    from.try_copy_to_slice(&mut name).ok()?;
    let name = NestName::new(str::from_utf8(&name).ok()?).ok()?;
    Some(SwimId { id, name, bump })
}

fn header(from: &mut impl Buf) -> Option<Header<SwimId>> {
    let (src, src_incarnation) = (id(from)?, from.try_get_u16_le().ok()?);
    let (dst, kind) = (id(from)?, from.try_get_u8().ok()?);
    let third = if matches!(kind, 2..=5) { Some(id(from)?) } else { None };
    let probe_number = if kind < 6 { from.try_get_u8().ok()? } else { 0 };
    let message = match (kind, third) {
        (0, _) => Message::Ping(probe_number),
        (1, _) => Message::Ack(probe_number),
        (2, Some(target)) => Message::PingReq { target, probe_number },
        (3, Some(origin)) => Message::IndirectPing { origin, probe_number },
        (4, Some(target)) => Message::IndirectAck { target, probe_number },
        (5, Some(origin)) => Message::ForwardedAck { origin, probe_number },
        (6, _) => Message::Announce,
        (7, _) => Message::Feed,
        (8, _) => Message::Gossip,
        (9, _) => Message::Broadcast,
        (10, _) => Message::TurnUndead,
        _ => return None,
    };
    Some(Header { src, src_incarnation, dst, message })
}

fn member(from: &mut impl Buf) -> Option<Member<SwimId>> {
    let (id, incarnation) = (id(from)?, from.try_get_u16_le().ok()?);
    let state = match from.try_get_u8().ok()? {
        0 => State::Alive,
        1 => State::Suspect,
        2 => State::Down,
        _ => return None,
    };
    Some(Member::new(id, incarnation, state))
}

/// Writes `bytes`, or nothing if there is too little room.
fn put_all(mut to: impl BufMut, bytes: &[u8]) -> Result<(), BadPacket> {
    if to.remaining_mut() < bytes.len() {
        return Err(BadPacket);
    }
    to.put_slice(bytes);
    Ok(())
}

impl foca::Codec<SwimId> for Codec {
    type Error = BadPacket;

    fn encode_header(&mut self, header: &Header<SwimId>, to: impl BufMut) -> Result<(), BadPacket> {
        let (kind, third, number) = match &header.message {
            Message::Ping(n) => (0, None, Some(*n)),
            Message::Ack(n) => (1, None, Some(*n)),
            Message::PingReq { target, probe_number } => (2, Some(target), Some(*probe_number)),
            Message::IndirectPing { origin, probe_number } => {
                (3, Some(origin), Some(*probe_number))
            }
            Message::IndirectAck { target, probe_number } => (4, Some(target), Some(*probe_number)),
            Message::ForwardedAck { origin, probe_number } => {
                (5, Some(origin), Some(*probe_number))
            }
            Message::Announce => (6, None, None),
            Message::Feed => (7, None, None),
            Message::Gossip => (8, None, None),
            Message::Broadcast => (9, None, None),
            Message::TurnUndead => (10, None, None),
        };
        let mut bytes = Vec::new();
        put_id(&mut bytes, &header.src);
        bytes.put_u16_le(header.src_incarnation);
        put_id(&mut bytes, &header.dst);
        bytes.put_u8(kind);
        if let Some(third) = third {
            put_id(&mut bytes, third);
        }
        bytes.extend(number);
        put_all(to, &bytes)
    }

    fn decode_header(&mut self, mut from: impl Buf) -> Result<Header<SwimId>, BadPacket> {
        header(&mut from).ok_or(BadPacket)
    }

    fn encode_member(&mut self, member: &Member<SwimId>, to: impl BufMut) -> Result<(), BadPacket> {
        let mut bytes = Vec::new();
        put_id(&mut bytes, member.id());
        bytes.put_u16_le(member.incarnation());
        bytes.put_u8(match member.state() {
            State::Alive => 0,
            State::Suspect => 1,
            State::Down => 2,
        });
        put_all(to, &bytes)
    }

    fn decode_member(&mut self, mut from: impl Buf) -> Result<Member<SwimId>, BadPacket> {
        member(&mut from).ok_or(BadPacket)
    }
}
