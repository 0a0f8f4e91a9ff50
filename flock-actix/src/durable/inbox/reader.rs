//! Reads the inbox, and delivers the head of each bird.
//!
//! The reader goes round the birds in the order of their names, and never follows the rows' numbers. So it
//! also finds a row whose transaction commits late. Behind a backlog, it looks at the newest rows as well.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{BirdName, Time};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::delivery::DataPlane;
use crate::durable::calls::refusal::Refusal;
use crate::durable::calls::terms::Terms;
use crate::durable::format::spellings::Cause;
use crate::durable::format::time::micros;
use crate::durable::inbox::{call, json};
use crate::durable::retry::shortened;
use crate::durable::storage::Storage;
use crate::error::CallError;
use crate::runtime::bugs::{Bug, planted};
use crate::store::StoreError;
use crate::store::inbox::{InboxRow, InboxStore, Pick, RowId, Setback};

/// The pause between two looks at an inbox that has nothing to deliver.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// How often the reader looks for rows whose pause is over. It also waits this long after an error.
const RETRY_EVERY: Duration = Duration::from_millis(500);

/// How many birds one read picks in the round, and how many among the newest or the due rows.
const PAGE: usize = 128;
const EXTRA: usize = 16;

/// How many rows are on their way at a time.
const AT_ONCE: usize = 32;

/// A row that was read longer ago is read again, because its receipt doesn't last for ever.
const FRESH_FOR: Duration = Duration::from_secs(60);

struct Reader<'a> {
    plane: &'a Arc<DataPlane>,
    storage: &'a Arc<Storage>,
    inbox: &'a dyn InboxStore,
    /// The last bird that the round has passed.
    after: String,
    /// The highest number of a delivered row. Only a planted bug uses it.
    passed: i64,
    retries_at: Time,
    calls: JoinSet<(InboxRow, Result<(), Failure>)>,
    /// The birds whose heads are on their way.
    busy: BTreeSet<String>,
    /// What the store has yet to learn.
    setbacks: Vec<(RowId, Setback)>,
}

/// Why a row wasn't delivered.
enum Failure {
    /// This nest can't deliver now, but another one may.
    NotHere,
    MayPass(String),
    /// The row waits for an operator.
    Final(String),
}

/// Runs on each nest that has inbox methods, for as long as the nest does.
pub(crate) async fn run(plane: Arc<DataPlane>, storage: Arc<Storage>) {
    let Some(inbox) = storage.store.inbox() else { return };
    let mut reader = Reader {
        plane: &plane,
        storage: &storage,
        inbox,
        after: String::new(),
        passed: 0,
        retries_at: plane.now(),
        calls: JoinSet::new(),
        busy: BTreeSet::new(),
        setbacks: Vec::new(),
    };
    loop {
        let stepped = reader.step().await;
        storage.inbox.note_reading(stepped.as_ref().err());
        if stepped.is_err() {
            sleep(RETRY_EVERY).await;
        }
    }
}

impl Reader<'_> {
    async fn step(&mut self) -> Result<(), StoreError> {
        while let Some(ended) = self.calls.try_join_next() {
            self.settle(ended.ok()).await;
        }
        self.store_setbacks().await?;
        let began = self.plane.now();
        let read_at = self.storage.clocks.system_time();
        let rows = if self.is_reader() { self.read().await? } else { Vec::new() };
        if rows.is_empty() {
            // A round through many birds that all wait takes a tenth of the time.
            let pause =
                if self.after.is_empty() { POLL_EVERY } else { 9 * self.plane.now().since(began) };
            self.rest(pause.min(POLL_EVERY)).await;
        }
        self.mark_suspects(&rows).await?;
        for row in rows {
            while self.calls.len() >= AT_ONCE {
                self.rest(RETRY_EVERY).await;
            }
            if self.storage.clocks.system_time() - read_at > micros(FRESH_FOR) {
                break;
            }
            self.busy.insert(row.bird.clone());
            let plane = self.plane.clone();
            self.calls.spawn(async move {
                let outcome = deliver(&plane, &row).await;
                (row, outcome)
            });
        }
        Ok(())
    }

    fn is_reader(&self) -> bool {
        self.storage.directory.as_ref().is_none_or(|it| it.reads_inbox())
    }

    /// Waits for this long, or until a call ends.
    async fn rest(&mut self, time: Duration) {
        if self.calls.is_empty() {
            sleep(time).await;
        } else if let Ok(Some(ended)) = timeout(time, self.calls.join_next()).await {
            self.settle(ended.ok()).await;
        }
    }

    /// Returns heads that can be delivered now, at most one for each bird.
    async fn read(&mut self) -> Result<Vec<InboxRow>, StoreError> {
        let flock = &self.storage.flock;
        let now = self.storage.clocks.system_time();
        let round = self.inbox.heads(flock, &Pick::After(self.after.clone()), PAGE).await?;
        let last = round.get(PAGE - 1).map(|it| it.bird.clone()).filter(|it| *it > self.after);
        let mut rows = Vec::new();
        if last.is_some() || !self.after.is_empty() {
            rows.extend(self.inbox.heads(flock, &Pick::Newest, EXTRA).await?);
        }
        if self.plane.now() >= self.retries_at {
            let due = self.inbox.heads(flock, &Pick::Due(now), EXTRA).await?;
            self.retries_at =
                self.plane.now() + if due.len() < EXTRA { RETRY_EVERY } else { Duration::ZERO };
            rows.extend(due);
        }
        self.after = last.unwrap_or_default();
        rows.extend(round);
        rows.retain(|it| !planted(Bug::SkippedLateRows) || it.id.number > self.passed);
        let mut taken = self.busy.clone();
        let is_due = |it: &Setback| it.retry_at.is_some_and(|at| at <= now);
        rows.retain(|row| {
            row.setback.as_ref().is_none_or(is_due) && taken.insert(row.bird.clone())
        });
        Ok(rows)
    }

    /// Stores the rows that may have killed a nest as failed, before they run. See [`deaths`](crate::durable::deaths).
    async fn mark_suspects(&mut self, rows: &[InboxRow]) -> Result<(), StoreError> {
        for row in rows {
            let last = row.setback.as_ref();
            let cause = row.failure().map(|it| Cause::from(it.error.clone()));
            let has_mark = last.is_some() && matches!(cause, None | Some(Cause::Mark));
            let due = last.and_then(|it| it.retry_at).unwrap_or(row.inserted_at);
            if has_mark || self.storage.deaths.suspects(due) {
                // Each row that waits through a restart gets a first mark, so that one counts as no failure.
                let cause = if has_mark { Some(Cause::Mark) } else { cause };
                self.setbacks.push((row.id, self.setback(row, cause)));
            }
        }
        self.store_setbacks().await
    }

    async fn settle(&mut self, ended: Option<(InboxRow, Result<(), Failure>)>) {
        let Some((row, outcome)) = ended else {
            // A call has panicked, and its bird isn't known. Receipts make up for what this forgets.
            return self.busy.clear();
        };
        self.busy.remove(&row.bird);
        self.passed = self.passed.max(row.id.number);
        match outcome {
            Ok(()) => _ = self.storage.inbox.delivered.fetch_add(1, Ordering::Relaxed),
            Err(Failure::NotHere) => sleep(POLL_EVERY).await,
            Err(Failure::MayPass(why)) => {
                self.setbacks.push((row.id, self.after_error(&row, &why)))
            }
            Err(Failure::Final(why)) => {
                self.setbacks
                    .push((row.id, Setback { retry_at: None, ..self.after_error(&row, &why) }));
            }
        }
    }

    fn after_error(&self, row: &InboxRow, why: &str) -> Setback {
        self.setback(row, Some(Cause::Error(shortened(why.replace('\0', "\\0")).into())))
    }

    /// A first mark has no cause.
    fn setback(&self, row: &InboxRow, cause: Option<Cause>) -> Setback {
        let failures = row.setback.as_ref().map_or(0, |it| it.failures).saturating_add(1);
        let failed_at = self.storage.clocks.system_time();
        let retry_at = Some(failed_at + self.storage.deaths.pause(failures));
        Setback {
            error: cause.map(String::from).unwrap_or_default(),
            failures,
            failed_at,
            retry_at,
        }
    }

    async fn store_setbacks(&mut self) -> Result<(), StoreError> {
        if !self.setbacks.is_empty() {
            self.inbox.set_back(&self.storage.flock, &self.setbacks).await?;
            self.setbacks.clear();
        }
        Ok(())
    }
}

async fn deliver(plane: &Arc<DataPlane>, row: &InboxRow) -> Result<(), Failure> {
    row.check_encoding().map_err(Failure::Final)?;
    let bird = BirdName::new(&row.bird)
        .map_err(|why| Failure::Final(format!("no bird can have this name: {why}")))?;
    let body = json::wrap(Terms::Inbox(row.id), &row.method, &row.args);
    call::send(plane, &bird, &body).await.map(drop).map_err(|error| match Refusal::of(&error) {
        Refusal::Other(CallError::NoQuorum) => Failure::NotHere,
        Refusal::Other(CallError::Leaving) if plane.is_closed() => Failure::NotHere,
        Refusal::Undone(_) => Failure::Final(call::explain(&error)),
        _ => Failure::MayPass(call::explain(&error)),
    })
}
