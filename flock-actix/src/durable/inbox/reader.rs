//! Reads the inbox, and delivers the head of each bird.
//!
//! The reader goes round the birds in the order of their names, and never follows the rows' numbers. So it
//! also finds a row whose transaction commits late. Behind a backlog, it looks at the newest rows as well.
//!
//! The reader is the member with the lowest id in the table of nests, among those with inbox
//! methods. Delivering only heads keeps the calls to each bird in order. If a call fails, the
//! reader writes a *setback* into its row: the error, and the time of the next attempt.
//!
//! A row stays due while it is on its way. If 64 rows are due, the reader puts those on their way
//! behind the others. A restored database hands out its numbers again, so a row is identified by
//! its number and a random key.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{BirdName, Time};
use tokio::time::sleep;
use tracing::Instrument;

use crate::collections::SortedSet;
use crate::delivery::DataPlane;
use crate::durable::calls::refusal::Refusal;
use crate::durable::calls::terms::Terms;
use crate::durable::format::spellings::Cause;
use crate::durable::format::time::micros;
use crate::durable::inbox::under_way::UnderWay;
use crate::durable::inbox::{call, json};
use crate::durable::retry::shortened;
use crate::durable::storage::Storage;
use crate::error::CallError;
use crate::runtime::bugs::{Bug, planted};
use crate::spans;
use crate::store::StoreError;
use crate::store::inbox::{InboxRow, InboxStore, Pick, RowId, Setback};

/// The pause between two looks at an inbox that has nothing to deliver.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// How often the reader looks for rows whose pause is over. It also waits this long after an error.
const RETRY_EVERY: Duration = Duration::from_millis(500);

/// How many birds one read picks in the round, among the newest rows, and among the due rows.
const PAGE: usize = 128;
const NEWEST: usize = 16;
const DUE: usize = 64;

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
    under_way: UnderWay<Result<(), Failure>>,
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
        under_way: UnderWay::new(),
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
        self.rest(Duration::ZERO).await;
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
            while let Some(time) = self.under_way.time_until_room() {
                self.rest(time).await;
            }
            if self.storage.clocks.system_time() - read_at > micros(FRESH_FOR) {
                break;
            }
            let plane = self.plane.clone();
            let storage = self.storage.clone();
            self.under_way.send(row.bird.clone(), async move {
                let outcome = deliver(&plane, &storage, &row).await;
                (row, outcome)
            });
        }
        Ok(())
    }

    fn is_reader(&self) -> bool {
        self.storage.directory.as_ref().is_none_or(|directory| directory.reads_inbox())
    }

    /// Waits for this long, or until a call ends. Then settles the calls that have ended.
    async fn rest(&mut self, time: Duration) {
        let ended = self.under_way.ended_within(time).await;
        if ended.iter().any(|(_, outcome)| matches!(outcome, Err(Failure::NotHere))) {
            sleep(POLL_EVERY).await;
        }
        ended.into_iter().for_each(|(row, outcome)| self.settle(&row, outcome));
    }

    /// Returns heads that can be delivered now, at most one for each bird.
    async fn read(&mut self) -> Result<Vec<InboxRow>, StoreError> {
        let flock = &self.storage.flock;
        let now = self.storage.clocks.system_time();
        let round = self.inbox.heads(flock, &Pick::After(self.after.clone()), PAGE).await?;
        let last =
            round.get(PAGE - 1).map(|row| row.bird.clone()).filter(|bird| *bird > self.after);
        let mut rows = Vec::new();
        if last.is_some() || !self.after.is_empty() {
            rows.extend(self.inbox.heads(flock, &Pick::Newest, NEWEST).await?);
        }
        if self.plane.now() >= self.retries_at {
            let due = self.inbox.heads(flock, &Pick::Due(now), DUE).await?;
            if due.len() < DUE {
                self.retries_at = self.plane.now() + RETRY_EVERY;
            } else {
                self.let_others_pass(&due, now);
            }
            rows.extend(due);
        }
        self.after = last.unwrap_or_default();
        rows.extend(round);
        rows.retain(|row| !planted(Bug::SkippedLateRows) || row.id.number > self.passed);
        let mut taken = SortedSet::new();
        let is_due = |setback: &Setback| setback.retry_at.is_some_and(|at| at <= now);
        rows.retain(|row| {
            row.setback.as_ref().is_none_or(is_due)
                && !self.under_way.has(&row.bird)
                && taken.insert(row.bird.clone())
        });
        Ok(rows)
    }

    /// A row stays due while it is on its way. This puts such rows behind the others that are due.
    fn let_others_pass(&mut self, due: &[InboxRow], now: i64) {
        for row in due.iter().filter(|row| self.under_way.has(&row.bird)) {
            let behind =
                row.setback.clone().map(|setback| Setback { retry_at: Some(now), ..setback });
            self.setbacks.extend(behind.map(|setback| (row.id, setback)));
        }
    }

    /// Stores the rows that may have killed a nest as failed, before they run. See [`deaths`](crate::durable::deaths).
    async fn mark_suspects(&mut self, rows: &[InboxRow]) -> Result<(), StoreError> {
        for row in rows {
            let last = row.setback.as_ref();
            let cause = row.failure().map(|failure| Cause::from(failure.error.clone()));
            let has_mark = last.is_some() && matches!(cause, None | Some(Cause::Mark));
            let due = last.and_then(|setback| setback.retry_at).unwrap_or(row.inserted_at);
            if has_mark || self.storage.deaths.suspects(due) {
                // Each row that waits through a restart gets a first mark, so that one counts as no failure.
                let cause = if has_mark { Some(Cause::Mark) } else { cause };
                self.setbacks.push((row.id, self.setback(row, cause)));
            }
        }
        self.store_setbacks().await
    }

    fn settle(&mut self, row: &InboxRow, outcome: Result<(), Failure>) {
        self.passed = self.passed.max(row.id.number);
        match outcome {
            Ok(()) => _ = self.storage.inbox.delivered.fetch_add(1, Ordering::Relaxed),
            Err(Failure::NotHere) => {}
            Err(Failure::MayPass(why)) => self.setbacks.push((row.id, self.after_error(row, &why))),
            Err(Failure::Final(why)) => {
                self.setbacks
                    .push((row.id, Setback { retry_at: None, ..self.after_error(row, &why) }));
            }
        }
    }

    fn after_error(&self, row: &InboxRow, why: &str) -> Setback {
        self.setback(row, Some(Cause::Error(shortened(why.replace('\0', "\\0")).into())))
    }

    /// A first mark has no cause.
    fn setback(&self, row: &InboxRow, cause: Option<Cause>) -> Setback {
        let failures = row.setback.as_ref().map_or(0, |last| last.failures).saturating_add(1);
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

async fn deliver(
    plane: &Arc<DataPlane>,
    storage: &Arc<Storage>,
    row: &InboxRow,
) -> Result<(), Failure> {
    row.check_encoding().map_err(Failure::Final)?;
    let bird = BirdName::new(&row.bird)
        .map_err(|why| Failure::Final(format!("no bird can have this name: {why}")))?;
    let body = json::wrap(Terms::Inbox(row.id), &row.method, &row.args);
    let span = spans::inbox_row(&row.bird, &row.method, row.id.number);
    let outcome = call::send(plane, Some(storage), &bird, &body).instrument(span.clone()).await;
    spans::finish(&span, outcome.as_ref().err().map(CallError::label));
    outcome.map(drop).map_err(|error| match Refusal::of(&error) {
        Refusal::Other(CallError::NoQuorum) => Failure::NotHere,
        Refusal::Other(CallError::Leaving) if plane.is_closed() => Failure::NotHere,
        Refusal::Undone(_) => Failure::Final(call::explain(&error)),
        _ => Failure::MayPass(call::explain(&error)),
    })
}
