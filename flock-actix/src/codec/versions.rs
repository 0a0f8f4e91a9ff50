//! The versions of stored types. A state's version is in its record. A map's value and a bird's arguments
//! begin with theirs, unless it is 1.
//!
//! Nothing else can be upgraded, so a type with a version is refused wherever else it would be stored.

use std::any::{TypeId, type_name};
use std::sync::LazyLock;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer, ser};

use crate::codec::format::{ESCAPE, Error, Format, VERSION};
use crate::codec::kept::encode_args;
use crate::runtime::panics::caught;

/// A type that implements [`Versioned`](crate::Versioned).
#[derive(Debug)]
pub struct TypeVersion {
    id: TypeId,
    name: fn() -> &'static str,
    version: u32,
}

inventory::collect!(TypeVersion);

static NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| inventory::iter::<TypeVersion>().map(|it| (it.name)()).collect());

impl TypeVersion {
    /// Erases the type.
    pub const fn of<T: 'static>(version: u32) -> Self {
        Self { id: TypeId::of::<T>(), name: type_name::<T>, version }
    }
}

/// The version of exactly this type, if it has one.
pub(crate) fn own_version<T: 'static>() -> Option<u32> {
    inventory::iter::<TypeVersion>().find(|it| it.id == TypeId::of::<T>()).map(|it| it.version)
}

/// Like [`encode_args`], with the version of `T` in front.
pub(crate) fn encode_versioned<T: Serialize + DeserializeOwned + 'static>(
    what: &str,
    latest: Format,
    value: &T,
) -> Result<Bytes, String> {
    refuse_inner_versions(value)?;
    let bytes = encode_args(what, latest, value)?;
    Ok(match own_version::<T>() {
        None | Some(1) => bytes,
        Some(version) => [&[ESCAPE, VERSION][..], &version.to_be_bytes(), &bytes].concat().into(),
    })
}

/// Returns the version of what [`encode_versioned`] has written, and the value.
pub(crate) const fn split_version(bytes: &[u8]) -> (u32, &[u8]) {
    match bytes {
        [ESCAPE, VERSION, a, b, c, d, value @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]), value),
        value => (1, value),
    }
}

/// Fails if the value or a part of it has a version.
pub(crate) fn refuse_versions<T: Serialize>(value: &T) -> Result<(), String> {
    search(value, None)
}

/// Fails if a part of the value has a version.
pub(crate) fn refuse_inner_versions<T: Serialize + 'static>(value: &T) -> Result<(), String> {
    search(value, own_version::<T>().map(|_| type_name::<T>()))
}

/// Whether this serializer is the search for versions. A `Serialize` that encodes its parts by itself
/// must show them to it instead.
pub(crate) fn is_search<S: Serializer>() -> bool {
    type_name::<S>() == type_name::<&mut Search>()
}

fn search<T: Serialize>(value: &T, allowed: Option<&'static str>) -> Result<(), String> {
    if NAMES.iter().all(|it| Some(*it) == allowed) {
        return Ok(());
    }
    let mut search = Search { allowed, found: None };
    // A value that can't be encoded fails elsewhere.
    let _ = caught(|| search.visit(value));
    search.found.map_or(Ok(()), |name| {
        Err(format!(
            "the version of `{name}` doesn't apply here, so it would never be upgraded; only a whole \
             state, a map's value or a bird's arguments can be `Versioned`. Move the impl to that \
             type, or to a struct that wraps `{name}` in one unnamed field"
        ))
    })
}

/// Looks at the type of each part of a value. `flatten` and `transparent` hide a type from it.
struct Search {
    /// The type of the whole value, whose upgrade also covers the parts of the same type.
    allowed: Option<&'static str>,
    found: Option<&'static str>,
}

impl Search {
    fn visit<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Error> {
        let name = without_pointers(type_name::<T>());
        if NAMES.contains(&name) && Some(name) != self.allowed {
            self.found = Some(name);
        }
        part.serialize(self)
    }
}

/// serde passes a pointer's target on without naming its type.
fn without_pointers(name: &str) -> &str {
    let name = name.trim_start_matches('&');
    let pointers = ["alloc::boxed::Box<", "alloc::sync::Arc<", "alloc::rc::Rc<"];
    let target = pointers.iter().find_map(|it| name.strip_prefix(it)?.strip_suffix('>'));
    target.map_or(name, without_pointers)
}

type Name = &'static str;

macro_rules! ignore {
    ($result:ty = $value:expr; $($method:ident($($type:ty),*))*) => {$(
        fn $method(self, $(_: $type),*) -> Result<$result, Error> {
            Ok($value(self))
        }
    )*};
}

macro_rules! visit {
    ($($method:ident($($type:ty),*))*) => {$(
        fn $method<T: Serialize + ?Sized>(self, $(_: $type,)* part: &T) -> Result<(), Error> {
            self.visit(part)
        }
    )*};
}

impl Serializer for &mut Search {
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

    ignore! {
        () = |_| ();
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(Name) serialize_unit_variant(Name, u32, Name)
    }

    ignore! {
        Self = std::convert::identity;
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(Name, usize) serialize_tuple_variant(Name, u32, Name, usize)
        serialize_struct(Name, usize) serialize_struct_variant(Name, u32, Name, usize)
    }

    visit! { serialize_some() serialize_newtype_struct(Name) serialize_newtype_variant(Name, u32, Name) }
}

macro_rules! parts {
    ($($trait:ident { $($method:ident($($key:ty)?)),* })*) => {$(
        impl ser::$trait for &mut Search {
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
