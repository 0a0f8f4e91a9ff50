//! Decodes the bodies of control frames with serde.
//!
//! This module has its own decoder, because rmp-serde's would double the crate's build time.
//! rmp-serde generates code for every combination of Rust type and MessagePack value. Our decoder
//! accepts a list or map only where the type expects one, so each type adds little code.

use serde::de::value::Error;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

/// The bytes that haven't been decoded yet.
pub(super) struct Decoder<'de>(pub(super) &'de [u8]);

/// A MessagePack scalar, or the length of a list or map whose elements follow.
#[derive(Debug)]
pub(super) enum Value<'de> {
    Nil,
    Bool(bool),
    Number(u64),
    Text(&'de str),
    Bytes(&'de [u8]),
    List(usize),
    Map(usize),
    /// A value of a type that no control frame contains: a negative number, float or extension.
    Other,
}

impl<'de> Decoder<'de> {
    fn take(&mut self, len: usize) -> Result<&'de [u8], Error> {
        let (taken, rest) =
            self.0.split_at_checked(len).ok_or_else(|| Error::custom("it is truncated"))?;
        self.0 = rest;
        Ok(taken)
    }

    /// Reads a big-endian number of this many bytes.
    fn number(&mut self, len: usize) -> Result<u64, Error> {
        Ok(self.take(len)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn len(&mut self, len: usize) -> Result<usize, Error> {
        usize::try_from(self.number(len)?).map_err(Error::custom)
    }

    fn other(&mut self, len: usize) -> Result<Value<'de>, Error> {
        self.take(len).map(|_| Value::Other)
    }

    fn text(&mut self, len: usize) -> Result<Value<'de>, Error> {
        std::str::from_utf8(self.take(len)?).map(Value::Text).map_err(Error::custom)
    }

    /// Reads a value, but not the elements that it contains.
    pub(super) fn value(&mut self) -> Result<Value<'de>, Error> {
        let mark = self.number(1)?;
        let low = (mark & 0x1f) as usize;
        Ok(match mark {
            0x00..=0x7f => Value::Number(mark),
            0x80..=0x8f => Value::Map(low),
            0x90..=0x9f => Value::List(low & 0xf),
            0xa0..=0xbf => return self.text(low),
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Bool(mark == 0xc3),
            0xc4..=0xc6 => {
                let len = self.len(1 << (mark - 0xc4))?;
                Value::Bytes(self.take(len)?)
            }
            0xc7..=0xc9 => {
                let len = self.len(1 << (mark - 0xc7))?;
                return self.other(len + 1);
            }
            0xca | 0xcb => return self.other(4 << (mark - 0xca)),
            0xcc..=0xcf => Value::Number(self.number(1 << (mark - 0xcc))?),
            0xd0..=0xd3 => return self.other(1 << (mark - 0xd0)),
            0xd4..=0xd8 => return self.other((1 << (mark - 0xd4)) + 1),
            0xd9..=0xdb => {
                let len = self.len(1 << (mark - 0xd9))?;
                return self.text(len);
            }
            0xdc | 0xdd => Value::List(self.len(2 << (mark - 0xdc))?),
            0xde | 0xdf => Value::Map(self.len(2 << (mark - 0xde))?),
            0xe0..=0xff => Value::Other,
            _ => return Err(Error::custom(format!("unexpected type {mark:#04x}"))),
        })
    }
}

impl Value<'_> {
    /// The number of direct children of a list or map. Keys and values count separately.
    pub(super) const fn elements(&self) -> usize {
        match self {
            Self::List(len) => *len,
            Self::Map(len) => len.saturating_mul(2),
            _ => 0,
        }
    }

    #[cold]
    fn instead_of(&self, wanted: &str) -> Error {
        Error::custom(format!("expected {wanted}, found {self:.100?}"))
    }
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    /// Reads a scalar. The visitor rejects it if its type is wrong.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value()? {
            Value::Nil => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(value),
            Value::Number(value) => visitor.visit_u64(value),
            Value::Text(value) => visitor.visit_borrowed_str(value),
            Value::Bytes(value) => visitor.visit_borrowed_bytes(value),
            other => Err(other.instead_of("a value without elements")),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct identifier
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0.strip_prefix(&[0xc0]) {
            Some(rest) => {
                self.0 = rest;
                visitor.visit_none()
            }
            None => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value()? {
            Value::List(left) => {
                Elements { from: self, left }.all(|elements| visitor.visit_seq(elements))
            }
            other => Err(other.instead_of("a list")),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value()? {
            Value::Map(left) => {
                Elements { from: self, left }.all(|elements| visitor.visit_map(elements))
            }
            other => Err(other.instead_of("a map")),
        }
    }

    /// Reads a map from field names to values, or a list of all fields.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.0.first() {
            Some(0x90..=0x9f | 0xdc | 0xdd) => self.deserialize_seq(visitor),
            _ => self.deserialize_map(visitor),
        }
    }

    /// Reads a unit variant's name, or a map from a variant's name to its fields.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let values = self.0.strip_prefix(&[0x81]);
        self.0 = values.unwrap_or(self.0);
        visitor.visit_enum(Variant { from: self, has_values: values.is_some() })
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let mut left = 1_usize;
        while let Some(others) = left.checked_sub(1) {
            left = others.saturating_add(self.value()?.elements());
        }
        visitor.visit_unit()
    }
}

/// A list or map that is being decoded.
struct Elements<'a, 'de> {
    from: &'a mut Decoder<'de>,
    /// How many elements or entries haven't been decoded yet.
    left: usize,
}

impl<'a, 'de> Elements<'a, 'de> {
    fn all<T>(mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let value = read(&mut self)?;
        if self.left > 0 {
            return Err(Error::custom("a list or map has too many elements"));
        }
        Ok(value)
    }
}

impl<'de> SeqAccess<'de> for &mut Elements<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.from).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for &mut Elements<'_, 'de> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(&mut *self.from)
    }
}

struct Variant<'a, 'de> {
    from: &'a mut Decoder<'de>,
    has_values: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn values(self, expected: bool) -> Result<&'a mut Decoder<'de>, Error> {
        if self.has_values == expected {
            return Ok(self.from);
        }
        Err(Error::custom(
            "a variant of an enum lacks its values, or has values that it can't have",
        ))
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.from)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.values(false).map(|_| ())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.values(true)?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.values(true)?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.values(true)?.deserialize_struct("", fields, visitor)
    }
}
