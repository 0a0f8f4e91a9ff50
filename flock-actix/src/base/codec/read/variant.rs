//! Decodes enum variants.

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error as _, Unexpected, VariantAccess,
    Visitor,
};

use crate::base::codec::format::Error;
use crate::base::codec::read::Reader;

pub(super) struct Variant<'r, 'de> {
    pub(super) reader: Reader<'r, 'de>,
    pub(super) has_values: bool,
}

impl<'r, 'de> Variant<'r, 'de> {
    fn values(self, wanted: &str) -> Result<Reader<'r, 'de>, Error> {
        if self.has_values {
            Ok(self.reader)
        } else {
            Err(Error::invalid_type(Unexpected::UnitVariant, &wanted))
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    #[inline]
    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        let Reader { input, depth, expected_after } = self.reader;
        let name = seed.deserialize(Reader { input: &mut *input, depth, expected_after })?;
        Ok((name, Self { reader: Reader { input, depth, expected_after }, ..self }))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    #[inline]
    fn unit_variant(self) -> Result<(), Error> {
        if self.has_values { Deserialize::deserialize(self.reader) } else { Ok(()) }
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.values("a newtype variant")?)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.values("a tuple variant")?.deserialize_seq(visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.values("a struct variant")?.fields(names, visitor)
    }
}
