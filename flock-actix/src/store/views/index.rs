//! [`Index`], which a view asks for so that SQL finds its rows.
//!
//! An index has the expressions of the database views, and the condition that its first column
//! isn't `NULL`. So the planner never takes it for Flock's own statements. It names no view's id,
//! because SQLite would then need a build for each version, and all commits wait for one.
//!
//! No index may refuse a row, because nests that don't know it write rows, too.

use crate::store::views::catalog::{Column, ColumnType};

/// An index for SQL. It depends on nothing but its columns, so all views and versions that have these
/// share it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Index {
    /// At least one. None is a float, a decimal or JSON, and a text is the only one.
    pub columns: &'static [Column],
}

impl Index {
    #[doc(hidden)]
    pub const fn of(columns: &'static [Column]) -> Self {
        Self { columns }
    }

    /// The index for a table's id. `None` if one of `requested` serves as well, or the type can have none.
    pub(crate) fn for_id(all: &'static [Column], name: &str, requested: &[Self]) -> Option<Self> {
        use ColumnType::{Bool, Date, Integer, Numeric, Text, Time, Uuid, Widened};
        let id = all.iter().find(|column| column.name == name)?;
        let is_served = requested.iter().any(|index| index.columns.first() == Some(id));
        let is_possible =
            matches!(id.kind, Bool | Integer | Numeric | Widened | Text | Uuid | Time | Date);
        (is_possible && !is_served).then(|| Self::of(std::slice::from_ref(id)))
    }

    /// Finds the column of this name, for an index of `width` columns. It runs at compile time.
    #[doc(hidden)]
    #[track_caller]
    pub const fn column(mut all: &[Column], name: &str, width: usize) -> Column {
        while let [column, rest @ ..] = all {
            if !is_same(column.name.as_bytes(), name.as_bytes()) {
                all = rest;
                continue;
            }
            match column.kind {
                ColumnType::Json => panic!(
                    "this field is JSON in SQL, and can't have an index; for an enum, put \
                     `#[table(text)]` or `#[view_row(text)]` on the field, and for a newtype `as = Type`"
                ),
                // Versions of SQLite read some floats differently, which would damage the index.
                ColumnType::Float | ColumnType::Decimal => {
                    panic!("a float or a decimal can't have an index; use an integer")
                }
                // PostgreSQL's B-tree would refuse a long text, and with it the bird's commit.
                ColumnType::Text if width > 1 => {
                    panic!("a text can't share an index; give it an `index(…)` of its own")
                }
                _ => return *column,
            }
        }
        panic!("the view's row has no field of this name")
    }
}

pub(crate) const fn is_same(mut one: &[u8], mut other: &[u8]) -> bool {
    while let ([a, one_rest @ ..], [b, other_rest @ ..]) = (one, other) {
        if *a != *b {
            return false;
        }
        one = one_rest;
        other = other_rest;
    }
    one.is_empty() && other.is_empty()
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::panics::caught;
    use crate::store::views::index::*;

    #[test]
    fn a_column_that_could_fail_a_commit_gets_no_index() {
        let all = [
            Column { name: "status", kind: ColumnType::Text },
            Column { name: "share", kind: ColumnType::Float },
            Column { name: "price", kind: ColumnType::Decimal },
            Column { name: "notes", kind: ColumnType::Json },
            Column { name: "note", kind: ColumnType::Integer },
        ];
        assert_eq!(Index::column(&all, "status", 1), all[0]);
        assert_eq!(Index::column(&all, "note", 2), all[4]);
        for (name, width, why) in [
            ("status", 2, "of its own"),
            ("share", 1, "use an integer"),
            ("price", 1, "use an integer"),
            ("notes", 1, "view_row(text)"),
            ("not", 1, "no field"),
        ] {
            let panic = caught(|| Index::column(&all, name, width)).unwrap_err();
            assert!(panic.to_string().contains(why), "{panic}");
        }
    }
}
