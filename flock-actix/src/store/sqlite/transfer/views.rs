//! Reads and fills the tables of views.

use rusqlite::Connection;

use crate::store::items::{AGE_OF_VIEWS, Item, PAGE, Piece, Table, ViewGap, ViewRow, ViewVersion};
use crate::store::sql::{integer, parse_name};
use crate::store::sqlite::basics::{now, select};
use crate::store::sqlite::changes::bytes;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::trash;
use crate::store::sqlite::views::catalog;

/// The `+` keeps the planner from using this as an index condition, so that each page continues in the primary key
/// where the last has ended.
const OF_FLOCK: &str = "+view_id IN (SELECT id FROM flock_views WHERE flock = ?1 AND is_active)";

pub(super) fn read(
    db: &Connection,
    flock: &str,
    table: Table,
    after: Option<&Item>,
) -> Result<Vec<Item>, Failure> {
    let (view, name, source, number) = Item::view_key(after);
    if table == Table::Views {
        let sql = "SELECT id, name, species, scanned_to, unscanned FROM flock_views
                   WHERE flock = ?1 AND is_active ORDER BY number";
        select(db, sql, [flock], |row| {
            Ok(Item::View(ViewVersion {
                id: row.get(0)?,
                name: row.get(1)?,
                species: row.get(2)?,
                scanned_to: row.get(3)?,
                unscanned: row.get(4)?,
            }))
        })
    } else if table == Table::ViewGaps {
        let sql = format!(
            "SELECT view_id, name, error FROM flock_view_gaps
             WHERE (view_id, name) > (?2, ?3) AND {OF_FLOCK} ORDER BY view_id, name LIMIT {PAGE}"
        );
        select(db, &sql, (flock, view, name), |row| {
            let name = parse_name(&row.get::<_, String>(1)?)?;
            Ok(Item::ViewGap(ViewGap { view: row.get(0)?, name, error: row.get(2)? }))
        })
    } else {
        let sql = format!(
            "SELECT view_id, name, source, value, number, place, columns FROM flock_view_rows AS r
             WHERE (view_id, name, source, number) > (?2, ?3, ?4, ?5) AND {OF_FLOCK} AND {}
             ORDER BY view_id, name, source, number LIMIT {PAGE}",
            table.without_trash(trash::exists(db)?)
        );
        select(db, &sql, (flock, view, name, source, number), |row| {
            Ok(Item::ViewRow(ViewRow {
                view: row.get(0)?,
                piece: Piece {
                    name: parse_name(&row.get::<_, String>(1)?)?,
                    key: bytes(row, 2)?,
                    value: bytes(row, 3)?,
                },
                number: row.get(4)?,
                place: bytes(row, 5)?,
                columns: row.get(6)?,
            }))
        })
    }
}

/// Returns 0 if the id is that of another flock's view.
pub(super) fn replace(db: &Connection, flock: &str, view: &ViewVersion) -> Result<usize, Failure> {
    let ViewVersion { id, name, species, scanned_to, unscanned } = view;
    catalog::create_tables(db)?;
    db.execute("DELETE FROM flock_view_rows WHERE view_id = ?1", [id])?;
    db.execute("DELETE FROM flock_view_gaps WHERE view_id = ?1", [id])?;
    let sql = "
        INSERT INTO flock_views
        VALUES (?1, ?2, ?3, ?4, (SELECT coalesce(max(number), 0) + 1 FROM flock_views), ?5, ?6, 0, ?7, 0, 1)
        ON CONFLICT (id) DO UPDATE SET number = excluded.number, scanned_to = ?5, unscanned = ?6, declared_at = ?7, is_active = 1
        WHERE flock = ?2";
    let declared_at = now() - integer(AGE_OF_VIEWS.as_micros());
    Ok(db.execute(sql, (id, flock, name, species, scanned_to, unscanned, declared_at))?)
}

pub(super) fn add_row(db: &Connection, row: &ViewRow) -> rusqlite::Result<usize> {
    let ViewRow { view, piece: Piece { name, key, value }, number, place, columns } = row;
    let sql =
        "INSERT INTO flock_view_rows VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT DO NOTHING";
    let values = (view, name.as_str(), &key[..], number, &place[..], &value[..], columns);
    db.prepare_cached(sql)?.execute(values)
}

pub(super) fn add_gap(db: &Connection, gap: &ViewGap) -> rusqlite::Result<usize> {
    let sql = "INSERT INTO flock_view_gaps VALUES (?1, ?2, NULL, ?3) ON CONFLICT DO NOTHING";
    db.prepare_cached(sql)?.execute((gap.view, gap.name.as_str(), &gap.error))
}
