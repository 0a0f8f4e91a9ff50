//! Finds the names of a type of message. Rust's paths won't do, because they differ between builds.

use std::any::{TypeId, type_name};
use std::cell::Cell;

use serde::de::value::Error;
use serde::de::{Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;

use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::groups::message_types::{KnownType, MessageType};
use crate::engine::bird::Wire;
use crate::groups::shape;

/// The name that serde gives `M`, and the wire names and aliases that this nest's species have for it.
pub(super) fn message_type<M: Wire>(plane: &DataPlane) -> MessageType {
    let id = TypeId::of::<M>();
    plane.recipients.message_types.of(id, &|| {
        let name = Cell::new(None);
        let _ = caught(|| M::deserialize(NameProbe(&name)).is_ok());
        let shape = name.get().is_none().then(|| caught(shape::of::<M>).ok().flatten()).flatten();
        describe(plane, id, without_path(type_name::<M>()), name.get(), shape)
    })
}

fn describe(
    plane: &DataPlane,
    id: TypeId,
    rust_name: &'static str,
    serde_name: Option<&'static str>,
    shape: Option<u64>,
) -> KnownType {
    let name = serde_name.unwrap_or(rust_name);
    let mut names = vec![name];
    for species in plane.all_species() {
        names.extend((species.names_of_type)(id));
    }
    let unchanged_name = (name == rust_name).then_some(name);
    KnownType { names: MessageType::new(names), unchanged_name, shape }
}

/// What serde would call a type that it doesn't name, such as a tagged enum or a struct with a flattened field.
fn without_path(type_name: &str) -> &str {
    let path = type_name.split('<').next().unwrap_or(type_name);
    path.rsplit("::").next().unwrap_or(path)
}

/// A deserializer that only notes the name of the type that asks it for a value.
struct NameProbe<'a>(&'a Cell<Option<&'static str>>);

macro_rules! note_name {
    ($($method:ident($($argument:ty),*);)*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            name: &'static str,
            $(_: $argument,)*
            visitor: V,
        ) -> Result<V::Value, Error> {
            self.0.set(Some(name));
            self.deserialize_any(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for NameProbe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("a probe has no value"))
    }

    note_name! {
        deserialize_unit_struct();
        deserialize_newtype_struct();
        deserialize_tuple_struct(usize);
        deserialize_struct(&'static [&'static str]);
        deserialize_enum(&'static [&'static str]);
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit seq tuple map
        identifier ignored_any
    }
}
