//! Shows a version of a view in SQL. `show.sql` does that for each of its two database views.

use std::fmt::Write as _;

use serde_json::json;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::store::postgres::default_privileges;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Blocker};
use crate::store::postgres::quoting::literal;
use crate::store::postgres::schema::DdlStep;
use crate::store::postgres::session::Db;
use crate::store::views::sql::{DatabaseView, Dialect};
use crate::store::views::{ColumnType, Declaration};

/// With an older snapshot, `show.sql` could miss a right that has just been revoked. Readers of the view
/// wait behind this transaction.
const BEGIN: &str = "
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    SET LOCAL lock_timeout = 500; SET LOCAL jit = off;";

pub(super) const DIALECT: Dialect = Dialect {
    column: |kind, json, key| {
        let text = format!("({json} ->> '{key}')");
        match kind {
            ColumnType::Bool => format!("{text}::boolean"),
            ColumnType::Integer => format!("{text}::bigint"),
            ColumnType::Numeric | ColumnType::Widened | ColumnType::Decimal => {
                format!("{text}::numeric")
            }
            ColumnType::Float => format!("{text}::float8"),
            ColumnType::Text => text,
            ColumnType::Uuid => format!("{text}::uuid"),
            ColumnType::Time => format!("flock_view_time({text}::bigint)"),
            ColumnType::Date => format!("date 'epoch' + {text}::integer"),
            ColumnType::Json => format!("nullif({json} -> '{key}', 'null')"),
        }
    },
    check: |complaint| format!("AND flock_view_check({complaint})"),
};

/// Makes the expressions of columns independent of the `search_path`.
pub(super) fn with_schema(expressions: &str, schema: &str) -> String {
    expressions.replace("flock_view_time(", &format!("{schema}.flock_view_time("))
}

pub(super) async fn show(db: Db, flock: &str, view: &Declaration) -> Result<(), Failure> {
    let id = view.id.0;
    let database_views = DIALECT.views(flock, view)?;
    // One message is one transaction, but can have no parameters.
    let mut sql = BEGIN.to_owned() + &create_or_change(flock, view, &database_views);
    sql += &default_privileges::after_ddl(&db);
    let _ = write!(
        sql,
        "UPDATE flock_views SET is_shown = id = {id} AND is_active WHERE flock = {} AND name = {}",
        literal(flock),
        literal(view.name)
    );
    let Err(error) = db.batch_execute(&sql).await else { return Ok(()) };
    let names = database_views.each_ref().map(|view| view.name.as_str());
    Err(holders::explain(&db, error.into(), Blocker::Readers(&names)).await)
}

/// The DDL that a nest would run for this view. `None` stands for a change that must wait until a nest has
/// declared the new version: SQL would show a view that nothing fills.
pub(in crate::store::postgres) async fn pending(
    db: &Client,
    flock: &str,
    view: &Declaration,
) -> Result<Option<Vec<DdlStep>>, Failure> {
    let database_views = DIALECT.views(flock, view)?;
    let [whole, partial] = database_views.each_ref().map(|view| view.name.as_str());
    let mut step = DdlStep {
        title: format!("the database views {whole} and {partial}"),
        sql: String::new(),
        is_done: format!(
            "EXISTS (SELECT FROM pg_class WHERE relname IN ('{whole}', '{partial}')
        AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass('flock_views')))"
        ),
    };
    if !step.is_done(db).await? {
        for (database_view, is_checked) in database_views.iter().zip([true, false]) {
            let digest =
                db.query_typed_one("SELECT md5($1)", &[(&database_view.query, Type::TEXT)]).await?;
            let signature =
                literal(&[database_view.mark.as_str(), digest.try_get(0)?, suffix(view)].concat());
            let (_, query) = source_and_query(database_view, is_checked);
            let name = &database_view.name;
            let _ = writeln!(step.sql, "CREATE VIEW \"{name}\" AS\n    {query};");
            let _ = writeln!(step.sql, "COMMENT ON VIEW \"{name}\" IS {signature};");
        }
        return Ok(Some(vec![step]));
    }

    // Only `show.sql` knows whether it has work to do. If so, it fails in a transaction that only reads.
    step.sql = create_or_change(flock, view, &database_views);
    let trial = format!("SET TRANSACTION READ ONLY; SET LOCAL lock_timeout = 3000; {}", step.sql);
    match db.batch_execute(&trial).await.map_err(Failure::from) {
        Err(failure) if failure.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) => {}
        tried => return tried.map(|()| Some(Vec::new())),
    }
    // It may run twice, and its readers wait behind it.
    step.is_done = "false".into();
    step.sql.insert_str(0, "SET LOCAL lock_timeout = 500;\n");
    let sql = "SELECT FROM flock_views WHERE id = ANY ($1) AND is_active";
    let is_declared = db.execute_typed(sql, &[(&versions(view), Type::INT8_ARRAY)]).await? > 0;
    Ok(is_declared.then(|| vec![step]))
}

/// `show.sql` with its arguments, for both database views.
fn create_or_change(flock: &str, view: &Declaration, database_views: &[DatabaseView; 2]) -> String {
    let columns = view.columns.iter();
    let columns: Vec<_> = columns
        .map(|column| json!({ "name": column.name, "key": column.key(), "sql": DIALECT.select_item(column) }))
        .collect();
    let mut sql = String::new();
    for (database_view, is_checked) in database_views.iter().zip([true, false]) {
        let (source, query) = source_and_query(database_view, is_checked);
        let wanted = json!({
            "flock": flock, "view": view.name, "id": view.id.0, "columns": columns,
            "name": database_view.name, "mark": database_view.mark, "signed": database_view.query,
            "query": query, "source": source,
            "is_checked": is_checked, "versions": versions(view), "suffix": suffix(view),
        });
        let wanted = literal(&wanted.to_string());
        let _ = writeln!(sql, "SELECT FROM set_config('flock.database_view', {wanted}, true);");
        sql += include_str!("show.sql");
    }
    sql
}

fn versions(view: &Declaration) -> Vec<i64> {
    view.versions().map(|id| id.0).collect()
}

/// The suffix of the database view's comment. Stored comments have it, so another suffix would make a start
/// replace an unchanged view.
const fn suffix(view: &Declaration) -> &'static str {
    if view.extends.is_empty() { "" } else { "+" }
}

/// From version 16 on, PostgreSQL makes the check for missing birds a condition of an outer join, where it runs
/// only for a matching row. It doesn't if the view has a second source.
fn source_and_query(view: &DatabaseView, is_checked: bool) -> (String, String) {
    let source = if is_checked {
        view.source.replacen("FROM ", "FROM (SELECT OFFSET 0) AS once, ", 1)
    } else {
        view.source.clone()
    };
    let query = view.query.replace(&view.source, &source);
    (source, query)
}
