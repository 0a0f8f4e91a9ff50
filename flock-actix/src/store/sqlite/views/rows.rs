//! Reads and writes the rows and gaps of views. The caller has begun a transaction.

use flock_proto::BirdName;
use rusqlite::{CachedStatement, Connection, OptionalExtension as _};

use crate::store::LOG_KEYS;
use crate::store::sql::{integer, is_no_trash, parse_name};
use crate::store::sqlite::basics::select;
use crate::store::sqlite::changes::bytes;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::queries::stamp_of;
use crate::store::sqlite::trash;
use crate::store::sqlite::views::catalog;
use crate::store::views::{
    AFTER_ALL_SOURCES, Basis, BirdFill, EntriesFill, Filled, Found, FoundRow, Gap, Read, ScanStep,
    Sources, StoredRow, Take, ViewId,
};

/// Changes the rows and gaps of one view.
pub(super) struct Writer<'a> {
    view: i64,
    trim: CachedStatement<'a>,
    put: CachedStatement<'a>,
    put_gap: CachedStatement<'a>,
    remove_gap: CachedStatement<'a>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(db: &'a Connection, ViewId(view): ViewId) -> Result<Self, Failure> {
        Ok(Self {
            view,
            trim: db.prepare_cached(
                "DELETE FROM flock_view_rows
                 WHERE view_id = ?1 AND name = ?2 AND (source, number) >= (?3, ?4) AND source <= ?5",
            )?,
            put: db.prepare_cached(
                "INSERT INTO flock_view_rows VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
                 ON CONFLICT (view_id, name, source, number) DO UPDATE SET place = ?5, value = ?6, columns = ?7
                 WHERE (place, value, columns) <> (?5, ?6, ?7)",
            )?,
            put_gap: db.prepare_cached("INSERT INTO flock_view_gaps VALUES (?1, ?2, NULL, ?3) ON CONFLICT (view_id, name)
                 DO UPDATE SET claim = NULL, error = ?3 WHERE claim IS NOT NULL OR error IS NOT ?3")?,
            remove_gap: db.prepare_cached("DELETE FROM flock_view_gaps WHERE view_id = ?1 AND name = ?2")?,
        })
    }

    fn if_active(db: &'a Connection, flock: &str, view: ViewId) -> Result<Option<Self>, Failure> {
        let is_active = catalog::active_status(db, flock, view)? == Some(true);
        is_active.then(|| Self::new(db, view)).transpose()
    }

    /// Replaces all rows of a bird, and removes its gap.
    pub(super) fn whole(&mut self, name: &BirdName, sources: &Sources) -> Result<(), Failure> {
        let state: &[u8] = &[];
        let kept = integer(sources.get(state).map_or(0, Vec::len));
        self.remove_gap.execute((self.view, name.as_str()))?;
        self.trim.execute((self.view, name.as_str(), state, kept, AFTER_ALL_SOURCES))?;
        sources.iter().try_for_each(|(source, rows)| self.put(name, source, rows))
    }

    /// Removes the gap and the rows of a deleted bird, except for the rows of its logs' items. Those are trash, and
    /// are removed in batches.
    pub(super) fn remove_all_but_items(&mut self, name: &BirdName) -> Result<(), Failure> {
        self.remove_gap.execute((self.view, name.as_str()))?;
        self.trim.execute((self.view, name.as_str(), [0_u8; 0], 0, LOG_KEYS))?;
        Ok(())
    }

    pub(super) fn source(
        &mut self,
        name: &BirdName,
        source: &[u8],
        rows: &[StoredRow],
    ) -> Result<(), Failure> {
        self.trim.execute((self.view, name.as_str(), source, integer(rows.len()), source))?;
        self.put(name, source, rows)
    }

    pub(super) fn gap(&mut self, name: &BirdName, error: Option<&str>) -> Result<(), Failure> {
        self.put_gap.execute((self.view, name.as_str(), error))?;
        Ok(())
    }

    fn put(&mut self, name: &BirdName, source: &[u8], rows: &[StoredRow]) -> Result<(), Failure> {
        for (number, StoredRow { position, value, columns }) in (0..).zip(rows) {
            self.put.execute((
                self.view,
                name.as_str(),
                source,
                number,
                &position[..],
                &value[..],
                columns,
            ))?;
        }
        Ok(())
    }
}

pub(super) fn read(db: &Connection, flock: &str, read: &Read) -> Result<Option<Found>, Failure> {
    // The index lacks `source`, so the filter costs a look at each row.
    let filter = trash::exists(db)?.then(|| {
        format!("AND {}", is_no_trash("(SELECT flock FROM flock_views WHERE id = ?1)", "r.source"))
    });
    let rows = format!(
        "FROM flock_view_rows AS r INDEXED BY flock_view_rows_sorted
         WHERE view_id = ?1 AND place >= ?2 AND place < ?3 {}",
        filter.unwrap_or_default()
    );
    let Some(missing) = catalog::missing(db, "at_least", flock, read.view)? else {
        return Ok(None);
    };
    let values = (read.view.0, &read.positions.start[..], &read.positions.end[..]);
    let (order, most) = match read.take {
        Take::First(most) => ("ASC", most),
        Take::Last(most) => ("DESC", most),
        Take::Count => {
            let count: i64 = db
                .prepare_cached(&format!("SELECT count(*) {rows}"))?
                .query_row(values, |row| row.get(0))?;
            return Ok(Some(Found { rows: Vec::new(), count: count.cast_unsigned(), missing }));
        }
    };
    // A parameter in `LIMIT` would make SQLite prepare the statement again each time.
    let mut select =
        db.prepare_cached(&format!("SELECT name, place, value {rows} ORDER BY place {order}"))?;
    let rows = select.query_and_then(values, |row| {
        let name = parse_name(&row.get::<_, String>(0)?)?;
        Ok(FoundRow { name, position: bytes(row, 1)?, value: bytes(row, 2)? })
    })?;
    Ok(Some(Found { rows: rows.take(most).collect::<Result<_, Failure>>()?, count: 0, missing }))
}

pub(super) fn gaps(
    db: &Connection,
    view: ViewId,
    after: &str,
    limit: usize,
) -> Result<Vec<Gap>, Failure> {
    let sql = "SELECT name, error IS NOT NULL FROM flock_view_gaps WHERE view_id = ?1 AND name > ?2
               ORDER BY name LIMIT ?3";
    select(db, sql, (view.0, after, integer(limit)), |row| {
        Ok(Gap { name: parse_name(&row.get::<_, String>(0)?)?, has_error: row.get(1)? })
    })
}

pub(super) fn fill(
    db: &Connection,
    flock: &str,
    view: ViewId,
    birds: &[BirdFill],
    scan: Option<ScanStep>,
) -> Result<Filled, Failure> {
    if catalog::active_status(db, flock, view)? != Some(true) {
        return Ok(Filled::refusing(birds));
    }
    let mut has_stepped = false;
    if let Some(ScanStep { filler, from, to, left }) = scan {
        let sql = "UPDATE flock_views SET scanned_to = ?4, unscanned = ?5
                   WHERE id = ?1 AND filler = ?2 AND scanned_to = ?3";
        has_stepped =
            db.prepare_cached(sql)?.execute((view.0, filler, from, to, integer(left)))? == 1;
    }
    let mut writer = Writer::new(db, view)?;
    let rows_in = birds.first().and_then(|bird| bird.rows_in);
    let mut target = Writer::if_active(db, flock, rows_in.unwrap_or(view))?;
    let fill = |BirdFill { name, basis, rows, .. }: &BirdFill| {
        let holds = match *basis {
            Basis::Stamp(stamp) => stamp_of(db, flock, name)? == Some(stamp),
            Basis::Claim(claim) => gap_of(db, view, name)? == Some(Some(claim)),
            Basis::None => false,
        };
        match rows {
            Ok(rows) if holds => {
                target.iter_mut().try_for_each(|target| target.whole(name, rows))?;
                if rows_in.is_some() {
                    set_claim(db, view, name, None)?;
                }
            }
            Err(error) if holds => writer.gap(name, Some(error))?,
            _ if !has_stepped || gap_of(db, view, name)?.is_some() => {}
            _ => writer.gap(name, None)?,
        }
        Ok(holds)
    };
    Ok(Filled { accepted: birds.iter().map(fill).collect::<Result<_, Failure>>()?, has_stepped })
}

pub(super) fn claim(
    db: &Connection,
    flock: &str,
    view: ViewId,
    name: &BirdName,
    claim: i64,
) -> Result<bool, Failure> {
    let claim = stamp_of(db, flock, name)?.map(|_| claim);
    Ok(catalog::active_status(db, flock, view)? == Some(true)
        && set_claim(db, view, name, claim)?
        && claim.is_some())
}

pub(super) fn fill_entries(
    db: &Connection,
    flock: &str,
    view: ViewId,
    part: &EntriesFill,
) -> Result<bool, Failure> {
    let EntriesFill { name, claim, next_claim, after, last, entries, rows_in } = part;
    if catalog::active_status(db, flock, view)? != Some(true)
        || gap_of(db, view, name)? != Some(Some(*claim))
    {
        return Ok(false);
    }
    let orphans = "
        DELETE FROM flock_view_rows WHERE view_id = ?2 AND name = ?3 AND source > ?4 AND source <= ?5
            AND NOT EXISTS (SELECT 1 FROM flock_entries AS e WHERE e.flock = ?1 AND e.name = ?3 AND e.key = source)";
    db.prepare_cached(orphans)?.execute((flock, view.0, name.as_str(), &after[..], &last[..]))?;
    let sql =
        "SELECT 1 FROM flock_entries WHERE flock = ?1 AND name = ?2 AND key = ?3 AND value = ?4";
    let mut unchanged = db.prepare_cached(sql)?;
    let mut target = Writer::if_active(db, flock, rows_in.unwrap_or(view))?;
    for entry in entries {
        if unchanged.exists((flock, name.as_str(), &entry.key[..], &entry.value[..]))? {
            target
                .iter_mut()
                .try_for_each(|target| target.source(name, &entry.key, &entry.rows))?;
        }
    }
    set_claim(db, view, name, *next_claim)
}

/// Sets the claim of the bird's gap. `None` removes the gap instead. Returns whether the bird had a gap.
fn set_claim(
    db: &Connection,
    view: ViewId,
    name: &BirdName,
    claim: Option<i64>,
) -> Result<bool, Failure> {
    let sql = match claim {
        Some(_) => "UPDATE flock_view_gaps SET claim = ?3 WHERE view_id = ?1 AND name = ?2",
        None => "DELETE FROM flock_view_gaps WHERE view_id = ?1 AND name = ?2 AND ?3 IS NULL",
    };
    Ok(db.prepare_cached(sql)?.execute((view.0, name.as_str(), claim))? == 1)
}

/// The claim of the bird's gap, if it has a gap.
fn gap_of(db: &Connection, view: ViewId, name: &BirdName) -> Result<Option<Option<i64>>, Failure> {
    let sql = "SELECT claim FROM flock_view_gaps WHERE view_id = ?1 AND name = ?2";
    Ok(db.prepare_cached(sql)?.query_row((view.0, name.as_str()), |row| row.get(0)).optional()?)
}
