//! A journal that the birds of one test write to, and gates at which they wait for the test.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::common::PATIENCE;

#[derive(Clone, Default)]
pub(crate) struct Journal {
    lines: Arc<Mutex<Vec<String>>>,
    closed: Arc<Mutex<BTreeSet<String>>>,
    /// Not a `watch` channel, which would wake the birds in a random order.
    opened: Arc<Notify>,
}

impl Journal {
    pub(crate) fn note(&self, line: impl Into<String>) {
        self.lines.lock().expect("no panic under the lock").push(line.into());
    }

    pub(crate) fn lines(&self, prefix: &str) -> Vec<String> {
        let lines = self.lines.lock().expect("no panic under the lock");
        lines.iter().filter(|line| line.starts_with(prefix)).cloned().collect()
    }

    pub(crate) fn count(&self, prefix: &str) -> usize {
        self.lines(prefix).len()
    }

    /// Waits until at least `count` lines begin with `prefix`.
    pub(crate) async fn has(&self, prefix: &str, count: usize) {
        let poll = async {
            while self.count(prefix) < count {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let found = tokio::time::timeout(PATIENCE, poll).await.is_ok();
        assert!(found, "{} lines begin with {prefix:?}, not {count}", self.count(prefix));
    }

    /// All gates are open until they are closed.
    pub(crate) fn close(&self, gate: &str) {
        self.closed.lock().expect("no panic under the lock").insert(gate.into());
    }

    pub(crate) fn open(&self, gate: &str) {
        self.closed.lock().expect("no panic under the lock").remove(gate);
        self.opened.notify_waiters();
    }

    /// Resolves when the gate is open.
    pub(crate) fn pass(&self, gate: &str) -> impl Future<Output = ()> + use<> {
        let journal = self.clone();
        let gate = gate.to_owned();
        async move {
            loop {
                let opened = journal.opened.notified();
                if !journal.closed.lock().expect("no panic under the lock").contains(&gate) {
                    return;
                }
                opened.await;
            }
        }
    }
}
