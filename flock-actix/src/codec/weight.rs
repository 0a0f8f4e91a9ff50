//! Estimates how much memory a value takes. Its encoding says little about that: a string of three letters
//! has 4 bytes there, and 56 in memory.

use serde::{Serialize, Serializer, ser};

use crate::codec::format::Error;
use crate::runtime::panics::caught;

/// The pointer, the length and the capacity of a string or a collection.
const HANDLE: usize = 3 * size_of::<usize>();

/// Fields that serde skips aren't counted. If the value's `Serialize` fails, neither is the rest.
pub(crate) fn weigh<T: Serialize>(value: &T) -> usize {
    let mut sum = Sum(0);
    let _ = caught(|| value.serialize(&mut sum));
    // For padding, and for the spare capacity of collections.
    sum.0 + sum.0 / 4
}

/// What an allocator takes for this many bytes.
fn allocation(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { (bytes + 8).next_multiple_of(16).max(32) }
}

struct Sum(usize);

impl Sum {
    const fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.0 += bytes;
        Ok(())
    }
}

macro_rules! scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, _: $type) -> Result<(), Error> {
            self.add(size_of::<$type>())
        }
    )*};
}

/// The beginning of a list, a map or a struct adds the bytes after `=>`.
macro_rules! beginnings {
    ($($method:ident($($type:ty),*) => $bytes:expr,)*) => {$(
        fn $method(self, $(_: $type),*) -> Result<Self, Error> {
            self.0 += $bytes;
            Ok(self)
        }
    )*};
}

type Name = &'static str;

impl Serializer for &mut Sum {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn is_human_readable(&self) -> bool {
        false
    }

    scalars! {
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64,
        serialize_i128: i128, serialize_u128: u128, serialize_f32: f32, serialize_f64: f64,
        serialize_bool: bool, serialize_char: char
    }

    beginnings! {
        serialize_seq(Option<usize>) => HANDLE + 16,
        serialize_map(Option<usize>) => HANDLE + 64,
        serialize_tuple(usize) => 0,
        serialize_tuple_struct(Name, usize) => 0,
        serialize_struct(Name, usize) => 0,
        serialize_tuple_variant(Name, u32, Name, usize) => 8,
        serialize_struct_variant(Name, u32, Name, usize) => 8,
    }

    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.serialize_bytes(text.as_bytes())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.add(HANDLE + allocation(bytes.len()))
    }

    /// `None` is as large as the value that it lacks, which is unknown.
    fn serialize_none(self) -> Result<(), Error> {
        self.add(HANDLE)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_variant(self, _: Name, _: u32, _: Name) -> Result<(), Error> {
        self.add(8)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        _: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.add(8).and_then(|()| value.serialize(self))
    }
}

macro_rules! parts {
    ($($trait:ident { $($method:ident($($key:ty)?)),* })*) => {$(
        impl ser::$trait for &mut Sum {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? part: &T) -> Result<(), Error> {
                part.serialize(&mut **self)
            })*

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(Name) }
    SerializeStructVariant { serialize_field(Name) }
}
