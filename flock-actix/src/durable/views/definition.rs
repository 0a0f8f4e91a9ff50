//! [`View`], and a view's function with its types erased.

use std::any::{Any, type_name};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec;
use crate::cluster::delivery::builds::identity;
use crate::cluster::delivery::field_rules::{Decoder, FieldRules};
use crate::durable::format::key_space::KeySpace;
use crate::durable::logs::stored::position_of;
use crate::durable::views::continuation::{self, Continuation, Continues};
use crate::durable::views::field::misreading::{self, FieldType};
use crate::durable::views::key::shape;
use crate::durable::views::nest_views::{Backfill, Function, MaintainedView, Source};
use crate::durable::views::row::{Keys, Rows, ViewRow};
use crate::durable::views::spelling::{Fields, Spelling};
use crate::engine::bird::by_id::ById;
use crate::engine::bird::{Durable, OnDemand, field_rules};
use crate::engine::versions::{OldState, versioned};
use crate::store::Store;
use crate::store::views::{Column, ColumnType, Declaration, Index, ViewId};

/// The rows that a function with [`#[view]`](crate::views::view) returns. Their type stands for the view.
#[diagnostic::on_unimplemented(
    message = "`{Self}` isn't a view",
    label = "no function with `#[view(\"name\", of = Species)]` returns this type"
)]
pub trait View: ViewRow {
    /// The view's name.
    const NAME: &'static str;

    #[doc(hidden)]
    fn definition() -> Definition;
}

/// Exists for the text of its compiler error.
#[diagnostic::on_unimplemented(
    message = "`{Self}` isn't the state of a bird",
    label = "a view takes the `T` of the bird's `Stored<T>`"
)]
pub trait StoredState: Serialize + DeserializeOwned + 'static {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + 'static> StoredState for T {}

/// The user's function, as the macro wraps it.
type Typed<K, V, R> = fn(&BirdName, &K, &V) -> Result<Rows<R>, String>;

pub(super) type Decoded = Result<Box<dyn Any>, String>;

/// Decodes the arguments of the view's function from stored bytes, without hatching the bird.
#[derive(Clone, Copy)]
pub(super) struct Decoders {
    pub(super) rules: FieldRules,
    /// The version of the state, or of the map's values.
    pub(super) version: u32,
    pub(super) state: fn(OldState) -> Decoded,
    pub(super) key: fn(&Decoder, &[u8]) -> Decoded,
    pub(super) value: fn(&Decoder, &[u8]) -> Decoded,
    /// The fields of a stored state or entry that this build neither has nor has declared as dropped.
    pub(super) unknown_fields: fn(&Decoder, &[u8]) -> BTreeSet<String>,
    /// Reads a row of an earlier version, and encodes it again.
    pub(super) row: fn(&[u8]) -> Result<Bytes, String>,
}

/// A view that belongs to no flock yet.
pub struct Definition {
    pub(crate) name: &'static str,
    pub(crate) species: &'static str,
    pub(super) columns: &'static [Column],
    indexes: &'static [Index],
    id_column: Option<&'static str>,
    field_types: fn() -> Vec<FieldType>,
    /// A hash of everything that determines the rows, as far as Flock can see it. The view's id is derived from it.
    shape: u64,
    /// The same without the optional columns.
    required_shape: u64,
    /// The parts of these two hashes.
    code: u64,
    key_shape: u64,
    pub(super) spelling: Spelling,
    pub(super) widening: Widening,
    define: fn() -> Self,
    has_optional_columns: bool,
    /// The name of the row's type, if the row has an [opaque](super::field::Field::is_opaque) field.
    opaque_row: Option<&'static str>,
    is_table: bool,
    continues: &'static [Continuation],
    extends: &'static [Continuation],
    source: Result<Source, String>,
    function: Box<MakeFunction>,
    pub(super) decoders: Decoders,
}

/// Makes the function that writes these columns.
type MakeFunction = dyn FnOnce(&[Column]) -> Box<Function> + Send + Sync;

/// What a view takes over from a narrower version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Widening {
    /// Set if that version has another id.
    pub(super) id: Option<ViewId>,
    /// The columns that are `Numeric` now, and `Integer` in its rows.
    pub(super) columns: Vec<&'static str>,
}

/// The flock and the store in which a view is stored. Its id depends on both.
#[derive(Clone, Copy)]
pub(crate) struct ViewLocation<'a> {
    pub(crate) flock: &'a str,
    /// Whether the store [backfills](crate::store::views::ViewStore::backfills).
    pub(crate) backfills: bool,
}

impl<'a> ViewLocation<'a> {
    pub(crate) fn new(flock: &'a str, store: &dyn Store) -> Self {
        Self { flock, backfills: store.views().is_some_and(|views| views.backfills()) }
    }

    /// The id that a view with this [hash](Definition::shape) has here.
    pub(super) const fn id_of(self, view: u64) -> ViewId {
        ViewId(shape(self.flock, &[view]).cast_signed())
    }
}

/// A view of this nest.
#[derive(Clone)]
pub(crate) struct OwnView {
    pub(crate) maintained: Arc<MaintainedView>,
    pub(super) decoders: Decoders,
    /// See [`Definition::shape`].
    pub(crate) shape: u64,
    pub(crate) continues: Continues,
    pub(crate) has_outdated_extends: bool,
    pub(crate) is_table: bool,
    /// Set if this is a backfill: the view into which it writes.
    pub(super) backfilled: Option<Declaration>,
    pub(super) define: fn() -> Definition,
}

impl Definition {
    /// `code` is a hash of the function and the attribute's options.
    pub fn of_state<B: Durable, S: StoredState, R: View>(code: u64, rows: Typed<(), S, R>) -> Self {
        let version = versioned::version_of::<S>().map_err(|error| error.to_string());
        let code = shape("state", &[code, version.clone().unwrap_or(0).into()]);
        Self::new::<B, _, _, _>(code, version.map(|version| Source::State { version }), rows)
    }

    /// The same for the entries of the map with this name.
    pub fn of_entries<B: Durable, K, V, R: View>(
        code: u64,
        map: Option<&str>,
        rows: Typed<K, V, R>,
    ) -> Self
    where
        K: Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        let space = map.map_or(Ok(KeySpace::default()), KeySpace::named);
        let version = codec::own_version::<V>().filter(|version| *version > 1);
        let code = version.map_or(code, |version| shape("value", &[code, version.into()]));
        Self::new::<B, _, _, _>(code, space.map(Source::Entries), rows)
    }

    /// The same for the items of the log with this name.
    pub fn of_items<B: Durable, T: Serialize + DeserializeOwned + 'static, R: View>(
        code: u64,
        log: &str,
        rows: Typed<u64, T, R>,
    ) -> Self {
        let code = shape("item", &[code, codec::own_version::<T>().unwrap_or(1).into()]);
        let mut definition =
            Self::new::<B, _, _, _>(code, KeySpace::of_log(log).map(Source::Entries), rows);
        definition.decoders.key = |_, key| Ok(Box::new(position_of(key)));
        definition
    }

    fn new<B: Durable, K, V, R: View>(
        code: u64,
        source: Result<Source, String>,
        rows: Typed<K, V, R>,
    ) -> Self
    where
        K: Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        let state = |stored| {
            let state = versioned::read::<V>(stored, OldState::decode_encodable);
            Ok(Box::new(state.map_err(|why| format!("{why:#}"))?) as _)
        };
        let rules = field_rules::of::<B>();
        let version = codec::own_version::<V>().unwrap_or(1);
        // A fill upgrades old states in memory. So the upgrade's code is part of the id: fixing a faulty upgrade must
        // replace the rows that it has produced.
        let code =
            versioned::code_of::<V>().map_or(code, |upgrade| shape("upgrade", &[code, upgrade]));
        Self {
            name: R::NAME,
            species: B::SPECIES,
            columns: R::COLUMNS,
            indexes: &[],
            id_column: None,
            field_types: R::field_types,
            shape: shape_of(R::NAME, B::SPECIES, code, R::SHAPE),
            required_shape: shape_of(R::NAME, B::SPECIES, code, R::REQUIRED_SHAPE),
            code,
            key_shape: R::KEY_SHAPE,
            spelling: R::SPELLING,
            widening: Widening::default(),
            define: R::definition,
            has_optional_columns: R::HAS_OPTIONAL_FIELDS,
            opaque_row: R::HAS_OPAQUE_FIELDS.then(type_name::<R>),
            is_table: false,
            continues: &[],
            extends: &[],
            source,
            function: Box::new(move |columns| erase(rows, columns)),
            decoders: Decoders {
                rules,
                version,
                state,
                key: decode::<K>,
                value: decode::<V>,
                unknown_fields: unknown_fields::<V>,
                row: reread::<R>,
            },
        }
    }

    /// Adds the texts of `continues`, at most one for each flock.
    #[must_use]
    pub const fn continuing(mut self, continues: &'static [Continuation]) -> Self {
        self.continues = continues;
        self
    }

    /// Adds the texts of `extends`.
    #[must_use]
    pub const fn extending(mut self, extends: &'static [Continuation]) -> Self {
        self.extends = extends;
        self
    }

    /// Promises that each column is a copy of a field, so that a new one changes no other.
    #[must_use]
    pub const fn of_table(mut self) -> Self {
        self.is_table = true;
        self
    }

    /// Adds the indexes. They are no part of the view's id, because they change no row.
    #[must_use]
    pub const fn indexed(mut self, indexes: &'static [Index]) -> Self {
        self.indexes = indexes;
        self
    }

    /// Names the column with the bird's id, which gets an index.
    #[must_use]
    pub const fn identified_by(mut self, column: &'static str) -> Self {
        self.id_column = Some(column);
        self
    }

    pub(super) const fn shares_rows(&self, location: ViewLocation<'_>) -> bool {
        self.is_table && location.backfills
    }

    const fn shape(&self, location: ViewLocation<'_>) -> u64 {
        if self.shares_rows(location) { self.required_shape } else { self.shape }
    }

    pub(super) fn id(&self, location: ViewLocation<'_>) -> ViewId {
        match Continues::of(self.continues, location.flock, self.shape(location)) {
            Continues::Version(id) => id,
            _ => self.widening.id.unwrap_or_else(|| location.id_of(self.shape(location))),
        }
    }

    /// Whether it has a `continues` or an `extends`.
    pub(super) const fn names_versions(&self) -> bool {
        !self.continues.is_empty() || !self.extends.is_empty()
    }

    /// Looks for this view with a narrower row, by its [hash](Self::shape). See [`Spelling::find_narrower`].
    pub(super) fn find_narrower(
        &self,
        fields: Fields,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Option<Vec<&'static str>> {
        self.spelling.find_narrower((self.columns, self.key_shape), fields, |row| {
            is_wanted(shape_of(self.name, self.species, self.code, row))
        })
    }

    /// Marks the columns that were widened as [`ColumnType::Widened`]. A `continues` or `extends` only says that some
    /// column was, so then each `Numeric` column is marked.
    fn widened(&self, columns: &'static [Column]) -> &'static [Column] {
        let may_all_be = self.continues.iter().chain(self.extends).any(|text| text.is_widened);
        let widen = |column: &Column| {
            let is_widened = column.kind == ColumnType::Numeric
                && (may_all_be || self.widening.columns.contains(&column.name));
            Column { kind: if is_widened { ColumnType::Widened } else { column.kind }, ..*column }
        };
        leaked_if_changed(columns, columns.iter().map(widen).collect())
    }

    /// `None` if `extends` is outdated.
    pub(super) fn extended(&self, location: ViewLocation<'_>) -> Option<Vec<ViewId>> {
        continuation::extended(self.extends, location.flock, self.shape(location))
    }

    pub(super) fn backfill(&self, location: ViewLocation<'_>) -> Option<Backfill> {
        self.shares_rows(location).then(|| Backfill {
            id: Backfill::id_for(self.id(location), self.shape),
            has_optional_columns: self.has_optional_columns,
        })
    }

    /// The id of this build's own backfill, if the view needs one. The id includes the name of the row's type, so that
    /// one test program can contain two builds.
    pub(super) fn build_backfill(&self, location: ViewLocation<'_>) -> Option<ViewId> {
        let row = self.opaque_row.filter(|_| location.backfills)?;
        let build = shape(row, &[identity::of_program().0, self.shape]);
        Some(Backfill::id_for(self.id(location), build))
    }

    pub(crate) fn at(self, location: ViewLocation<'_>) -> Result<OwnView, String> {
        let Self { name, is_table, .. } = self;
        misreading::check(&(self.field_types)())?;
        if is_table && !location.backfills {
            tracing::warn!(
                "a new column will make the queries of the table {name} fail during its deploy. Implement \
                 `ViewStore::backfills`, or pass it on to the store that you wrap"
            );
        }
        self.into_view(location)
    }

    /// Like [`Self::at`], without its check of the fields and its warning.
    pub(super) fn into_view(self, location: ViewLocation<'_>) -> Result<OwnView, String> {
        let Self { name, species, decoders, is_table, define, .. } = self;
        let columns = self.widened(self.columns);
        let indexes = self.indexes.iter().map(|index| Index::of(self.widened(index.columns)));
        let indexes = leaked_if_changed(self.indexes, indexes.collect());
        let shape = self.shape(location);
        let continues = Continues::of(self.continues, location.flock, shape);
        let extends = self.extended(location);
        let has_outdated_extends = extends.is_none();
        let extends = extends.unwrap_or_default();
        let is_of_log = matches!(&self.source, Ok(Source::Entries(space)) if space.is_log());
        let maintained = Arc::new(MaintainedView {
            declaration: Declaration {
                id: self.id(location),
                name,
                species,
                columns,
                indexes,
                id_index: self.id_column.and_then(|id| Index::for_id(columns, id, indexes)),
                is_of_log,
                extends,
            },
            backfill: self.backfill(location),
            build_backfill: self.build_backfill(location),
            source: self.source?,
            function: (self.function)(columns).into(),
        });
        Ok(OwnView {
            maintained,
            decoders,
            shape,
            continues,
            has_outdated_extends,
            is_table,
            backfilled: None,
            define,
        })
    }
}

impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Definition").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The id of the bird with this name. A stopped bird has no arguments, so only its name can tell.
pub fn id_of<B: ById>(name: &BirdName) -> Result<B::Args, String> {
    <B as OnDemand>::args(name.as_str())
        .ok_or_else(|| "the bird's name has no id; let the function take a `BirdName`".into())
}

const fn shape_of(view: &str, species: &str, code: u64, row: u64) -> u64 {
    shape(view, &[shape(species, &[]), code, row])
}

/// A declaration needs static lists. This leaks a few bytes for each start of a nest with a widened column.
fn leaked_if_changed<T: PartialEq>(original: &'static [T], changed: Vec<T>) -> &'static [T] {
    if changed == original { original } else { changed.leak() }
}

fn erase<K: 'static, V: 'static, R: ViewRow>(
    function: Typed<K, V, R>,
    columns: &[Column],
) -> Box<Function> {
    let keys: Vec<_> = columns.iter().map(Keys::of).collect();
    Box::new(move |input, known| {
        let rows = function(input.name, typed(input.key)?, typed(input.value)?)?;
        if let Some(known) = known
            && known.replace(rows.digest()?) == *known
        {
            return Ok(None);
        }
        rows.encode(input, &keys).map(Some)
    })
}

fn reread<R: ViewRow>(stored: &[u8]) -> Result<Bytes, String> {
    if R::DENIES_UNKNOWN_FIELDS {
        return Err("remove `deny_unknown_fields` from the row, one release earlier".into());
    }
    let row: R = codec::decode(stored)
        .map_err(|error| format!("make each new field an `Option`: {}", error.text()))?;
    codec::encode_args("a row", &row)
}

fn unknown_fields<T: Serialize + DeserializeOwned>(
    decoder: &Decoder,
    bytes: &[u8],
) -> BTreeSet<String> {
    decoder
        .read::<T>(codec::split_version(bytes).1)
        .map(|(_, loss)| loss.fields)
        .unwrap_or_default()
}

fn typed<T: 'static>(value: &dyn Any) -> Result<&T, String> {
    let wrong =
        || format!("it takes a `{}`, but the bird stores another type there", type_name::<T>());
    value.downcast_ref().ok_or_else(wrong)
}

fn decode<T: Serialize + DeserializeOwned + 'static>(decoder: &Decoder, bytes: &[u8]) -> Decoded {
    Ok(Box::new(
        versioned::decode::<T>(decoder, bytes)
            .map_err(|why| format!("an entry can't be read: {why}"))?
            .0,
    ))
}
