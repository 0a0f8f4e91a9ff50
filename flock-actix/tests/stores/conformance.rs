//! The conformance checks pass the stores that Flock has, and fail stores with typical mistakes.

use std::time::Duration;

use flock_actix::store::conformance::check;
use flock_actix::store::{
    Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Row, Store, StoreError,
    StoreErrorKind, StoreFuture, WakeUp, Write,
};
use flock_actix::testing::MemoryStore;
use flock_proto::BirdName;
use harness::TempDir;
use tokio::sync::Mutex;

use crate::helpers::postgres;

#[simulated::test]
async fn the_store_in_memory_conforms() {
    let store = MemoryStore::new();
    check(|| store.clone()).await.unwrap();
}

#[tokio::test]
async fn sqlite_conforms() {
    let dir = TempDir::new().unwrap();
    check(|| format!("sqlite:{}/flock.db", dir.path().display())).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_conforms_without_a_deadlock() {
    // The server must look for a deadlock before a commit gives up on its lock, after 100 ms.
    let Some(server) = postgres("deadlock_timeout = '1ms'") else { return };
    check(|| server.url()).await.unwrap();
    let log = server.log().unwrap();
    assert!(!log.contains("deadlock detected"), "{log}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_conforms_with_another_collation_and_isolation() {
    let Some(server) = postgres("default_transaction_isolation = serializable") else { return };
    let create = "CREATE DATABASE english TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'";
    // Before version 15, a database can't have a collation of ICU.
    let has_icu = server.query("SELECT current_setting('server_version_num')::integer >= 150000");
    server.query(if has_icu.unwrap() == "t" { create } else { "CREATE DATABASE english" }).unwrap();
    check(|| format!("{}?dbname=english", server.url())).await.unwrap();
}

#[simulated::test]
async fn a_store_that_is_unavailable_during_a_rivals_commit_conforms() {
    let store = MemoryStore::new();
    check(|| Flawed(store.clone(), Flaw::NeverWaits)).await.unwrap();
}

#[simulated::test]
async fn a_store_that_ignores_stamps_fails() {
    let text = failures(Flaw::IgnoresStamps).await;
    let line = "- a_write_needs_the_stamp_of_the_row: whether a write on an earlier stamp is \
                accepted: expected false, but found true";
    assert!(text.contains(line) && text.contains("of_rival_writers"), "{text}");
}

#[simulated::test]
async fn a_store_that_compares_and_writes_in_two_steps_fails() {
    let text = failures(Flaw::ComparesFirst).await;
    assert!(text.contains("of_rival_writers") && text.contains("of_rival_groups"), "{text}");
    assert_eq!(text.lines().count(), 3, "{text}");
}

#[simulated::test]
async fn a_store_that_applies_a_part_of_a_group_fails_whatever_it_answers() {
    // With the right answers, a repeat does no harm.
    for (flaw, checks) in [(Flaw::SplitsGroups, 6), (Flaw::AppliesPartsOfRefusedGroups, 5)] {
        let store = MemoryStore::new();
        let failures = check(|| Flawed(store.clone(), flaw)).await.unwrap_err();
        assert!(failures.checks().all(|check| check.contains("group")), "{failures}");
        assert_eq!(failures.checks().count(), checks, "{failures}");
    }
}

#[simulated::test]
async fn a_store_that_panics_fails() {
    let text = failures(Flaw::CannotList).await;
    assert!(text.contains("birds_are_listed_in_pages") && text.contains("no lists"), "{text}");
}

async fn failures(flaw: Flaw) -> String {
    let store = MemoryStore::new();
    check(|| Flawed(store.clone(), flaw)).await.unwrap_err().to_string()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    IgnoresStamps,
    ComparesFirst,
    SplitsGroups,
    AppliesPartsOfRefusedGroups,
    CannotList,
    /// Refuses a commit while another one runs, which is allowed.
    NeverWaits,
}

#[derive(Debug)]
struct Flawed(MemoryStore, Flaw);

impl Flawed {
    async fn stamp(&self, flock: &str, row: &Row) -> Option<i64> {
        let rows = self.0.load(flock, std::slice::from_ref(&row.name)).await.unwrap();
        rows.first().map(|row| row.stamp)
    }
}

impl Store for Flawed {
    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        Box::pin(async move {
            if self.1 == Flaw::NeverWaits {
                static COMMITTING: Mutex<()> = Mutex::const_new(());
                let busy = StoreError::new(StoreErrorKind::Unavailable, "another commit runs");
                let _alone = COMMITTING.try_lock().map_err(|_| busy)?;
                tokio::task::yield_now().await;
                return self.0.commit(flock, writes).await;
            }
            let mut answers = Vec::new();
            let go_together = |first: &Write, second: &Write| {
                self.1 != Flaw::SplitsGroups && first.group.is_some() && first.group == second.group
            };
            for group in writes.chunk_by(go_together) {
                let mut is_accepted = true;
                for Write { seen, row, .. } in group {
                    let stamp = self.stamp(flock, row).await;
                    is_accepted &=
                        self.1 == Flaw::IgnoresStamps || stamp == *seen || stamp == Some(row.stamp);
                }
                if self.1 == Flaw::ComparesFirst {
                    tokio::task::yield_now().await;
                }
                for write in group {
                    let mut alone = write.clone();
                    if is_accepted {
                        alone.seen = self.stamp(flock, &write.row).await;
                    }
                    if is_accepted || self.1 == Flaw::AppliesPartsOfRefusedGroups {
                        self.0.commit(flock, &[alone]).await?;
                    }
                    answers.push(is_accepted);
                }
            }
            Ok(answers)
        })
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        assert!(self.1 != Flaw::CannotList, "no lists");
        self.0.list(flock, species, after, limit)
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities()
    }

    fn views(&self) -> Option<&dyn flock_actix::store::views::ViewStore> {
        self.0.views()
    }

    fn open(&self) -> StoreFuture<'_, ()> {
        self.0.open()
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.0.load(flock, names)
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.0.entries(flock, name, after, limit)
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.0.receipts(flock, wanted)
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        keys: (&'a [u8], &'a [u8]),
        bounds: flock_actix::store::Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, flock_actix::store::Receipt)>> {
        self.0.list_receipts(flock, name, keys, bounds)
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.0.due(flock, query)
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        self.0.announce(flock, nest)
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.0.withdraw(flock, id)
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.0.nests(flock)
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        self.0.expire(flock, older_than)
    }
}
