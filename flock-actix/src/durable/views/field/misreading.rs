//! Refuses a field for whose column SQL would give wrong answers, until the program has chosen a column.
//!
//! Flock doesn't choose for it. A probe can only guess what a type means, and the column's type is part of the view's
//! id, and of the SQL that other programs have.

use crate::durable::views::field::enums::RenamedVariant;
use crate::durable::views::field::probe::{Probe, Request, run_probe};
use crate::durable::views::field::times;
use crate::store::views::ColumnType;

/// A field whose type alone has decided on its column.
#[derive(Debug)]
pub struct FieldType {
    /// The field's name.
    pub name: &'static str,
    /// For a table's id or key, its option in `#[table]`.
    pub option: Option<&'static str>,
    /// The column of the field's type.
    pub kind: ColumnType,
    /// The name of that type.
    pub type_name: &'static str,
    /// Deserializes the field. Returns `None` if that fails.
    pub read: fn(Probe<'_>) -> Option<()>,
    /// Finds a variant whose name in the column isn't serde's.
    pub renamed_variant: fn() -> Option<RenamedVariant>,
}

/// A type that serde writes as one value, and that could have a column of its own.
#[derive(Clone, Copy)]
enum Scalar {
    Like(&'static str),
    Decimal,
    Text,
}

impl Scalar {
    /// SQL compares the numbers and booleans of JSON by their values. But a time is an object there, and a large
    /// integer is a text. And PostgreSQL reads the `'7'` of a query as a number, which equals no text of JSON.
    fn is_misread_in_json(self) -> bool {
        match self {
            Self::Like(name) => matches!(name, "i128" | "u128" | "SystemTime" | "Duration"),
            Self::Decimal | Self::Text => true,
        }
    }
}

/// Fails with the remedy for each field that SQL would misread.
pub(in crate::durable::views) fn check(fields: &[FieldType]) -> Result<(), String> {
    let complaints: Vec<_> = fields.iter().filter_map(FieldType::complaint).collect();
    if complaints.is_empty() {
        return Ok(());
    }
    Err(format!("SQL would compare or sort it wrongly. {}", complaints.join(". ")))
}

impl FieldType {
    fn complaint(&self) -> Option<String> {
        let complaint =
            if self.kind == ColumnType::Json { self.lacks_column() } else { self.ignores_rename() };
        Some(format!("The field `{}` {}", self.name, complaint?))
    }

    fn lacks_column(&self) -> Option<String> {
        let (shown_as, keeping, advice) = if self.option.is_some() {
            let number = self.scalar().filter(|scalar| !matches!(scalar, Scalar::Text))?;
            ("text", "text", self.advice(number))
        } else {
            let misread = || self.scalar().filter(|scalar| scalar.is_misread_in_json());
            let advice = times::advice(self.type_name).or_else(|| Some(self.advice(misread()?)));
            ("JSON", "json", advice?)
        };
        Some(format!(
            "is {shown_as} in SQL, because Flock has no column for this `{}`. {advice}. To keep the \
             {shown_as} and the stored rows, {}",
            self.type_name,
            self.how_to_choose(keeping)
        ))
    }

    fn ignores_rename(&self) -> Option<String> {
        let RenamedVariant { in_column, for_serde } = (self.renamed_variant)()?;
        Some(format!(
            "has {in_column:?} in SQL where serde writes {for_serde:?}. For serde's names, {}. To keep \
             the others and the stored rows, {}, with the field's own type",
            self.how_to_choose("text"),
            self.how_to_choose("as = Type")
        ))
    }

    fn scalar(&self) -> Option<Scalar> {
        let accepts = |text: &str| run_probe(text, self.read).1.is_some();
        match run_probe("", self.read).0 {
            Request::Type(name) => Some(Scalar::Like(name)),
            Request::Text | Request::Any if accepts("15") && !accepts("word") => {
                Some(Scalar::Decimal)
            }
            Request::Text => Some(Scalar::Text),
            Request::Any | Request::Enum(_) | Request::Other => None,
        }
    }

    fn advice(&self, scalar: Scalar) -> String {
        match scalar {
            Scalar::Like(name) => {
                format!(
                    "For the column of `{name}`, {}",
                    self.how_to_choose(&format!("as = {name}"))
                )
            }
            Scalar::Decimal => {
                format!("For a column that compares as numbers, {}", self.how_to_choose("decimal"))
            }
            Scalar::Text => format!(
                "For a column of text, {}. In place of `text`, write `decimal` if it holds a number, and \
                 `as = Type` if it wraps a time or a UUID",
                self.how_to_choose("text")
            ),
        }
    }

    fn how_to_choose(&self, choice: &str) -> String {
        match self.option {
            Some(option) => format!("add `{option}({choice})` to `#[table]`"),
            None => format!("put `#[table({choice})]` or `#[view_row({choice})]` on the field"),
        }
    }
}
