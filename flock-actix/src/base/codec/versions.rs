//! The versions of stored types. A state's version is in its record. A map's value and a bird's arguments
//! begin with theirs, unless it is 1.
//!
//! Nothing else can be upgraded, so a type with a version is refused wherever else it would be stored.

use std::any::{TypeId, type_name};
use std::sync::LazyLock;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use crate::base::codec::format::{ESCAPE, VERSION};
use crate::base::codec::storable::encode_args;
use crate::base::codec::walk::{Visitor, Walk, Walkable};
use crate::base::runtime::panics::caught;

/// A type that implements [`Versioned`](crate::state::Versioned).
#[derive(Debug)]
pub struct TypeVersion {
    id: TypeId,
    name: fn() -> &'static str,
    version: u32,
}

inventory::collect!(TypeVersion);

/// One version of a type, as all builds of a program name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NamedVersion {
    pub(crate) name: String,
    pub(crate) number: u32,
}

static NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| inventory::iter::<TypeVersion>().map(|entry| (entry.name)()).collect());

impl TypeVersion {
    /// Erases the type.
    pub const fn of<T: 'static>(version: u32) -> Self {
        Self { id: TypeId::of::<T>(), name: type_name::<T>, version }
    }
}

pub(crate) fn own_version<T: 'static>() -> Option<u32> {
    version_by_id(TypeId::of::<T>())
}

fn version_by_id(id: TypeId) -> Option<u32> {
    inventory::iter::<TypeVersion>().find(|entry| entry.id == id).map(|entry| entry.version)
}

/// Like [`encode_args`], with the version of `T` in front.
pub(crate) fn encode_versioned<T: Serialize + DeserializeOwned + 'static>(
    what: &str,
    value: &T,
) -> Result<Bytes, String> {
    refuse_inner_versions(value)?;
    let bytes = encode_args(what, value)?;
    Ok(with_version(own_version::<T>().unwrap_or(1), bytes))
}

pub(crate) fn with_version(version: u32, value: Bytes) -> Bytes {
    match version {
        1 => value,
        _ => [&[ESCAPE, VERSION][..], &version.to_be_bytes(), &value].concat().into(),
    }
}

/// Returns the version of what [`encode_versioned`] has written, and the value.
pub(crate) const fn split_version(bytes: &[u8]) -> (u32, &[u8]) {
    match bytes {
        [ESCAPE, VERSION, a, b, c, d, value @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]), value),
        value => (1, value),
    }
}

pub(crate) fn refuse_versions<T: Serialize>(value: &T) -> Result<(), String> {
    search(value, None)
}

/// Fails if this type has a version. Unlike [`refuse_versions`], it needs no value, and sees no parts.
pub(crate) fn refuse_version_of<T>() -> Result<(), String> {
    let mut search = Search { allowed: None, found: None };
    search.on_type(type_name::<T>());
    refuse(search.found)
}

pub(crate) fn refuse_inner_versions<T: Serialize + 'static>(value: &T) -> Result<(), String> {
    search(value, own_version::<T>().and(Some(type_name::<T>())))
}

/// Whether this serializer is the search for versions. A `Serialize` that encodes its parts by itself
/// must show them to it instead.
pub(crate) fn is_search<S: Serializer>() -> bool {
    type_name::<S>() == type_name::<&mut Walk<Search>>()
}

fn search(value: &dyn Walkable<Search>, allowed: Option<&'static str>) -> Result<(), String> {
    if NAMES.iter().all(|name| Some(*name) == allowed) {
        return Ok(());
    }
    let mut search = Walk(Search { allowed, found: None });
    // A value that can't be encoded fails elsewhere.
    let _ = caught(|| value.show(&mut search));
    refuse(search.0.found)
}

fn refuse(found: Option<&str>) -> Result<(), String> {
    found.map_or(Ok(()), |name| {
        Err(format!(
            "the version of `{name}` doesn't apply here, so it would never be upgraded; only a whole \
             state, a map's value, a log's item or a bird's arguments can be `Versioned`. Move the \
             impl to that type, or to a struct that wraps `{name}` in one unnamed field"
        ))
    })
}

/// Looks at the type of each part of a value. `flatten` and `transparent` hide a type from it.
struct Search {
    /// The type of the whole value, whose upgrade also covers the parts of the same type.
    allowed: Option<&'static str>,
    found: Option<&'static str>,
}

impl Visitor for Search {
    fn on_type(&mut self, name: &'static str) {
        let name = without_pointers(name);
        if NAMES.contains(&name) && Some(name) != self.allowed {
            self.found = Some(name);
        }
    }
}

/// serde passes a pointer's target on without naming its type.
fn without_pointers(name: &str) -> &str {
    let name = name.trim_start_matches('&');
    let pointers = ["alloc::boxed::Box<", "alloc::sync::Arc<", "alloc::rc::Rc<"];
    let target = pointers.iter().find_map(|pointer| name.strip_prefix(pointer)?.strip_suffix('>'));
    target.map_or(name, without_pointers)
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;
    use std::sync::Arc;

    use crate::base::codec::versions::*;

    /// Rust doesn't promise the text of `type_name`, and stable Rust has no other way to see through these.
    #[test]
    fn the_names_of_pointers_still_show_their_targets() {
        let name = type_name::<&Box<Arc<Rc<Search>>>>();
        assert_eq!(without_pointers(name), type_name::<Search>());
    }
}
