//! Finds the column for the type of a row's field, and writes its value as JSON.
//!
//! - `numbers`: the numbers that JSON would change or refuse. `decimals`: the values of a decimal column.
//! - `misreading`: refuses the columns that SQL would misread. It learns of a field's type from `probe`, from `times`
//!   for the times of other crates, and from `enums` for renamed variants.

mod decimals;
mod enums;
pub(crate) mod misreading;
mod numbers;
mod probe;
mod times;

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::Value;

use crate::base::codec;
use crate::durable::views::cell::Cell;
use crate::durable::views::field::enums::RenamedVariant;
use crate::durable::views::field::numbers::{Exact, widened};
use crate::durable::views::field::probe::Probe;
use crate::durable::views::key::{ViewKey, shape};
use crate::store::views::ColumnType;

/// How fields of the type `T` become columns.
#[derive(Debug)]
pub struct Field<T> {
    /// The type of the column.
    pub kind: ColumnType,
    /// Changes if the field's type does, as far as Flock knows the type.
    pub shape: u64,
    /// Whether the field is an instant, a date or a duration.
    pub is_time: bool,
    cell: fn(&T) -> Cell<'_>,
}

/// The result of [`Field::json`].
pub type Json = serde_json::Result<Value>;

impl<T> Field<T> {
    const fn by_serde(kind: ColumnType, shape: u64) -> Self {
        Self { kind, shape, is_time: false, cell: |_| Cell::BySerde }
    }

    /// Whether Flock doesn't know the field's type, and so can't tell which fields it has inside.
    pub const fn is_opaque(&self) -> bool {
        matches!(self.kind, ColumnType::Json) && self.shape == 0
    }

    /// For `#[view_row(text)]`. The text is serde's, so the rows may change even if the column was text.
    #[must_use]
    pub const fn as_text(&self) -> Self {
        Self::by_serde(ColumnType::Text, shape("text", &[self.shape]))
    }

    /// For `#[view_row(json)]`. A field that is JSON anyway keeps its shape, and its view keeps its rows.
    #[must_use]
    pub const fn as_json(&self) -> Self {
        Self::by_serde(ColumnType::Json, self.shape)
    }

    /// For `#[view_row(decimal)]`.
    #[must_use]
    pub const fn as_decimal(&self) -> Self {
        Self::by_serde(ColumnType::Decimal, self.shape)
    }

    /// For `#[view_row(as = T)]`. A field of the type `T` keeps its shape, and its view keeps its rows.
    #[must_use]
    #[track_caller]
    pub const fn chosen(self) -> Self {
        assert!(
            !matches!(self.kind, ColumnType::Json),
            "this type has no column of its own; after `as`, name one that has, such as `i64`"
        );
        self
    }

    /// Follows [`Self::chosen`] if the field has `#[serde(with)]`, which may write another value.
    #[must_use]
    pub const fn with_other_values(self) -> Self {
        Self { shape: shape("written", &[self.shape]), ..self }
    }

    /// For a table's id or key, unless the table chooses its column. Text compares better than JSON.
    #[must_use]
    pub const fn of_identity(self) -> Self {
        if matches!(self.kind, ColumnType::Json) { self.as_text() } else { self }
    }

    /// Makes a column of text show what the field's `#[serde(with)]` writes, such as a masked card number.
    #[must_use]
    pub const fn with_serializer(self) -> Self {
        if matches!(self.kind, ColumnType::Text) { self.as_text() } else { self }
    }

    /// Returns the value for the row's JSON, if serde writes the field as `written`.
    pub fn json(&self, field: &T, written: &impl Serialize) -> Json {
        Ok(without_nul(match (self.cell)(field) {
            Cell::Null => Value::Null,
            Cell::Bool(value) => value.into(),
            Cell::Integer(number) => number.into(),
            Cell::Float(f64::INFINITY) => "Infinity".into(),
            Cell::Float(f64::NEG_INFINITY) => "-Infinity".into(),
            Cell::Float(float) if float.is_nan() => "NaN".into(),
            Cell::Float(float) => float.into(),
            Cell::Text(text) => text.into(),
            Cell::BySerde => match serde_json::to_value(Exact(written))? {
                written if self.kind == ColumnType::Decimal => decimals::digits(written)?,
                json @ (Value::Null | Value::String(_)) => json,
                json if self.kind == ColumnType::Text => json.to_string().into(),
                json => json,
            },
        }))
    }
}

impl<T: Serialize + DeserializeOwned> Field<T> {
    /// For `#[view_row(as = T)]`. Returns the value for the row's JSON, if serde writes the field as `written`.
    pub fn json_from(&self, written: &impl Serialize) -> Json {
        let read = codec::convert::<Option<Option<T>>>(written).map_err(|why| {
            serde_json::Error::custom(format!("name a type after `as` that can hold it: {why}"))
        })?;
        read.flatten().map_or(Ok(Value::Null), |value| self.json(&value, &value))
    }
}

/// Replaces each NUL character. PostgreSQL can't store one in JSON, and would refuse the whole batch.
fn without_nul(value: Value) -> Value {
    let clean =
        |text: String| if text.contains('\0') { text.replace('\0', "\u{fffd}") } else { text };
    match value {
        Value::String(text) => clean(text).into(),
        Value::Array(items) => items.into_iter().map(without_nul).collect(),
        Value::Object(items) => {
            items.into_iter().map(|(key, value)| (clean(key), without_nul(value))).collect()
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
    const FIELD: Field<T> = Field::by_serde(ColumnType::Json, 0);

    /// Does nothing, because only a type with `Deserialize` can be probed.
    const READ: fn(Probe<'_>) -> Option<()> = |_| None;

    /// Finds nothing, because only the column of a [`ViewKey`] can have variant names that differ from serde's.
    const RENAMED_VARIANT: fn() -> Option<RenamedVariant> = || None;
}

impl<T> AsJson<T> for FieldOf<T> {}

impl<T: DeserializeOwned> FieldOf<T> {
    /// See [`misreading::FieldType::read`].
    pub const READ: fn(Probe<'_>) -> Option<()> = |probe| T::deserialize(probe).ok().map(drop);
}

impl<T: ViewKey + Serialize + DeserializeOwned> FieldOf<T> {
    /// See [`misreading::FieldType::renamed_variant`].
    pub const RENAMED_VARIANT: fn() -> Option<RenamedVariant> = enums::renamed_variant::<T>;
}

impl<T: ViewKey> FieldOf<T> {
    /// The key's own column.
    pub const FIELD: Field<T> = Field {
        kind: T::COLUMN,
        shape: T::SHAPE,
        // The only key that is a float in SQL is a `Duration`.
        is_time: matches!(T::COLUMN, ColumnType::Time | ColumnType::Date | ColumnType::Float),
        cell: T::cell,
    };
}

macro_rules! floats {
    ($($type:ty = $cell:expr;)*) => {$(
        impl FieldOf<$type> {
            /// A column of floats.
            pub const FIELD: Field<$type> = Field { kind: ColumnType::Float, shape: 0, is_time: false, cell: $cell };
        }
    )*};
}

floats! {
    f32 = |float| Cell::Float(widened(*float));
    f64 = |float| Cell::Float(*float);
    Option<f32> = |float| float.map(widened).map_or(Cell::Null, Cell::Float);
    Option<f64> = |float| float.map_or(Cell::Null, Cell::Float);
}
