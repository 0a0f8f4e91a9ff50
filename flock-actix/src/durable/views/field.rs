//! Finds the column for the type of a row's field, and writes its value as JSON.
//!
//! - `numbers`: the numbers that JSON would change or refuse.
//! - `times`: the types that become JSON although they seem to have a column. `enums`: the same for enums.

mod enums;
mod numbers;
mod times;

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::durable::views::cell::Cell;
use crate::durable::views::field::numbers::{Exact, widened};
use crate::durable::views::key::{ViewKey, shape};
use crate::store::views::ColumnType;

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

impl<T> Field<T> {
    /// For `#[view_row(text)]`. The text is serde's, so the rows may change even if the column was text.
    #[must_use]
    pub const fn as_text(&self) -> Self {
        Self { kind: ColumnType::Text, shape: shape("text", &[self.shape]), ..self.as_json() }
    }

    /// For `#[view_row(json)]`. A field that is JSON anyway keeps its shape, and its view keeps its rows.
    #[must_use]
    pub const fn as_json(&self) -> Self {
        Self { kind: ColumnType::Json, shape: self.shape, cell: |_| Cell::BySerde }
    }

    /// For a table's id or key, which can have no attribute. Text compares better than JSON.
    #[must_use]
    pub const fn of_identity(self) -> Self {
        if matches!(self.kind, ColumnType::Json) { self.as_text() } else { self }
    }

    /// Makes a column of text show what the field's `#[serde(with)]` writes, such as a masked card number.
    #[must_use]
    pub const fn with_serializer(self) -> Self {
        if matches!(self.kind, ColumnType::Text) { self.as_text() } else { self }
    }

    /// Like [`Self::json`], if serde writes the field as `written`.
    pub fn json_as(&self, field: &T, written: &impl Serialize) -> Json {
        Ok(without_nul(match (self.cell)(field) {
            Cell::Null => Value::Null,
            Cell::Bool(it) => it.into(),
            Cell::Integer(it) => it.into(),
            Cell::Float(f64::INFINITY) => "Infinity".into(),
            Cell::Float(f64::NEG_INFINITY) => "-Infinity".into(),
            Cell::Float(it) if it.is_nan() => "NaN".into(),
            Cell::Float(it) => it.into(),
            Cell::Text(it) => it.into(),
            Cell::BySerde => match serde_json::to_value(Exact(written))? {
                it @ (Value::Null | Value::String(_)) => it,
                it if self.kind == ColumnType::Text => it.to_string().into(),
                it => it,
            },
        }))
    }
}

impl<T: Serialize> Field<T> {
    /// Returns the value for the row's JSON.
    pub fn json(&self, field: &T) -> Json {
        self.json_as(field, field)
    }
}

/// A field whose type alone has decided on its column.
#[derive(Debug)]
pub struct FieldType {
    /// The field's name.
    pub name: &'static str,
    /// The type of the column.
    pub kind: ColumnType,
    /// The name of the field's type.
    pub type_name: &'static str,
    /// Returns whether that is an enum without fields.
    pub is_plain_enum: fn() -> bool,
}

impl FieldType {
    /// Warns if the column is JSON, although its author probably expects another.
    pub(super) fn warn_if_json(&self, view: &str) {
        let Self { name, type_name, .. } = self;
        if self.kind != ColumnType::Json {
            return;
        }
        let advice = match (self.is_plain_enum)() {
            true => Some(
                "For a column of text, put `#[table(text)]` or `#[view_row(text)]` on the field"
                    .into(),
            ),
            false => times::advice(type_name),
        };
        if let Some(advice) = advice {
            tracing::warn!(
                "the field `{name}` of the view {view} is JSON in SQL, because Flock has no column \
                 for this `{type_name}`. {advice}. To keep the JSON without this warning, put \
                 `#[table(json)]` or `#[view_row(json)]` on the field"
            );
        }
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

    /// Only `Deserialize` could tell.
    const IS_PLAIN_ENUM: fn() -> bool = || false;
}

impl<T> AsJson<T> for FieldOf<T> {}

impl<T: DeserializeOwned> FieldOf<T> {
    /// See [`FieldType::is_plain_enum`].
    pub const IS_PLAIN_ENUM: fn() -> bool = enums::is_plain::<T>;
}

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
    f32 = |it| Cell::Float(widened(*it));
    f64 = |it| Cell::Float(*it);
    Option<f32> = |it| it.map(widened).map_or(Cell::Null, Cell::Float);
    Option<f64> = |it| it.map_or(Cell::Null, Cell::Float);
}
