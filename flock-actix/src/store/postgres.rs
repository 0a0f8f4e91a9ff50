//! The store in PostgreSQL, which the nests of several machines share.
//!
//! Every operation is one unnamed statement outside of a transaction block. So a frozen nest holds
//! no lock, and a session has no state that a pooler such as PgBouncer could lose.
//!
//! - `url`: reads the URL.
//! - `pool`: lends connections, and limits the time of an operation.
//! - `connection`: finds a server that accepts writes.
//! - `tls`, `channel_binding`: encrypt a connection, and check the server.
//! - `schema`: creates the tables, and checks their format.
//! - `queries`: calls the function of each operation, which is in `schema.sql` or `schema-2.sql`.
//! - `changes`: the arguments for the entries and receipts of a commit.
//! - `transfer`: one long transaction that reads or fills all tables. Nests don't use it.
//! - `failure`: says what an error of PostgreSQL means.

mod changes;
mod channel_binding;
mod connection;
mod failure;
mod pool;
mod queries;
mod schema;
mod tls;
#[cfg(feature = "ctl")]
pub(super) mod transfer;
mod url;

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::store::postgres::pool::{Lane, Pool};
use crate::store::postgres::url::Settings;
use crate::store::{
    Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Row, Store, StoreError, StoreFuture,
    WakeUp, Write, sql,
};

#[derive(Debug)]
pub(super) struct PostgresStore(Pool);

impl PostgresStore {
    /// Takes what follows `postgres://` in the URL. Doesn't connect.
    pub(super) fn new(url: &str) -> Result<Self, StoreError> {
        Pool::new(Settings::parse(url)?).map(Self)
    }
}

impl Store for PostgresStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities::NAMED_MAPS
    }

    fn open(&self) -> StoreFuture<'_, ()> {
        // As a read, so that a failure is never an unknown outcome: opening can be repeated.
        self.0.run(Lane::Read, |db| async move { schema::open(&db).await })
    }

    fn reconnects(&self) -> u64 {
        self.0.lost_connections()
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.0.run(Lane::Read, move |db| async move { queries::load(&db, flock, names).await })
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        self.0.run(Lane::Write, move |db| async move { queries::commit(&db, flock, writes).await })
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.0.run(Lane::Read, move |db| async move {
            queries::entries(&db, flock, name, after, limit).await
        })
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.0.run(Lane::Read, move |db| async move { queries::receipts(&db, flock, wanted).await })
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.0.run(Lane::Read, move |db| async move { queries::due(&db, flock, query).await })
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let after = after.map_or("", BirdName::as_str);
        self.0.run(Lane::Read, move |db| async move {
            queries::list(&db, flock, species, after, limit).await
        })
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        self.0.run(Lane::Write, move |db| async move { queries::announce(&db, flock, nest).await })
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.0.run(Lane::Write, move |db| async move { queries::withdraw(&db, flock, id).await })
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.0.run(Lane::Read, move |db| async move { queries::nests(&db, flock).await })
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        let expire =
            move |db: connection::Db| async move { queries::expire(&db, flock, older_than).await };
        Box::pin(sql::remove_expired(move || self.0.run(Lane::Write, expire)))
    }
}
