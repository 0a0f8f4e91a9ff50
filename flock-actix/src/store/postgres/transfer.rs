//! One long transaction that reads or fills all tables.
//!
//! - `views`: its part for the tables of views.

mod views;

use std::time::Duration;

use bytes::Bytes;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::store::credentials::Credentials;
use crate::store::items::{Item, PAGE, PAGE_BYTES, Piece, RUNNING_FOR, Table};
use crate::store::postgres::connection::{Connection, Dialer, Purpose};
use crate::store::postgres::failure::Failure;
use crate::store::postgres::queries::{bird, column, read_rows};
use crate::store::postgres::session::Values;
use crate::store::postgres::transfer::views::Views;
use crate::store::postgres::views::catalog;
use crate::store::postgres::{inbox, schema};
use crate::store::sql::{parse_name, status_text};
use crate::store::{Row, StoreError};

/// How long one statement may take. Counting the rows of a large store takes minutes.
const STEP_LIMIT: Duration = Duration::from_secs(600);

/// Without `enable_sort`, each page comes from the primary key, whatever the statistics say.
const BEGIN_READING: &str = "
    BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
    SET LOCAL lock_timeout = 3000; SET LOCAL enable_sort = off; SET LOCAL jit = off";

const BEGIN_WRITING: &str = "
    BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL lock_timeout = 3000; SET LOCAL enable_seqscan = off; SET LOCAL jit = off;
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

/// The transaction is idle while the other end of a pipe is busy. Older servers lack the second limit.
const WAIT_FOR_PIPES: &str = "
    SELECT set_config(name, '0', true) FROM pg_settings
    WHERE name IN ('idle_in_transaction_session_timeout', 'transaction_timeout')";

const ON_STANDBY: &str =
    "the server is a standby: the export lacks the commits that it has yet to replay";

const CANCELLED_BY_STANDBY: &str = "A standby ends a long read that is in the way of its replay. Turn \
    `hot_standby_feedback` on there, or raise `max_standby_streaming_delay`";

#[derive(Debug)]
pub(in crate::store) struct Transaction {
    connection: Connection,
    dialer: Dialer,
    warnings: Vec<String>,
    has_views: bool,
    /// Whether the snapshot has trash, which an export leaves out.
    has_trash: bool,
    is_on_standby: bool,
}

impl Transaction {
    pub(in crate::store) async fn begin(
        url: &str,
        writes: bool,
        with_views: bool,
    ) -> Result<Self, StoreError> {
        let mut this = Self::connect(url, writes).await?;
        let db = this.connection.client();
        let begin = async {
            if writes {
                schema::open(&db, this.dialer.settings()).await?;
            }
            // Within the transaction, the new trigger would hold up the commits of other flocks.
            if with_views {
                catalog::create_tables(&db).await?;
            }
            let begin = if writes { BEGIN_WRITING } else { BEGIN_READING };
            db.batch_execute(&format!("{begin}; {WAIT_FOR_PIPES}")).await?;
            if writes {
                Ok(if with_views { Views::Included } else { Views::Absent })
            } else {
                views::inspect(&db).await
            }
        };
        match this.run(begin).await? {
            Views::Included => this.has_views = true,
            Views::LeftOut { why } => this.warnings.push(why.into()),
            Views::Absent => {}
        }
        this.has_trash = !writes && this.run(has_trash(&db)).await?;
        Ok(this)
    }

    /// Of several servers, an export prefers the one that accepts writes, because the others may lag.
    async fn connect(url: &str, writes: bool) -> Result<Self, StoreError> {
        let credentials = Credentials { is_administrator: true, ..Credentials::default() };
        let mut dialer = Dialer::new(url, credentials.clone(), Purpose::Writing)?;
        let mut connected = dialer.connect().await;
        if !writes && connected.as_ref().is_err_and(StoreError::is_transient) {
            dialer = Dialer::new(url, credentials, Purpose::Reading)?;
            connected = dialer.connect().await;
        }
        let connection = connected.map_err(|error| error.of(dialer.settings()))?;
        let db = connection.client();
        let warnings = dialer.settings().warnings.clone();
        let mut this = Self {
            connection,
            dialer,
            warnings,
            has_views: false,
            has_trash: false,
            is_on_standby: false,
        };
        let ask =
            async { Ok(db.query_typed_one("SELECT pg_is_in_recovery()", &[]).await?.try_get(0)?) };
        this.is_on_standby = this.run(ask).await?;
        this.warnings.extend(this.is_on_standby.then(|| ON_STANDBY.into()));
        Ok(this)
    }

    pub(in crate::store) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub(in crate::store) async fn create_inbox(&self, flock: &str) -> Result<(), StoreError> {
        self.run(inbox::create(&self.connection.client(), flock)).await
    }

    pub(in crate::store) async fn count(
        &self,
        table: Table,
    ) -> Result<Vec<(String, i64)>, StoreError> {
        if table.is_of_views() && !self.has_views {
            return Ok(Vec::new());
        }
        let db = self.connection.client();
        self.run(async {
            let exists = format!("SELECT to_regclass('{}') IS NOT NULL", table.name());
            if !db.query_typed_one(&exists, &[]).await?.try_get::<_, bool>(0)? {
                return Ok(Vec::new());
            }
            let sql = table.count_query(self.has_trash);
            read_rows(&db.query_typed(&sql, &[]).await?, |row| {
                Ok((row.try_get(0)?, row.try_get(1)?))
            })
        })
        .await
    }

    pub(in crate::store) async fn execute(&self, statement: &str) -> Result<(), StoreError> {
        let db = self.connection.client();
        self.run(async { Ok(db.batch_execute(statement).await?) }).await
    }

    pub(in crate::store) async fn has_nests(&self, flock: &str) -> Result<bool, StoreError> {
        let sql = "SELECT EXISTS (SELECT FROM flock_nests
                   WHERE flock = $1 AND announced_at > now() - make_interval(secs => $2))";
        let values: &Values<'_> =
            &[(&flock, Type::TEXT), (&RUNNING_FOR.as_secs_f64(), Type::FLOAT8)];
        let db = self.connection.client();
        self.run(async { Ok(db.query_typed_one(sql, values).await?.try_get(0)?) }).await
    }

    pub(in crate::store) async fn read(
        &self,
        flock: &str,
        table: Table,
        after: Option<&Item>,
    ) -> Result<Vec<Item>, StoreError> {
        let (name, key) = after.map_or(("", &[][..]), Item::key);
        let db = self.connection.client();
        let kept = table.without_trash(self.has_trash);
        let sql = match table {
            Table::Inbox => {
                let source = format!("flock_inbox WHERE flock = $1 AND id > $2 ORDER BY id LIMIT {PAGE}");
                let values: &Values<'_> = &[(&flock, Type::TEXT), (&Item::inbox_key(after), Type::INT8)];
                let rows = self.run(inbox::rows(&db, &source, values)).await?;
                return Ok(rows.into_iter().map(Item::InboxRow).collect());
            }
            Table::Views | Table::ViewRows | Table::ViewGaps => {
                return self.run(views::read(&db, flock, table, &kept, after)).await;
            }
            Table::Birds => {
                "SELECT name, species, stamp, status, wake_at, record AS value FROM flock_birds
                 WHERE flock = $1 AND name > $2 ORDER BY name LIMIT $4"
            }
            Table::Entries => {
                &format!("SELECT name, value, key FROM flock_entries AS r
                 WHERE flock = $1 AND (name, key) > ($2, $3) AND {kept} ORDER BY name, key LIMIT $4")
            }
            Table::Receipts => {
                "SELECT name, value, key, (extract(epoch FROM expires_at) * 1000000)::bigint
                 FROM flock_receipts
                 WHERE flock = $1 AND (name, key) > ($2, $3) ORDER BY name, key LIMIT $4"
            }
        };
        let values: &Values<'_> =
            &[(&flock, Type::TEXT), (&name, Type::TEXT), (&key, Type::BYTEA), (&PAGE, Type::INT8)];
        let sql = format!(
            "SELECT * FROM (
                 SELECT *, sum(octet_length(value)) OVER (ROWS UNBOUNDED PRECEDING) AS bytes FROM ({sql}) AS page
             ) AS page WHERE bytes - octet_length(value) < {PAGE_BYTES}"
        );
        self.run(async { read_rows(&db.query_typed(&sql, values).await?, |row| item(table, row)) })
            .await
    }

    /// Returns the names that have no row.
    pub(in crate::store) async fn absent(
        &self,
        flock: &str,
        names: &[&str],
    ) -> Result<Vec<String>, StoreError> {
        // `OFFSET` rules out a join that reads all birds for each batch.
        let sql = "SELECT wanted FROM unnest($2) AS wanted
                   WHERE NOT EXISTS (SELECT FROM flock_birds WHERE flock = $1 AND name = wanted OFFSET 0)";
        let values: &Values<'_> = &[(&flock, Type::TEXT), (&names, Type::TEXT_ARRAY)];
        let db = self.connection.client();
        self.run(async {
            read_rows(&db.query_typed(sql, values).await?, |row| Ok(row.try_get(0)?))
        })
        .await
    }

    /// Returns how many of the rows were new.
    pub(in crate::store) async fn write(
        &self,
        flock: &str,
        items: &[Item],
    ) -> Result<u64, StoreError> {
        let db = self.connection.client();
        let (mut birds, mut entries, mut receipts) = (Vec::new(), Vec::new(), Vec::new());
        for item in items {
            match item {
                Item::Bird(row) => birds.push(row),
                Item::Entry(piece) => entries.push((piece, 0)),
                Item::Receipt(piece, expires_at) => receipts.push((piece, *expires_at)),
                Item::InboxRow(_) => return self.run(self.add_inbox_rows(flock, items)).await,
                Item::View(_) | Item::ViewRow(_) | Item::ViewGap(_) => {
                    return self.run(views::write(&db, flock, items)).await;
                }
            }
        }
        let add_entries = "
            INSERT INTO flock_entries (flock, name, key, value)
            SELECT $1, * FROM unnest($2, $3, $4) ON CONFLICT DO NOTHING";
        let add_receipts = "
            INSERT INTO flock_receipts (flock, name, key, value, expires_at)
            SELECT $1, name, key, value, timestamptz 'epoch' + micros * interval '1 microsecond'
            FROM unnest($2, $3, $4, $5) AS u (name, key, value, micros) ON CONFLICT DO NOTHING";
        self.run(async {
            if self.has_views && !birds.is_empty() {
                views::skip_idle_trigger(&db, flock).await?;
            }
            Ok(self.add_birds(flock, &birds).await?
                + self.add_pieces(add_entries, flock, &entries).await?
                + self.add_pieces(add_receipts, flock, &receipts).await?)
        })
        .await
    }

    async fn add_birds(&self, flock: &str, rows: &[&Row]) -> Result<u64, Failure> {
        let sql = "
            INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, record, deleted_at)
            SELECT $1, name, species, stamp, status, slot, wake_at, record, CASE WHEN expires THEN now() END
            FROM unnest($2, $3, $4, $5, $6, $7, $8, $9)
                AS u (name, species, stamp, status, slot, wake_at, record, expires)
            ON CONFLICT DO NOTHING";
        let values: &Values<'_> = &[
            (&flock, Type::TEXT),
            (&column(rows, |row| row.name.as_str()), Type::TEXT_ARRAY),
            (&column(rows, |row| &row.species), Type::TEXT_ARRAY),
            (&column(rows, |row| row.stamp), Type::INT8_ARRAY),
            (&column(rows, |row| status_text(row.status)), Type::TEXT_ARRAY),
            (&column(rows, |row| row.slot().cast_signed()), Type::INT2_ARRAY),
            (&column(rows, |row| row.wake_at), Type::INT8_ARRAY),
            (&column(rows, |row| &row.record[..]), Type::BYTEA_ARRAY),
            (&column(rows, |row| row.is_expirable_marker()), Type::BOOL_ARRAY),
        ];
        Ok(self.connection.client().execute_typed(sql, values).await?)
    }

    async fn add_inbox_rows(&self, flock: &str, items: &[Item]) -> Result<u64, Failure> {
        let rows = items
            .iter()
            .filter_map(|item| if let Item::InboxRow(row) = item { Some(row) } else { None });
        let rows: &[_] = &rows.collect::<Vec<_>>();
        let sql = "
            INSERT INTO flock_inbox (flock, bird, method, args, key, inserted_at, error, failures)
            SELECT $1, bird, method, args, key, timestamptz 'epoch' + micros * interval '1 microsecond', error, failures
            FROM unnest($2, $3, $4, $5, $6, $7, $8) AS u (bird, method, args, key, micros, error, failures)";
        let values: &Values<'_> = &[
            (&flock, Type::TEXT),
            (&column(rows, |row| &row.bird), Type::TEXT_ARRAY),
            (&column(rows, |row| &row.method), Type::TEXT_ARRAY),
            (&column(rows, |row| &row.args), Type::TEXT_ARRAY),
            (&column(rows, |row| &row.id.key[..]), Type::BYTEA_ARRAY),
            (&column(rows, |row| row.inserted_at), Type::INT8_ARRAY),
            (
                &column(rows, |row| row.setback.as_ref().map(|setback| &setback.error)),
                Type::TEXT_ARRAY,
            ),
            (
                &column(rows, |row| {
                    row.setback.as_ref().map_or(0, |setback| i64::from(setback.failures))
                }),
                Type::INT8_ARRAY,
            ),
        ];
        Ok(self.connection.client().execute_typed(sql, values).await?)
    }

    async fn add_pieces(
        &self,
        sql: &str,
        flock: &str,
        rows: &[(&Piece, i64)],
    ) -> Result<u64, Failure> {
        let values: &Values<'_> = &[
            (&flock, Type::TEXT),
            (&column(rows, |(piece, _)| piece.name.as_str()), Type::TEXT_ARRAY),
            (&column(rows, |(piece, _)| &piece.key[..]), Type::BYTEA_ARRAY),
            (&column(rows, |(piece, _)| &piece.value[..]), Type::BYTEA_ARRAY),
            (&column(rows, |(_, expires_at)| *expires_at), Type::INT8_ARRAY),
        ];
        Ok(self.connection.client().execute_typed(sql, values).await?)
    }

    pub(in crate::store) async fn commit(self) -> Result<(), StoreError> {
        let db = self.connection.client();
        let committed = in_time(async { Ok(db.batch_execute("COMMIT").await?) }).await;
        committed.map_err(|failure| failure.in_write().of(self.dialer.settings()))
    }

    async fn run<T>(
        &self,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, StoreError> {
        in_time(step).await.map_err(|failure| {
            let error = failure.without_effect().of(self.dialer.settings());
            // If the standby ends an idle session, the only symptom is a closed connection.
            if self.is_on_standby && error.is_transient() {
                error.and(CANCELLED_BY_STANDBY)
            } else {
                error
            }
        })
    }
}

/// Whether any flock has trash. Checks the table's size first, so that a user whose rights predate the table needs no
/// right on it, unless a log has ever left trash there.
async fn has_trash(db: &Client) -> Result<bool, Failure> {
    let sql = "SELECT (pg_relation_size(to_regclass('flock_trash')) > 0) IS TRUE";
    let was_used: bool = db.query_typed_one(sql, &[]).await?.try_get(0)?;
    let sql = "SELECT EXISTS (SELECT FROM flock_trash)";
    Ok(was_used && db.query_typed_one(sql, &[]).await?.try_get(0)?)
}

async fn in_time<T>(step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::time::timeout(STEP_LIMIT, step).await.unwrap_or(Err(Failure::TimedOut))
}

fn item(table: Table, row: &tokio_postgres::Row) -> Result<Item, Failure> {
    if table == Table::Birds {
        return bird(row).map(Item::Bird);
    }
    let name = parse_name(row.try_get(0)?)?;
    let value = Bytes::copy_from_slice(row.try_get(1)?);
    let piece = Piece { name, key: Bytes::copy_from_slice(row.try_get(2)?), value };
    Ok(if table == Table::Entries {
        Item::Entry(piece)
    } else {
        Item::Receipt(piece, row.try_get(3)?)
    })
}
