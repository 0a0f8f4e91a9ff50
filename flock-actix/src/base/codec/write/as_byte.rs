//! Gets the bytes of a `Vec<u8>` or a slice, which serde passes one at a time, and as values of an unknown type.
//!
//! A loop over [`byte_of`] compiles to a plain copy. A loop over the encoder doesn't, because it has more state.

use std::any::type_name;
use std::fmt::Error;

use serde::ser::Impossible;
use serde::{Serialize, Serializer};

/// Whether [`byte_of`] works for values of this type.
#[inline]
pub(super) fn is_byte<T>() -> bool {
    type_name::<T>() == type_name::<&u8>()
}

#[inline]
pub(super) fn byte_of(value: impl Serialize) -> u8 {
    value.serialize(AsByte).unwrap_or_default()
}

/// A serializer that returns a `u8`, and refuses all other values.
struct AsByte;

type Refused = Impossible<u8, Error>;

macro_rules! refuse {
    ($($result:ty: $($method:ident$(<$value:ident>)?($($argument:ty),*))*;)*) => {$($(
        fn $method$(<$value: Serialize + ?Sized>)?(self, $(_: $argument),*) -> Result<$result, Error> {
            Err(Error)
        }
    )*)*};
}

impl Serializer for AsByte {
    type Ok = u8;
    type Error = Error;
    type SerializeSeq = Refused;
    type SerializeTuple = Refused;
    type SerializeTupleStruct = Refused;
    type SerializeTupleVariant = Refused;
    type SerializeMap = Refused;
    type SerializeStruct = Refused;
    type SerializeStructVariant = Refused;

    #[inline]
    fn serialize_u8(self, value: u8) -> Result<u8, Error> {
        Ok(value)
    }

    refuse! {
        u8: serialize_bool(bool) serialize_char(char) serialize_f32(f32) serialize_f64(f64)
            serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
            serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
            serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_some<T>(&T)
            serialize_unit() serialize_unit_struct(&str) serialize_unit_variant(&str, u32, &str)
            serialize_newtype_struct<T>(&str, &T) serialize_newtype_variant<T>(&str, u32, &str, &T);
        Refused: serialize_seq(Option<usize>) serialize_tuple(usize) serialize_map(Option<usize>)
            serialize_tuple_struct(&str, usize) serialize_tuple_variant(&str, u32, &str, usize)
            serialize_struct(&str, usize) serialize_struct_variant(&str, u32, &str, usize);
    }
}
