//! The database views that show a view in SQL. Their names, columns and types are a stable interface.

use xxhash_rust::xxh3::xxh3_64;

use crate::store::StoreError;
use crate::store::sql::{is_no_trash, name_in_sql};
use crate::store::views::{Column, ColumnType, Declaration, Index, ViewId};

/// The number in the table `flock_view_format`.
pub(in crate::store) const FORMAT: i32 = 1;

/// How many rows, and how many gaps, one transaction removes.
pub(in crate::store) const REMOVED_AT_ONCE: i64 = 2000;

/// How many queries a nest runs at a time, each on a connection.
pub(in crate::store) const QUERIES_AT_ONCE: usize = 4;

/// PostgreSQL would cut a longer name.
const MAX_NAME: usize = 63;

/// What differs between the databases.
pub(in crate::store) struct Dialect {
    /// The expression for a value. It gets the name of the column with the JSON, and the value's key.
    pub(in crate::store) column: fn(ColumnType, &str, &str) -> String,
    /// What follows `view_id = 7` to make the query fail with the text of this expression, unless
    /// that is `NULL`. It must do so even if no row matches.
    pub(in crate::store) check: fn(&str) -> String,
}

pub(in crate::store) struct DatabaseView {
    /// Has only small letters, digits and `_`.
    pub(in crate::store) name: String,
    /// A text for the view's comment. It tells this view, in any version, from other objects of its name.
    pub(in crate::store) mark: String,
    pub(in crate::store) query: String,
    /// The part of the query that follows its columns.
    pub(in crate::store) source: String,
}

pub(in crate::store) struct IndexSql {
    /// Has only small letters, digits and `_`. It tells later builds that the index exists.
    pub(in crate::store) name: String,
    pub(in crate::store) values: String,
    /// Leaves out the rows of views without the first column. It also keeps the planner from taking the
    /// index for Flock's own statements.
    pub(in crate::store) condition: String,
}

impl Dialect {
    /// The view that checks for missing birds, and the one that doesn't.
    pub(in crate::store) fn views(
        &self,
        flock: &str,
        view: &Declaration,
    ) -> Result<[DatabaseView; 2], StoreError> {
        let whole = name_in_sql(&format!("{flock}_{}", view.name));
        let partial = format!("{whole}_partial");
        let id = version_to_read(view);
        if partial.len() > MAX_NAME {
            let text = format!("{partial} has more than {MAX_NAME} bytes. Shorten the view's name");
            return Err(StoreError::misconfigured(text));
        }
        let columns: String = view
            .columns
            .iter()
            .flat_map(|column| [", ".into(), self.select_item(column)])
            .collect();
        // This condition is always true. Stored definitions have it, so leaving it out would replace unchanged views.
        let earlier =
            view.extends.last().map(|oldest| format!("(r.view_id = {} OR 1 = 1) AND ", oldest.0));
        let earlier = earlier.unwrap_or_default();
        // The subquery keeps PostgreSQL from writing through the view. `show.sql` knows a view by this form.
        let rows =
            format!("FROM (SELECT * FROM flock_view_rows) AS r WHERE {earlier}r.view_id = {id}");
        let check = (self.check)(&format!(
            "(SELECT CASE WHEN count(*) = 0 THEN 'the view {whole} was removed' WHEN max(m.missing) > 0 THEN \
             'the view {whole} is incomplete; missing birds: ' || max(m.missing) || '; wait, or read {partial}' END \
             FROM flock_view_missing AS m WHERE m.id = {id})"
        ));
        let flock_of_view = format!("(SELECT flock FROM flock_views WHERE id = {id})");
        let filter =
            view.is_of_log.then(|| format!(" AND {}", is_no_trash(&flock_of_view, "r.source")));
        let filter = filter.unwrap_or_default();
        let mark = format!(
            "Made by Flock: {:016x} ",
            xxh3_64(format!("{flock}\0{}", view.name).as_bytes())
        );
        let database_view = |name, source| DatabaseView {
            name,
            mark: mark.clone(),
            query: format!("SELECT r.name AS bird{columns} {source}"),
            source,
        };
        Ok([
            database_view(whole, format!("{rows} {check}{filter}")),
            database_view(partial, format!("{rows}{filter}")),
        ])
    }

    /// The column's expression, with its name. That is an identifier of Rust, and so has no quotes.
    pub(in crate::store) fn select_item(&self, column: &Column) -> String {
        format!("{} AS \"{}\"", self.value(column, "r.columns"), column.name)
    }

    /// The column's expression. `json` is the name of the column with the JSON.
    pub(in crate::store) fn value(&self, column: &Column, json: &str) -> String {
        let value = (self.column)(column.kind, json, &column.key());
        match column.narrow() {
            Some(narrow) => format!("coalesce({value}, {})", self.value(&narrow, json)),
            None => value,
        }
    }

    /// The parts of an index on `flock_view_rows`. Its expressions are those of the database views.
    pub(in crate::store) fn index(&self, index: &Index) -> IndexSql {
        let value = |column| self.value(column, "columns");
        let values: Vec<_> = index.columns.iter().map(value).collect();
        IndexSql {
            name: name_for_columns("flock_view_rows_by", index.columns),
            values: format!("({})", values.join("), (")),
            condition: format!(
                "WHERE {} IS NOT NULL",
                values.first().map_or("NULL", |first| first)
            ),
        }
    }
}

/// Names an object that depends only on these columns. With a prefix of 18 bytes, it fits [`MAX_NAME`].
pub(in crate::store) fn name_for_columns(prefix: &str, columns: &[Column]) -> String {
    let key = |column: &Column| {
        column.key() + &column.narrow().as_ref().map(Column::key).unwrap_or_default()
    };
    let keys: Vec<_> = columns.iter().map(key).collect();
    let fields: Vec<_> = columns.iter().map(|column| column.name).collect();
    let fields = name_in_sql(&fields.join("_"));
    let hash = xxh3_64(keys.join(" ").as_bytes()) >> 16;
    format!("{prefix}_{fields:.30}_{hash:012x}")
}

/// An expression for the id of the best version that is complete. A query evaluates it in its own snapshot.
fn version_to_read(view: &Declaration) -> String {
    let own = view.id.0;
    if view.extends.is_empty() {
        return own.to_string();
    }
    let mut choices = Vec::new();
    for condition in [" AND c.at_least = 0", ""] {
        choices.extend(view.versions().map(|ViewId(id)| {
            format!("(SELECT c.id FROM flock_view_missing AS c WHERE c.id = {id}{condition})")
        }));
    }
    format!("(SELECT coalesce({}, {own}))", choices.join(", "))
}

pub(in crate::store) fn unknown_format() -> StoreError {
    StoreError::misconfigured(
        "its views have a newer format. Run the version of Flock that wrote it",
    )
}
