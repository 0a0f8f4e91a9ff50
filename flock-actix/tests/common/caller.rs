//! A task that keeps calling counters while a test changes their flock.

use std::sync::{Arc, Mutex};

use flock_actix::Flock;
use tokio::task::JoinHandle;

use super::{Add, PATIENCE, counter, wait_until};

pub(crate) struct Caller {
    calls: Arc<Mutex<Calls>>,
    task: JoinHandle<()>,
}

struct Calls {
    from: Flock,
    answered: u64,
    failed: Vec<String>,
}

impl Caller {
    pub(crate) fn of(from: Flock, birds: Vec<String>) -> Self {
        let calls = Arc::new(Mutex::new(Calls { from, answered: 0, failed: Vec::new() }));
        let shared = calls.clone();
        let task = tokio::spawn(async move {
            for bird in birds.iter().cycle() {
                let nest = shared.lock().unwrap().from.clone();
                let call = counter(&nest, bird).send(Add(1)).deadline(PATIENCE).await;
                let mut calls = shared.lock().unwrap();
                match call {
                    Ok(_) => calls.answered += 1,
                    Err(e) => calls.failed.push(format!("{bird} called from {}: {e}", nest.name())),
                }
            }
        });
        Self { calls, task }
    }

    /// Makes the next calls from this nest.
    pub(crate) fn move_to(&self, nest: Flock) {
        self.calls.lock().unwrap().from = nest;
    }

    /// Waits until this many more calls have been answered, and checks that none has failed so far.
    pub(crate) async fn wait_for_answers(&self, more: u64) {
        let answered = || self.calls.lock().unwrap().answered;
        let enough = answered() + more;
        wait_until("more calls are answered", async || answered() >= enough).await;
        assert_eq!(self.calls.lock().unwrap().failed, [""; 0]);
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.task.abort();
    }
}
