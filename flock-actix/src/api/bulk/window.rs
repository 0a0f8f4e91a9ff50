//! Sends many requests to the nest's core, with a limit on how many the core handles at a time.
//!
//! The limit keeps a large bulk request from delaying other callers. The limit also saves memory,
//! because the core needs an entry, a timer and frames for each request that it handles.

use std::time::Duration;

use flock_proto::{Input, ReqId, Time};
use tokio::sync::mpsc;

use crate::base::error::RequestError;
use crate::cluster::control::core_handle::RequestBatch;
use crate::engine::flock::Flock;

/// The bytes charged against [`MAX_LOAD`] for each request, on top of its payload.
const OVERHEAD: usize = 4096;

/// The approximate limit on the total size of requests in flight. 8 MiB allows 2048 small requests.
/// That is enough to keep all threads busy, and still fits into a processor's caches.
const MAX_LOAD: usize = 2048 * OVERHEAD;

/// The size of the batches in which requests are sent to the nest's core, in bytes.
const BATCH_LOAD: usize = 512 * OVERHEAD;

/// How one request has ended.
#[derive(Clone)]
pub(super) struct Completion {
    /// The id of the request, or 0 if it wasn't answered.
    pub(super) req: ReqId,
    pub(super) outcome: Result<(), RequestError>,
}

impl Completion {
    /// For a request that will never be rolled back, and so needs no id.
    pub(super) const fn of(outcome: Result<(), RequestError>) -> Self {
        Self { req: ReqId(0), outcome }
    }
}

/// Sends requests to the core of this nest, with one deadline for all. Returns how each request
/// ended, in the order of the requests. If `all_or_nothing` is set, no more requests are sent after
/// a failure, and the remaining ones end as [`RolledBack`](RequestError::RolledBack).
pub(super) async fn ask_all<Q: Send + 'static>(
    flock: &Flock,
    within: Duration,
    requests: Vec<Q>,
    size: impl Fn(&Q) -> usize,
    make: impl Fn(ReqId, Time, Q) -> Input + Copy + Send + 'static,
    all_or_nothing: bool,
) -> Vec<Completion> {
    let mut completions = vec![Completion::of(Err(RequestError::Closed)); requests.len()];
    let core = flock.core();
    let deadline = flock.plane().now() + within;
    let loads: Vec<usize> = requests.iter().map(|request| OVERHEAD + size(request)).collect();
    let mut requests = requests.into_iter();
    let (answers, mut answered) = mpsc::unbounded_channel();
    let (mut sent, mut load, mut stopped) = (0, 0, false);
    loop {
        while load < MAX_LOAD && sent < loads.len() && !stopped {
            let (first_index, full) = (sent, load + BATCH_LOAD);
            while load < full && sent < loads.len() {
                load += loads[sent];
                sent += 1;
            }
            let batch: Vec<Q> = requests.by_ref().take(sent - first_index).collect();
            core.send_requests(RequestBatch {
                count: batch.len(),
                make: Box::new(move |first, inputs| {
                    let ids = (first.0..).map(ReqId);
                    inputs
                        .extend(ids.zip(batch).map(|(req, request)| make(req, deadline, request)));
                }),
                answers: answers.clone(),
                first_index,
            });
        }
        if load == 0 {
            completions[sent..].fill(Completion::of(Err(RequestError::RolledBack)));
            return completions;
        }
        let batch = tokio::select! {
            biased;
            batch = answered.recv() => batch.unwrap_or_default(),
            () = core.closed() => return completions,
        };
        for (at, req, answer) in batch {
            let outcome = flock.outcome(answer);
            stopped |= all_or_nothing && outcome.is_err();
            load -= loads[at];
            completions[at] = Completion { req, outcome };
        }
    }
}
