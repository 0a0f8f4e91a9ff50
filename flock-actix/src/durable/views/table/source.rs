//! Finds a table's rows in its bird, while the user's crate compiles.

use flock_proto::BirdName;

use crate::durable::logs::handle::StoredLog;
use crate::durable::state::stored::Stored;
use crate::durable::state::stored_map::StoredMap;
use crate::durable::stored_part::{Read, StoredField, StoredPart};
use crate::engine::bird::by_id::ById;
use crate::engine::bird::{Bird, OnDemand};
use crate::store::views::is_same;

/// A stored value that may contain the [table](crate::views::Table) `T`. Implement it for an enum or a
/// wrapper, such as a [versioned](crate::state::Versioned) `struct State(Option<T>)`.
#[diagnostic::on_unimplemented(
    message = "this species stores `{Self}` there, not `{T}`",
    label = "name the species that stores `{T}`",
    note = "for the entries of a map, add `map` or `map = \"name\"`; for the items of a log, `log = \"name\"`",
    note = "if `{Self}` contains the table's struct, implement `HasRow<{T}>` for it"
)]
pub trait HasRow<T> {
    /// Returns `None` for no row. If you change this function, raise the table's `version`.
    fn row(&self) -> Option<&T>;
}

#[diagnostic::do_not_recommend]
impl<T> HasRow<T> for T {
    fn row(&self) -> Option<&T> {
        Some(self)
    }
}

#[diagnostic::do_not_recommend]
impl<T> HasRow<T> for Option<T> {
    fn row(&self) -> Option<&T> {
        self.as_ref()
    }
}

/// The types that a table gets from its species.
pub trait TableRow {
    /// See [`Identity`].
    type Id;
    /// See [`Container`].
    type Key;
    /// See [`Container`].
    type Value;
}

/// A field that can have rows.
#[diagnostic::on_unimplemented(
    message = "`{Self}` isn't a `Stored`, a `StoredMap` or a `StoredLog`",
    label = "`stored` takes the type of the bird's field, such as `Stored<Self>`"
)]
pub trait Container {
    /// What tells its values apart.
    type Key;
    /// What it stores.
    type Value;
}

impl<T> Container for Stored<T> {
    type Key = ();
    type Value = T;
}

impl<K, V> Container for StoredMap<K, V> {
    type Key = K;
    type Value = V;
}

impl<T> Container for StoredLog<T> {
    type Key = u64;
    type Value = T;
}

/// What stands for a bird in a table.
pub trait Identity<const HAS_ID: bool> {
    /// The id, or else the name.
    type Id;

    /// A stopped bird has no arguments, so only its name can tell.
    fn id(name: &BirdName) -> Result<Self::Id, String>;
}

impl<B: ById> Identity<true> for B {
    type Id = B::Args;

    fn id(name: &BirdName) -> Result<B::Args, String> {
        let text = "the bird's name has no id for the table; find it with `by_id`, or write a \
                    `#[view]` that takes a `BirdName`";
        <B as OnDemand>::args(name.as_str()).ok_or_else(|| text.into())
    }
}

impl<B> Identity<false> for B {
    type Id = BirdName;

    fn id(name: &BirdName) -> Result<BirdName, String> {
        Ok(name.clone())
    }
}

/// Where `#[table]` says that its rows are.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the kinds of stored field")]
pub enum Place {
    State,
    UnnamedMap,
    Map(&'static str),
    Log(&'static str),
}

impl Place {
    /// Returns the number of the field, or panics.
    #[track_caller]
    pub const fn find(self, fields: &[StoredField]) -> usize {
        let mut at = 0;
        while at < fields.len() {
            if self.is(fields[at]) {
                return at;
            }
            at += 1;
        }
        let mistake = match self {
            _ if fields.is_empty() => {
                "Flock sees no stored field in this type; name a durable species, and if that lacks \
                 `#[derive(Hatch)]`, add its field's type, as in `stored = Stored<Self>`"
            }
            Self::State => {
                "this species has no `Stored`; add `map`, `map = \"name\"` or `log = \"name\"`"
            }
            Self::UnnamedMap => "this species has no map without a name; write `map = \"name\"`",
            Self::Map(_) => {
                "this species has no map of this name; use the name in `#[hatch(map = \"…\")]`, or \
                 only `map` if the field has no such attribute"
            }
            Self::Log(_) => {
                "this species has no log of this name; use the name in `#[hatch(log = \"…\")]`"
            }
        };
        panic!("{}", mistake)
    }

    const fn is(self, field: StoredField) -> bool {
        let (name, Some(StoredPart(kind))) = field else { return false };
        match (self, kind, name) {
            (Self::State, Read::State(_), _) | (Self::UnnamedMap, Read::Map(_), None) => true,
            (Self::Map(wanted), Read::Map(_), Some(name))
            | (Self::Log(wanted), Read::Log(_), Some(name)) => {
                is_same(wanted.as_bytes(), name.as_bytes())
            }
            _ => false,
        }
    }
}

/// For a table without `only`, in which each new field would become a column.
#[track_caller]
pub const fn refuse_hidden<B: Bird>() {
    assert!(
        B::SHOWS_STATE,
        "this species hides its state with `SHOWS_STATE`, and a table would show it in SQL; name the \
         fields that may be shown, as in `only(plan, created)`"
    );
}
