//! Lets a message that was sent without arguments be read by a method that has gained some.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::base::codec;

/// Wraps the deserializer of a struct, and then its visitor, so that a unit is a struct without fields.
#[derive(Debug)]
pub struct UnitAsEmpty<T>(pub T);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for UnitAsEmpty<D> {
    type Error = D::Error;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(UnitAsEmpty(visitor))
    }

    /// Flock's decoder needs the names to notice a rename. Other formats take no unit for a struct.
    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        if codec::is_own_error::<D::Error>() {
            self.0.deserialize_struct(name, fields, UnitAsEmpty(visitor))
        } else {
            self.deserialize_any(visitor)
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for UnitAsEmpty<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    #[inline]
    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_map(NoFields(PhantomData))
    }

    #[inline]
    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(fields)
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, fields: A) -> Result<V::Value, A::Error> {
        // The plain format, which stored messages have, writes a unit struct as an empty list.
        if fields.size_hint() == Some(0) { self.visit_unit() } else { self.0.visit_seq(fields) }
    }
}

/// An empty map. serde's own would compile the decoder of each field once more.
struct NoFields<E>(PhantomData<E>);

impl<'de, E: Error> MapAccess<'de> for NoFields<E> {
    type Error = E;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, _: K) -> Result<Option<K::Value>, E> {
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, _: V) -> Result<V::Value, E> {
        Err(E::custom("an empty map has no value"))
    }
}
