//! Gathers the state of the whole flock for the JSON API. Uses `monitor` and `control`.
//!
//! This file sends queries to other nests and answers their queries. Nothing runs between requests.
//!
//! - `report`: the figures of this nest.
//! - `overview`: combines the reports of all nests.
//! - `symptom`: one nest's problem, in the form that a report carries. `causes` combines those of all nests.
//! - `birds`: searches birds, and describes one bird.
//! - `reminders`: lists the reminders of one bird.
//! - `stored`: what the store keeps about one bird.
//! - `sleepers`: searches the birds that exist only in the store. `stored_counts` counts them.
//! - `views`: lists the views.
//! - `failing`: lists the work that fails. `jobs`: the figures of each type of job.
//! - `inbox`: counts the rows of the inbox, and lists those that fail.
//! - `plain`: the rows of a store as JSON that other tools read.
//! - `copies`: lists and shows kept copies. `walk`: visits the stored birds of a species.
//! - `species`: the figures of each species and message.
//! - `rates`: turns counters into rates.
//!
//! Up to 4,096 queries and answers from other nests can wait. Further ones are dropped, and their
//! queries time out.

pub(crate) mod birds;
mod causes;
pub(crate) mod copies;
pub(crate) mod failing;
mod inbox;
mod jobs;
pub(crate) mod overview;
#[cfg(feature = "ctl")]
pub(crate) mod plain;
mod rates;
pub(crate) mod reminders;
mod report;
mod sleepers;
mod species;
pub(crate) mod stored;
mod stored_counts;
mod symptom;
mod views;
pub(crate) mod walk;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, Input, Member, NestId, View};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::base::runtime::cached::Cached;
use crate::base::runtime::lock;
use crate::base::runtime::tasks::{self, BoxFuture};
use crate::engine::flock::Flock;
use crate::ops::check::reader::Reader;

/// How long another nest may take to answer a query.
const DEADLINE: Duration = Duration::from_millis(500);

/// How long a request for this nest's own client works on the store, before it returns a partial result or older
/// figures.
const STORE_TIME_BUDGET: Duration = Duration::from_secs(1);

/// How long a request waits for a store that doesn't answer. The live page gives up after 5 s.
pub(crate) const STORE_DEADLINE: Duration = Duration::from_secs(3);

/// How many searches may run at the same time.
const MAX_SCANS: usize = 2;

/// The maximum number of queries from other nests in progress at once. Further queries are dropped.
const MAX_QUERIES: usize = 256;

/// The maximum size of a query or answer in bytes.
const MAX_MESSAGE: usize = 4 << 20;

/// A message between the inspectors of two nests, sent as JSON. The number pairs an answer with its
/// query.
#[derive(Serialize, Deserialize)]
enum PeerMessage {
    Query(u64, Query),
    Answer(u64, Value),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Query {
    Report,
    Search(birds::Search),
    Bird(BirdName),
    /// Only for nests that have a store.
    StoredReminders(BirdName),
    /// Only for nests that have a store.
    Stored {
        name: BirdName,
        with_state: bool,
    },
    Failing,
    Jobs,
    /// This and the next four are only for nests that have a store. Each `Vec<String>` has the names of species.
    Sleepers(birds::Search, Vec<String>),
    StoredCounts(Vec<String>),
    Views,
    Inbox,
    FailingRows,
    Events {
        after: u64,
    },
    /// Sets the nest's weight to 0.
    Drain,
    /// Restores the weight that the nest had before it was drained.
    Undrain,
}

/// Why there is no answer from a nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error("didn't answer in time")]
    Silent,
    #[error("was built without the feature `http`")]
    Unsupported,
}

#[derive(Clone)]
pub(crate) struct Inspector {
    pub(crate) flock: Flock,
    pub(crate) state: Arc<State>,
}

/// The inspector's state. It must not contain a `Flock` handle: the nest owns this state, so the
/// handle would form a reference cycle.
pub(crate) struct State {
    next_query: AtomicU64,
    waiting: Mutex<HashMap<(NestId, u64), oneshot::Sender<Value>>>,
    scans: Arc<Semaphore>,
    store_scans: Semaphore,
    stored_counts: Cached<stored_counts::Counts>,
    /// Held during each step of a view's removal, and the pause after it.
    pub(crate) removal_lock: tokio::sync::Mutex<()>,
    reporter: Arc<tokio::sync::Mutex<report::Reporter>>,
    reports: tokio::sync::Mutex<overview::Reports>,
    /// The nest's weight before the API drained it, or 0 if the API hasn't drained it.
    /// `Query::Undrain` restores this weight.
    weight: AtomicU32,
    /// The types of each durable species.
    pub(crate) readers: Vec<Arc<Reader>>,
}

impl State {
    pub(crate) fn new(readers: Vec<Reader>) -> Arc<Self> {
        Arc::new(Self {
            next_query: AtomicU64::new(0),
            waiting: Mutex::default(),
            scans: Arc::new(Semaphore::new(MAX_SCANS)),
            store_scans: Semaphore::new(MAX_SCANS),
            stored_counts: Cached::default(),
            removal_lock: tokio::sync::Mutex::default(),
            reporter: Arc::default(),
            reports: tokio::sync::Mutex::default(),
            weight: AtomicU32::new(0),
            readers: readers.into_iter().map(Arc::new).collect(),
        })
    }
}

impl Inspector {
    /// Receives queries and answers from other nests on the data thread, until the thread ends.
    pub(crate) fn listen(self) {
        let (sender, mut received) = mpsc::channel(4096);
        let Some(thread) = self.flock.plane().side.thread.get().cloned() else { return };
        let _ = self.flock.core().posts.set(sender);
        let queries = Arc::new(Semaphore::new(MAX_QUERIES));
        thread.spawn(async move {
            while let Some((from, body)) = received.recv().await {
                self.on_message(from, &body, &queries);
            }
        });
    }

    fn on_message(&self, from: NestId, body: &[u8], queries: &Arc<Semaphore>) {
        match (body.len() <= MAX_MESSAGE).then(|| serde_json::from_slice(body)) {
            Some(Ok(PeerMessage::Answer(number, answer))) => {
                if let Some(waiting) = lock(&self.state.waiting).remove(&(from, number)) {
                    let _ = waiting.send(answer);
                }
            }
            Some(Ok(PeerMessage::Query(number, query))) => {
                let Ok(permit) = queries.clone().try_acquire_owned() else { return };
                let this = self.clone();
                tasks::spawn(async move {
                    let answer = tokio::time::timeout(DEADLINE, this.answer(query, true)).await;
                    if let Ok(Some(answer)) = answer {
                        this.send(from, &PeerMessage::Answer(number, answer));
                    }
                    drop(permit);
                });
            }
            _ => tracing::debug!(%from, "skipped a query that this version can't read"),
        }
    }

    fn send(&self, to: NestId, message: &PeerMessage) {
        if let Ok(body) = serde_json::to_vec(message) {
            self.flock.plane().nest.submit(Input::Post { to, body: body.into() });
        }
    }

    /// Sends a query to every member of the view, including this nest.
    pub(crate) async fn ask_all<'a, T: DeserializeOwned>(
        &self,
        view: &'a View,
        query: impl Fn(NestId) -> Query,
    ) -> Vec<(&'a Member, Result<T, NoAnswer>)> {
        let ask = |member: &Member| self.ask_for_json(member.id, query(member.id));
        let questions: Vec<_> = view.members().iter().map(ask).collect();
        let answers = join_all(questions).await;
        view.members().iter().zip(answers.into_iter().map(parse_answer)).collect()
    }

    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        nest: NestId,
        query: Query,
    ) -> Result<T, NoAnswer> {
        parse_answer(self.ask_for_json(nest, query).await)
    }

    fn ask_for_json(&self, nest: NestId, query: Query) -> BoxFuture<'_, Result<Value, NoAnswer>> {
        tasks::erased(async move {
            if nest == self.flock.plane().me() {
                return self.answer(query, false).await.ok_or(NoAnswer::Silent);
            }
            let answer = tokio::time::timeout(DEADLINE, self.ask_peer(nest, query)).await;
            answer.map_err(|_| NoAnswer::Silent)?
        })
    }

    /// Asks a nest with the store, if possible this one. Returns the default if there is none.
    async fn ask_store<T: DeserializeOwned + Default>(&self, query: Query) -> Result<T, String> {
        let plane = self.flock.plane();
        let nest = self.flock.storage().map(|_| plane.me()).or_else(|| self.durable_host(None));
        let Some(nest) = nest else { return Ok(T::default()) };
        let answer =
            tokio::time::timeout(STORE_DEADLINE, self.ask::<Result<T, String>>(nest, query));
        let answer = answer.await.map_err(|_| "the store didn't answer in time")?;
        answer.map_err(|why| format!("a nest with the store {why}"))?
    }

    async fn ask_peer(&self, peer: NestId, query: Query) -> Result<Value, NoAnswer> {
        let view = self.flock.plane().view();
        if !view.member(peer).ok_or(NoAnswer::Silent)?.profile.answers_queries {
            return Err(NoAnswer::Unsupported);
        }
        let (answer, answered) = oneshot::channel();
        let number = self.state.next_query.fetch_add(1, Relaxed);
        {
            let mut waiting = lock(&self.state.waiting);
            waiting.retain(|_, answer| !answer.is_closed());
            waiting.insert((peer, number), answer);
        }
        self.send(peer, &PeerMessage::Query(number, query));
        let core = self.flock.core();
        tokio::select! {
            biased;
            answer = answered => answer.map_err(|_| NoAnswer::Silent),
            () = core.closed() => Err(NoAnswer::Silent),
        }
    }

    fn answer(&self, query: Query, for_peer: bool) -> BoxFuture<'_, Option<Value>> {
        tasks::erased(async move {
            let (flock, state) = (&self.flock, self.state.clone());
            let view = flock.plane().view();
            let weight = view.member(view.me()).map_or(0, |me| me.weight.max(me.due));
            let time_budget = if for_peer { DEADLINE / 3 } else { STORE_TIME_BUDGET };
            Some(match query {
                Query::Report => {
                    let mut reporter = state.reporter.clone().lock_owned().await;
                    json!(flock.unblock(move |flock| reporter.report(flock)).await?)
                }
                Query::Search(search) => {
                    json!(self.scan(move |flock| search.run(flock, &view, view.me())).await?)
                }
                Query::Bird(name) => json!(birds::describe(flock, name, for_peer).await?),
                Query::StoredReminders(name) => json!(reminders::stored(flock, &name).await?),
                Query::Stored { name, with_state } => {
                    json!(stored::read(flock, name, with_state).await?)
                }
                Query::Jobs => json!(jobs::of_nest(flock)),
                Query::Failing => json!(failing::FailingSummary::of(flock)),
                Query::Sleepers(search, species) => {
                    json!(self.find_sleepers(&search, &species, time_budget).await)
                }
                Query::StoredCounts(species) => {
                    json!(self.count_stored(species, time_budget).await)
                }
                Query::Views => json!(self.list_views(time_budget).await),
                Query::Inbox => json!(self.count_inbox().await),
                Query::FailingRows => json!(self.list_failing_rows().await),
                Query::Events { after } => json!(flock.core().events.journal.read(after, for_peer)),
                Query::Drain => {
                    if weight > 0 {
                        state.weight.store(weight, Relaxed);
                    }
                    json!(flock.set_weight(0).await.map_err(|error| error.to_string()))
                }
                Query::Undrain => json!(match state.weight.swap(0, Relaxed) {
                    _ if weight > 0 => Ok(()),
                    0 => Err("the nest's own program has set its weight to 0".to_owned()),
                    weight => flock.set_weight(weight).await.map_err(|error| error.to_string()),
                }),
            })
        })
    }

    /// Runs `work` on a separate thread, because it may iterate over many birds.
    async fn scan<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Flock) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let permit = self.state.scans.clone().acquire_owned().await.ok()?;
        self.flock
            .unblock(move |flock| {
                let _permit = permit;
                work(flock)
            })
            .await
    }
}

fn parse_answer<T: DeserializeOwned>(answer: Result<Value, NoAnswer>) -> Result<T, NoAnswer> {
    T::deserialize(&answer?).map_err(|_| NoAnswer::Silent)
}
