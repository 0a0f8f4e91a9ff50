//! Recognizes an enum without fields by what its `Deserialize` asks for.

use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer as _, Visitor};

use crate::runtime::panics::caught;

/// Whether `T` is an enum whose variants have no fields, or an `Option` of one.
pub(super) fn is_plain<T: DeserializeOwned>() -> bool {
    let mut count = 0;
    let is_name = |variant, count: &mut usize| {
        caught(|| T::deserialize(Probe { variant, count }).is_ok()).unwrap_or(false)
    };
    is_name(0, &mut count) && (1..count).all(|variant| is_name(variant, &mut 0))
}

/// Answers an enum with the bare name of one variant, and refuses all other types.
struct Probe<'a> {
    variant: usize,
    /// Receives the number of variants.
    count: &'a mut usize,
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("no enum"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.count = variants.len();
        let name = variants.get(self.variant).ok_or_else(|| Error::custom("no variant"))?;
        visitor.visit_enum((*name).into_deserializer())
    }

    // A wrapper isn't entered, because it may contain itself.
    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
