//! What a store knows about each view, apart from its rows and gaps.

use std::time::Duration;

use flock_proto::BirdName;

use crate::store::views::index::Index;

/// How long a nest stays the one that fills a view without [declaring](super::ViewStore::declare) it again.
pub const LEASE: Duration = Duration::from_secs(5);

/// Identifies one version of one view, among all flocks of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ViewId(pub i64);

/// A view as a build has it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Declaration {
    /// A hash of the flock's name, and of all that decides the view's rows.
    pub id: ViewId,
    /// The view's name, which all its versions share.
    pub name: &'static str,
    /// The wire name of the species.
    pub species: &'static str,
    /// The columns for SQL.
    pub columns: &'static [Column],
    /// The indexes that it asks for. Two builds can differ in them, and still have the same `id`.
    pub indexes: &'static [Index],
    /// The index that a table gets without asking for it.
    pub(crate) id_index: Option<Index>,
    /// Whether its sources are the items of a log, which can be [trash](crate::store::Changes::trashed_ranges).
    pub is_of_log: bool,
    /// Earlier versions that this build updates, too. While `id` is incomplete, SQL should read the first of these
    /// that is complete.
    pub extends: Vec<ViewId>,
}

impl Declaration {
    /// The versions that can answer a query, the best first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = ViewId> {
        std::iter::once(self.id).chain(self.extends.iter().copied())
    }

    /// The indexes that it asks for, and then that of its id.
    pub(crate) fn all_indexes(&self) -> impl Iterator<Item = &Index> {
        self.indexes.iter().chain(&self.id_index)
    }

    /// Whether it has an index. Only then do its columns get statistics.
    pub(crate) fn is_indexed(&self) -> bool {
        self.all_indexes().next().is_some()
    }
}

/// A column of a view in SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Column {
    /// The name of the row's field.
    pub name: &'static str,
    /// Its type.
    pub kind: ColumnType,
}

/// The type of a [`Column`], and how its values are written in [JSON](super::StoredRow::columns).
/// Each can also be `null`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ColumnType {
    /// `true` or `false`.
    Bool,
    /// A number that fits an `i64`.
    Integer,
    /// The same, or a string with the digits of a larger integer.
    Numeric,
    /// A number, or one of the strings `NaN`, `Infinity` and `-Infinity`.
    Float,
    /// A string.
    Text,
    /// A string with hyphens.
    Uuid,
    /// Microseconds since 1970, within the years 1 to 9999.
    Time,
    /// Days since 1970, within the same years.
    Date,
    /// Any value.
    Json,
    /// A string with a decimal number, such as `-12.50` or `1E+30`.
    Decimal,
    /// A `Numeric` that was an `Integer` in an earlier build. A row has it under the key of either type or of
    /// both, so SQL must read the first of these two that isn't `null`.
    Widened,
}

impl Column {
    /// Returns the column's key in [JSON](super::StoredRow::columns). It includes the type, so that an
    /// index with a cast fits the rows of all views.
    pub fn key(&self) -> String {
        let kind = match self.kind {
            ColumnType::Bool => "bool",
            ColumnType::Integer => "int",
            ColumnType::Numeric | ColumnType::Widened => "num",
            ColumnType::Float => "float",
            ColumnType::Text => "text",
            ColumnType::Uuid => "uuid",
            ColumnType::Time => "time",
            ColumnType::Date => "date",
            ColumnType::Json => "json",
            ColumnType::Decimal => "dec",
        };
        [self.name, ":", kind].concat()
    }

    /// For a [widened](ColumnType::Widened) column, returns the one that earlier builds have.
    pub fn narrow(&self) -> Option<Self> {
        (self.kind == ColumnType::Widened).then_some(Self { kind: ColumnType::Integer, ..*self })
    }
}

/// One version of a view in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedView {
    /// See [`Declaration::id`].
    pub id: ViewId,
    /// The view's name.
    pub name: String,
    /// The wire name of the species.
    pub species: String,
    /// The last name that the scan has passed, which is empty at first. `None` once it is over.
    pub scanned_to: Option<String>,
    /// The nest that fills the view.
    pub filler: i64,
    /// The time since the filler has declared the view, by the store's clock.
    pub age: Duration,
    /// Whether SQL [shows](super::ViewStore::show) this version.
    pub is_shown: bool,
    /// False once its [removal](super::ViewStore::remove) has begun.
    pub is_active: bool,
}

impl ListedView {
    /// Returns whether a running nest has this version.
    pub fn is_in_use(&self) -> bool {
        self.age < 2 * LEASE
    }
}

/// How far a view is from being complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The gaps that the scan has passed, and the birds that it has [left](super::ScanStep::left).
    /// Never 0 during the scan. Before its first step, a store may stop counting birds at 10,000.
    pub missing: u64,
    /// How many gaps have an error.
    pub failing: u64,
    /// The first of these by name, with its error.
    pub first_failure: Option<(BirdName, String)>,
}
