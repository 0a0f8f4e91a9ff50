//! The reads that are bounded in bytes. The server tells the size of a value without reading it.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio_postgres::types::Type;

use crate::store::postgres::failure::Failure;
use crate::store::postgres::functions::Functions;
use crate::store::postgres::queries::{bird, birds, read_rows};
use crate::store::postgres::session::{Db, Session, Values};
use crate::store::sql::integer;
use crate::store::{Bounds, Preview, PreviewsWithKeys, Receipt};

const PREVIEW: &str = "SELECT * FROM flock_preview($1, $2, $3, $4)";

/// For a check that reads a store without `flock_preview`. It returns no entries, because a second function would read them
/// in a later snapshot than the rows.
const PREVIEW_BY_LOAD: &str = "
    SELECT name, species, stamp, status, wake_at, CASE WHEN octet_length(record) <= $4 THEN record END,
        octet_length(record), NULL::bytea[] FROM flock_load($1, $2)
    UNION ALL SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL WHERE row_security_active('flock_birds')
        OR row_security_active('flock_entries') OR row_security_active('flock_receipts')";

const ENTRIES: &str = "
    SELECT key, value FROM (
        SELECT key, value, sum(octet_length(key) + octet_length(value))
            OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier
        FROM flock_load_entries($1, $2, $3, $4) AS entry (key, value)) AS page
    WHERE earlier IS NULL OR earlier < $5";

const RECEIPTS: &str = "
    SELECT value FROM (
        SELECT value, sum(octet_length(value)) OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier
        FROM flock_load_receipts($1, $2, $3) AS value) AS page
    WHERE earlier IS NULL OR earlier < $4";

const LISTED_RECEIPTS: &str = "
    SELECT key, value, life FROM (
        SELECT *, sum(octet_length(value)) OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier
        FROM flock_list_receipts($1, $2, $3, $4, $5) AS receipt (key, value, life)) AS page
    WHERE earlier IS NULL OR earlier < $6";

pub(super) async fn preview(
    (db, functions): (&Session, Functions),
    flock: &str,
    names: &[BirdName],
    bounds: Bounds,
) -> Result<Vec<Preview>, Failure> {
    let names: Vec<_> = names.iter().map(BirdName::as_str).collect();
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&names, Type::TEXT_ARRAY),
        (&small(bounds.entries), Type::INT8),
        (&integer(bounds.bytes), Type::INT8),
    ];
    let sql = if functions >= Functions::WithPreview { PREVIEW } else { PREVIEW_BY_LOAD };
    birds(db, sql, values).await?.iter().map(read_preview).collect()
}

pub(super) async fn preview_with_keys(
    db: &Session,
    flock: &str,
    names: &[BirdName],
    bounds: Bounds,
    most_keys: usize,
) -> Result<PreviewsWithKeys, Failure> {
    let names: Vec<_> = names.iter().map(BirdName::as_str).collect();
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&names, Type::TEXT_ARRAY),
        (&small(bounds.entries), Type::INT8),
        (&integer(bounds.bytes), Type::INT8),
        (&small(most_keys), Type::INT8),
    ];
    let rows = birds(db, "SELECT * FROM flock_wake($1, $2, $3, $4, $5)", values).await?;
    let mut previews = Vec::new();
    let mut keys = HashMap::<&str, Vec<&[u8]>>::new();
    for row in &rows {
        match row.try_get::<_, Option<&str>>(1)? {
            Some(_) => previews.push(read_preview(row)?),
            None => _ = keys.insert(row.try_get(0)?, row.try_get(7)?),
        }
    }
    let keys_of = |name| {
        let keys = keys.remove(name).unwrap_or_default();
        (keys.len() <= most_keys).then(|| keys.into_iter().map(Bytes::copy_from_slice).collect())
    };
    Ok(PreviewsWithKeys::new(previews, names.into_iter().map(keys_of).collect()))
}

/// Caps a limit, so that SQL can add one to it without an overflow.
fn small(most: usize) -> i64 {
    u32::try_from(most).unwrap_or(u32::MAX).into()
}

fn read_preview(found: &tokio_postgres::Row) -> Result<Preview, Failure> {
    let row = bird(found)?;
    let size = usize::try_from(found.try_get::<_, i32>(6)?).unwrap_or(0);
    let omitted = size.saturating_sub(row.record.len());
    Ok(Preview::new(row, omitted, found.try_get::<_, Option<_>>(7)?.map(pairs)))
}

fn pairs(keys_and_values: Vec<&[u8]>) -> Vec<(Bytes, Bytes)> {
    let pairs = keys_and_values.as_chunks().0.iter();
    let mut pairs: Vec<_> = pairs.map(|pair| pair.map(Bytes::copy_from_slice).into()).collect();
    pairs.sort_unstable();
    pairs
}

pub(super) async fn entries(
    db: Db,
    flock: &str,
    name: &BirdName,
    after: &[u8],
    bounds: Bounds,
) -> Result<Vec<(Bytes, Bytes)>, Failure> {
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&name.as_str(), Type::TEXT),
        (&after, Type::BYTEA),
        (&integer(bounds.entries), Type::INT8),
        (&integer(bounds.bytes), Type::INT8),
    ];
    read_rows(&db.query_often(ENTRIES, values).await?, |row| {
        Ok((Bytes::copy_from_slice(row.try_get(0)?), Bytes::copy_from_slice(row.try_get(1)?)))
    })
}

pub(super) async fn receipts(
    db: Db,
    flock: &str,
    wanted: &[(BirdName, Bytes)],
    bytes: usize,
) -> Result<Vec<Option<Bytes>>, Failure> {
    let (names, keys): (Vec<_>, Vec<_>) =
        wanted.iter().map(|(name, key)| (name.as_str(), &key[..])).unzip();
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&names, Type::TEXT_ARRAY),
        (&keys, Type::BYTEA_ARRAY),
        (&integer(bytes), Type::INT8),
    ];
    read_rows(&db.query_often(RECEIPTS, values).await?, |row| {
        Ok(row.try_get::<_, Option<&[u8]>>(0)?.map(Bytes::copy_from_slice))
    })
}

pub(super) async fn list_receipts(
    db: Db,
    flock: &str,
    name: &BirdName,
    (after, before): (&[u8], &[u8]),
    bounds: Bounds,
) -> Result<Vec<(Bytes, Receipt)>, Failure> {
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&name.as_str(), Type::TEXT),
        (&after, Type::BYTEA),
        (&before, Type::BYTEA),
        (&integer(bounds.entries), Type::INT8),
        (&integer(bounds.bytes), Type::INT8),
    ];
    read_rows(&db.query_often(LISTED_RECEIPTS, values).await?, |row| {
        let [key, value] = [row.try_get(0)?, row.try_get(1)?].map(Bytes::copy_from_slice);
        let life = Duration::from_micros(row.try_get::<_, i64>(2)?.unsigned_abs());
        Ok((key, Receipt { value, life }))
    })
}
