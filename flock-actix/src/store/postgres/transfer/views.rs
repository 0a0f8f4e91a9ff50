//! Reads and fills the tables of views.

use bytes::Bytes;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::store::items::{AGE_OF_VIEWS, Item, PAGE, Piece, Table, ViewGap, ViewRow, ViewVersion};
use crate::store::postgres::failure::Failure;
use crate::store::postgres::queries::{column, read_rows};
use crate::store::postgres::session::Values;
use crate::store::postgres::views::catalog;
use crate::store::postgres::views::witnesses::{self, WitnessStatus};
use crate::store::sql::parse_name;

const FORBIDDEN: &str = "views are left out, and nests will fill them anew. To export them, grant \
    SELECT on flock_views, flock_view_format, flock_view_rows and flock_view_gaps, without row-level security";

const LOST: &str =
    "views are left out, because the store has lost their rows. Nests will fill them anew";

/// `IS TRUE` keeps the planner from making this a join, so that each page continues in the primary key where the last
/// has ended.
const OF_FLOCK: &str =
    "(view_id IN (SELECT id FROM flock_views WHERE flock = $1 AND is_active)) IS TRUE";

/// What a transfer does about views.
pub(super) enum Views {
    Absent,
    Included,
    LeftOut { why: &'static str },
}

/// `kept` is a condition on the view row `r`.
pub(super) async fn read(
    db: &Client,
    flock: &str,
    table: Table,
    kept: &str,
    after: Option<&Item>,
) -> Result<Vec<Item>, Failure> {
    let (view, name, source, number) = Item::view_key(after);
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&view, Type::INT8),
        (&name, Type::TEXT),
        (&source, Type::BYTEA),
        (&number, Type::INT4),
    ];
    if table == Table::Views {
        let sql = "SELECT id, name, species, scanned_to, unscanned FROM flock_views
                   WHERE flock = $1 AND is_active ORDER BY number";
        read_rows(&db.query_typed(sql, &values[..1]).await?, |row| {
            Ok(Item::View(ViewVersion {
                id: row.try_get(0)?,
                name: row.try_get(1)?,
                species: row.try_get(2)?,
                scanned_to: row.try_get(3)?,
                unscanned: row.try_get(4)?,
            }))
        })
    } else if table == Table::ViewGaps {
        let sql = format!(
            "SELECT view_id, name, error FROM flock_view_gaps
             WHERE (view_id, name) > ($2, $3) AND {OF_FLOCK} ORDER BY view_id, name LIMIT {PAGE}"
        );
        read_rows(&db.query_typed(&sql, &values[..3]).await?, |row| {
            let name = parse_name(row.try_get(1)?)?;
            Ok(Item::ViewGap(ViewGap { view: row.try_get(0)?, name, error: row.try_get(2)? }))
        })
    } else {
        let sql = format!(
            "SELECT view_id, name, source, value, number, place, columns::text FROM flock_view_rows AS r
             WHERE (view_id, name, source, number) > ($2, $3, $4, $5) AND {OF_FLOCK} AND {kept}
             ORDER BY view_id, name, source, number LIMIT {PAGE}"
        );
        read_rows(&db.query_typed(&sql, values).await?, |row| {
            Ok(Item::ViewRow(ViewRow {
                view: row.try_get(0)?,
                piece: Piece {
                    name: parse_name(row.try_get(1)?)?,
                    key: Bytes::copy_from_slice(row.try_get(2)?),
                    value: Bytes::copy_from_slice(row.try_get(3)?),
                },
                number: row.try_get(4)?,
                place: Bytes::copy_from_slice(row.try_get(5)?),
                columns: row.try_get(6)?,
            }))
        })
    }
}

/// Unlike a nest, an export needs only `SELECT`.
pub(super) async fn inspect(db: &Client) -> Result<Views, Failure> {
    let sql = "
        SELECT bool_and(has_table_privilege(to_regclass(name), 'SELECT') AND NOT row_security_active(to_regclass(name)))
        FROM unnest('{flock_views,flock_view_format,flock_view_rows,flock_view_gaps}'::text[]) AS name
        WHERE to_regclass('flock_view_format') IS NOT NULL";
    match db.query_typed_one(sql, &[]).await?.try_get(0)? {
        None => return Ok(Views::Absent),
        Some(false) => return Ok(Views::LeftOut { why: FORBIDDEN }),
        Some(true) => catalog::check_format(db).await?,
    }
    let are_lost = witnesses::find(db).await? == WitnessStatus::Lost;
    Ok(if are_lost { Views::LeftOut { why: LOST } } else { Views::Included })
}

/// Turns the trigger for views off if the flock has no view, which saves time for each bird. The lock keeps nests
/// from declaring a view meanwhile.
pub(super) async fn skip_idle_trigger(db: &Client, flock: &str) -> Result<(), Failure> {
    db.batch_execute("SELECT flock_view_lock(false)").await?;
    let sql = "SELECT set_config('flock.keeps_views', $1, true)
               WHERE NOT EXISTS (SELECT FROM flock_views WHERE flock = $1)";
    db.execute_typed(sql, &[(&flock, Type::TEXT)]).await?;
    Ok(())
}

/// Returns how many of the rows were new.
pub(super) async fn write(db: &Client, flock: &str, items: &[Item]) -> Result<u64, Failure> {
    let (mut versions, mut rows, mut gaps) = (0, Vec::new(), Vec::new());
    for item in items {
        match item {
            Item::View(view) => versions += replace(db, flock, view).await?,
            Item::ViewRow(row) => rows.push(row),
            Item::ViewGap(gap) => gaps.push(gap),
            Item::Bird(_) | Item::Entry(_) | Item::Receipt(..) | Item::InboxRow(_) => {}
        }
    }
    Ok(versions + add_rows(db, &rows).await? + add_gaps(db, &gaps).await?)
}

/// Returns 0 if the id is that of another flock's view.
async fn replace(db: &Client, flock: &str, view: &ViewVersion) -> Result<u64, Failure> {
    let sql = "
        WITH old_rows AS (DELETE FROM flock_view_rows WHERE view_id = $1),
            old_gaps AS (DELETE FROM flock_view_gaps WHERE view_id = $1)
        INSERT INTO flock_views AS v
        VALUES ($1, $2, $3, $4, (SELECT coalesce(max(number), 0) + 1 FROM flock_views), $5, $6, 0,
            now() - make_interval(secs => $7), false, true)
        ON CONFLICT (id) DO UPDATE
        SET number = excluded.number, scanned_to = $5, unscanned = $6, declared_at = excluded.declared_at, is_active = true
        WHERE v.flock = $2";
    let values: &Values<'_> = &[
        (&view.id, Type::INT8),
        (&flock, Type::TEXT),
        (&view.name, Type::TEXT),
        (&view.species, Type::TEXT),
        (&view.scanned_to, Type::TEXT),
        (&view.unscanned, Type::INT8),
        (&AGE_OF_VIEWS.as_secs_f64(), Type::FLOAT8),
    ];
    Ok(db.execute_typed(sql, values).await?)
}

async fn add_rows(db: &Client, rows: &[&ViewRow]) -> Result<u64, Failure> {
    let sql = "INSERT INTO flock_view_rows (view_id, name, source, number, place, value, columns)
               SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7::jsonb[]) ON CONFLICT DO NOTHING";
    let values: &Values<'_> = &[
        (&column(rows, |row| row.view), Type::INT8_ARRAY),
        (&column(rows, |row| row.piece.name.as_str()), Type::TEXT_ARRAY),
        (&column(rows, |row| &row.piece.key[..]), Type::BYTEA_ARRAY),
        (&column(rows, |row| row.number), Type::INT4_ARRAY),
        (&column(rows, |row| &row.place[..]), Type::BYTEA_ARRAY),
        (&column(rows, |row| &row.piece.value[..]), Type::BYTEA_ARRAY),
        (&column(rows, |row| &row.columns), Type::TEXT_ARRAY),
    ];
    Ok(db.execute_typed(sql, values).await?)
}

async fn add_gaps(db: &Client, gaps: &[&ViewGap]) -> Result<u64, Failure> {
    let sql = "INSERT INTO flock_view_gaps (view_id, name, error)
               SELECT * FROM unnest($1, $2, $3) ON CONFLICT DO NOTHING";
    let values: &Values<'_> = &[
        (&column(gaps, |gap| gap.view), Type::INT8_ARRAY),
        (&column(gaps, |gap| gap.name.as_str()), Type::TEXT_ARRAY),
        (&column(gaps, |gap| &gap.error), Type::TEXT_ARRAY),
    ];
    Ok(db.execute_typed(sql, values).await?)
}
