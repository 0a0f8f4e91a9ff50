//! The inbox of the store in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use crate::base::runtime::lock;
use crate::store::StoreFuture;
use crate::store::inbox::{Backlog, Failing, InboxRow, InboxStore, Order, Pick, RowId, Setback};
use crate::store::memory::MemoryStore;

#[derive(Debug, Default)]
pub(super) struct Rows {
    committed: BTreeMap<RowId, InboxRow>,
    last_number: i64,
}

/// A row of the inbox whose transaction is still open. Dropping it is a rollback.
#[derive(Debug)]
#[must_use = "the row is delivered only after `commit`"]
pub struct Insertion {
    store: MemoryStore,
    flock: String,
    row: InboxRow,
}

impl MemoryStore {
    /// Does what an `INSERT` into the [inbox](crate::inbox) of this flock does in SQL.
    pub fn insert_into_inbox(
        &self,
        flock: &str,
        bird: &str,
        method: &str,
        args: &str,
    ) -> Insertion {
        let mut memory = lock(&self.0);
        let rows = &mut memory.flocks.entry(flock.into()).or_default().inbox;
        rows.last_number += 1;
        let id =
            RowId { number: rows.last_number, key: i128::from(rows.last_number).to_be_bytes() };
        let [bird, method, args] = [bird, method, args].map(String::from);
        let row = InboxRow { id, bird, method, args, inserted_at: now(), setback: None };
        Insertion { store: self.clone(), flock: flock.into(), row }
    }
}

impl Insertion {
    /// Commits the transaction.
    pub fn commit(self) {
        let mut memory = lock(&self.store.0);
        memory.flocks.entry(self.flock).or_default().inbox.committed.insert(self.row.id, self.row);
    }
}

/// A simulation has its own time, so that a run can be repeated exactly.
fn now() -> i64 {
    #[cfg(feature = "turmoil")]
    let simulated = turmoil::since_epoch();
    #[cfg(not(feature = "turmoil"))]
    let simulated = None;
    let time = simulated.or_else(|| SystemTime::UNIX_EPOCH.elapsed().ok()).unwrap_or_default();
    time.as_micros().try_into().unwrap_or(i64::MAX)
}

impl Rows {
    pub(super) fn has_all(&self, ids: &[RowId]) -> bool {
        ids.iter().all(|id| self.committed.contains_key(id))
    }

    pub(super) fn take(&mut self, ids: &[RowId]) {
        ids.iter().for_each(|id| _ = self.committed.remove(id));
    }

    fn pick(&self, pick: &Pick) -> Vec<&String> {
        let mut rows: Vec<_> = self.committed.values().collect();
        let retry_at = |row: &InboxRow| row.setback.as_ref()?.retry_at;
        match pick {
            Pick::After(name) => {
                rows.retain(|row| row.setback.is_none() && row.bird > *name);
                rows.sort_by_key(|row| &row.bird);
                rows.dedup_by_key(|row| &row.bird);
            }
            Pick::Newest => rows.reverse(),
            Pick::Due(now) => {
                let mut birds = BTreeSet::new();
                rows.retain(|row| {
                    birds.insert(&row.bird) && retry_at(row).is_some_and(|at| at <= *now)
                });
                rows.sort_by_key(|row| retry_at(row));
            }
        }
        rows.into_iter().map(|row| &row.bird).collect()
    }
}

fn selects(Failing { bird, work, until }: &Failing, row: &InboxRow) -> bool {
    row.failure().is_some_and(|failure| failure.failed_at <= *until)
        && bird.as_ref().is_none_or(|bird| *bird == row.bird)
        && work
            .as_ref()
            .is_none_or(|work| *work == row.method || *work == row.id.number.to_string())
}

impl InboxStore for MemoryStore {
    fn open<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, ()> {
        self.with_tables(flock, |_| ())
    }

    fn heads<'a>(
        &'a self,
        flock: &'a str,
        pick: &'a Pick,
        limit: usize,
    ) -> StoreFuture<'a, Vec<InboxRow>> {
        self.with_tables(flock, move |tables| {
            let rows = &tables.inbox;
            let head =
                |bird: &String| rows.committed.values().find(|row| row.bird == *bird).cloned();
            rows.pick(pick).into_iter().take(limit).filter_map(head).collect()
        })
    }

    fn set_back<'a>(&'a self, flock: &'a str, rows: &'a [(RowId, Setback)]) -> StoreFuture<'a, ()> {
        self.with_tables(flock, move |tables| {
            for (id, setback) in rows {
                if let Some(row) = tables.inbox.committed.get_mut(id) {
                    row.setback = Some(setback.clone());
                }
            }
        })
    }

    fn failing<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<InboxRow>> {
        self.with_tables(flock, move |tables| {
            let failing = tables.inbox.committed.values().filter(|row| row.failure().is_some());
            failing.take(limit).cloned().collect()
        })
    }

    fn count<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<Backlog>> {
        self.with_tables(flock, move |tables| {
            let mut methods = BTreeMap::new();
            for row in tables.inbox.committed.values() {
                let method = row.method.clone();
                let none = Backlog { method, rows: 0, failing: 0, oldest: row.inserted_at };
                let backlog = methods.entry(&row.method).or_insert(none);
                backlog.rows += 1;
                backlog.failing += u64::from(row.failure().is_some());
            }
            let mut all: Vec<_> = methods.into_values().collect();
            all.sort_by_key(|backlog| std::cmp::Reverse(backlog.rows));
            all.truncate(limit);
            all
        })
    }

    fn apply<'a>(
        &'a self,
        flock: &'a str,
        order: &'a Order,
        limit: usize,
    ) -> StoreFuture<'a, usize> {
        self.with_tables(flock, move |tables| {
            let rows = &mut tables.inbox.committed;
            let is_meant = |row: &InboxRow| match order {
                Order::Retry(which) | Order::Drop(which) => selects(which, row),
                Order::Erase(bird) => *bird == row.bird,
            };
            match order {
                Order::Retry(_) => {
                    let meant = rows.values_mut().filter(|row| is_meant(row)).take(limit);
                    meant.filter_map(|row| row.setback.take()).count()
                }
                _ => rows.extract_if(.., |_, row| is_meant(row)).take(limit).count(),
            }
        })
    }
}
