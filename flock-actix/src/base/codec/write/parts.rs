//! Encodes the contents of lists, maps and structs.

use serde::{Serialize, ser};

use crate::base::codec::format::{BYTE_LIST, Depth, ESCAPE, Error, Format};
use crate::base::codec::write::{Output, Writer};
use crate::base::spare_buffers;

/// Lists of at least this many `u8` are written as bytes. Shorter lists would gain nothing.
const MANY: usize = 16;

/// MessagePack's markers `bin 8`, `bin 16` and `bin 32`.
pub(super) const BIN: [u8; 3] = [0xc4, 0xc5, 0xc6];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    List,
    /// A list of `u8`, written as raw bytes. serde doesn't announce the type of a list's elements,
    /// so the encoder assumes that a long list contains bytes. If an element turns out not to be a
    /// `u8`, the encoder rewrites the list as an ordinary one.
    ByteList,
    Map,
    JsonNumber,
}

/// Writes the marker and the length of a list or map.
#[inline]
pub(super) fn write_head(out: &mut Vec<u8>, kind: Kind, len: usize) -> Result<(), Error> {
    match (kind, len) {
        (Kind::List, 0..16) => out.push(0x90 | len as u8),
        (Kind::List, _) => write_len(out, len, [0, 0xdc, 0xdd])?,
        (Kind::Map | Kind::JsonNumber, 0..16) => out.push(0x80 | len as u8),
        (Kind::Map | Kind::JsonNumber, _) => write_len(out, len, [0, 0xde, 0xdf])?,
        (Kind::ByteList, _) => {
            out.extend_from_slice(&[ESCAPE, BYTE_LIST]);
            write_len(out, len, BIN)?;
        }
    }
    Ok(())
}

#[inline]
pub(super) fn write_text(out: &mut Vec<u8>, text: &str) -> Result<(), Error> {
    match text.len() {
        len @ 0..32 => out.push(0xa0 | len as u8),
        len => {
            write_len(out, len, [0xd9, 0xda, 0xdb])?;
            spare_buffers::reserve(out, len);
        }
    }
    out.extend_from_slice(text.as_bytes());
    Ok(())
}

#[inline]
pub(super) fn write_number(out: &mut Vec<u8>, number: u64) -> Result<(), Error> {
    match number {
        0..0x80 => out.push(number as u8),
        0x80..=0xffff_ffff => write_len(out, number as usize, [0xcc, 0xcd, 0xce])?,
        _ => {
            out.push(0xcf);
            out.extend_from_slice(&number.to_be_bytes());
        }
    }
    Ok(())
}

/// Writes a marker, and then `len` in one, two or four bytes. `one`, `two` and `four` are the
/// markers for these sizes. `one` is 0 if the type has no one-byte form.
#[inline]
pub(super) fn write_len(
    out: &mut Vec<u8>,
    len: usize,
    [one, two, four]: [u8; 3],
) -> Result<(), Error> {
    if let (Ok(len), true) = (u8::try_from(len), one != 0) {
        out.extend_from_slice(&[one, len]);
    } else if let Ok(len) = u16::try_from(len) {
        let [a, b] = len.to_be_bytes();
        out.extend_from_slice(&[two, a, b]);
    } else {
        let len =
            u32::try_from(len).map_err(|_| Error::new("a length doesn't fit into 32 bits"))?;
        let [a, b, c, d] = len.to_be_bytes();
        out.extend_from_slice(&[four, a, b, c, d]);
    }
    Ok(())
}

/// A list, map or struct that is being encoded.
pub(crate) struct Parts<'w> {
    output: &'w mut Output,
    depth: Depth,
    kind: Kind,
    /// Offsets in the output: the start of the header (marker and length), and of the contents.
    start: usize,
    body: usize,
    /// `declared_len` is the length in the header. `count` is the number of elements or entries so far.
    declared_len: usize,
    count: usize,
}

impl<'w> Parts<'w> {
    /// Starts a list, map or struct. `depth` is the nesting depth of its contents.
    #[inline]
    pub(super) fn begin(
        output: &'w mut Output,
        depth: Depth,
        kind: Kind,
        declared_len: usize,
    ) -> Result<Self, Error> {
        let is_long =
            kind == Kind::List && declared_len >= MANY && output.format == Format::Extended;
        let kind = if is_long { Kind::ByteList } else { kind };
        let start = output.bytes.len();
        write_head(&mut output.bytes, kind, declared_len)?;
        let body = output.bytes.len();
        Ok(Self { output, depth, kind, start, body, declared_len, count: 0 })
    }

    pub(super) const fn is_byte_list(&self) -> bool {
        matches!(self.kind, Kind::ByteList)
    }

    /// Only for a byte list.
    #[inline]
    pub(super) fn extend_bytes(&mut self, bytes: impl Iterator<Item = u8>) {
        spare_buffers::reserve(&mut self.output.bytes, self.declared_len);
        self.output.bytes.extend(bytes);
        self.count = self.output.bytes.len() - self.body;
    }

    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.count += 1;
        if self.kind != Kind::ByteList {
            return self.part(value);
        }
        let end = self.output.bytes.len();
        value.serialize(Writer { output: self.output, depth: self.depth, in_byte_list: true })?;
        if std::mem::take(&mut self.output.added_byte) { Ok(()) } else { self.unpack(end) }
    }

    #[inline]
    fn key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.count += 1;
        self.part(key)
    }

    /// Writes a key or value of a map, or an element that isn't in a byte list.
    #[inline]
    fn part<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Writer::new(self.output, self.depth))
    }

    /// Rewrites the byte list as an ordinary list. This is needed when an element turns out not to
    /// be a `u8`. `end` is the offset in the output where the byte list ends.
    #[cold]
    fn unpack(&mut self, end: usize) -> Result<(), Error> {
        let bytes = self.output.bytes.get(self.body..end).unwrap_or_default();
        let mut list = Vec::new();
        self.kind = Kind::List;
        write_head(&mut list, self.kind, self.declared_len)?;
        self.body = self.start + list.len();
        bytes.iter().try_for_each(|&byte| write_number(&mut list, byte.into()))?;
        self.output.bytes.splice(self.start..end, list);
        Ok(())
    }

    /// Patches the length in the header. Needed when the `Serialize` impl declared no length or the
    /// wrong length.
    #[cold]
    fn correct(&mut self) -> Result<(), Error> {
        let mut head = Vec::new();
        write_head(&mut head, self.kind, self.count)?;
        self.output.bytes.splice(self.start..self.body, head);
        Ok(())
    }

    #[inline]
    fn finish(mut self) -> Result<(), Error> {
        if self.count != self.declared_len {
            self.correct()?;
        }
        if self.kind == Kind::JsonNumber { self.output.simplify_number(self.start) } else { Ok(()) }
    }
}

/// Implements serde's traits. Each method writes the field's name, if it has one, and passes the value on.
macro_rules! parts {
    ($($trait:ident { $($method:ident($($name:ident)?) => $write:ident),* })*) => {
        $(impl ser::$trait for Parts<'_> {
            type Ok = ();
            type Error = Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                value: &T,
            ) -> Result<(), Error> {
                $(
                    write_text(&mut self.output.bytes, $name)?;
                    self.count += 1;
                )?
                self.$write(value)
            })*

            #[inline]
            fn end(self) -> Result<(), Error> {
                self.finish()
            }
        })*
    };
}

parts! {
    SerializeSeq { serialize_element() => element }
    SerializeTuple { serialize_element() => element }
    SerializeTupleStruct { serialize_field() => element }
    SerializeTupleVariant { serialize_field() => element }
    SerializeMap { serialize_key() => key, serialize_value() => part }
    SerializeStruct { serialize_field(name) => part }
    SerializeStructVariant { serialize_field(name) => part }
}
