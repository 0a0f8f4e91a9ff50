//! Decodes MessagePack's `ext` values as rmp-serde does: a newtype struct around a tag and bytes.
//!
//! Any value may turn out to be an `ext`. Calling rmp-serde for it would compile a second decoder for every
//! type of message and state.

use serde::de::value::{self, SeqDeserializer};
use serde::de::{Deserializer, Error as _, IntoDeserializer, Visitor};

use crate::codec::format::Error;

pub(super) fn visit<'de, V: Visitor<'de>>(
    tag: i8,
    data: &'de [u8],
    visitor: V,
) -> Result<V::Value, Error> {
    let parts = [Part::Tag(tag), Part::Data(data)];
    visitor.visit_newtype_struct(SeqDeserializer::new(parts.into_iter())).map_err(Error::custom)
}

enum Part<'de> {
    Tag(i8),
    Data(&'de [u8]),
}

impl<'de> IntoDeserializer<'de> for Part<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Part<'de> {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        match self {
            Self::Tag(tag) => visitor.visit_i8(tag),
            Self::Data(data) => visitor.visit_borrowed_bytes(data),
        }
    }

    serde::forward_to_deserialize_any! {
        bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 char str string unit option seq bytes byte_buf map
        unit_struct newtype_struct tuple_struct struct identifier tuple enum ignored_any
    }
}
