//! The headers of calls, casts and replies. All numbers are little-endian and at fixed offsets, so
//! that a reader can use them in place. The rest of a frame is the user's payload.
//!
//! ```text
//! call, cast                             reply
//!  0 u8  wire version                     0 u8  wire version
//!  1 u8  kind                             1 u8  kind
//!  2 u8  course                           2 u8  hop
//!  3 u8  hop                              3 u8  code, 0 if the answer follows
//!  4 u64 hybrid logical clock             4 u64 hybrid logical clock
//! 12 u32 slot, u32 generation            12 u32 slot, u32 generation
//! 20 u64 origin                          20 u64 destination
//! 28 u64 destination                     28     answer, or the error as text
//! 36 u32 remaining time in µs
//! 40 u64 species
//! 48 u64 message
//! 56 u64 number
//! 64 u8  length of the name, the name, the payload
//! ```
//!
//! A `Passed` frame has the layout of a reply. The `code` field holds the call's hop count, and the
//! payload is the ID of the nest that the call was forwarded to. A `Cancelled` frame has the layout
//! of a call without a payload.

use std::time::Duration;

use bytes::BufMut;

use crate::wire::WIRE_VERSION;
use crate::{Hlc, MessageId, NestId, SpeciesId};

const CALL: u8 = 100;
const CAST: u8 = 101;
const REPLY: u8 = 102;
const PASSED: u8 = 105;
const CANCELLED: u8 = 106;

/// The size of a call's header without the bird's name.
const CALL_HEAD: usize = 65;
const REPLY_HEAD: usize = 28;

/// Headers with names up to this length are written into a small buffer.
const SHORT_NAME: usize = 63;

/// Identifies a call in the calling nest's table of pending calls. The generation changes whenever
/// the slot is used again, so a late reply can't be mistaken for the reply to a newer call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct CallId {
    /// The index in the table.
    pub slot: u32,
    /// Distinguishes the calls that use the same slot one after the other.
    pub generation: u32,
}

/// The kind of a message to a bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// A message with a reply.
    Call,
    /// A message without a reply.
    Cast,
}

/// Why a message is sent to a nest. That tells the nest what to do if it lacks the bird.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Course {
    /// The nest owns the bird's name.
    #[default]
    ToOwner,
    /// The sender believes that the bird is on that nest. If it isn't, the message returns.
    ToBird,
    /// The message returns, or comes from the bird's last mailbox. If the bird isn't there, that nest must look for it again.
    Back,
}

/// The header of a call or cast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallHead<'a> {
    /// The kind of the message.
    pub kind: CallKind,
    /// Why the message is sent to this nest.
    pub course: Course,
    /// How many times the message was forwarded.
    pub hop: u8,
    /// The timestamp of the sender's clock.
    pub hlc: Hlc,
    /// The call's ID, which the reply repeats. Casts have the default value.
    pub id: CallId,
    /// The nest that made the call.
    pub origin: NestId,
    /// The nest that should deliver the message.
    pub dest: NestId,
    /// The call's remaining timeout at the time of sending. The frame can encode at most 71
    /// minutes.
    pub remaining: Duration,
    /// The species that the caller expects the bird to have.
    pub species: SpeciesId,
    /// The message type.
    pub message: MessageId,
    /// A sender's later messages to the same bird have greater numbers.
    pub number: u64,
    /// The bird's name. Not validated yet.
    pub name: &'a str,
}

/// The header of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyHead {
    /// How many times the reply was forwarded.
    pub hop: u8,
    /// 0 if the payload is the answer. Otherwise an error code, with the error's text as payload.
    pub code: u8,
    /// The timestamp of the sender's clock.
    pub hlc: Hlc,
    /// The ID of the call that this reply answers.
    pub id: CallId,
    /// The nest that made the call.
    pub dest: NestId,
}

/// A frame of the data plane. Borrows name and payload from the received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFrame<'a> {
    /// A call or cast and its payload.
    Call(CallHead<'a>, &'a [u8]),
    /// A reply and its payload.
    Reply(ReplyHead, &'a [u8]),
    /// Tells the calling nest that the sender has forwarded the call to the given nest. The call no
    /// longer depends on the sender, so it doesn't fail if the link to the sender breaks.
    ///
    /// The header's `code` holds the call's hop count. If a call is forwarded several times, the
    /// highest count marks the latest notification.
    ///
    /// A nest ID of 0 is special: the sender forwarded the call, but then lost its link to the next
    /// nest. The call's outcome is unknown.
    Passed(ReplyHead, NestId),
    /// The caller has stopped waiting for this call. If the call is still queued, the bird may skip
    /// it. Only the fields that identify the call and its destination are valid.
    Cancelled(CallHead<'a>),
}

/// An error from decoding the header of a data frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HeadError {
    /// The frame is shorter than its header.
    #[error("the frame is shorter than its header")]
    Short,
    /// The frame has a wire version that this build doesn't support.
    #[error("this nest doesn't support wire version {0}")]
    Version(u8),
    /// This build doesn't know the frame's kind. A later release may have sent it, so skip the
    /// frame.
    #[error("this nest doesn't know frames of kind {0}")]
    Kind(u8),
    /// The bird's name isn't valid UTF-8.
    #[error("the bird's name isn't valid UTF-8")]
    Name,
}

impl<'a> DataFrame<'a> {
    /// Decodes a frame. The length prefix must already be stripped.
    ///
    /// # Errors
    /// [`HeadError`] says what is wrong with the header. The payload isn't checked.
    pub fn read(frame: &'a [u8]) -> Result<Self, HeadError> {
        let mut at = Reader(frame);
        let version = at.u8()?;
        if version != WIRE_VERSION {
            return Err(HeadError::Version(version));
        }
        let kind = match at.u8()? {
            CALL => CallKind::Call,
            CAST => CallKind::Cast,
            REPLY => {
                let (head, payload) = at.reply()?;
                return Ok(Self::Reply(head, payload));
            }
            PASSED => {
                let (head, payload) = at.reply()?;
                return Ok(Self::Passed(head, NestId(Reader(payload).u64()?)));
            }
            CANCELLED => return at.call(CallKind::Call).map(|(head, _)| Self::Cancelled(head)),
            other => return Err(HeadError::Kind(other)),
        };
        at.call(kind).map(|(head, payload)| Self::Call(head, payload))
    }

    /// Encodes the frame in two pieces, the header and the payload, and passes them to `send`.
    #[inline(always)]
    pub fn write<R>(&self, send: impl FnOnce(&[u8], &[u8]) -> R) -> R {
        // Use a small buffer unless the name is long. Most names are short, and zeroing the large
        // buffer takes time.
        let room: &mut [u8] = match self {
            Self::Call(head, _) | Self::Cancelled(head) if head.name.len() > SHORT_NAME => {
                &mut [0; CALL_HEAD + 255]
            }
            _ => &mut [0; CALL_HEAD + SHORT_NAME],
        };
        let (size, mut rest) = (room.len(), &mut *room);
        match self {
            Self::Call(head, _) => head.write(&mut rest),
            Self::Reply(head, _) => head.write(&mut rest),
            Self::Passed(head, to) => head.write_passed(*to, &mut rest),
            Self::Cancelled(head) => head.write_cancelled(&mut rest),
        }
        let payload = match self {
            Self::Call(_, payload) | Self::Reply(_, payload) => *payload,
            Self::Passed(..) | Self::Cancelled(_) => &[],
        };
        let length = size - rest.len();
        send(room.get(..length).unwrap_or_default(), payload)
    }
}

impl<'a> CallHead<'a> {
    /// Decodes a valid call or cast, and returns `None` for any other frame. This is faster than
    /// [`DataFrame::read`], whose result takes as long to pack as the header takes to decode.
    #[inline(always)]
    pub fn read(frame: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let [WIRE_VERSION, kind @ (CALL | CAST), rest @ ..] = frame else { return None };
        Reader(rest).call(if *kind == CALL { CallKind::Call } else { CallKind::Cast }).ok()
    }

    /// Appends the header. The caller must append the payload next. A name of more than 255 bytes
    /// is truncated, but validated names are never that long.
    #[inline(always)]
    pub fn write(&self, out: &mut impl BufMut) {
        let kind = match self.kind {
            CallKind::Call => CALL,
            CallKind::Cast => CAST,
        };
        self.write_as(kind, out);
    }

    /// Appends a complete `Cancelled` frame: the caller has stopped waiting for this call.
    pub fn write_cancelled(&self, out: &mut impl BufMut) {
        self.write_as(CANCELLED, out);
    }

    // Inlining this into `DataFrame::write` lets the compiler see the buffer's size and remove the
    // bounds checks.
    #[inline(always)]
    fn write_as(&self, kind: u8, out: &mut impl BufMut) {
        out.put_u8(WIRE_VERSION);
        out.put_u8(kind);
        out.put_u8(self.course as u8);
        out.put_u8(self.hop);
        out.put_u64_le(self.hlc.0);
        out.put_u32_le(self.id.slot);
        out.put_u32_le(self.id.generation);
        out.put_u64_le(self.origin.0);
        out.put_u64_le(self.dest.0);
        out.put_u32_le(u32::try_from(self.remaining.as_micros()).unwrap_or(u32::MAX));
        out.put_u64_le(self.species.0);
        out.put_u64_le(self.message.0);
        out.put_u64_le(self.number);
        let length = u8::try_from(self.name.len()).unwrap_or(u8::MAX);
        out.put_u8(length);
        out.put_slice(self.name.as_bytes().get(..usize::from(length)).unwrap_or_default());
    }
}

impl ReplyHead {
    /// Like [`CallHead::read`], for a reply.
    #[inline(always)]
    pub fn read(frame: &[u8]) -> Option<(Self, &[u8])> {
        let [WIRE_VERSION, REPLY, rest @ ..] = frame else { return None };
        Reader(rest).reply().ok()
    }

    /// Appends the header. The caller must append the payload next.
    #[inline(always)]
    pub fn write(&self, out: &mut impl BufMut) {
        self.write_as(REPLY, out);
    }

    /// Appends a complete `Passed` frame: the call was forwarded to the nest `to`.
    pub fn write_passed(&self, to: NestId, out: &mut impl BufMut) {
        self.write_as(PASSED, out);
        out.put_u64_le(to.0);
    }

    #[inline(always)]
    fn write_as(&self, kind: u8, out: &mut impl BufMut) {
        out.put_u8(WIRE_VERSION);
        out.put_u8(kind);
        out.put_u8(self.hop);
        out.put_u8(self.code);
        out.put_u64_le(self.hlc.0);
        out.put_u32_le(self.id.slot);
        out.put_u32_le(self.id.generation);
        out.put_u64_le(self.dest.0);
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    #[inline(always)]
    fn call(mut self, kind: CallKind) -> Result<(CallHead<'a>, &'a [u8]), HeadError> {
        self.expect(CALL_HEAD)?;
        let head = CallHead {
            kind,
            course: match self.u8()? {
                1 => Course::ToBird,
                2 => Course::Back,
                _ => Course::ToOwner,
            },
            hop: self.u8()?,
            hlc: Hlc(self.u64()?),
            id: self.id()?,
            origin: NestId(self.u64()?),
            dest: NestId(self.u64()?),
            remaining: Duration::from_micros(self.u32()?.into()),
            species: SpeciesId(self.u64()?),
            message: MessageId(self.u64()?),
            number: self.u64()?,
            name: self.name()?,
        };
        Ok((head, self.0))
    }

    #[inline(always)]
    fn reply(mut self) -> Result<(ReplyHead, &'a [u8]), HeadError> {
        self.expect(REPLY_HEAD)?;
        let head = ReplyHead {
            hop: self.u8()?,
            code: self.u8()?,
            hlc: Hlc(self.u64()?),
            id: self.id()?,
            dest: NestId(self.u64()?),
        };
        Ok((head, self.0))
    }

    /// Checks the size of a header whose version and kind were read. This lets the compiler drop the
    /// check for each field.
    #[inline(always)]
    const fn expect(&self, head: usize) -> Result<(), HeadError> {
        if self.0.len() < head - 2 { Err(HeadError::Short) } else { Ok(()) }
    }

    #[inline(always)]
    fn id(&mut self) -> Result<CallId, HeadError> {
        Ok(CallId { slot: self.u32()?, generation: self.u32()? })
    }

    #[inline(always)]
    fn name(&mut self) -> Result<&'a str, HeadError> {
        let length = self.u8()?.into();
        let (name, rest) = self.0.split_at_checked(length).ok_or(HeadError::Short)?;
        self.0 = rest;
        std::str::from_utf8(name).map_err(|_| HeadError::Name)
    }

    #[inline(always)]
    fn u8(&mut self) -> Result<u8, HeadError> {
        self.array().map(u8::from_le_bytes)
    }

    #[inline(always)]
    fn u32(&mut self) -> Result<u32, HeadError> {
        self.array().map(u32::from_le_bytes)
    }

    #[inline(always)]
    fn u64(&mut self) -> Result<u64, HeadError> {
        self.array().map(u64::from_le_bytes)
    }

    #[inline(always)]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], HeadError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(HeadError::Short)?;
        self.0 = rest;
        Ok(*bytes)
    }
}

#[cfg(test)]
mod tests {
    use crate::wire::data::*;

    fn call() -> CallHead<'static> {
        CallHead {
            kind: CallKind::Call,
            course: Course::ToBird,
            hop: 2,
            hlc: Hlc(0x1112_1314_1516_1718),
            id: CallId { slot: 0x2122_2324, generation: 0x3132_3334 },
            origin: NestId(0x41),
            dest: NestId(0x51),
            remaining: Duration::from_micros(0x6162),
            species: SpeciesId(0x71),
            message: MessageId(0x81),
            number: 0x91,
            name: "robin",
        }
    }

    const GOLDEN_CALL: &[u8] = b"\x02\x64\x01\x02\
        \x18\x17\x16\x15\x14\x13\x12\x11\
        \x24\x23\x22\x21\x34\x33\x32\x31\
        \x41\0\0\0\0\0\0\0\
        \x51\0\0\0\0\0\0\0\
        \x62\x61\0\0\
        \x71\0\0\0\0\0\0\0\
        \x81\0\0\0\0\0\0\0\
        \x91\0\0\0\0\0\0\0\
        \x05robinpay";

    #[test]
    fn a_call_has_its_fixed_layout() {
        let mut out = Vec::new();
        call().write(&mut out);
        out.extend_from_slice(b"pay");
        assert_eq!(out, GOLDEN_CALL);
        assert_eq!(DataFrame::read(GOLDEN_CALL), Ok(DataFrame::Call(call(), b"pay")));
    }

    #[test]
    fn a_reply_has_its_fixed_layout() {
        let head = ReplyHead {
            hop: 1,
            code: 9,
            hlc: Hlc(0x11),
            id: CallId { slot: 7, generation: 8 },
            dest: NestId(0x21),
        };
        let mut out = Vec::new();
        head.write(&mut out);
        out.extend_from_slice(b"why");
        let golden = b"\x02\x66\x01\x09\x11\0\0\0\0\0\0\0\x07\0\0\0\x08\0\0\0\x21\0\0\0\0\0\0\0why";
        assert_eq!(out, golden);
        assert_eq!(DataFrame::read(golden), Ok(DataFrame::Reply(head, b"why")));
    }

    #[test]
    fn a_cancellation_has_the_layout_of_a_call_without_a_payload() {
        let mut out = Vec::new();
        call().write_cancelled(&mut out);
        let mut golden = GOLDEN_CALL[..GOLDEN_CALL.len() - 3].to_vec();
        golden[1] = 106;
        assert_eq!(out, golden);
        assert_eq!(DataFrame::read(&golden), Ok(DataFrame::Cancelled(call())));
    }

    #[test]
    fn a_forwarding_notice_has_its_fixed_layout() {
        let head = ReplyHead {
            hop: 0,
            code: 2,
            hlc: Hlc(0x11),
            id: CallId { slot: 7, generation: 8 },
            dest: NestId(0x21),
        };
        let mut out = Vec::new();
        head.write_passed(NestId(0x31), &mut out);
        let golden = b"\x02\x69\0\x02\x11\0\0\0\0\0\0\0\x07\0\0\0\x08\0\0\0\
            \x21\0\0\0\0\0\0\0\x31\0\0\0\0\0\0\0";
        assert_eq!(out, golden);
        assert_eq!(DataFrame::read(golden), Ok(DataFrame::Passed(head, NestId(0x31))));
        assert_eq!(DataFrame::read(&golden[..35]), Err(HeadError::Short));
    }

    #[test]
    fn every_kind_and_course_decodes_as_it_was_encoded() {
        for (kind, course) in [(CallKind::Call, Course::Back), (CallKind::Cast, Course::ToOwner)] {
            let (head, mut out) = (CallHead { kind, course, ..call() }, Vec::new());
            head.write(&mut out);
            assert_eq!(DataFrame::read(&out), Ok(DataFrame::Call(head, &[])));
        }
    }

    #[test]
    fn a_truncated_header_is_an_error_wherever_it_ends() {
        for length in 0..GOLDEN_CALL.len() - 3 {
            assert_eq!(DataFrame::read(&GOLDEN_CALL[..length]), Err(HeadError::Short));
        }
    }

    #[test]
    fn unknown_versions_kinds_and_invalid_names_are_different_errors() {
        assert_eq!(DataFrame::read(b"\x03\x64"), Err(HeadError::Version(3)));
        assert_eq!(DataFrame::read(b"\x02\xc7"), Err(HeadError::Kind(199)));
        let mut broken = GOLDEN_CALL.to_vec();
        broken[CALL_HEAD + 1] = 0xff;
        assert_eq!(DataFrame::read(&broken), Err(HeadError::Name));
    }
}
