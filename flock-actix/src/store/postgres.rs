//! The store in PostgreSQL, which the nests of several machines share.
//!
//! Every operation is one statement outside of a transaction block. So a frozen nest holds no lock.
//! Behind a pooler such as PgBouncer, a session has no state that could be lost.
//!
//! - `url`, `options`: split the URL into options. `settings`, `tls_settings`: what those mean.
//! - `pool`: lends connections, and ends an operation that makes no progress. `activity`: tracks that progress.
//! - `supply`: keeps idle connections, makes new ones, and closes spare ones.
//! - `connection`: finds a server that accepts writes. `login`: finds the current password.
//! - `session`: prepares the frequent statements of a direct connection.
//! - `tls`, `channel_binding`: encrypt a connection, and check the server.
//! - `migrations`: the list of the `.sql` files. `schema`: applies them, and checks the tables' format.
//! - `script`: prints the DDL that is pending. `functions`: which functions a user can call.
//! - `location`, `access`: check that a session has the right tables, and may use all their rows.
//! - `default_privileges`: closes Flock's objects in `public` to the roles that get every new table.
//! - `queries`: calls the function of each operation, which is in one of the `.sql` files.
//! - `bounded`: the reads that are bounded in bytes. `locks`: which birds' locks have failed a commit.
//! - `holders`: names the sessions that hold a lock. `snapshots`: notices one that slows the birds down.
//! - `changes`: the statement that commits, and its arguments. `expression`: puts its text together.
//! - `views`: the tables and queries of views.
//! - `inbox`: the table and queries of the inbox.
//! - `transfer`: one long transaction that reads or fills all tables. Nests don't use it.
//! - `failure`: says what an error of PostgreSQL means. `quoting`: puts text into SQL.

mod access;
mod activity;
mod bounded;
mod changes;
mod channel_binding;
mod connection;
mod default_privileges;
mod expression;
mod failure;
mod functions;
mod holders;
mod inbox;
mod location;
mod locks;
mod login;
mod migrations;
mod options;
mod pool;
mod queries;
mod quoting;
mod schema;
pub(super) mod script;
mod session;
mod settings;
mod snapshots;
mod supply;
mod tls;
mod tls_settings;
#[cfg(feature = "ctl")]
pub(super) mod transfer;
mod url;
mod views;

use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, Once};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::time::timeout;

use crate::base::runtime::lock;
use crate::store::credentials::Credentials;
use crate::store::postgres::connection::{Dialer, Purpose};
use crate::store::postgres::default_privileges::PendingRevocations;
use crate::store::postgres::functions::Functions;
use crate::store::postgres::pool::{Lane, Pool};
use crate::store::postgres::schema::SchemaContent;
use crate::store::postgres::snapshots::SnapshotMonitor;
use crate::store::postgres::supply::wait_queue::HoldTime;
use crate::store::postgres::views::tables::ViewTables;
use crate::store::postgres::views::witnesses::WitnessMonitor;
use crate::store::{
    Bounds, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Preview, PreviewsWithKeys,
    Receipt, Row, Store, StoreError, StoreFuture, WakeUp, Write, sql,
};

/// After this time, the log says which server a start waits for.
const SLOW_START: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct PostgresStore {
    pool: Pool,
    warnings: Once,
    functions: Mutex<Functions>,
    are_views_migrated: AtomicBool,
    view_tables: ViewTables,
    inbox: inbox::Upkeep,
    witnesses: WitnessMonitor,
    snapshots: SnapshotMonitor,
    revocations: PendingRevocations,
}

impl PostgresStore {
    /// Doesn't connect.
    pub(super) fn new(url: &str, credentials: Credentials) -> Result<Self, StoreError> {
        let pool = Pool::new(Dialer::new(url, credentials, Purpose::Writing)?)?;
        Ok(Self {
            pool,
            warnings: Once::new(),
            functions: Mutex::default(),
            are_views_migrated: AtomicBool::new(false),
            view_tables: ViewTables::default(),
            inbox: inbox::Upkeep::default(),
            witnesses: WitnessMonitor::default(),
            snapshots: SnapshotMonitor::default(),
            revocations: PendingRevocations::default(),
        })
    }

    fn functions(&self) -> Functions {
        *lock(&self.functions)
    }

    /// Never lowers them, because no capability may go away.
    fn raise_functions(&self, found: Functions) {
        let mut functions = lock(&self.functions);
        *functions = found.max(*functions);
    }

    /// Waits for a first connection. Unlike an operation, this may take all of `connect_timeout`.
    async fn connect(&self) -> Result<(), StoreError> {
        let (supply, settings) = (&self.pool.supply, self.pool.supply.dialer.settings());
        self.warnings.call_once(|| {
            settings.warnings.iter().for_each(|warning| tracing::warn!("{settings}: {warning}"));
        });
        let mut connecting = pin!(supply.take(HoldTime::Brief));
        let result = match timeout(SLOW_START, &mut connecting).await {
            Ok(result) => result,
            Err(_) => {
                let limit = settings.connect_timeout;
                tracing::info!("waiting for a connection to {settings}, for up to {limit:?}");
                connecting.await
            }
        };
        let (ticket, connection) = result.map_err(|error| error.of(settings))?;
        ticket.give_back(connection);
        Ok(())
    }
}

impl Store for PostgresStore {
    fn capabilities(&self) -> Capabilities {
        match self.functions() {
            Functions::Basic => Capabilities::NONE,
            Functions::WithPreview => Capabilities::NAMED_MAPS,
            Functions::WithLogs => {
                Capabilities::NAMED_MAPS | Capabilities::COPIES | Capabilities::LOGS
            }
            Functions::All => {
                Capabilities::NAMED_MAPS
                    | Capabilities::COPIES
                    | Capabilities::LOGS
                    | Capabilities::TRANSACTIONS
            }
        }
    }

    fn views(&self) -> Option<&dyn super::views::ViewStore> {
        Some(self)
    }

    fn inbox(&self) -> Option<&dyn super::inbox::InboxStore> {
        Some(self)
    }

    fn open(&self) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            self.connect().await?;
            let dialer = &self.pool.supply.dialer;
            let open = |db: session::Db| async move {
                // First, because a migration would revoke the same grants without logging them.
                self.revocations.revoke(&db).await?;
                let opened = schema::open(&db, dialer.settings()).await?;
                self.raise_functions(Functions::All);
                // A nest without views starts even if it can't use their tables.
                let _ = self.view_tables.find(&db).await;
                Ok(opened)
            };
            // As a read, so that a failure is never an unknown outcome: opening can be repeated.
            let location = self.pool.run(Lane::Read, open).await?;
            dialer.opened.get_or_init(|| location);
            Ok(())
        })
    }

    fn open_for_reading(&self) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            self.connect().await?;
            let find = |db: session::Db| async move {
                if SchemaContent::find(&db).await? == SchemaContent::Nothing {
                    return Err(sql::no_store().into());
                }
                Functions::for_reading(&db).await
            };
            self.raise_functions(self.pool.run(Lane::Read, find).await?);
            // A check only reads views, so it skips the test for the rights that a nest needs.
            let find = |db: session::Db| async move { views::catalog::are_readable(&db).await };
            if self.pool.run(Lane::Read, find).await? {
                self.view_tables.on_found();
            }
            Ok(())
        })
    }

    fn reconnects(&self) -> u64 {
        self.pool.supply.lost_connections()
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.pool.run(Lane::Read, move |db| queries::load(db, flock, names))
    }

    fn preview<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<Preview>> {
        self.pool.run(Lane::Read, move |db| async move {
            bounded::preview((&db, self.functions()), flock, names, bounds).await
        })
    }

    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        self.pool.run(Lane::Read, move |db| async move {
            match self.functions() {
                Functions::All => {
                    bounded::preview_with_keys(&db, flock, names, bounds, most_keys).await
                }
                fewer => {
                    let previews = bounded::preview((&db, fewer), flock, names, bounds).await?;
                    Ok(PreviewsWithKeys::new(previews, vec![None; names.len()]))
                }
            }
        })
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        self.snapshots.on_commit(flock, writes);
        let is_huge = writes.iter().any(|write| write.weight() > Write::HUGE);
        let lane = if is_huge { Lane::HugeWrite } else { Lane::Write };
        self.pool.run_longer(lane, sql::time_for(writes), move |db| async move {
            let has_views = self.view_tables.for_commit(&db, writes).await?;
            let result = queries::commit(&db, has_views, flock, writes).await;
            result.inspect_err(|failure| self.view_tables.on_failure(failure))
        })
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.entries_within(flock, name, after, Bounds::new(limit, usize::MAX))
    }

    fn entries_within<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.pool.run(Lane::Read, move |db| bounded::entries(db, flock, name, after, bounds))
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.receipts_within(flock, wanted, usize::MAX)
    }

    fn receipts_within<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
        bytes: usize,
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.pool.run(Lane::Read, move |db| bounded::receipts(db, flock, wanted, bytes))
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        keys: (&'a [u8], &'a [u8]),
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        self.pool.run(Lane::Read, move |db| bounded::list_receipts(db, flock, name, keys, bounds))
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.pool.run(Lane::Read, move |db| queries::due(db, flock, query))
    }

    fn any_due<'a>(
        &'a self,
        flock: &'a str,
        queries: &'a [DueQuery],
    ) -> StoreFuture<'a, Vec<bool>> {
        self.pool.run(Lane::Read, move |db| queries::any_due(db, flock, queries))
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let after = after.map_or("", BirdName::as_str);
        self.pool.run(Lane::Read, move |db| queries::list(db, flock, species, after, limit))
    }

    fn browse<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let after = after.map_or("", BirdName::as_str);
        self.pool.run(Lane::Query, move |db| queries::list(db, flock, species, after, limit))
    }

    fn species<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        self.pool
            .run(Lane::Read, move |db| async move { queries::species(&db, flock).await.map(Some) })
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        self.pool.run(Lane::Write, move |db| queries::announce(db, flock, nest))
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.pool.run(Lane::Write, move |db| queries::withdraw(db, flock, id))
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.pool.run(Lane::Read, move |db| queries::nests(db, flock))
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        let expire =
            move |db: session::Db| async move { queries::expire(&db, flock, older_than).await };
        let check = move |db: session::Db| async move {
            self.inbox.check(&db).await?;
            self.revocations.check(&db).await?;
            self.snapshots.check(&db).await
        };
        Box::pin(async move {
            self.pool.run(Lane::Read, check).await?;
            sql::remove_expired(move || self.pool.run(Lane::Write, expire)).await
        })
    }

    fn warning(&self) -> Option<String> {
        let warnings = [self.snapshots.warning(), self.inbox.warning(), self.revocations.warning()];
        warnings.into_iter().flatten().reduce(|first, second| format!("{first}. Also, {second}"))
    }
}
