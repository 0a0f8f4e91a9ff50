//! Finds out whose lock has failed a commit.

use flock_proto::BirdName;
use tokio_postgres::Client;

use crate::store::Write;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::queries::texts;
use crate::store::postgres::quoting::literal;
use crate::store::sql::parse_name;

/// Returns the birds among `writes` whose rows another transaction has locked, also those in the inbox.
/// Fails if a whole table is locked, which is no bird's fault.
pub(super) async fn locked_birds(
    (db, has_views): (&Client, bool),
    flock: &str,
    writes: &[Write],
) -> Result<Vec<BirdName>, Failure> {
    let names: Vec<_> = writes.iter().map(|write| literal(write.row.name.as_str())).collect();
    let views = if has_views { ", flock_view_rows, flock_view_gaps" } else { "" };
    let in_inbox = with_locked_inbox_rows(writes);
    // This is sent as one message, which can have no parameters. `SET LOCAL` would otherwise need a function or an
    // explicit transaction, which a frozen nest could leave open.
    let sql = format!(
        "SET LOCAL lock_timeout = 1500; SET LOCAL enable_seqscan = off; SET LOCAL jit = off;
         LOCK flock_birds, flock_entries, flock_receipts{views} IN ROW EXCLUSIVE MODE;
         SELECT wanted FROM unnest(ARRAY[{names}]::text[]) AS wanted
         WHERE (SELECT true FROM flock_birds WHERE flock = {flock} AND name = wanted) AND (
             SELECT true FROM flock_birds WHERE flock = {flock} AND name = wanted
             FOR NO KEY UPDATE SKIP LOCKED) IS NULL{in_inbox}",
        names = names.join(","),
        flock = literal(flock),
    );
    texts(db, &sql).await?.iter().map(|name| Ok(parse_name(name)?)).collect()
}

/// Continues the query for the locked birds. Empty unless a write takes a row, since the table may be missing.
fn with_locked_inbox_rows(writes: &[Write]) -> String {
    let rows = writes.iter().flat_map(|write| &write.changes.taken_rows);
    let numbers: Vec<_> = rows.map(|row| row.number.to_string()).collect();
    if numbers.is_empty() {
        return String::new();
    }
    format!(
        " UNION SELECT bird FROM flock_inbox AS taken WHERE id IN ({}) AND (
             SELECT true FROM flock_inbox WHERE id = taken.id FOR UPDATE SKIP LOCKED) IS NULL",
        numbers.join(",")
    )
}
