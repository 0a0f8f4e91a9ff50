//! A journal that the birds of one test write to, and gates at which they wait for the test.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use crate::common::PATIENCE;

#[derive(Clone, Default)]
pub(crate) struct Journal {
    lines: Arc<Mutex<Vec<String>>>,
    closed: watch::Sender<BTreeSet<String>>,
}

impl Journal {
    pub(crate) fn note(&self, line: impl Into<String>) {
        self.lines.lock().expect("no panic under the lock").push(line.into());
    }

    /// The lines that begin with `prefix`, in order.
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
        self.closed.send_modify(|closed| _ = closed.insert(gate.into()));
    }

    pub(crate) fn open(&self, gate: &str) {
        self.closed.send_modify(|closed| _ = closed.remove(gate));
    }

    /// Resolves when the gate is open.
    pub(crate) fn pass(&self, gate: &str) -> impl Future<Output = ()> + use<> {
        let (mut closed, gate) = (self.closed.subscribe(), gate.to_owned());
        async move { drop(closed.wait_for(|closed| !closed.contains(&gate)).await) }
    }
}
