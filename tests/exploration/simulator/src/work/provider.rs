//! The provider of jobs, a few milliseconds away from all hosts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flock_workloads::provider::{Answer, Provider, Records};
use flock_workloads::purchases::Seen;
use tokio::time::sleep;

use crate::ledger;

/// The longest way to the provider, in milliseconds.
const LATENCY: u64 = 10;

#[derive(Clone, Default)]
pub(super) struct SharedProvider(Arc<Mutex<Records>>);

impl SharedProvider {
    pub(super) fn seen(&self) -> BTreeMap<String, Seen> {
        self.records().0.clone()
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.0.lock().expect("no panic happens under this lock")
    }
}

impl Provider for SharedProvider {
    fn request<'a>(&'a self, key: &'a str) -> Answer<'a> {
        Box::pin(async move {
            sleep(Duration::from_millis(ledger::below(LATENCY))).await;
            let (answer, delay) = self.records().serve(key, ledger::below(1 << 40));
            ledger::note("provider", format_args!("answers {key} with {answer:?}"));
            sleep(delay).await;
            Ok(answer)
        })
    }
}
