//! The binary format of registry messages, which carry operations, records and digests. A message
//! in this format is called a *blob*. The format is compact: a start operation needs only a few
//! bytes more than the bird's name and arguments.
//!
//! Layout:
//!
//! - a version byte and a flags byte;
//! - the table of nests: a count, and an ID of 8 bytes each;
//! - the table of species, in the same layout;
//! - the timestamp of the first record (8 bytes). Each record contains only the difference between
//!   its timestamp and that of the preceding record;
//! - the spans (sequences of consecutive operations of one nest): a count, and for each span the
//!   nest's index in the table, the sequence number before the first operation, and the number of
//!   operations;
//! - items, up to the end of the message.
//!
//! Variable-length integers are LEB128 varints; fixed-length ones are little-endian.
//!
//! A record's ID is the ID of the operation that wrote it.
//!
//! An item starts with a byte for its kind and flags. Next comes the ID of an operation: the nest's
//! index in the table, and a sequence number. The ID is omitted if it directly follows the previous
//! item's ID. The first item omits its ID if it is the first operation of the first span. The rest
//! depends on the kind, and is described at its constant, such as `ADD`.
//!
//! This file contains the writer; `read` contains the reader.

mod read;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

pub(super) use crate::registry::codec::read::{Blob, Item, Items, Reader};

use crate::base::ids;
use crate::placement::arguments::ArgumentsRef;
use crate::registry::digest::Sum;
use crate::{Cause, Dot, Fence, Hlc, NameError, Needs, NestId, SpeciesId, hash64};

const VERSION: u8 = 2;

/// Message flag: the message reached its size limit, and the sender has more operations.
pub(super) const MORE: u8 = 1;

const KIND: u8 = 0b0111;
/// An operation that added no record, or whose record has been removed or replaced since.
/// Contains the hash of the name, and the IDs of the records that it replaced.
const VOID: u8 = 0;
/// An operation that added a record. Contains the IDs of the records that it
/// replaced, and the new record.
const ADD: u8 = 1;
/// An operation that removed records. Contains the hash of the name, the cause, the fencing token
/// and the time of the stop if it has these (8 bytes each), and the IDs of the records that it removed.
const REMOVE: u8 = 2;
/// A record that is sent without the operation that wrote it.
const RECORD: u8 = 3;
/// A tombstone. The sender received a record's removal or replacement, but not yet the
/// record. Contains only the record's ID.
const SEEN: u8 = 4;
/// Stands in for a record of the preceding range. Contains only the record's ID, because
/// the requesting nest already has the record.
const HAVE: u8 = 5;
/// A range of hashes, to which the following items belong. Contains the first and the last
/// hash, and no operation's ID.
const RANGE: u8 = 6;
/// The digest and the number of the records in the next subrange of the preceding range.
/// Contains no operation's ID.
const SUM: u8 = 7;

const HAS_COVERS: u8 = 0b0000_1000;
pub(super) const HAS_BIRTH: u8 = 0b0001_0000;
/// Flag of a removal: it contains a fencing token. Same bit as `HAS_BIRTH`, which only records use.
const HAS_FENCE: u8 = HAS_BIRTH;
/// Flag of a removal: it contains the time of a stop.
const HAS_STOP_TIME: u8 = 0b0010_0000;
const FOLLOWS: u8 = 0b0100_0000;
/// Flag of a hash range: digests of its subranges follow, not records. Same bit as `HAS_COVERS`,
/// which hash ranges don't use.
const IN_PARTS: u8 = 0b0000_1000;
pub(super) const IS_COPY: u8 = 0b1000_0000;

// The flags with which a record's details begin: see `put_details`.
const BY_REQUEST: u8 = 0b0001;
const IS_GROUNDED: u8 = 0b0010;
const IS_STOPPING: u8 = 0b0100;
const HAS_FIELDS: u8 = 0b1000;

/// The greatest valid sequence number. Low enough that adding to a sequence number can't overflow.
pub(super) const MAX_SEQ: u64 = 1 << 62;

/// Why a registry message can't be decoded. No part of the message was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The message is truncated, or a length in it exceeds the remaining bytes.
    #[error("the message is truncated")]
    Short,
    /// This build doesn't know the format version.
    #[error("unknown version {0} of the registry's binary format")]
    Version(u8),
    /// This build doesn't know the kind or the flags of an item in the message.
    #[error("unknown kind or flags of an item: {0:#04x}")]
    Kind(u8),
    /// An integer exceeds 64 bits or its valid range, or an index points outside its table.
    #[error("an integer is out of range")]
    Number,
    /// A string isn't valid UTF-8.
    #[error("a string is not valid UTF-8")]
    Text,
    /// A string isn't a valid bird name.
    #[error("invalid bird name: {0}")]
    Name(#[from] NameError),
    /// The message skips some of the given nest's operations, or has them out of order.
    #[error("operations of nest {0} are missing or out of order")]
    Sequence(NestId),
    /// The message contains an operation under the receiver's ID, but the receiver never issued it.
    #[error("operations are attributed to this nest that it never issued")]
    Forged,
    /// A record lies outside the hash range for which it was sent, or an item of the message has a
    /// kind that isn't allowed at its position.
    #[error("an item is not allowed at its position")]
    Misplaced,
}

/// A record that borrows its data from the registry's memory, a received message, or the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) dot: Dot,
    pub(super) birth: Dot,
    pub(super) hlc: Hlc,
    pub(super) species: SpeciesId,
    pub(super) started_by: StartedBy,
    pub(super) halt: Option<EntryHalt<'a>>,
    /// Whether this record is a copy of a dead nest's record: see
    /// [`Record::is_copy`](crate::Record::is_copy).
    pub(super) is_copy: bool,
    /// The bird's name. If the record comes from a peer's message, [`Entry::check`] must validate
    /// the name first.
    pub(super) name: &'a str,
    pub(super) args: ArgumentsRef<'a>,
}

/// What has started a bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartedBy {
    /// A start request with this idempotency key: a repeated request isn't executed twice.
    Request(u64),
    /// A call. If calls on two nests start the same name, that is one start and no conflict.
    Call,
}

/// A borrowed [`Halt`](crate::Halt).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryHalt<'a> {
    Grounded { reason: &'a str, crashes: u32 },
    Stopping,
}

/// Why a record was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Removal {
    /// The cause of the removal. A number, so that this nest can pass on causes that only later
    /// versions know.
    cause: u8,
    /// The last fencing token of a bird that has ended by itself. Otherwise 0.
    pub(super) fence: Fence,
    /// When a bird was stopped that a call could start again.
    pub(super) stopped_at: Option<Hlc>,
}

/// What an operation does, apart from replacing or removing earlier records.
#[derive(Clone, Copy, Debug)]
pub(super) enum Op<'a> {
    Add(Entry<'a>),
    Remove(Removal),
    /// The operation adds no record, or its record has been removed or replaced since.
    Void,
}

impl Removal {
    pub(super) const fn new(cause: &Cause) -> Self {
        let cause = match cause {
            Cause::Stopped => 1,
            Cause::Ended => 2,
            Cause::HatchFailed => 3,
            Cause::LostConflict => 4,
            Cause::Idle => 5,
        };
        Self { cause, fence: Fence(0), stopped_at: None }
    }

    pub(super) const fn ended(fence: Fence) -> Self {
        Self { fence, ..Self::new(&Cause::Ended) }
    }

    /// The removal of a stopped bird. `stopped_at` is `None` unless a call could start the bird again.
    pub(super) const fn stopped(stopped_at: Option<Hlc>) -> Self {
        Self { stopped_at, ..Self::new(&Cause::Stopped) }
    }

    /// Returns the cause. Causes that only newer versions know count as `Ended`.
    pub(super) const fn cause(self) -> Cause {
        match self.cause {
            1 => Cause::Stopped,
            3 => Cause::HatchFailed,
            5 => Cause::Idle,
            4 => Cause::LostConflict,
            _ => Cause::Ended,
        }
    }
}

impl<'a> Entry<'a> {
    pub(super) const fn needs(&self) -> Needs<'a> {
        self.args.needs(self.species)
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.halt == Some(EntryHalt::Stopping)
    }

    pub(super) fn hash(&self) -> u64 {
        hash64(self.name)
    }

    /// Validates the name in a record from a peer's message. This is a separate step from decoding,
    /// because most records are decoded from this nest's own memory and need no validation.
    pub(super) fn check(&self) -> Result<(), DecodeError> {
        Ok(ids::check(self.name)?)
    }
}

/// Consecutive operations of one nest: the `len` operations after `from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) from: Dot,
    pub(super) len: u64,
}

impl Span {
    pub(super) const fn to(self) -> Dot {
        Dot { origin: self.from.origin, seq: self.from.seq + self.len }
    }
}

/// Writes a message in the registry's binary format.
#[derive(Debug, Default)]
pub(super) struct Writer {
    origins: Table,
    species: Table,
    spans: Vec<u8>,
    span_count: u64,
    body: Vec<u8>,
    last: Option<Dot>,
    first_hlc: Option<u64>,
    last_hlc: u64,
}

#[derive(Debug, Default)]
struct Table {
    ids: Vec<u64>,
    index: BTreeMap<u64, u64>,
}

impl Writer {
    /// Returns the size of all items written so far, in bytes.
    pub(super) const fn len(&self) -> usize {
        self.body.len()
    }

    /// Sets the baseline for operation IDs: the first item omits its ID if it directly follows
    /// `from`. Only the first call has an effect.
    pub(super) fn start(&mut self, from: Dot) {
        self.last.get_or_insert(from);
    }

    /// Declares that the message contains all operations of `span`. The spans must be in the same
    /// order as the operations.
    pub(super) fn span(&mut self, span: Span) {
        let origin = self.origins.index(span.from.origin.0);
        put(&mut self.spans, origin);
        put(&mut self.spans, span.from.seq);
        put(&mut self.spans, span.len);
        self.span_count += 1;
    }

    /// Writes an operation on the name with this hash.
    pub(super) fn op(&mut self, dot: Dot, hash: u64, op: &Op<'_>, covers: &[Dot]) {
        match op {
            Op::Void => {
                self.head(VOID, dot, covers);
                self.body.extend_from_slice(&hash.to_le_bytes());
                self.covers(covers);
            }
            Op::Add(entry) => {
                self.head(ADD | flags(entry), dot, covers);
                self.covers(covers);
                self.entry(entry);
            }
            &Op::Remove(Removal { cause, fence, stopped_at }) => {
                let fence = Some(fence.0).filter(|&fence| fence != 0);
                let has = fence.map_or(0, |_| HAS_FENCE) | stopped_at.map_or(0, |_| HAS_STOP_TIME);
                self.head(REMOVE | has, dot, covers);
                self.body.extend_from_slice(&hash.to_le_bytes());
                self.body.push(cause);
                for number in fence.into_iter().chain(stopped_at.map(|at| at.0)) {
                    self.body.extend_from_slice(&number.to_le_bytes());
                }
                self.covers(covers);
            }
        }
    }

    pub(super) fn record(&mut self, entry: &Entry<'_>) {
        self.head(RECORD | flags(entry), entry.dot, &[]);
        self.entry(entry);
    }

    pub(super) fn seen(&mut self, dot: Dot) {
        self.head(SEEN, dot, &[]);
    }

    pub(super) fn have(&mut self, dot: Dot) {
        self.head(HAVE, dot, &[]);
    }

    /// Starts a range of hashes. If the range must be shortened later, pass the returned position
    /// to [`Writer::end_range`].
    pub(super) fn range(&mut self, hashes: &RangeInclusive<u64>, in_parts: bool) -> RangeEnd {
        self.body.push(RANGE | if in_parts { IN_PARTS } else { 0 });
        self.body.extend_from_slice(&hashes.start().to_le_bytes());
        let at = self.body.len();
        self.body.extend_from_slice(&hashes.end().to_le_bytes());
        RangeEnd(at)
    }

    /// Changes the last hash of a range. `end` is the position that [`Writer::range`] returned.
    pub(super) fn end_range(&mut self, end: RangeEnd, last: u64) {
        if let Some(place) = self.body.get_mut(end.0..end.0 + 8) {
            place.copy_from_slice(&last.to_le_bytes());
        }
    }

    pub(super) fn sum(&mut self, sum: Sum) {
        self.body.push(SUM);
        self.body.extend_from_slice(&sum.digest.to_le_bytes());
        put(&mut self.body, sum.records);
    }

    pub(super) fn finish(self, flags: u8) -> Vec<u8> {
        let mut blob = vec![VERSION, flags];
        for table in [&self.origins, &self.species] {
            put(&mut blob, table.ids.len() as u64);
            for id in &table.ids {
                blob.extend_from_slice(&id.to_le_bytes());
            }
        }
        blob.extend_from_slice(&self.first_hlc.unwrap_or_default().to_le_bytes());
        put(&mut blob, self.span_count);
        blob.extend_from_slice(&self.spans);
        blob.extend_from_slice(&self.body);
        blob
    }

    fn head(&mut self, kind: u8, dot: Dot, covers: &[Dot]) {
        let follows = self.last.is_some_and(|l| l.origin == dot.origin && l.seq + 1 == dot.seq);
        self.last = Some(dot);
        let covering = if covers.is_empty() { 0 } else { HAS_COVERS };
        self.body.push(kind | covering | if follows { FOLLOWS } else { 0 });
        if !follows {
            self.dot(dot);
        }
    }

    fn dot(&mut self, dot: Dot) {
        let origin = self.origins.index(dot.origin.0);
        put(&mut self.body, origin);
        put(&mut self.body, dot.seq);
    }

    fn covers(&mut self, covers: &[Dot]) {
        if !covers.is_empty() {
            put(&mut self.body, covers.len() as u64);
            for &dot in covers {
                self.dot(dot);
            }
        }
    }

    fn entry(&mut self, entry: &Entry<'_>) {
        // Write the difference to the previous timestamp, zigzag-encoded. It is short, because the
        // timestamps in a message are close together.
        if self.first_hlc.is_none() {
            self.first_hlc = Some(entry.hlc.0);
            self.last_hlc = entry.hlc.0;
        }
        let ahead = entry.hlc.0.wrapping_sub(self.last_hlc) as i64;
        self.last_hlc = entry.hlc.0;
        put(&mut self.body, ((ahead << 1) ^ (ahead >> 63)) as u64);
        let species = self.species.index(entry.species.0);
        put(&mut self.body, species);
        if entry.birth != entry.dot {
            self.dot(entry.birth);
        }
        put_details(&mut self.body, entry);
    }
}

/// The position in a message at which the last hash of a range is written.
#[derive(Debug)]
pub(super) struct RangeEnd(usize);

impl Table {
    fn index(&mut self, id: u64) -> u64 {
        *self.index.entry(id).or_insert_with(|| {
            self.ids.push(id);
            self.ids.len() as u64 - 1
        })
    }
}

pub(super) fn flags(entry: &Entry<'_>) -> u8 {
    let birth = if entry.birth == entry.dot { 0 } else { HAS_BIRTH };
    birth | if entry.is_copy { IS_COPY } else { 0 }
}

pub(super) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Writes the last parts of a record: a byte of flags, the idempotency key if a request has started
/// the bird, the crash count and the error message if it is grounded, the optional fields if it has
/// any, its name, and the user's arguments.
pub(super) fn put_details(out: &mut Vec<u8>, entry: &Entry<'_>) {
    let put_bytes = |out: &mut Vec<u8>, bytes: &[u8]| {
        put(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    };
    let ArgumentsRef { payload, fields } = entry.args;
    let halt = entry.halt.map_or(0, |halt| match halt {
        EntryHalt::Grounded { .. } => IS_GROUNDED,
        EntryHalt::Stopping => IS_STOPPING,
    });
    let by_request = if entry.started_by == StartedBy::Call { 0 } else { BY_REQUEST };
    out.push(by_request | halt | if fields.is_empty() { 0 } else { HAS_FIELDS });
    if let StartedBy::Request(key) = entry.started_by {
        out.extend_from_slice(&key.to_le_bytes());
    }
    if let Some(EntryHalt::Grounded { reason, crashes }) = entry.halt {
        put(out, crashes.into());
        put_bytes(out, reason.as_bytes());
    }
    if !fields.is_empty() {
        put_bytes(out, fields);
    }
    put_bytes(out, entry.name.as_bytes());
    put_bytes(out, payload);
}
