//! Decodes MessagePack's `ext` values as rmp-serde does: a newtype struct around a tag and bytes.
//!
//! Any value may turn out to be an `ext`. Calling rmp-serde for it would compile a second decoder for every
//! type of message and state.

use serde::de::value::SeqDeserializer;
use serde::de::{Deserializer, IntoDeserializer, Visitor};

use crate::base::codec::format::Error;

/// Reads the content of the newtype struct.
pub(super) fn reader(tag: i8, data: &[u8]) -> impl Deserializer<'_, Error = Error> {
    SeqDeserializer::new([Part::Tag(tag), Part::Data(data)].into_iter())
}

enum Part<'de> {
    Tag(i8),
    Data(&'de [u8]),
}

impl<'de> IntoDeserializer<'de, Error> for Part<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Part<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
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
