//! Shows the parts of a value to a [`Visitor`], through the value's `Serialize`.

use serde::{Serialize, Serializer, ser};

use crate::base::codec::format::Error;

pub(super) trait Visitor {
    /// Sees the name of the type of each part, before its content.
    #[inline]
    fn on_type(&mut self, _: &'static str) {}

    fn on_content(&mut self, _: Content) {}

    /// Sees the value of each float, before its content.
    fn on_float(&mut self, _: f64) {}
}

/// What a part consists of, apart from the parts within it.
pub(super) enum Content {
    /// A number, a `bool` or a `char` of this size.
    Scalar(usize),
    /// A text or bytes of this length.
    Bytes(usize),
    None,
    Variant,
    List,
    Map,
    Nothing,
}

pub(super) struct Walk<V>(pub(super) V);

impl<V: Visitor> Walk<V> {
    pub(super) fn visit<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Error> {
        self.0.on_type(std::any::type_name::<T>());
        part.serialize(self)
    }
}

/// A value of any type, which shows its parts to a visitor of the type `V`.
pub(super) trait Walkable<V> {
    fn show(&self, walk: &mut Walk<V>) -> Result<(), Error>;
}

impl<T: Serialize, V: Visitor> Walkable<V> for T {
    fn show(&self, walk: &mut Walk<V>) -> Result<(), Error> {
        walk.visit(self)
    }
}

type Name = &'static str;

/// Each method shows the content after `=>`, and then returns `$value` of the walk.
macro_rules! contents {
    ($result:ty = $value:expr; $($method:ident($($name:tt: $type:ty),*) => $content:expr,)*) => {$(
        fn $method(self, $($name: $type),*) -> Result<$result, Error> {
            self.0.on_content($content);
            Ok($value(self))
        }
    )*};
}

macro_rules! scalars {
    ($($method:ident: $type:ty),*) => {
        contents! { () = |_| (); $($method(_: $type) => Content::Scalar(size_of::<$type>()),)* }
    };
}

macro_rules! wrappers {
    ($($method:ident($($type:ty),*) => $content:expr,)*) => {$(
        fn $method<T: Serialize + ?Sized>(self, $(_: $type,)* part: &T) -> Result<(), Error> {
            self.0.on_content($content);
            self.visit(part)
        }
    )*};
}

impl<V: Visitor> Serializer for &mut Walk<V> {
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
        serialize_i128: i128, serialize_u128: u128, serialize_bool: bool, serialize_char: char
    }

    fn serialize_f32(self, float: f32) -> Result<(), Error> {
        self.0.on_float(float.into());
        self.0.on_content(Content::Scalar(size_of::<f32>()));
        Ok(())
    }

    fn serialize_f64(self, float: f64) -> Result<(), Error> {
        self.0.on_float(float);
        self.0.on_content(Content::Scalar(size_of::<f64>()));
        Ok(())
    }

    contents! {
        () = |_| ();
        serialize_str(text: &str) => Content::Bytes(text.len()),
        serialize_bytes(bytes: &[u8]) => Content::Bytes(bytes.len()),
        serialize_none() => Content::None,
        serialize_unit() => Content::Nothing,
        serialize_unit_struct(_: Name) => Content::Nothing,
        serialize_unit_variant(_: Name, _: u32, _: Name) => Content::Variant,
    }

    contents! {
        Self = std::convert::identity;
        serialize_seq(_: Option<usize>) => Content::List,
        serialize_map(_: Option<usize>) => Content::Map,
        serialize_tuple(_: usize) => Content::Nothing,
        serialize_tuple_struct(_: Name, _: usize) => Content::Nothing,
        serialize_struct(_: Name, _: usize) => Content::Nothing,
        serialize_tuple_variant(_: Name, _: u32, _: Name, _: usize) => Content::Variant,
        serialize_struct_variant(_: Name, _: u32, _: Name, _: usize) => Content::Variant,
    }

    wrappers! {
        serialize_some() => Content::Nothing,
        serialize_newtype_struct(Name) => Content::Nothing,
        serialize_newtype_variant(Name, u32, Name) => Content::Variant,
    }
}

macro_rules! parts {
    ($($trait:ident { $($method:ident($($key:ty)?)),* })*) => {$(
        impl<V: Visitor> ser::$trait for &mut Walk<V> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? part: &T) -> Result<(), Error> {
                self.visit(part)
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
