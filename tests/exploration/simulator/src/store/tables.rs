//! The content of the store, with a log from which an earlier content can be restored.

use std::time::Duration;

use flock_actix::store::{StoreError, StoreFuture};
use flock_actix::testing::MemoryStore;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::ledger;

/// Repeats an operation that has changed the store.
type Redo = Box<dyn Fn(MemoryStore) -> StoreFuture<'static, ()>>;

pub(super) struct Tables {
    rows: MemoryStore,
    /// The store has a runtime of its own, because the clocks of the hosts' can't be compared.
    runtime: Runtime,
    begun: Instant,
    log: Vec<(u64, Redo)>,
}

impl Tables {
    pub(super) fn new() -> Self {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime starts");
        let begun = runtime.block_on(async { Instant::now() });
        Self { rows: MemoryStore::new(), runtime, begun, log: Vec::new() }
    }

    pub(super) fn apply<T, F>(
        &mut self,
        is_write: bool,
        operation: impl FnOnce(MemoryStore) -> F + Clone + 'static,
    ) -> F::Output
    where
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        if is_write {
            let operation = operation.clone();
            let redo: Redo = Box::new(move |rows| {
                let again = operation.clone()(rows);
                Box::pin(async { again.await.map(drop) })
            });
            self.log.push((ledger::now(), redo));
        }
        self.run(ledger::now(), operation)
    }

    fn run<F: Future>(&self, now: u64, operation: impl FnOnce(MemoryStore) -> F) -> F::Output {
        self.runtime.block_on(async {
            tokio::time::advance(Duration::from_millis(now) - self.begun.elapsed()).await;
            operation(self.rows.clone()).await
        })
    }

    /// Loses all changes from the time `since` on.
    pub(super) fn go_back(&mut self, since: u64) {
        let log = std::mem::replace(self, Self::new()).log;
        for (at, redo) in log.into_iter().take_while(|(at, _)| *at < since) {
            self.run(at, &redo).expect("a store in memory doesn't fail");
            self.log.push((at, redo));
        }
    }
}
