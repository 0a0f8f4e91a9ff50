//! Encodes messages, answers and other serde values.
//!
//! - This file encodes single values.
//! - `parts`: elements, entries and fields of lists, maps and structs; markers and lengths.
//! - `value`: hides the type of the value. `as_byte`: gets the bytes of a `Vec<u8>`.

mod as_byte;
mod parts;
pub(super) mod value;

use std::cell::Cell;
use std::fmt::{Debug, Display};

use serde::{Serialize, Serializer, ser};

use crate::base::codec::digest::digest;
use crate::base::codec::format::{
    Depth, ESCAPE, EXT, EXTENDED, Error, Format, I128, NIL, SOME, U128, VARIANT, of_type,
};
use crate::base::codec::read::decode_into;
use crate::base::codec::read::slot::Slot;
use crate::base::codec::write::parts::{
    BIN, Kind, Parts, write_head, write_len, write_number, write_text,
};
use crate::base::codec::write::value::{Value, Writable, with_slot_like};
use crate::base::error::CallError;
use crate::base::error::amounts::Excess;
use crate::base::runtime::panics::caught;
use crate::base::spare_buffers::{self, LARGE};

/// Maximum size of a payload, in bytes.
const MAX_PAYLOAD: usize = 16 << 20;

/// If serde_json's `arbitrary_precision` feature is on, a JSON number is serialized as a struct
/// whose only field holds the digits. This is the name of both the struct and the field.
const JSON_NUMBER: &str = "$serde_json::private::Number";

thread_local! {
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// An encoded value. On drop, its buffer is kept for reuse: a small one by its thread, and a large one by the process.
pub(crate) struct Encoded(pub(crate) Vec<u8>);

impl Encoded {
    #[inline]
    pub(super) fn empty() -> Self {
        // Take the thread's buffer instead of borrowing it. A user's `Serialize` may send a message
        // itself, and that nested encoding needs its own buffer.
        let mut bytes = SCRATCH.try_with(Cell::take).unwrap_or_default();
        bytes.clear();
        Self(bytes)
    }
}

impl Drop for Encoded {
    #[inline(always)]
    fn drop(&mut self) {
        if self.0.capacity() <= LARGE {
            let _ = SCRATCH.try_with(|scratch| scratch.swap(Cell::from_mut(&mut self.0)));
        } else {
            spare_buffers::recycle(std::mem::take(&mut self.0));
        }
    }
}

/// Encodes a message to a bird, or the bird's answer. `species` is used only in the error. This
/// runs the user's `Serialize`, which may fail, panic, or send messages itself.
pub(crate) fn encode_for(species: &str, value: &dyn Value) -> Result<Encoded, CallError> {
    let mut encoded = Encoded::empty();
    let checked = match write_value(&mut encoded.0, Format::Extended, value) {
        Ok(notes) if !notes.wide_number => return Ok(encoded),
        written => written.and_then(|notes| check(&encoded.0, &notes, value)),
    };
    checked.map(|()| encoded).map_err(|why| not_encodable(species, why))
}

/// Checks that the receiver can decode what was written.
#[cold]
fn check(bytes: &[u8], notes: &EncodeNotes, value: &dyn Value) -> Result<(), String> {
    with_slot_like(value, |slot| read_back(bytes, notes, slot))
}

#[cold]
fn not_encodable(species: &str, why: String) -> CallError {
    CallError::NotEncodable(format!("{species}: {why}"))
}

/// Encodes a value without checking that it can be decoded.
pub(crate) fn encode(value: &dyn Writable) -> Result<Vec<u8>, CallError> {
    encode_as(Format::Extended, value)
}

/// Like [`encode`], but in the plain format, even if that changes the value.
#[cfg(any(test, all(feature = "testing", feature = "noise")))]
pub(crate) fn encode_plainly(value: &dyn Writable) -> Result<Vec<u8>, CallError> {
    encode_as(Format::Plain, value)
}

pub(super) fn encode_as(format: Format, value: &dyn Writable) -> Result<Vec<u8>, CallError> {
    let mut bytes = Vec::new();
    write_value(&mut bytes, format, value).map_err(CallError::NotEncodable)?;
    Ok(bytes)
}

/// Appends an encoded value to `out`. The error names the type of the value.
#[inline(always)]
pub(super) fn write_value(
    out: &mut Vec<u8>,
    format: Format,
    value: &dyn Writable,
) -> Result<EncodeNotes, String> {
    let notes = write_any_size(out, format, value)?;
    if out.len() <= MAX_PAYLOAD { Ok(notes) } else { Err(too_large(value, out.len())) }
}

/// Like [`write_value`], without the limit of a message. A snapshot has none.
#[inline(always)]
pub(super) fn write_any_size(
    out: &mut Vec<u8>,
    format: Format,
    value: &dyn Writable,
) -> Result<EncodeNotes, String> {
    if format == Format::Extended {
        out.extend_from_slice(&[ESCAPE, EXTENDED]);
    }
    let mut output = Output::new(std::mem::take(out), format);
    let written = caught(|| value.write_to(Writer::new(&mut output, Depth::default())));
    *out = output.bytes;
    match written {
        Ok(Ok(())) => Ok(output.notes),
        Ok(Err(error)) => Err(not_written(value, &error)),
        Err(panic) => Err(not_written(value, &panic)),
    }
}

/// How many bytes a snapshot has when it is encoded.
pub(crate) fn encoded_size(value: &dyn Writable) -> Result<usize, String> {
    let mut bytes = Vec::new();
    write_any_size(&mut bytes, Format::Extended, value).map(|_| bytes.len())
}

#[cold]
fn too_large(value: &dyn Writable, size: usize) -> String {
    not_written(
        value,
        &format_args!("when encoded, it has {}", Excess { size, limit: MAX_PAYLOAD }),
    )
}

#[cold]
fn not_written(value: &dyn Writable, why: &dyn Display) -> String {
    of_type(value.type_name(), &why.to_string())
}

/// Decodes a value that was just encoded, to check that the receiver will be able to decode it.
#[cold]
pub(super) fn read_back(
    bytes: &[u8],
    written: &EncodeNotes,
    slot: &mut dyn Slot,
) -> Result<(), String> {
    decode_into(bytes, slot).map_err(|error| {
        let remedy = if written.wide_number {
            "serde can't read `u128` and `i128` in types that are untagged, internally tagged or flattened: encode \
             them as text there, with `#[serde(with = \"…\")]`"
        } else {
            "its `Deserialize` must read what its `Serialize` writes"
        };
        format!("the encoded value can't be read back: {}; {remedy}", error.text())
    })
}

/// Warning signs that the encoder collects while it writes a value. Each one means that the value
/// might not decode correctly.
#[derive(Clone, Debug, Default)]
pub(super) struct EncodeNotes {
    /// A `Some` will be decoded as `None`, because the plain format can't represent it.
    pub(super) some_became_none: bool,
    /// A type asked whether the format is human-readable, so the plain and the extended format may
    /// encode it differently.
    pub(super) asked_if_human_readable: Cell<bool>,
    /// The value contains a `u128` or `i128`.
    pub(super) wide_number: bool,
    /// How deep its lists and maps are nested.
    pub(super) levels: u8,
}

struct Output {
    bytes: Vec<u8>,
    format: Format,
    notes: EncodeNotes,
    /// Whether the element just added to a byte list was a `u8`, and so was written as a raw byte.
    added_byte: bool,
    /// Set for a [`fingerprint`].
    hashes_sets: bool,
}

impl Output {
    #[inline]
    fn new(bytes: Vec<u8>, format: Format) -> Self {
        Self { bytes, format, notes: EncodeNotes::default(), added_byte: false, hashes_sets: false }
    }
}

/// A hash that equal values of one type share, also if their maps and `HashSet`s list their items in
/// different orders. It isn't stored. `None` if the value can't be encoded.
pub(crate) fn fingerprint(value: &dyn Writable) -> Option<u64> {
    fingerprint_at(value, Depth::default()).ok()
}

fn fingerprint_at(value: &dyn Writable, depth: Depth) -> Result<u64, Error> {
    let output = Output::new(vec![ESCAPE, EXTENDED], Format::Extended);
    let mut output = Output { hashes_sets: true, ..output };
    value.write_to(Writer::new(&mut output, depth))?;
    Ok(digest(&output.bytes))
}

/// serde passes a set as a list, so only the name of its type tells that its order means nothing.
fn is_unordered(type_name: &str) -> bool {
    let outer = type_name.split('<').next().unwrap_or_default();
    outer.ends_with("::HashSet") || outer.ends_with("::BinaryHeap")
}

/// Encodes one value.
pub(crate) struct Writer<'w> {
    output: &'w mut Output,
    depth: Depth,
    in_byte_list: bool,
}

impl<'w> Writer<'w> {
    #[inline]
    fn new(output: &'w mut Output, depth: Depth) -> Self {
        Self { output, depth, in_byte_list: false }
    }

    /// Starts an enum variant that has values. Returns the writer for the values.
    #[inline]
    fn variant(self, name: &str) -> Result<Self, Error> {
        self.output.bytes.push(VARIANT);
        write_text(&mut self.output.bytes, name)?;
        let depth = self.output.enter(self.depth)?;
        Ok(Self::new(self.output, depth))
    }

    /// Starts a list, map or struct. `declared_len` is the expected number of elements or entries. If it
    /// turns out to be wrong, the written length is corrected at the end.
    #[inline]
    fn begin(self, kind: Kind, declared_len: usize) -> Result<Parts<'w>, Error> {
        let depth = self.output.enter(self.depth)?;
        Parts::begin(self.output, depth, kind, declared_len)
    }

    /// Writes a 128-bit number as 16 bytes. The extended format uses this method only for numbers
    /// that don't fit into 64 bits.
    fn wide(self, mark: u8, number: [u8; 16]) -> Result<(), Error> {
        if self.output.format == Format::Plain {
            return self.serialize_bytes(&number);
        }
        self.output.bytes.extend([ESCAPE, mark]);
        self.output.bytes.extend(number);
        Ok(())
    }
}

macro_rules! widen {
    ($to:ident: $($method:ident($type:ty)),*) => {
        $(#[inline]
        fn $method(self, value: $type) -> Result<(), Error> {
            self.$to(value.into())
        })*
    };
}

impl<'w> Serializer for Writer<'w> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'w>;
    type SerializeTuple = Parts<'w>;
    type SerializeTupleStruct = Parts<'w>;
    type SerializeTupleVariant = Parts<'w>;
    type SerializeMap = Parts<'w>;
    type SerializeStruct = Parts<'w>;
    type SerializeStructVariant = Parts<'w>;

    /// Returns `true` in the extended format, so that encoding agrees with decoding. serde decodes
    /// untagged, internally tagged and flattened types from a buffer that always claims to be
    /// human-readable. An `IpAddr` in such a type would fail to decode if it were written in
    /// binary.
    fn is_human_readable(&self) -> bool {
        self.output.notes.asked_if_human_readable.set(true);
        self.output.format == Format::Extended
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.output.bytes.push(0xc2 | u8::from(value));
        Ok(())
    }

    widen! { serialize_i64: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32) }
    widen! { serialize_u64: serialize_u16(u16), serialize_u32(u32) }

    fn serialize_i64(self, value: i64) -> Result<(), Error> {
        match u64::try_from(value) {
            Ok(value) => self.serialize_u64(value),
            Err(_) => rmp_serde::Serializer::new(&mut self.output.bytes)
                .serialize_i64(value)
                .map_err(ser::Error::custom),
        }
    }

    fn serialize_i128(self, value: i128) -> Result<(), Error> {
        self.output.notes.wide_number = true;
        match i64::try_from(value) {
            Ok(value) if self.output.format == Format::Extended => self.serialize_i64(value),
            _ => self.wide(I128, value.to_be_bytes()),
        }
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Result<(), Error> {
        if self.in_byte_list {
            self.output.bytes.push(value);
            self.output.added_byte = true;
            return Ok(());
        }
        self.serialize_u64(value.into())
    }

    #[inline]
    fn serialize_u64(self, value: u64) -> Result<(), Error> {
        write_number(&mut self.output.bytes, value)
    }

    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        self.output.notes.wide_number = true;
        match u64::try_from(value) {
            Ok(value) if self.output.format == Format::Extended => self.serialize_u64(value),
            _ => self.wide(U128, value.to_be_bytes()),
        }
    }

    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        self.output.bytes.push(0xca);
        self.output.bytes.extend_from_slice(&value.to_be_bytes());
        Ok(())
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        self.output.bytes.push(0xcb);
        self.output.bytes.extend_from_slice(&value.to_be_bytes());
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<(), Error> {
        write_text(&mut self.output.bytes, value)
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        write_len(&mut self.output.bytes, value.len(), BIN)?;
        spare_buffers::reserve(&mut self.output.bytes, value.len());
        self.output.bytes.extend_from_slice(value);
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let Self { output, depth, .. } = self;
        let start = output.bytes.len();
        value.serialize(Writer::new(output, depth.in_some()?))?;
        if matches!(output.bytes.get(start..), Some([NIL, ..] | [ESCAPE, SOME, ..])) {
            match output.format {
                Format::Plain => output.notes.some_became_none = true,
                Format::Extended => drop(output.bytes.splice(start..start, [ESCAPE, SOME])),
            }
        }
        Ok(())
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Error> {
        self.output.bytes.push(NIL);
        Ok(())
    }

    #[inline]
    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        match self.output.format {
            Format::Plain => write_head(&mut self.output.bytes, Kind::List, 0),
            Format::Extended => self.serialize_unit(),
        }
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<(), Error> {
        self.serialize_str(variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        if name == EXT {
            return rmp_serde::Serializer::new(&mut self.output.bytes)
                .serialize_newtype_struct(name, value)
                .map_err(ser::Error::custom);
        }
        value.serialize(Self { in_byte_list: false, ..self })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.variant(variant)?)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Parts<'w>, Error> {
        self.begin(Kind::List, len.unwrap_or(0))
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<(), Error> {
        let mut items = items.into_iter();
        if self.output.hashes_sets && is_unordered(std::any::type_name::<I>()) {
            let depth = self.output.enter(self.depth)?;
            let add =
                |sum: u64, item| Ok::<_, Error>(sum.wrapping_add(fingerprint_at(&item, depth)?));
            return Writer::new(self.output, depth).serialize_u64(items.try_fold(0, add)?);
        }
        let (least, most) = items.size_hint();
        let mut list = self.serialize_seq(most.filter(|most| *most == least))?;
        if as_byte::is_byte::<I::Item>() && list.is_byte_list() {
            list.extend_bytes(items.map(as_byte::byte_of));
        } else {
            items.try_for_each(|item| ser::SerializeSeq::serialize_element(&mut list, &item))?;
        }
        ser::SerializeSeq::end(list)
    }

    #[inline]
    fn serialize_tuple(self, len: usize) -> Result<Parts<'w>, Error> {
        self.begin(Kind::List, len)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<Parts<'w>, Error> {
        self.begin(Kind::List, len)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Parts<'w>, Error> {
        self.variant(variant)?.begin(Kind::List, len)
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Parts<'w>, Error> {
        self.begin(Kind::Map, len.unwrap_or(0))
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, len: usize) -> Result<Parts<'w>, Error> {
        self.begin(if name == JSON_NUMBER { Kind::JsonNumber } else { Kind::Map }, len)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Parts<'w>, Error> {
        self.variant(variant)?.begin(Kind::Map, len)
    }
}

impl Output {
    #[inline]
    fn enter(&mut self, depth: Depth) -> Result<Depth, Error> {
        depth.in_list().inspect(|inner| self.notes.levels = self.notes.levels.max(inner.levels()))
    }

    /// Rewrites a serde_json number from a map to an ordinary number, if that is lossless.
    /// serde_json encodes numbers as maps if its feature `arbitrary_precision` is on. Builds
    /// without the feature can't decode these maps as numbers.
    #[cold]
    fn simplify_number(&mut self, start: usize) -> Result<(), Error> {
        // The digits come after the map's marker, the key's marker, the key itself, and the marker
        // of the digit string. Each marker is one byte.
        let digits = self.bytes.get(start + 3 + JSON_NUMBER.len()..).unwrap_or_default();
        let digits = String::from_utf8_lossy(digits).into_owned();
        let is_exact = |number: &dyn Debug| format!("{number:?}") == digits;
        let end = self.bytes.len();
        let writer = Writer::new(self, Depth::default());
        if let Some(number) = digits.parse::<u64>().ok().filter(|number| is_exact(number)) {
            writer.serialize_u64(number)?;
        } else if let Some(number) = digits.parse::<i64>().ok().filter(|number| is_exact(number)) {
            writer.serialize_i64(number)?;
        } else if let Some(number) = digits.parse::<f64>().ok().filter(|number| is_exact(number)) {
            writer.serialize_f64(number)?;
        } else {
            return Ok(());
        }
        self.bytes.drain(start..end);
        Ok(())
    }
}
