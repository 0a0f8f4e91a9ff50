//! Commits the changes of many birds together (group commit), and repeats failed commits.
//!
//! There is no timer. The birds that change during one commit make the next batch, and each is
//! written as it is when that batch begins. A full batch doesn't wait for that commit: it takes a
//! second lane, so that the store has work while the nest releases answers.

use std::collections::{HashSet, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::durable::gate::Gate;
use crate::durable::storage::{Operation, Storage};
use crate::runtime::lock;
use crate::store::{StoreError, StoreErrorKind, Write};

const MAX_ROWS: usize = 256;

/// A batch takes no further row once its records and changes have this size.
const MAX_BYTES: usize = 4 << 20;

/// The pause after a failed commit. It doubles with each further failure, up to [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LAST_PAUSE: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Committer {
    queue: Mutex<Queue>,
    /// Wakes each [`Lane`].
    news: [Notify; 2],
}

#[derive(Clone, Copy)]
pub(super) enum Lane {
    AnyBatch,
    FullBatch,
}

impl Lane {
    pub(super) const ALL: [Self; 2] = [Self::AnyBatch, Self::FullBatch];

    /// How many gates must wait before this lane commits.
    const fn min_rows(self) -> usize {
        match self {
            Self::AnyBatch => 1,
            Self::FullBatch => MAX_ROWS,
        }
    }
}

/// The gates that have something to commit. Each is here at most once, which bounds the queue.
#[derive(Default)]
struct Queue {
    gates: VecDeque<Arc<Gate>>,
    is_closed: bool,
}

/// The gates of one commit, and the write of each.
#[derive(Default)]
struct Batch {
    /// Gates remain only if the task is dropped during a commit, because the nest shuts down.
    gates: Abandoned,
    writes: Vec<Write>,
}

/// Gates that give up their changes, and fail their answers, when this value is dropped.
#[derive(Default)]
pub(crate) struct Abandoned(Vec<Arc<Gate>>);

impl Committer {
    pub(super) fn enqueue(&self, gate: Arc<Gate>) {
        let mut queue = lock(&self.queue);
        if queue.is_closed {
            drop(queue);
            return gate.abandon();
        }
        queue.gates.push_back(gate);
        if let Some(lane) = Lane::ALL.into_iter().find(|it| it.min_rows() == queue.gates.len()) {
            drop(queue);
            self.news[lane as usize].notify_one();
        }
    }

    /// How many birds wait for their commit to begin.
    pub(super) fn len(&self) -> usize {
        lock(&self.queue).gates.len()
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.queue).is_closed
    }

    pub(super) fn close(&self) -> Abandoned {
        let closed = Queue { gates: VecDeque::new(), is_closed: true };
        let queue = std::mem::replace(&mut *lock(&self.queue), closed);
        self.news.iter().for_each(Notify::notify_one);
        Abandoned(queue.gates.into())
    }

    pub(super) async fn run(storage: Arc<Storage>, lane: Lane) {
        let (mut max_rows, mut pause) = (MAX_ROWS, FIRST_PAUSE);
        while let Some(mut batch) =
            storage.committer.next_batch(lane, max_rows, pause > FIRST_PAUSE).await
        {
            match commit(&storage, &batch).await {
                Ok(accepted) => {
                    (max_rows, pause) = ((max_rows * 2).min(MAX_ROWS), FIRST_PAUSE);
                    batch.finish(&storage, &accepted);
                }
                Err(error) => {
                    // The cause may lie in one row, for example on a damaged page, or the batch may
                    // be too large to commit in time. Smaller batches let the other rows pass.
                    if matches!(
                        error.kind(),
                        StoreErrorKind::Corrupt | StoreErrorKind::OutcomeUnknown
                    ) {
                        max_rows = (batch.writes.len() / 2).max(1);
                    }
                    batch.gates.0.drain(..).for_each(|gate| gate.on_failed(&error));
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(LAST_PAUSE);
                }
            }
        }
    }

    /// Waits for something to commit. While commits fail, returns an empty batch instead of waiting,
    /// so that the nest notices the end of the outage even if its birds have given up.
    async fn next_batch(&self, lane: Lane, max_rows: usize, is_failing: bool) -> Option<Batch> {
        loop {
            let (mut batch, mut bytes, mut later) = (Batch::default(), 0, Vec::new());
            let mut gates: VecDeque<_> = {
                let mut queue = lock(&self.queue);
                let is_ready = is_failing || queue.gates.len() >= lane.min_rows();
                let count = if is_ready { queue.gates.len().min(max_rows) } else { 0 };
                (!queue.is_closed).then(|| queue.gates.drain(..count).collect())?
            };
            if gates.is_empty() && !is_failing {
                self.news[lane as usize].notified().await;
                continue;
            }
            let mut names = HashSet::with_capacity(gates.len());
            while let Some(gate) = gates.pop_front() {
                // A name has two gates if a request stops a bird while an instance still writes.
                if bytes >= MAX_BYTES || !names.insert(gate.name().clone()) {
                    later.push(gate);
                } else if let Some(write) = gate.begin_commit() {
                    bytes += write.row.record.len() + write.changes.weight();
                    batch.writes.push(write);
                    batch.gates.0.push(gate);
                }
            }
            if !later.is_empty() {
                let mut queue = lock(&self.queue);
                later.into_iter().rev().for_each(|gate| queue.gates.push_front(gate));
                self.news[Lane::AnyBatch as usize].notify_one();
            }
            if !batch.writes.is_empty() || (is_failing && self.len() == 0) {
                return Some(batch);
            }
        }
    }
}

impl Batch {
    /// Passes the store's verdicts on, and keeps the smallest accepted write as a witness.
    fn finish(mut self, storage: &Storage, accepted: &[bool]) {
        let gates = std::mem::take(&mut self.gates.0);
        gates.iter().zip(accepted).for_each(|(gate, is_accepted)| gate.on_committed(*is_accepted));
        let written = (gates.iter().zip(&self.writes).zip(accepted))
            .filter(|((_, write), is_accepted)| {
                **is_accepted && write.seen != Some(write.row.stamp)
            })
            .map(|((gate, write), _)| (gate, write.row.record.len()));
        if let Some((gate, bytes)) = written.min_by_key(|(_, bytes)| *bytes)
            && let Some(lineage) = gate.lineage()
        {
            storage.history.note_commit(lineage, bytes);
        }
    }
}

impl Drop for Abandoned {
    fn drop(&mut self) {
        self.0.iter().for_each(|gate| gate.abandon());
    }
}

async fn commit(storage: &Storage, batch: &Batch) -> Result<Vec<bool>, StoreError> {
    let (Batch { gates, writes }, begun) = (batch, storage.now());
    let unwritten = |why: String| StoreError::new(StoreErrorKind::Unavailable, why);
    let accepted = storage
        .run(Operation::Commit, |store, flock| {
            Box::pin(async move {
                if storage.history.is_in_question(storage) {
                    storage.history.look(storage).await.map_err(|it| unwritten(it.to_string()))?;
                    // The next batch leaves out the gates that may no longer commit.
                    if let Some(why) = gates.0.iter().find_map(|gate| gate.obstacle()) {
                        return Err(unwritten(why.into()));
                    }
                }
                let accepted = store.commit(flock, writes).await?;
                let why = "the store's `commit` didn't return one result for each write";
                let error = || StoreError::new(StoreErrorKind::OutcomeUnknown, why);
                (accepted.len() == writes.len()).then_some(accepted).ok_or_else(error)
            })
        })
        .await?;
    let rows = accepted.iter().filter(|is_accepted| **is_accepted).count();
    storage.counters.rows_written.fetch_add(rows as u64, Ordering::Relaxed);
    lock(&storage.counters.commit_times).add(storage.now().since(begun), 1);
    Ok(accepted)
}
