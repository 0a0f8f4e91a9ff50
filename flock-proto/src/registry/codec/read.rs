//! The reader of registry messages. Every length is checked against the remaining bytes. Counts in
//! a message aren't trusted: memory is reserved only for items that were really read.

use crate::placement::arguments::ArgumentsRef;
use crate::registry::codec::{
    ADD, BY_REQUEST, DecodeError, Entry, EntryHalt, FOLLOWS, HAS_BIRTH, HAS_COVERS, HAS_FENCE,
    HAS_FIELDS, HAS_STOP_TIME, HAVE, IN_PARTS, IS_COPY, IS_GROUNDED, IS_STOPPING, KIND, MAX_SEQ,
    MORE, Op, RANGE, RECORD, REMOVE, Removal, SEEN, SUM, Span, VERSION, VOID,
};
use crate::registry::digest::Sum;
use crate::{Dot, Fence, Hlc, NestId, SpeciesId, StartedBy};

/// A registry message whose header was read. Its items are decoded while iterating. Callers iterate
/// twice: first to validate all items, then to apply them. So an invalid message changes nothing.
#[derive(Clone, Debug)]
pub(in crate::registry) struct Blob<'a> {
    /// Whether the message reached its size limit, and the sender has more operations.
    pub(in crate::registry) more: bool,
    pub(in crate::registry) spans: Vec<Span>,
    pub(in crate::registry) items: Items<'a>,
}

/// The table of nests or species in a message. Items refer to an ID by its index in the table.
type Table<'a> = &'a [[u8; 8]];

#[derive(Clone, Debug)]
pub(in crate::registry) enum Item<'a> {
    /// An operation on the name with this hash. It removed or replaced the records listed in
    /// `covers`.
    Op { dot: Dot, hash: u64, covers: Vec<Dot>, op: Op<'a> },
    /// A record that is sent without the operation that wrote it.
    Record(Entry<'a>),
    /// A tombstone: the sender received this record's removal or replacement, but not yet the
    /// record.
    Seen(Dot),
    /// The ID of a record in the current hash range. The content is omitted, because the requesting
    /// nest already has it.
    Have(Dot),
    /// The start of a hash range. If `in_parts` is set, the next items are digests of its
    /// subranges. Otherwise they are records.
    Range { first: u64, last: u64, in_parts: bool },
    /// The digest of the next subrange of the current range.
    Sum(Sum),
}

impl<'a> Blob<'a> {
    /// Reads the header of a message. Items are read and validated while iterating over them.
    pub(in crate::registry) fn parse(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut rest = Reader::new(bytes);
        match rest.u8()? {
            VERSION => {}
            other => return Err(DecodeError::Version(other)),
        }
        let flags = rest.u8()?;
        if flags & !MORE != 0 {
            return Err(DecodeError::Kind(flags));
        }
        let origins = rest.table()?;
        let species = rest.table()?;
        let last_hlc = rest.u64()?;
        let count = rest.varint()?;
        let spans = (0..count).map(|_| rest.span(origins)).collect::<Result<Vec<_>, _>>()?;
        let last = spans.first().map(|span| span.from);
        let items = Items { origins, species, rest, last, last_hlc };
        Ok(Self { more: flags & MORE != 0, spans, items })
    }
}

/// Iterates over the items of a message. Ends after the first error.
#[derive(Clone, Debug)]
pub(in crate::registry) struct Items<'a> {
    origins: Table<'a>,
    species: Table<'a>,
    rest: Reader<'a>,
    last: Option<Dot>,
    last_hlc: u64,
}

impl<'a> Iterator for Items<'a> {
    type Item = Result<Item<'a>, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.0.is_empty() {
            return None;
        }
        let item = self.item();
        if item.is_err() {
            self.rest = Reader::new(&[]);
        }
        Some(item)
    }
}

impl<'a> Items<'a> {
    fn item(&mut self) -> Result<Item<'a>, DecodeError> {
        let head = self.rest.u8()?;
        let kind = head & KIND;
        let allowed = match kind {
            VOID => FOLLOWS | HAS_COVERS,
            REMOVE => FOLLOWS | HAS_COVERS | HAS_FENCE | HAS_STOP_TIME,
            ADD => FOLLOWS | HAS_COVERS | HAS_BIRTH | IS_COPY,
            RECORD => FOLLOWS | HAS_BIRTH | IS_COPY,
            SEEN | HAVE => FOLLOWS,
            RANGE => IN_PARTS,
            _ => 0,
        };
        if head & !(KIND | allowed) != 0 {
            return Err(DecodeError::Kind(head));
        }
        match kind {
            RANGE => {
                let (first, last) = (self.rest.u64()?, self.rest.u64()?);
                let range = Item::Range { first, last, in_parts: head & IN_PARTS != 0 };
                return if first > last { Err(DecodeError::Number) } else { Ok(range) };
            }
            SUM => {
                let (digest, records) = (self.rest.u64()?, self.rest.varint()?);
                return Ok(Item::Sum(Sum { digest, records }));
            }
            _ => {}
        }
        let dot = match self.last {
            Some(last) if head & FOLLOWS != 0 => checked(Dot { seq: last.seq + 1, ..last })?,
            _ if head & FOLLOWS != 0 => return Err(DecodeError::Number),
            _ => self.rest.dot(self.origins)?,
        };
        self.last = Some(dot);
        Ok(match kind {
            RECORD => Item::Record(self.entry(head, dot)?),
            SEEN => Item::Seen(dot),
            HAVE => Item::Have(dot),
            ADD => {
                let covers = self.covers(head)?;
                let entry = self.entry(head, dot)?;
                Item::Op { dot, hash: entry.hash(), covers, op: Op::Add(entry) }
            }
            _ => {
                let hash = self.rest.u64()?;
                let op = if kind == REMOVE {
                    let cause = self.rest.u8()?;
                    let fence = if head & HAS_FENCE == 0 { 0 } else { self.rest.u64()? };
                    let stopped_at = if head & HAS_STOP_TIME == 0 {
                        None
                    } else {
                        Some(Hlc(self.rest.u64()?))
                    };
                    Op::Remove(Removal { cause, fence: Fence(fence), stopped_at })
                } else {
                    Op::Void
                };
                Item::Op { dot, hash, covers: self.covers(head)?, op }
            }
        })
    }

    /// Reads the IDs of the records that an operation removed or replaced.
    fn covers(&mut self, head: u8) -> Result<Vec<Dot>, DecodeError> {
        if head & HAS_COVERS == 0 {
            return Ok(Vec::new());
        }
        let count = self.rest.varint()?;
        (0..count).map(|_| self.rest.dot(self.origins)).collect()
    }

    fn entry(&mut self, head: u8, dot: Dot) -> Result<Entry<'a>, DecodeError> {
        let zigzag = self.rest.varint()?;
        let ahead = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
        self.last_hlc = self.last_hlc.wrapping_add(ahead);
        let species = self.rest.id(self.species)?;
        let birth = if head & HAS_BIRTH == 0 { dot } else { self.rest.dot(self.origins)? };
        let (started_by, halt, name, args) = self.rest.details()?;
        let (hlc, species) = (Hlc(self.last_hlc), SpeciesId(species));
        let is_copy = head & IS_COPY != 0;
        Ok(Entry { dot, birth, hlc, species, started_by, halt, is_copy, name, args })
    }
}

/// Reads from the front of a byte slice, and checks every length against the remaining bytes.
#[derive(Clone, Debug, Default)]
pub(in crate::registry) struct Reader<'a>(&'a [u8]);

/// The last parts of a record. The text is the bird's name.
type Details<'a> = (StartedBy, Option<EntryHalt<'a>>, &'a str, ArgumentsRef<'a>);

impl<'a> Reader<'a> {
    pub(in crate::registry) const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8], DecodeError> {
        let len = usize::try_from(len).map_err(|_| DecodeError::Short)?;
        let (taken, rest) = self.0.split_at_checked(len).ok_or(DecodeError::Short)?;
        self.0 = rest;
        Ok(taken)
    }

    /// Reads a length-prefixed byte string.
    fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let len = self.varint()?;
        self.take(len)
    }

    fn text(&mut self) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| DecodeError::Text)
    }

    /// Reads the last parts of a record, which `put_details` wrote.
    #[inline(always)]
    pub(in crate::registry) fn details(&mut self) -> Result<Details<'a>, DecodeError> {
        let flags = self.u8()?;
        let started_by =
            if flags & BY_REQUEST == 0 { StartedBy::Call } else { StartedBy::Request(self.u64()?) };
        let halt = match flags & !(BY_REQUEST | HAS_FIELDS) {
            0 => None,
            IS_STOPPING => Some(EntryHalt::Stopping),
            IS_GROUNDED => {
                let crashes = self.varint()?.try_into().map_err(|_| DecodeError::Number)?;
                Some(EntryHalt::Grounded { reason: self.text()?, crashes })
            }
            _ => return Err(DecodeError::Kind(flags)),
        };
        let fields = if flags & HAS_FIELDS == 0 { &[] } else { self.bytes()? };
        Ok((started_by, halt, self.text()?, ArgumentsRef { payload: self.bytes()?, fields }))
    }

    pub(in crate::registry) fn u64(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    pub(in crate::registry) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array().map(|[byte]| byte)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (array, rest) = self.0.split_first_chunk().ok_or(DecodeError::Short)?;
        self.0 = rest;
        Ok(*array)
    }

    #[inline(always)]
    pub(in crate::registry) fn varint(&mut self) -> Result<u64, DecodeError> {
        match self.u8()? {
            short @ ..0x80 => Ok(short.into()),
            first => self.long_varint(first),
        }
    }

    fn long_varint(&mut self, first: u8) -> Result<u64, DecodeError> {
        let mut number = u64::from(first & 0x7f);
        for place in 1..10 {
            let byte = self.u8()?;
            let (bits, shift) = (u64::from(byte & 0x7f), 7 * place);
            if bits << shift >> shift != bits {
                break;
            }
            number |= bits << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(DecodeError::Number)
    }

    fn table(&mut self) -> Result<Table<'a>, DecodeError> {
        let count = self.varint()?;
        let ids = self.take(count.checked_mul(8).ok_or(DecodeError::Short)?)?;
        Ok(ids.as_chunks().0)
    }

    /// Reads an index and returns the ID at this index of the table.
    fn id(&mut self, table: Table<'_>) -> Result<u64, DecodeError> {
        let index = usize::try_from(self.varint()?).ok();
        let id = index.and_then(|index| table.get(index)).ok_or(DecodeError::Number)?;
        Ok(u64::from_le_bytes(*id))
    }

    fn span(&mut self, origins: Table<'_>) -> Result<Span, DecodeError> {
        let origin = NestId(self.id(origins)?);
        let (seq, len) = (self.varint()?, self.varint()?);
        match seq.checked_add(len) {
            Some(to) if len > 0 && to <= MAX_SEQ => Ok(Span { from: Dot { origin, seq }, len }),
            _ => Err(DecodeError::Number),
        }
    }

    fn dot(&mut self, origins: Table<'_>) -> Result<Dot, DecodeError> {
        let origin = NestId(self.id(origins)?);
        checked(Dot { origin, seq: self.varint()? })
    }
}

const fn checked(dot: Dot) -> Result<Dot, DecodeError> {
    if dot.seq == 0 || dot.seq > MAX_SEQ { Err(DecodeError::Number) } else { Ok(dot) }
}
