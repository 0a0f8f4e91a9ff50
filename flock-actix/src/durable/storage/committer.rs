//! Commits the changes of many birds together (group commit), and repeats failed commits.
//!
//! The birds that change during one commit make the next batch, and each is written as it is when that
//! batch begins. A change that nobody waits for *lingers* for some milliseconds, to share the next commit.
//!
//! That pays because most of a small commit's cost is fixed. The wait ends at once if an answer, an
//! event, a job or a further message needs the commit, or if 16 birds linger. Transactions on a busy nest
//! *gather* in the same way, although their callers wait.
//!
//! One bird can make a whole batch fail, for example if its row is locked or damaged. The committer
//! finds that bird, and moves it to the lane `Apart`, whose failures never count as an outage.
//!
//! - If the store names the bird, with `StoreError::due_to`, it moves at once.
//! - An unknown outcome or damage may also be due to one bird, but names none. The batch then goes
//!   back to the front of its queue, and the next batch has half its size. In the end, the bird
//!   fails alone.
//! - Such a failure may also be an outage of the store. So the bird moves only when it has failed
//!   alone twice, with another bird's success in between.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::durable::storage::client::{Client, Effort};
use crate::durable::storage::entrant::Entrant;
use crate::durable::storage::held_up::{Cause, HeldUp, Summary};
use crate::durable::storage::history::History;
use crate::durable::storage::outage::Operation;
use crate::durable::storage::queues::{Lane, MAX_ROWS, Place, Queues};
use crate::overload::gauge::Gauge;
use crate::runtime::backoff::Backoff;
use crate::runtime::bugs::{Bug, planted};
use crate::runtime::lock;
use crate::store::{StoreError, StoreErrorKind, Write};

/// A batch takes no further row once its records and changes have this size.
const MAX_BYTES: usize = 4 << 20;

/// The pauses after failed commits.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

pub(crate) struct Committer {
    client: Arc<Client>,
    history: Arc<History>,
    queues: Mutex<Queues<Arc<dyn Entrant>>>,
    /// Wakes each [`Lane`].
    news: [Notify; Lane::ALL.len()],
    pub(super) held_up: HeldUp,
    /// The time from a change to its commit.
    pub(crate) gauge: Gauge,
    /// How many commits with writes have succeeded.
    successes: AtomicU32,
}

/// The entrants of one commit, and their writes.
#[derive(Default)]
struct Batch {
    /// Entrants remain only if the task is dropped during a commit, because the nest shuts down.
    entrants: Abandoned,
    writes: Vec<Write>,
    bytes: usize,
}

/// Entrants that give up their changes, and fail their answers, when this value is dropped.
#[derive(Default)]
pub(crate) struct Abandoned(Vec<Arc<dyn Entrant>>);

impl Committer {
    pub(super) fn new(client: Arc<Client>, history: Arc<History>) -> Arc<Self> {
        Arc::new(Self {
            client,
            history,
            queues: Mutex::new(Queues::new()),
            news: Default::default(),
            held_up: HeldUp::default(),
            gauge: Gauge::default(),
            successes: AtomicU32::new(0),
        })
    }

    pub(crate) fn enqueue(&self, entrant: Arc<dyn Entrant>, place: Place) {
        let pushed = lock(&self.queues).push(entrant, place);
        match pushed {
            Ok(Some(ready)) => self.news[ready as usize].notify_one(),
            Ok(None) => {}
            Err(entrant) => entrant.abandon(),
        }
    }

    /// Call this when somebody begins to wait for an entrant that lingers.
    pub(super) fn hurry(&self) {
        let ready = lock(&self.queues).hurry();
        ready.into_iter().for_each(|lane| self.news[lane as usize].notify_one());
    }

    /// How many birds wait for their commit to begin, apart from those that are held up.
    pub(crate) fn backlog(&self) -> usize {
        let queues = lock(&self.queues);
        queues.len(Lane::Small) + queues.len(Lane::Large)
    }

    /// The birds whose commits fail or wait alone.
    pub(crate) fn held_up(&self) -> Option<Summary> {
        self.held_up.summary(self.client.clocks.now())
    }

    pub(crate) fn close(&self) -> Abandoned {
        let entrants = lock(&self.queues).close();
        self.news.iter().for_each(Notify::notify_one);
        Abandoned(entrants)
    }

    pub(super) async fn run(self: Arc<Self>, lane: Lane) {
        let mut backoff = BACKOFF;
        let mut is_failing = false;
        while let Some(batch) = self.next_batch(lane, is_failing).await {
            match self.commit(lane, &batch).await {
                Ok(accepted) => {
                    backoff = BACKOFF;
                    is_failing = false;
                    self.successes.fetch_add((!accepted.is_empty()).into(), Ordering::Relaxed);
                    lock(&self.queues).widen(lane);
                    batch.finish(&self.history, &accepted);
                }
                Err(error) => {
                    let is_outage = lane != Lane::Apart && error.culprits().is_none();
                    is_failing |= is_outage;
                    // Otherwise the next batch is smaller, or lacks the culprit.
                    let must_pause = is_outage || lane == Lane::Apart || batch.writes.is_empty();
                    self.on_failed(lane, batch, &error);
                    if must_pause {
                        tokio::time::sleep(backoff.advance()).await;
                    }
                }
            }
        }
    }

    /// Waits for something to commit. While commits fail, returns an empty batch instead of waiting,
    /// so that the nest notices the end of the outage even if its birds have given up.
    async fn next_batch(&self, lane: Lane, is_failing: bool) -> Option<Batch> {
        loop {
            let lingers_until = lock(&self.queues).linger(lane, Instant::now());
            if let Some(until) = lingers_until.filter(|_| !self.client.clocks.is_time_simulated()) {
                let _ = timeout_at(until, self.news[lane as usize].notified()).await;
                continue;
            }
            let entrants = lock(&self.queues).take(lane, is_failing)?;
            if entrants.is_empty() {
                if is_failing {
                    return Some(Batch::default());
                }
                self.news[lane as usize].notified().await;
                continue;
            }
            let batch = self.fill(lane, entrants);
            if !batch.writes.is_empty() {
                return Some(batch);
            }
        }
    }

    /// Makes a batch of these entrants, and queues those again that don't fit.
    fn fill(&self, lane: Lane, entrants: Vec<Arc<dyn Entrant>>) -> Batch {
        let mut batch = Batch::default();
        let mut later = Vec::new();
        let mut names = HashSet::with_capacity(entrants.len());
        for entrant in entrants {
            // A name has two entrants if a request stops a bird while an instance still writes.
            if batch.bytes >= MAX_BYTES
                || batch.writes.len() >= MAX_ROWS
                || !entrant.names().iter().all(|name| names.insert(name.clone()))
            {
                later.push(entrant);
                continue;
            }
            let first = batch.writes.len();
            entrant.clone().begin_commit(&mut batch.writes);
            let bytes = batch.writes[first..].iter().map(Write::weight).sum();
            match lane.passes_on(bytes) {
                Some(other) => {
                    batch.writes.truncate(first);
                    match other {
                        Lane::Apart => entrant.set_apart(Cause::Size(bytes)),
                        _ => entrant.requeue(None, Place::Last(other)),
                    }
                }
                None if batch.writes.len() > first => {
                    batch.bytes += bytes;
                    batch.entrants.0.push(entrant);
                }
                None => {}
            }
        }
        later.into_iter().rev().for_each(|entrant| self.enqueue(entrant, Place::First(lane)));
        batch
    }

    async fn commit(&self, lane: Lane, batch: &Batch) -> Result<Vec<bool>, StoreError> {
        let Self { client, history, .. } = self;
        let Batch { entrants, writes, bytes } = batch;
        let begun = client.clocks.now();
        // One bird that is slow by itself says nothing about the others.
        let is_shared = lane.is_small() || (lane == Lane::Large && writes.len() > 1);
        let since =
            entrants.0.first().filter(|_| is_shared).and_then(|entrant| entrant.waits_since());
        let timing = since.map(|since| self.gauge.begin(since));
        let unwritten = |why: String| StoreError::new(StoreErrorKind::Unavailable, why);
        let effort = match lane {
            Lane::Small | Lane::AlsoSmall => Effort::Small(*bytes),
            Lane::Large => Effort::Large(*bytes),
            Lane::Apart => Effort::Apart(*bytes),
        };
        let accepted = client
            .run_with(Operation::Commit, effort, |store, flock| {
                Box::pin(async move {
                    if history.is_in_question() {
                        history.look().await.map_err(|error| unwritten(error.to_string()))?;
                        // The next batch leaves out the entrants that may no longer commit.
                        if let Some(why) = entrants.0.iter().find_map(|entrant| entrant.obstacle())
                        {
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
        timing.into_iter().for_each(|timing| timing.succeed(client.clocks.now()));
        let rows = accepted.iter().filter(|is_accepted| **is_accepted).count();
        client.counters.rows_written.fetch_add(rows as u64, Ordering::Relaxed);
        lock(&client.counters.commit_times).add(client.clocks.now().since(begun), 1);
        Ok(accepted)
    }

    /// Queues the entrants of a failed batch again, so that the next batches narrow down the cause.
    fn on_failed(&self, lane: Lane, mut batch: Batch, error: &StoreError) {
        let entrants = std::mem::take(&mut batch.entrants.0);
        if entrants.is_empty() || !error.may_be_due_to_batch() || planted(Bug::SharedLocks) {
            return entrants.into_iter().for_each(|entrant| match lane {
                Lane::Apart => entrant.set_apart(Cause::Error(error.clone())),
                _ => entrant.requeue(Some(error), Place::Last(lane)),
            });
        }
        let named = error.culprits().unwrap_or_default();
        let rows = entrants.len();
        let (culprits, others): (Vec<_>, Vec<_>) = entrants.into_iter().partition(|entrant| {
            rows == 1 || entrant.names().iter().any(|name| named.contains(name))
        });
        if culprits.is_empty() || (rows == 1 && error.culprits().is_none()) {
            lock(&self.queues).narrow(lane, rows / 2);
        } else if lane == Lane::Apart && !others.is_empty() {
            // The culprits wait right behind the others.
            lock(&self.queues).narrow(lane, others.len());
        }
        others
            .into_iter()
            .rev()
            .for_each(|entrant| entrant.requeue(Some(error), Place::First(lane)));
        let successes = self.successes.load(Ordering::Relaxed);
        for entrant in culprits {
            // Unless the store says so, only the success of others shows that it works.
            if error.culprits().is_some() || lane == Lane::Apart || entrant.fails_alone(successes) {
                entrant.set_apart(Cause::Error(error.clone()));
            } else {
                entrant.requeue(Some(error), Place::Last(lane));
            }
        }
    }
}

impl Batch {
    /// Passes the store's verdicts on, and keeps the smallest accepted write as a witness.
    fn finish(mut self, history: &History, accepted: &[bool]) {
        let entrants = std::mem::take(&mut self.entrants.0);
        let mut first = 0;
        let mut smallest = None;
        for entrant in &entrants {
            let own = first..first + entrant.names().len();
            entrant.clone().on_committed(&accepted[own.clone()]);
            let Write { seen, row, group, .. } = &self.writes[first];
            let is_witness = accepted[first] && *seen != Some(row.stamp) && group.is_none();
            if is_witness && smallest.is_none_or(|(_, bytes)| row.record.len() < bytes) {
                smallest = Some((entrant, row.record.len()));
            }
            first = own.end;
        }
        if let Some((entrant, bytes)) = smallest
            && let Some(lineage) = entrant.lineage()
        {
            history.note_commit(lineage, bytes);
        }
    }
}

impl Drop for Abandoned {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Entrant::abandon);
    }
}
