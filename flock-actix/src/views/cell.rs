//! A field of a row as SQL sees it: its column's type, and its value in the row's JSON.

use std::borrow::Cow;
use std::marker::PhantomData;
use std::ops::Range;

use serde::Serialize;
use serde_json::Value;

use crate::store::views::ColumnType;
use crate::views::key::ViewKey;

/// The years 1 to 9999, which both databases can show, in days since 1970.
const DAYS: Range<i64> = -719_162..2_932_897;
const MICROS_PER_DAY: i128 = 86_400_000_000;

/// The value of a column.
#[derive(Debug)]
#[expect(missing_docs, reason = "JSON's own types")]
pub enum Cell<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(Cow<'a, str>),
    /// Whatever serde writes for the field.
    BySerde,
}

impl Cell<'_> {
    /// SQLite would round a larger number in JSON.
    pub(super) fn numeric(number: impl TryInto<i64> + ToString + Copy) -> Self {
        number.try_into().map_or_else(|_| Self::Text(number.to_string().into()), Self::Integer)
    }

    pub(super) fn time(nanos: i128) -> Self {
        let [first, end] = [DAYS.start, DAYS.end].map(|days| i128::from(days) * MICROS_PER_DAY);
        Self::numeric(nanos.div_euclid(1000).clamp(first, end - 1))
    }

    #[cfg(any(feature = "chrono", feature = "jiff", feature = "time"))]
    pub(super) fn date(days: i64) -> Self {
        Self::Integer(days.clamp(DAYS.start, DAYS.end - 1))
    }
}

/// How fields of the type `T` become columns.
#[derive(Debug)]
pub struct Field<T> {
    /// The type of the column.
    pub kind: ColumnType,
    /// Changes if the field's type does, as far as Flock knows the type.
    pub shape: u64,
    cell: fn(&T) -> Cell<'_>,
}

/// The result of [`Field::json`].
pub type Json = serde_json::Result<Value>;

impl<T: Serialize> Field<T> {
    /// Returns the value for the row's JSON.
    pub fn json(&self, field: &T) -> Json {
        Ok(without_nul(match (self.cell)(field) {
            Cell::Null => Value::Null,
            Cell::Bool(it) => it.into(),
            Cell::Integer(it) => it.into(),
            Cell::Float(f64::INFINITY) => "Infinity".into(),
            Cell::Float(f64::NEG_INFINITY) => "-Infinity".into(),
            Cell::Float(it) if it.is_nan() => "NaN".into(),
            Cell::Float(it) => it.into(),
            Cell::Text(it) => it.into(),
            Cell::BySerde => serde_json::to_value(field)?,
        }))
    }
}

/// PostgreSQL would refuse the whole batch.
fn without_nul(value: Value) -> Value {
    let clean =
        |text: String| if text.contains('\0') { text.replace('\0', "\u{fffd}") } else { text };
    match value {
        Value::String(text) => clean(text).into(),
        Value::Array(items) => items.into_iter().map(without_nul).collect(),
        Value::Object(items) => {
            items.into_iter().map(|(key, it)| (clean(key), without_nul(it))).collect()
        }
        other => other,
    }
}

/// Finds the [`Field`] of a concrete type. An inherent constant takes precedence over that of [`AsJson`].
#[derive(Debug)]
pub struct FieldOf<T>(PhantomData<T>);

/// The [`Field`] of a type that Flock doesn't know.
pub trait AsJson<T> {
    /// A column of JSON.
    const FIELD: Field<T> = Field { kind: ColumnType::Json, shape: 0, cell: |_| Cell::BySerde };
}

impl<T> AsJson<T> for FieldOf<T> {}

impl<T: ViewKey> FieldOf<T> {
    /// The key's own column.
    pub const FIELD: Field<T> = Field { kind: T::COLUMN, shape: T::SHAPE, cell: T::cell };
}

macro_rules! floats {
    ($($type:ty = $cell:expr;)*) => {$(
        impl FieldOf<$type> {
            /// A column of floats.
            pub const FIELD: Field<$type> = Field { kind: ColumnType::Float, shape: 0, cell: $cell };
        }
    )*};
}

floats! {
    f32 = |it| Cell::Float((*it).into());
    f64 = |it| Cell::Float(*it);
    Option<f32> = |it| it.map(f64::from).map_or(Cell::Null, Cell::Float);
    Option<f64> = |it| it.map_or(Cell::Null, Cell::Float);
}
