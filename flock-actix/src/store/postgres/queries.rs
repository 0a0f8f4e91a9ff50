//! Calls the function of each operation, which is in one of the `.sql` files.

use std::time::Duration;

use flock_proto::BirdName;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::store::postgres::changes;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Blocker};
use crate::store::postgres::quoting::literal;
use crate::store::postgres::session::{Db, Session, Values};
use crate::store::postgres::{access, locks};
use crate::store::sql::{
    EXPIRED_AT_ONCE, SWEPT_AT_ONCE, age, damaged, integer, page_start, parse_name, parse_status,
    select_species, status_text,
};
use crate::store::{DueQuery, ListedBird, ListedNest, NestRow, Row, StoreError, WakeUp, Write};

/// No row is older than this, and the time this long ago is still within `timestamptz`.
const A_THOUSAND_YEARS: Duration = Duration::from_secs(1000 * 365 * 24 * 3600);

/// Row-level security can be turned on at any time. A last row without a name says that it is.
const LOAD: &str = "
    SELECT name, species, stamp, status, wake_at, record FROM flock_load($1, $2)
    UNION ALL SELECT NULL, NULL, NULL, NULL, NULL, NULL WHERE row_security_active('flock_birds')
        OR row_security_active('flock_entries') OR row_security_active('flock_receipts')";

pub(super) async fn commit(
    db: &Session,
    has_views: bool,
    flock: &str,
    writes: &[Write],
) -> Result<Vec<bool>, Failure> {
    match write(db, has_views, flock, writes).await {
        Err(failure) if failure.is_lock_timeout() => {
            let Ok(birds) = locks::locked_birds((db, has_views), flock, writes).await else {
                return Err(failure);
            };
            let blocker = Blocker::RowLocks { flock, birds: &birds };
            let holders = if birds.is_empty() { None } else { holders::find(db, &[blocker]).await };
            let advice = holders.unwrap_or_else(|| blocker.advice().into());
            Err(StoreError::unavailable(failure.text()).and(advice).due_to(birds).into())
        }
        result => result,
    }
}

/// Sends the batch, and again without the groups that have made the server roll it back.
async fn write(
    db: &Session,
    has_views: bool,
    flock: &str,
    writes: &[Write],
) -> Result<Vec<bool>, Failure> {
    // All nests lock rows in the order of their names, so they can't deadlock.
    let mut sorted: Vec<_> = writes.iter().enumerate().collect();
    sorted.sort_unstable_by_key(|(_, write)| &write.row.name);
    let positions = loop {
        let failure = match send(db, has_views, flock, &sorted).await {
            Ok(positions) => break positions,
            Err(failure) => failure,
        };
        let refused = failure.split_groups().unwrap_or_default();
        let sent = sorted.len();
        sorted.retain(|(_, write)| !write.is_in_any(&refused));
        if sorted.len() == sent {
            return Err(failure);
        }
        if sorted.is_empty() {
            break Vec::new();
        }
    };
    let mut accepted = vec![false; writes.len()];
    for position in positions {
        let write =
            usize::try_from(position).ok().and_then(|number| sorted.get(number.checked_sub(1)?));
        let (index, _) = write.ok_or_else(|| damaged("the function that commits was changed"))?;
        accepted[*index] = true;
    }
    Ok(accepted)
}

/// Runs one statement. Returns the accepted positions in `sorted`, counted from 1.
async fn send(
    db: &Session,
    has_views: bool,
    flock: &str,
    sorted: &[(usize, &Write)],
) -> Result<Vec<i64>, Failure> {
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&column(sorted, |(_, write)| write.row.name.as_str()), Type::TEXT_ARRAY),
        (&column(sorted, |(_, write)| &write.row.species), Type::TEXT_ARRAY),
        (&column(sorted, |(_, write)| write.seen), Type::INT8_ARRAY),
        (&column(sorted, |(_, write)| write.row.stamp), Type::INT8_ARRAY),
        (&column(sorted, |(_, write)| status_text(write.row.status)), Type::TEXT_ARRAY),
        (&column(sorted, |(_, write)| write.row.slot().cast_signed()), Type::INT2_ARRAY),
        (&column(sorted, |(_, write)| write.row.wake_at), Type::INT8_ARRAY),
        (&column(sorted, |(_, write)| &write.row.record[..]), Type::BYTEA_ARRAY),
    ];
    let writes = column(sorted, |(_, write)| *write);
    let rows = changes::send(db, has_views, &writes, values).await?;
    Ok(read_rows(&rows, |row| Ok(row.try_get(0)?))?.pop().unwrap_or_default())
}

/// Collects one field of each row, as an array parameter for `unnest`.
pub(super) fn column<'a, R, T>(rows: &'a [R], field: impl Fn(&'a R) -> T) -> Vec<T> {
    rows.iter().map(field).collect()
}

pub(super) async fn load(db: Db, flock: &str, names: &[BirdName]) -> Result<Vec<Row>, Failure> {
    let names: Vec<_> = names.iter().map(BirdName::as_str).collect();
    let values: &Values<'_> = &[(&flock, Type::TEXT), (&names, Type::TEXT_ARRAY)];
    read_rows(&birds(&db, LOAD, values).await?, bird)
}

/// Runs a query that reports row-level security like [`LOAD`].
pub(super) async fn birds(
    db: &Session,
    sql: &str,
    values: &Values<'_>,
) -> Result<Vec<tokio_postgres::Row>, Failure> {
    let mut rows = db.query_often(sql, values).await?;
    if let Some(at) =
        rows.iter().position(|row| matches!(row.try_get::<_, Option<&str>>(0), Ok(None)))
    {
        rows.remove(at);
        access::check_row_security(db).await?;
    }
    Ok(rows)
}

/// Reads the columns of [`LOAD`]. A record that was left out is empty.
pub(super) fn bird(row: &tokio_postgres::Row) -> Result<Row, Failure> {
    let (name, status) = (parse_name(row.try_get(0)?)?, parse_status(row.try_get(3)?)?);
    let record = row.try_get::<_, Option<Vec<u8>>>(5)?.unwrap_or_default();
    Ok(Row::new(name, row.try_get(1)?, row.try_get(2)?, status, row.try_get(4)?, record))
}

pub(super) async fn due(db: Db, flock: &str, query: &DueQuery) -> Result<Vec<WakeUp>, Failure> {
    let sql = "SELECT * FROM flock_due($1, $2, $3, $4, $5, $6, $7, $8)";
    let (at, name) = page_start(query);
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&query.species, Type::TEXT),
        (&at, Type::INT8),
        (&name, Type::TEXT),
        (&query.until, Type::INT8),
        (&i32::from(query.slots.start), Type::INT4),
        (&i32::from(query.slots.end), Type::INT4),
        (&integer(query.limit), Type::INT8),
    ];
    read_rows(&db.query_often(sql, values).await?, |row| {
        Ok(WakeUp { at: row.try_get(0)?, name: parse_name(row.try_get(1)?)? })
    })
}

pub(super) async fn any_due(
    db: Db,
    flock: &str,
    queries: &[DueQuery],
) -> Result<Vec<bool>, Failure> {
    let sql = "
        SELECT EXISTS (SELECT FROM flock_due($1, species, after_at, after_name, until, first_slot, end_slot, 1))
        FROM unnest($2, $3, $4, $5, $6, $7) WITH ORDINALITY
            AS query (species, after_at, after_name, until, first_slot, end_slot, place)
        ORDER BY place";
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&column(queries, |query| &query.species), Type::TEXT_ARRAY),
        (&column(queries, |query| page_start(query).0), Type::INT8_ARRAY),
        (&column(queries, |query| page_start(query).1), Type::TEXT_ARRAY),
        (&column(queries, |query| query.until), Type::INT8_ARRAY),
        (&column(queries, |query| i32::from(query.slots.start)), Type::INT4_ARRAY),
        (&column(queries, |query| i32::from(query.slots.end)), Type::INT4_ARRAY),
    ];
    read_rows(&db.query_often(sql, values).await?, |row| Ok(row.try_get(0)?))
}

pub(super) async fn list(
    db: Db,
    flock: &str,
    species: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<ListedBird>, Failure> {
    let sql = "SELECT * FROM flock_list($1, $2, $3, $4)";
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&species, Type::TEXT),
        (&after, Type::TEXT),
        (&integer(limit), Type::INT8),
    ];
    read_rows(&db.query_often(sql, values).await?, |row| {
        Ok(ListedBird {
            name: parse_name(row.try_get(0)?)?,
            status: parse_status(row.try_get(1)?)?,
        })
    })
}

/// Uses no SQL function, so that it works with the tables of every version. `SET LOCAL` must be in the same message
/// as the query, and such a message can have no parameters.
pub(super) async fn species(db: &Client, flock: &str) -> Result<Vec<String>, Failure> {
    let sql = format!(
        "SET LOCAL lock_timeout = 3000; SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off;
         SET LOCAL enable_sort = off; SET LOCAL jit = off; {}",
        select_species(&literal(flock), |_| String::new())
    );
    texts(db, &sql).await
}

pub(super) async fn announce(db: Db, flock: &str, nest: &NestRow) -> Result<(), Failure> {
    let sql = "SELECT flock_announce($1, $2, $3, $4)";
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&nest.id.cast_signed(), Type::INT8),
        (&nest.name, Type::TEXT),
        (&nest.address, Type::TEXT),
    ];
    db.query_often(sql, values).await?;
    Ok(())
}

pub(super) async fn withdraw(db: Db, flock: &str, id: u64) -> Result<(), Failure> {
    let sql = "SELECT flock_withdraw($1, $2)";
    db.execute_typed(sql, &[(&flock, Type::TEXT), (&id.cast_signed(), Type::INT8)]).await?;
    Ok(())
}

pub(super) async fn nests(db: Db, flock: &str) -> Result<Vec<ListedNest>, Failure> {
    let sql = "SELECT id, name, address, (extract(epoch FROM now() - announced_at) * 1e6)::bigint
               FROM flock_announced($1)";
    read_rows(&db.query_often(sql, &[(&flock, Type::TEXT)]).await?, |row| {
        let id = row.try_get::<_, i64>(0)?.cast_unsigned();
        let nest = NestRow { id, name: row.try_get(1)?, address: row.try_get(2)? };
        Ok(ListedNest { row: nest, age: age(row.try_get(3)?) })
    })
}

/// Returns whether rows may be left.
pub(super) async fn expire(
    db: &Client,
    flock: &str,
    older_than: Duration,
) -> Result<bool, Failure> {
    let sql = "SELECT $3 = greatest(flock_expire($1, make_interval(secs => $2), $3),
                                    flock_expire_receipts($1, $3))";
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&older_than.min(A_THOUSAND_YEARS).as_secs_f64(), Type::FLOAT8),
        (&i64::from(EXPIRED_AT_ONCE), Type::INT8),
    ];
    let has_more: bool = db.query_typed_one(sql, values).await?.try_get(0)?;
    // A transaction of its own, so that it holds a bird's lock for no longer than it must.
    let values: &Values<'_> = &[(&flock, Type::TEXT), (&SWEPT_AT_ONCE, Type::INT8)];
    Ok(db.query_typed_one("SELECT flock_sweep($1, $2)", values).await?.try_get(0)? || has_more)
}

pub(super) fn read_rows<T>(
    rows: &[tokio_postgres::Row],
    read: impl Fn(&tokio_postgres::Row) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    // A loop, because collecting into a `Result` generates much more code for each caller.
    let mut values = Vec::with_capacity(rows.len());
    for row in rows {
        values.push(read(row)?);
    }
    Ok(values)
}

/// Sends several statements as one message, and returns the first column of their rows, without `NULL`s.
pub(super) async fn texts(db: &Client, sql: &str) -> Result<Vec<String>, Failure> {
    let mut texts = Vec::new();
    for message in db.simple_query(sql).await? {
        if let SimpleQueryMessage::Row(row) = message {
            texts.extend(row.try_get(0)?.map(String::from));
        }
    }
    Ok(texts)
}
