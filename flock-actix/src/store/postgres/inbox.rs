//! The inbox in PostgreSQL. The functions are in `migrations/10-inbox.sql`, and the triggers in `12-calls.sql`.
//!
//! - `calls`: the DDL of a flock's second view, and of the triggers that guard its first view.
//! - `upkeep`: remembers which inbox is open, and its warning.
//! - `exposure`: finds roles that are locked out of the table, but can still use it through a view.
//!
//! Logical replication copies no sequences. So on a subscriber, a trigger keeps the sequence of
//! `flock_inbox` ahead of each row that arrives. If another tool has copied the rows, the next insert
//! moves the sequence past them. So new calls follow those that wait. Two cases need you to copy the
//! sequence's value:
//!
//! - Your program keeps the ids of calls. Those of rows that were gone before the copy began can be
//!   given out again.
//! - A tool without triggers has left the sequence with an old value, and your inserts are `SERIALIZABLE`. Such
//!   inserts move the sequence only if it was restarted.

mod calls;
mod exposure;
mod upkeep;

use std::time::Duration;

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::store::inbox::sql::{self, FAILS, FORMAT, Names, Statement};
use crate::store::inbox::{Backlog, InboxRow, InboxStore, Order, Pick, RowId, Setback, encoding};
use crate::store::postgres::PostgresStore;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::Blocker;
pub(super) use crate::store::postgres::inbox::upkeep::Upkeep;
use crate::store::postgres::migrations::SchemaPart;
use crate::store::postgres::pool::Lane;
use crate::store::postgres::queries::{column, read_rows};
use crate::store::postgres::quoting::literal;
use crate::store::postgres::schema::{self, DdlStep, OR_BY_HAND};
use crate::store::postgres::session::Session;
use crate::store::postgres::session::{Db, Values};
use crate::store::sql::integer;
use crate::store::views::QUERY_LIMIT;
use crate::store::{StoreError, StoreFuture};

/// Needs every permission that the operations need, and changes nothing.
const TRY_PERMISSIONS: &str = "
    SET LOCAL lock_timeout = 3000;
    SELECT flock_inbox_heads('', '', 0, 0), flock_inbox_take('', '{}', '{}', '{}', '{}'),
        flock_inbox_set_back('{}', '{}', '{}', '{}', '{}', '{}') LIMIT 0;
    UPDATE flock_inbox SET error = error WHERE false;
    DELETE FROM flock_inbox WHERE false";

/// Adds the inbox's view to `flock_inboxes` again after that table was emptied. It does so only if the view's
/// definition selects the rows of this flock.
const LIST_AGAIN: &str = "
    INSERT INTO flock_inboxes SELECT $1, $2, $3 FROM pg_get_viewdef(to_regclass($1)) AS definition
    WHERE definition ~ 'FROM [^ ]*flock_inbox[[:space:]]'
        AND strpos(definition, 'flock = ''' || replace($2, '''', '''''') || '''::text') > 0
    ON CONFLICT DO NOTHING";

const RIGHTS: &str = "The first nest with an inbox method needs CREATE on the schema. The others need SELECT on \
    flock_inboxes, SELECT, UPDATE and DELETE on flock_inbox, and EXECUTE on the functions flock_inbox_…";

impl PostgresStore {
    /// Returns the default if no nest has created the table.
    fn on_inbox<'a, T: Default + Send, F>(
        &'a self,
        lane: Lane,
        query: impl Fn(Db) -> F + Copy + Send + Sync + 'a,
    ) -> StoreFuture<'a, T>
    where
        F: Future<Output = Result<T, Failure>> + Send,
    {
        let longer = if lane == Lane::Query { QUERY_LIMIT } else { Duration::ZERO };
        self.pool.run_longer(lane, longer, move |db| async move {
            // Asks first, because the server would log the error of each query.
            let has_table = self.inbox.is_open() || exists(&db, "flock_inbox").await?;
            if has_table { query(db).await } else { Ok(T::default()) }
        })
    }
}

impl InboxStore for PostgresStore {
    fn open<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, ()> {
        // As a read, so that a failure is never an unknown outcome: opening can be repeated.
        self.pool.run(Lane::Read, move |db| async move {
            let opened = async {
                schema::add_part(&db, SchemaPart::Inbox).await?;
                schema::migrate(&db, SchemaPart::Inbox).await?;
                create(&db, flock).await?;
                complete(&db, flock).await?;
                self.inbox.on_open(flock);
                self.inbox.check(&db).await
            };
            match opened.await {
                Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                    Err(StoreError::misconfigured(error.text()).and(RIGHTS).and(OR_BY_HAND).into())
                }
                opened => opened,
            }
        })
    }

    fn heads<'a>(
        &'a self,
        flock: &'a str,
        pick: &'a Pick,
        limit: usize,
    ) -> StoreFuture<'a, Vec<InboxRow>> {
        let (after, until) = match pick {
            Pick::After(name) => (Some(name), None),
            Pick::Newest => (None, None),
            Pick::Due(now) => (None, Some(*now)),
        };
        self.on_inbox(Lane::Read, move |db| async move {
            let after = after.map(|name| encoding::bytes_of_bird(name));
            let values: &Values<'_> = &[
                (&flock, Type::TEXT),
                (&after, Type::BYTEA),
                (&until, Type::INT8),
                (&integer(limit), Type::INT8),
            ];
            rows(&db, "flock_inbox_heads($1, convert_from($2, 'SQL_ASCII'), $3, $4)", values).await
        })
    }

    fn set_back<'a>(&'a self, _: &'a str, rows: &'a [(RowId, Setback)]) -> StoreFuture<'a, ()> {
        self.on_inbox(Lane::Write, move |db| async move {
            let values: &Values<'_> = &[
                (&column(rows, |(id, _)| id.number), Type::INT8_ARRAY),
                (&column(rows, |(id, _)| &id.key[..]), Type::BYTEA_ARRAY),
                (&column(rows, |(_, setback)| &setback.error), Type::TEXT_ARRAY),
                (&column(rows, |(_, setback)| i64::from(setback.failures)), Type::INT8_ARRAY),
                (&column(rows, |(_, setback)| setback.failed_at), Type::INT8_ARRAY),
                (&column(rows, |(_, setback)| setback.retry_at), Type::INT8_ARRAY),
            ];
            db.execute_typed("SELECT flock_inbox_set_back($1, $2, $3, $4, $5, $6)", values).await?;
            Ok(())
        })
    }

    fn failing<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<InboxRow>> {
        self.on_inbox(Lane::Query, move |db| async move {
            let source = format!("flock_inbox WHERE flock = $1 AND {FAILS} LIMIT $2");
            rows(&db, &source, &[(&flock, Type::TEXT), (&integer(limit), Type::INT8)]).await
        })
    }

    fn count<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<Backlog>> {
        self.on_inbox(Lane::Query, move |db| async move {
            let values: &Values<'_> = &[(&flock, Type::TEXT), (&integer(limit), Type::INT8)];
            read_rows(&db.query_typed(&sql::count(bytes, micros), values).await?, |row| {
                let count = |column| row.try_get(column).map(i64::cast_unsigned);
                Ok(Backlog {
                    method: encoding::method(row.try_get(0)?),
                    rows: count(1)?,
                    failing: count(2)?,
                    oldest: row.try_get(3)?,
                })
            })
        })
    }

    fn apply<'a>(
        &'a self,
        flock: &'a str,
        order: &'a Order,
        limit: usize,
    ) -> StoreFuture<'a, usize> {
        self.on_inbox(Lane::Upkeep, move |db| async move {
            let Statement { sql, bird, work, until } = Statement::of(order);
            let values: &Values<'_> = &[
                (&flock, Type::TEXT),
                (&bird, Type::TEXT),
                (&work, Type::TEXT),
                (&until, Type::INT8),
                (&integer(limit), Type::INT8),
            ];
            Ok(db.execute_typed(&sql, values).await?.try_into().unwrap_or(limit))
        })
    }
}

/// The DDL for one flock's inbox, which follows the migrations. A nest applies it, or its program prints it.
pub(super) fn steps(flock: &str) -> Result<Vec<DdlStep>, StoreError> {
    Ok([first_step(flock)?].into_iter().chain(calls::steps(flock)?).collect())
}

/// Creates the view into which users insert.
fn first_step(flock: &str) -> Result<DdlStep, StoreError> {
    let view = Names::of(flock)?.inbox;
    let name = literal(flock);
    // A rule runs with the rights of the view's owner, so an `INSERT` needs a right only on the view.
    let sql = format!(
        "CREATE VIEW {view} AS SELECT bird, method, args FROM flock_inbox WHERE flock = {name};
CREATE RULE flock_insert AS ON INSERT TO {view} DO INSTEAD
    INSERT INTO flock_inbox (flock, bird, method, args)
    VALUES ({name}, NEW.bird, NEW.method, coalesce(NEW.args, '{{}}'));
INSERT INTO flock_inboxes VALUES ('{view}', {name}, {FORMAT}) ON CONFLICT DO NOTHING;"
    );
    let is_done = format!("to_regclass('{view}') IS NOT NULL");
    Ok(DdlStep { title: format!("the inbox {view}"), sql, is_done })
}

/// Applies only the first step, which is all that an import needs.
pub(super) async fn create(db: &Session, flock: &str) -> Result<(), Failure> {
    let view = Names::of(flock)?.inbox;
    schema::add_part(db, SchemaPart::Inbox).await?;
    first_step(flock)?.apply(db).await?;
    let mut owners = db.query_typed(sql::OWNER, &[(&view, Type::TEXT)]).await?;
    if owners.is_empty() {
        db.execute_typed(
            LIST_AGAIN,
            &[(&view, Type::TEXT), (&flock, Type::TEXT), (&FORMAT, Type::INT4)],
        )
        .await?;
        owners = db.query_typed(sql::OWNER, &[(&view, Type::TEXT)]).await?;
    }
    let owner = owners.first().ok_or_else(|| sql::not_listed(&view))?;
    sql::check_owner(flock, owner.try_get(0)?, owner.try_get(1)?)?;
    Ok(db.batch_execute(TRY_PERMISSIONS).await?)
}

/// Applies the steps after the first.
async fn complete(db: &Session, flock: &str) -> Result<(), Failure> {
    let view = Names::of(flock)?.inbox;
    for step in calls::steps(flock)? {
        let Err(failure) = step.apply(db).await else { continue };
        if failure.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
            return Err(StoreError::misconfigured(format!(
                "the store lacks {}, which the URL's user may not create: {}. As the inbox's \
                 owner, apply the DDL that the program prints with `Builder::pending_ddl`",
                step.title,
                failure.text()
            ))
            .into());
        }
        return Err(
            schema::explain_wait(db, &step.title, failure, Blocker::Readers(&[&view])).await
        );
    }
    Ok(())
}

async fn exists(db: &Client, table: &str) -> Result<bool, Failure> {
    let sql = "SELECT to_regclass($1) IS NOT NULL";
    Ok(db.query_typed_one(sql, &[(&table, Type::TEXT)]).await?.try_get(0)?)
}

/// The server refuses to send a text that isn't UTF-8.
fn bytes(text: &str) -> String {
    format!("convert_to({text}, 'SQL_ASCII')")
}

fn micros(time: &str) -> String {
    format!("(extract(epoch FROM {time}) * 1e6)::bigint")
}

/// `source` is what follows `FROM`.
pub(super) async fn rows(
    db: &Client,
    source: &str,
    values: &Values<'_>,
) -> Result<Vec<InboxRow>, Failure> {
    let texts = ["bird", "method", "args"].map(bytes).join(", ");
    let time = micros("inserted_at");
    let sql = format!(
        "SELECT id, key, {texts}, error, failures, failed_at, retry_at, {time} FROM {source}"
    );
    read_rows(&db.query_typed(&sql, values).await?, |row| {
        let setback = |error| -> Result<_, Failure> {
            let failures = row.try_get::<_, i32>(6)?.unsigned_abs();
            let failed_at = row.try_get::<_, Option<_>>(7)?.unwrap_or(0);
            Ok(Setback { error, failures, failed_at, retry_at: row.try_get(8)? })
        };
        Ok(InboxRow {
            id: sql::row_id(row.try_get(0)?, row.try_get(1)?)?,
            bird: encoding::bird(row.try_get(2)?),
            method: encoding::method(row.try_get(3)?),
            args: encoding::args(row.try_get(4)?),
            setback: row.try_get::<_, Option<String>>(5)?.map(setback).transpose()?,
            inserted_at: row.try_get(9)?,
        })
    })
}
