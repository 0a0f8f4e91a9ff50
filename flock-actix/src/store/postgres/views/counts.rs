//! The queries that count rows or gaps. Their work has no bound, so the server must end them in time.
//!
//! The server doesn't notice a closed connection while it works, and a cancel request can crash PgBouncer 1.18. A
//! function can't set `statement_timeout` for its own call. So that setting and the query are sent as one message,
//! which can have no parameters.

use data_encoding::HEXLOWER;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

use crate::store::postgres::failure::Failure;
use crate::store::postgres::quoting::literal;
use crate::store::postgres::session::Db;
use crate::store::sql::{damaged, parse_name};
use crate::store::views::{Found, Progress, QUERY_LIMIT, Read, ViewId};

pub(super) async fn rows(
    db: &Client,
    function: &str,
    flock: &str,
    read: &Read,
) -> Result<Option<Found>, Failure> {
    let [low, high] =
        [&read.positions.start, &read.positions.end].map(|bound| HEXLOWER.encode(bound));
    let (flock, ViewId(view)) = (literal(flock), read.view);
    let sql = format!(
        "SELECT missing, total
         FROM {function}({flock}, {view}, decode('{low}', 'hex'), decode('{high}', 'hex'), NULL, false)
         WHERE missing IS NOT NULL"
    );
    let Some(row) = select_in_time(db, &sql).await? else { return Ok(None) };
    Ok(Some(Found { rows: Vec::new(), missing: number(&row, 0)?, count: number(&row, 1)? }))
}

pub(super) async fn progress(
    db: Db,
    flock: &str,
    ViewId(view): ViewId,
) -> Result<Option<Progress>, Failure> {
    let sql = format!(
        "SELECT missing, failing, bird, (SELECT error FROM flock_view_gaps WHERE view_id = {view} AND name = bird)
         FROM flock_view_missing, (
             SELECT count(*), min(name) FROM flock_view_gaps WHERE view_id = {view} AND error IS NOT NULL
         ) AS f (failing, bird)
         WHERE flock = {} AND id = {view}",
        literal(flock)
    );
    let Some(row) = select_in_time(&db, &sql).await? else { return Ok(None) };
    let bird = row.try_get(2)?.map(parse_name).transpose()?;
    let first_failure = bird.zip(row.try_get(3)?.map(str::to_owned));
    Ok(Some(Progress { missing: number(&row, 0)?, failing: number(&row, 1)?, first_failure }))
}

/// Returns the query's row, if it has one. A shorter limit of the user's stays in force.
async fn select_in_time(db: &Client, sql: &str) -> Result<Option<SimpleQueryRow>, Failure> {
    let sql = format!(
        "SELECT set_config('statement_timeout', '{0}s', true)
         WHERE current_setting('statement_timeout')::interval NOT BETWEEN '1ms' AND '{0}s'; {sql}",
        QUERY_LIMIT.as_secs()
    );
    let messages = db.simple_query(&sql).await?.into_iter();
    let mut of_query =
        messages.skip_while(|message| !matches!(message, SimpleQueryMessage::CommandComplete(_)));
    Ok(of_query.find_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    }))
}

fn number(row: &SimpleQueryRow, column: usize) -> Result<u64, Failure> {
    let number = row.try_get(column)?.and_then(|text| text.parse().ok());
    Ok(number.ok_or_else(|| damaged("a count of a view is no number"))?)
}
