//! Decodes serde values.
//!
//! A small payload must not be able to cause a huge allocation. Each value takes at least one byte,
//! so a list or map is rejected if it declares more values than there are bytes left. The values
//! still missing from the enclosing lists and maps count too, so nesting can't defeat this check.
//!
//! - `parts`: decodes lists and maps. `variant`: enum variants. `ext`: MessagePack's extension types.
//!   `byte_list`: a `Vec<u8>`. This file: all other values.
//! - `notes`: notices values that a type may drop. `raw`: walks through a payload.
//! - `slot`: hides the type of the value. `element_sizes`: adds up the memory of its collections.

mod byte_list;
mod element_sizes;
mod ext;
pub(super) mod notes;
mod parts;
pub(super) mod raw;
pub(super) mod slot;
mod variant;

use std::cell::RefCell;

use serde::de::{Deserialize, DeserializeOwned, Deserializer, Visitor};

use crate::base::codec::format::{
    BYTE_LIST, Depth, ESCAPE, EXT, EXTENDED, Error, Format, I128, NIL, SOME, U128, VARIANT, of_type,
};
use crate::base::codec::read::notes::{DecodeNotes, LossHints};
use crate::base::codec::read::parts::Parts;
use crate::base::codec::read::slot::{Slot, filled};
use crate::base::codec::read::variant::Variant;
use crate::base::error::CallError;
use crate::base::runtime::panics::caught;

/// Decodes a value. The error names the type of the value.
#[inline]
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    let mut slot = None;
    decode_into(bytes, &mut slot)?;
    Ok(filled(slot))
}

/// Like [`decode`], without the type.
#[inline]
pub(crate) fn decode_into(bytes: &[u8], slot: &mut dyn Slot) -> Result<(), CallError> {
    decode_noting(bytes, None, slot)
}

#[inline(always)]
pub(super) fn decode_noting(
    bytes: &[u8],
    notes: Option<&RefCell<DecodeNotes>>,
    slot: &mut dyn Slot,
) -> Result<(), CallError> {
    match caught(|| slot.fill(&mut Input::of_payload(bytes, notes)?)) {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(not_decodable(slot, Ok(error))),
        Err(panic) => Err(not_decodable(slot, Err(panic))),
    }
}

/// `why` is the decoder's error, or the text of a panic.
#[cold]
fn not_decodable(slot: &dyn Slot, why: Result<Error, String>) -> CallError {
    let why = why.map_or_else(|panic| panic, |error| error.to_string());
    CallError::NotDecodable(of_type(slot.type_name(), &why))
}

/// The bytes that haven't been decoded yet.
pub(crate) struct Input<'de> {
    rest: &'de [u8],
    format: Format,
    notes: Option<&'de RefCell<DecodeNotes>>,
}

/// The first token of a value. For a scalar or a string, this is the entire value.
enum Head<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Str(&'de str),
    Bytes(&'de [u8]),
    ByteList(&'de [u8]),
    List(u32),
    /// The number of entries.
    Map(u32),
    Some,
    U128(&'de [u8; 16]),
    I128(&'de [u8; 16]),
    /// A MessagePack `ext`, with its tag and its data.
    Ext(i8, &'de [u8]),
}

impl<'de> Input<'de> {
    #[inline]
    pub(super) fn of_payload(
        bytes: &'de [u8],
        notes: Option<&'de RefCell<DecodeNotes>>,
    ) -> Result<Self, Error> {
        let (format, rest) = match bytes {
            [ESCAPE, EXTENDED, rest @ ..] => (Format::Extended, rest),
            [ESCAPE, ..] => {
                return Err(Error::new("a later release wrote it in an unknown format"));
            }
            _ => (Format::Plain, bytes),
        };
        Ok(Self { rest, format, notes })
    }

    /// Decodes a value. Fails if there are extra bytes after it.
    #[inline]
    pub(super) fn read_into<T: Deserialize<'de>>(
        &mut self,
        slot: &mut Option<T>,
    ) -> Result<(), Error> {
        match T::deserialize(Reader { input: self, depth: Depth::default(), expected_after: 0 }) {
            Ok(value) if self.rest.is_empty() => *slot = Some(value),
            Ok(_) => return Err(Error::new("there are extra bytes after the value")),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    #[inline]
    fn note_struct(&self, names: &'static [&'static str]) {
        self.note(|notes, offset_from_end| notes.structs.push((offset_from_end, names)));
    }

    #[inline]
    fn note_buffered(&self) {
        LossHints::raise_buffered();
        self.note(|notes, offset_from_end| notes.buffered.push(offset_from_end));
    }

    /// Notes the next value if it names a variant that the enum doesn't list. `#[serde(other)]` takes such a name.
    #[inline(never)]
    fn note_variant(&self, names: &[&str]) {
        let name = match self.rest {
            [mark @ 0xa0..=0xbf, rest @ ..] => rest.get(..usize::from(mark & 0x1f)),
            [0xd9, length, rest @ ..] => rest.get(..usize::from(*length)),
            _ => None,
        };
        if name.is_some_and(|name| names.iter().all(|own| own.as_bytes() != name)) {
            LossHints::raise_ignored();
            self.note(|notes, offset_from_end| notes.unlisted.push(offset_from_end));
        }
    }

    /// Notes the offset of the next value, if notes are taken.
    #[inline(always)]
    fn note(&self, add: impl FnOnce(&mut DecodeNotes, usize)) {
        if let Some(notes) = self.notes {
            std::hint::cold_path();
            add(&mut notes.borrow_mut(), self.rest.len());
        }
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<&'de [u8], Error> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or_else(cut_off)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<&'de [u8; N], Error> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or_else(cut_off)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads a big-endian number of this many bytes.
    #[inline]
    fn number(&mut self, len: usize) -> Result<u64, Error> {
        Ok(self.take(len)?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    /// Reads a length prefix of `len` bytes, and returns the data that follows the prefix.
    fn sized(&mut self, len: usize) -> Result<&'de [u8], Error> {
        let len = self.number(len)?;
        self.take(len as usize)
    }

    /// Reads the next value if it is an unsigned integer of up to 32 bits.
    #[inline]
    fn small_number(&mut self) -> Option<u64> {
        let (number, rest) = match self.rest {
            [mark @ 0..=0x7f, rest @ ..] => (u64::from(*mark), rest),
            [0xcc, a, rest @ ..] => (u64::from(*a), rest),
            [0xcd, a, b, rest @ ..] => (u64::from(u16::from_be_bytes([*a, *b])), rest),
            [0xce, a, b, c, d, rest @ ..] => {
                (u64::from(u32::from_be_bytes([*a, *b, *c, *d])), rest)
            }
            _ => return None,
        };
        self.rest = rest;
        Some(number)
    }

    /// Reads the next value if it is a string of up to 31 bytes.
    #[inline]
    fn short_text(&mut self) -> Option<&'de str> {
        let [mark @ 0xa0..=0xbf, rest @ ..] = self.rest else { return None };
        let (text, rest) = rest.split_at_checked(usize::from(mark & 0x1f))?;
        let text = str::from_utf8(text).ok()?;
        self.rest = rest;
        Some(text)
    }

    fn head(&mut self) -> Result<Head<'de>, Error> {
        let [mark] = *self.array()?;
        Ok(match mark {
            0x00..=0x7f => Head::Unsigned(mark.into()),
            0x80..=0x8f => Head::Map((mark & 0xf).into()),
            0x90..=0x9f => Head::List((mark & 0xf).into()),
            0xa0..=0xbf => Head::Str(text(self.take((mark & 0x1f).into())?)?),
            NIL => Head::Nil,
            ESCAPE => return self.escaped(),
            0xc2 | 0xc3 => Head::Bool(mark == 0xc3),
            0xc4..=0xc6 => Head::Bytes(self.sized(1 << (mark - 0xc4))?),
            0xca => Head::F32(f32::from_be_bytes(*self.array()?)),
            0xcb => Head::F64(f64::from_be_bytes(*self.array()?)),
            0xcc..=0xcf => Head::Unsigned(self.number(1 << (mark - 0xcc))?),
            0xd0 => Head::Signed(i8::from_be_bytes(*self.array()?).into()),
            0xd1 => Head::Signed(i16::from_be_bytes(*self.array()?).into()),
            0xd2 => Head::Signed(i32::from_be_bytes(*self.array()?).into()),
            0xd3 => Head::Signed(i64::from_be_bytes(*self.array()?)),
            0xd9..=0xdb => Head::Str(text(self.sized(1 << (mark - 0xd9))?)?),
            0xdc | 0xdd => Head::List(self.number(2 << (mark - 0xdc))? as u32),
            0xde | 0xdf => Head::Map(self.number(2 << (mark - 0xde))? as u32),
            0xe0..=0xff => Head::Signed((mark as i8).into()),
            0xc7..=0xc9 | 0xd4..=0xd8 => {
                let len = match mark {
                    0xc7..=0xc9 => self.number(1 << (mark - 0xc7))? as usize,
                    _ => 1 << (mark - 0xd4),
                };
                Head::Ext(i8::from_be_bytes(*self.array()?), self.take(len)?)
            }
        })
    }

    #[cold]
    fn escaped(&mut self) -> Result<Head<'de>, Error> {
        match *self.array()? {
            [SOME] => Ok(Head::Some),
            [U128] => Ok(Head::U128(self.array()?)),
            [I128] => Ok(Head::I128(self.array()?)),
            [BYTE_LIST] => match *self.array()? {
                [mark @ 0xc4..=0xc6] => Ok(Head::ByteList(self.sized(1 << (mark - 0xc4))?)),
                _ => Err(Error::new("the bytes of a byte list are missing")),
            },
            _ => Err(Error::new("it has a marker that this build doesn't know")),
        }
    }
}

#[cold]
fn cut_off() -> Error {
    Error::new("the payload is truncated")
}

#[inline]
fn text(bytes: &[u8]) -> Result<&str, Error> {
    str::from_utf8(bytes).map_err(|_| Error::new("a string isn't valid UTF-8"))
}

/// Decodes one value.
struct Reader<'r, 'de> {
    input: &'r mut Input<'de>,
    depth: Depth,
    /// How many values the enclosing lists and maps still expect after this value.
    expected_after: u32,
}

impl<'de> Reader<'_, 'de> {
    #[inline]
    fn any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.head() {
            Ok(head) => self.visit(head, visitor),
            Err(error) => Err(error),
        }
    }

    /// Decodes a value without a fast path. Inlining would copy this into each field's decoder.
    #[inline(never)]
    fn out_of_line<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.any(visitor)
    }

    /// Decodes a struct, or the fields of a variant.
    #[inline]
    fn fields<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.input.note_struct(names);
        self.any(visitor)
    }

    #[inline]
    fn visit<V: Visitor<'de>>(self, head: Head<'de>, visitor: V) -> Result<V::Value, Error> {
        match head {
            Head::Unsigned(number) => visitor.visit_u64(number),
            Head::Str(text) => visitor.visit_borrowed_str(text),
            Head::Map(_) | Head::List(_) | Head::ByteList(_) => {
                let mut spare = None;
                let mut parts = Parts::begin(self, &head, &mut spare)?;
                let value = match head {
                    Head::Map(_) => visitor.visit_map(&mut parts),
                    _ => visitor.visit_seq(&mut parts),
                };
                match value {
                    Ok(_) if parts.has_more() => Err(parts.too_many()),
                    value => value,
                }
            }
            Head::Nil => visitor.visit_unit(),
            Head::Bool(value) => visitor.visit_bool(value),
            Head::Signed(number) => visitor.visit_i64(number),
            Head::F32(number) => visitor.visit_f32(number),
            Head::F64(number) => visitor.visit_f64(number),
            Head::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Head::Some => visitor.visit_some(self.in_some()?),
            Head::U128(bytes) => visitor.visit_u128(u128::from_be_bytes(*bytes)),
            Head::I128(bytes) => visitor.visit_i128(i128::from_be_bytes(*bytes)),
            Head::Ext(tag, data) => visitor.visit_newtype_struct(ext::reader(tag, data)),
        }
    }

    /// Decodes a number, with a fast path for small ones.
    #[inline]
    fn number<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.small_number() {
            Some(number) => visitor.visit_u64(number),
            None => self.out_of_line(visitor),
        }
    }

    /// Decodes a string, with a fast path for short ones.
    #[inline]
    fn text<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.short_text() {
            Some(text) => visitor.visit_borrowed_str(text),
            None => self.out_of_line(visitor),
        }
    }

    fn in_some(self) -> Result<Self, Error> {
        Ok(Self { depth: self.depth.in_some()?, ..self })
    }
}

macro_rules! forward {
    ($to:ident: $($method:ident)*) => {
        $(#[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.$to(visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for Reader<'_, 'de> {
    type Error = Error;

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.input.format == Format::Extended
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.input.note_buffered();
        self.any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        LossHints::raise_ignored();
        self.input.note(|notes, offset_from_end| notes.ignored.push(offset_from_end));
        // The parts of an ignored value need no notes.
        let (notes, Self { input, depth, expected_after }) = (self.input.notes.take(), self);
        let value = Reader { input: &mut *input, depth, expected_after }.any(visitor);
        input.notes = notes;
        value
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(names, visitor)
    }

    forward! {
        out_of_line: deserialize_bool deserialize_f32 deserialize_f64 deserialize_char deserialize_bytes
        deserialize_byte_buf deserialize_unit deserialize_map
    }

    forward! {
        number: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
    }

    forward! { text: deserialize_str deserialize_string deserialize_identifier }

    /// Types such as `Vec<u8>` expect a list, even if the value was written as bytes.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.head()? {
            // This is faster than `Parts`.
            Head::Bytes(bytes) | Head::ByteList(bytes) => byte_list::visit(bytes, visitor),
            head => self.visit(head, visitor),
        }
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    /// In the plain format, a 128-bit number is written as its bytes.
    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.head()? {
            Head::Bytes(bytes) if let Ok(bytes) = bytes.try_into() => {
                self.visit(Head::I128(bytes), visitor)
            }
            head => self.visit(head, visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.head()? {
            Head::Bytes(bytes) if let Ok(bytes) = bytes.try_into() => {
                self.visit(Head::U128(bytes), visitor)
            }
            head => self.visit(head, visitor),
        }
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.input.rest {
            [NIL, rest @ ..] => {
                self.input.rest = rest;
                return visitor.visit_none();
            }
            [ESCAPE, SOME, rest @ ..] => self.input.rest = rest,
            _ => {}
        }
        visitor.visit_some(self.in_some()?)
    }

    /// A unit struct is written as an empty list in the plain format, and as nil in the extended
    /// one.
    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.input.head()? {
            Head::List(0) => visitor.visit_unit(),
            head => self.visit(head, visitor),
        }
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        if name == EXT
            && let Head::Ext(tag, data) = self.input.head()?
        {
            return visitor.visit_newtype_struct(ext::reader(tag, data));
        }
        visitor.visit_newtype_struct(self)
    }

    /// Decodes a variant. A unit variant is encoded as its name, any other as `{name: values}`.
    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Self { input, mut depth, expected_after } = self;
        let values = input.rest.strip_prefix(&[VARIANT]);
        if let Some(rest) = values {
            (input.rest, depth) = (rest, depth.in_list()?);
        }
        let has_values = values.is_some();
        input.note_variant(names);
        visitor.visit_enum(Variant { reader: Self { input, depth, expected_after }, has_values })
    }
}
