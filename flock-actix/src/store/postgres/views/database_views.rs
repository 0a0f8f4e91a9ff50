//! Shows a version of a view in SQL. `show.sql` does that for each of its two database views.

use std::fmt::Write as _;

use serde_json::json;
use tokio_postgres::Client;

use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Obstacle};
use crate::store::postgres::locks::literal;
use crate::store::views::sql::Dialect;
use crate::store::views::{ColumnType, Declaration};

/// With an older snapshot, `show.sql` could miss a right that has just been revoked. Readers of the view
/// wait behind this transaction.
const BEGIN: &str = "
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    SET LOCAL lock_timeout = 500; SET LOCAL jit = off;";

const DIALECT: Dialect = Dialect {
    column: |kind, key| {
        let text = format!("(r.columns ->> '{key}')");
        match kind {
            ColumnType::Bool => format!("{text}::boolean"),
            ColumnType::Integer => format!("{text}::bigint"),
            ColumnType::Numeric => format!("{text}::numeric"),
            ColumnType::Float => format!("{text}::float8"),
            ColumnType::Text => text,
            ColumnType::Uuid => format!("{text}::uuid"),
            ColumnType::Time => format!("flock_view_time({text}::bigint)"),
            ColumnType::Date => format!("date 'epoch' + {text}::integer"),
            ColumnType::Json => format!("nullif(r.columns -> '{key}', 'null')"),
        }
    },
    check: |complaint| format!("AND flock_view_check({complaint})"),
};

pub(super) async fn show(db: &Client, flock: &str, view: &Declaration) -> Result<(), Failure> {
    let id = view.id.0;
    let database_views = DIALECT.views(flock, view)?;
    let columns = view.columns.iter();
    let columns: Vec<_> = columns
        .map(|it| json!({ "name": it.name, "key": it.key(), "sql": DIALECT.select_item(it) }))
        .collect();
    // One message is one transaction, but can have no parameters.
    let mut sql = BEGIN.to_owned();
    for (it, is_checked) in database_views.iter().zip([true, false]) {
        let wanted = json!({
            "flock": flock, "view": view.name, "id": id, "columns": columns,
            "name": it.name, "mark": it.mark, "query": it.query, "source": it.source,
            "is_checked": is_checked,
        });
        let wanted = literal(&wanted.to_string());
        let _ = write!(sql, "SELECT FROM set_config('flock.database_view', {wanted}, true);");
        sql += include_str!("show.sql");
    }
    let _ = write!(
        sql,
        "UPDATE flock_views SET is_shown = id = {id} AND is_active WHERE flock = {} AND name = {}",
        literal(flock),
        literal(view.name)
    );
    let Err(error) = db.batch_execute(&sql).await else { return Ok(()) };
    let names = database_views.each_ref().map(|it| it.name.as_str());
    Err(holders::explain(db, error.into(), Obstacle::Readers(&names)).await)
}
