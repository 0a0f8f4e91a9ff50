//! Reads the inbox, and delivers the oldest row of each bird.
//!
//! One nest does this: the member with the lowest id in the table of nests, among those with inbox methods. It delivers
//! only each bird's oldest row, which the store calls its head. That keeps the calls to each bird in order. If a call
//! fails, the reader writes the error and the time of the next attempt into the row, as a [`Setback`].
//!
//! The reader scans the birds in the order of their names, again and again. It doesn't follow the rows' numbers,
//! because it would then miss a row whose transaction commits late. While a scan takes more than one page, it also
//! reads the newest rows, so that they needn't wait behind the backlog.
//!
//! A row that is due for a retry stays due while its call is in flight. If 64 rows are due, the reader moves those in
//! flight behind the others.
//!
//! A restored database hands out its numbers again, so a row is identified by its number and a random key.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{BirdName, Time};
use tokio::time::sleep;
use tracing::Instrument;

use crate::base::collections::SortedSet;
use crate::base::error::CallError;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::spans;
use crate::cluster::delivery::DataPlane;
use crate::durable::calls::refusal::{self, Refusal};
use crate::durable::calls::terms::CallMode;
use crate::durable::format::sentinels::Cause;
use crate::durable::format::time::micros;
use crate::durable::inbox::in_flight::InFlightCalls;
use crate::durable::inbox::{call, json};
use crate::durable::retry::shortened;
use crate::durable::storage::Storage;
use crate::store::StoreError;
use crate::store::inbox::{InboxRow, InboxStore, Pick, RowId, Setback};

/// The pause between two polls of an inbox that has nothing to deliver.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// How often the reader looks for rows whose pause is over. It also waits this long after an error.
const RETRY_EVERY: Duration = Duration::from_millis(500);

/// How many birds one read picks: by the scan, among the newest rows, and among the rows that are due for a retry.
const PAGE: usize = 128;
const NEWEST: usize = 16;
const DUE: usize = 64;

/// A row that was read longer ago is read again before it is sent. It may have been delivered meanwhile, and the
/// receipt that prevents a duplicate expires.
const FRESH_FOR: Duration = Duration::from_secs(60);

struct Reader<'a> {
    plane: &'a Arc<DataPlane>,
    storage: &'a Arc<Storage>,
    inbox: &'a dyn InboxStore,
    /// The last bird that the scan has passed.
    after: String,
    /// The highest number of a delivered row. Only a planted bug uses it.
    passed: i64,
    retries_at: Time,
    in_flight: InFlightCalls<Result<(), Failure>>,
    /// The failures that have yet to be written to the store.
    setbacks: Vec<(RowId, Setback)>,
}

/// Why a row wasn't delivered.
enum Failure {
    /// This nest can't deliver now, but another one may.
    NotHere,
    Transient(String),
    /// The row waits for an operator.
    Permanent(String),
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
        in_flight: InFlightCalls::new(),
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
        self.wait_for_calls(Duration::ZERO).await;
        self.store_setbacks().await?;
        let began = self.plane.now();
        let read_at = self.storage.clocks.system_time();
        let rows = if self.is_reader() { self.read().await? } else { Vec::new() };
        if rows.is_empty() {
            // In the middle of a scan, pausing nine times as long as the read took limits the reader to a tenth of the
            // time.
            let pause =
                if self.after.is_empty() { POLL_EVERY } else { 9 * self.plane.now().since(began) };
            self.wait_for_calls(pause.min(POLL_EVERY)).await;
        }
        self.mark_crash_suspects(&rows).await?;
        for row in rows {
            while let Some(time) = self.in_flight.time_until_room() {
                self.wait_for_calls(time).await;
            }
            if self.storage.clocks.system_time() - read_at > micros(FRESH_FOR) {
                break;
            }
            let plane = self.plane.clone();
            let storage = self.storage.clone();
            self.in_flight.send(row.bird.clone(), async move {
                let outcome = deliver(&plane, &storage, &row).await;
                (row, outcome)
            });
        }
        Ok(())
    }

    fn is_reader(&self) -> bool {
        self.storage.directory.as_ref().is_none_or(|directory| directory.reads_inbox())
    }

    /// Waits for this long, or until a call ends. Then records the outcomes of the calls that have ended.
    async fn wait_for_calls(&mut self, time: Duration) {
        let ended = self.in_flight.ended_within(time).await;
        if ended.iter().any(|(_, outcome)| matches!(outcome, Err(Failure::NotHere))) {
            sleep(POLL_EVERY).await;
        }
        ended.into_iter().for_each(|(row, outcome)| self.record_outcome(&row, outcome));
    }

    /// Returns rows that can be delivered now, at most one for each bird.
    async fn read(&mut self) -> Result<Vec<InboxRow>, StoreError> {
        let flock = &self.storage.flock;
        let now = self.storage.clocks.system_time();
        let scanned = self.inbox.heads(flock, &Pick::After(self.after.clone()), PAGE).await?;
        let last =
            scanned.get(PAGE - 1).map(|row| row.bird.clone()).filter(|bird| *bird > self.after);
        let mut rows = Vec::new();
        if last.is_some() || !self.after.is_empty() {
            rows.extend(self.inbox.heads(flock, &Pick::Newest, NEWEST).await?);
        }
        if self.plane.now() >= self.retries_at {
            let due = self.inbox.heads(flock, &Pick::Due(now), DUE).await?;
            if due.len() < DUE {
                self.retries_at = self.plane.now() + RETRY_EVERY;
            } else {
                self.postpone_in_flight_rows(&due, now);
            }
            rows.extend(due);
        }
        self.after = last.unwrap_or_default();
        rows.extend(scanned);
        rows.retain(|row| !planted(Bug::SkippedLateRows) || row.id.number > self.passed);
        let mut taken = SortedSet::new();
        let is_due = |setback: &Setback| setback.retry_at.is_some_and(|at| at <= now);
        rows.retain(|row| {
            row.setback.as_ref().is_none_or(is_due)
                && !self.in_flight.has(&row.bird)
                && taken.insert(row.bird.clone())
        });
        Ok(rows)
    }

    /// A row stays due while its call is in flight. This moves such rows behind the others, so that they can't fill
    /// every page of due rows.
    fn postpone_in_flight_rows(&mut self, due: &[InboxRow], now: i64) {
        for row in due.iter().filter(|row| self.in_flight.has(&row.bird)) {
            let behind =
                row.setback.clone().map(|setback| Setback { retry_at: Some(now), ..setback });
            self.setbacks.extend(behind.map(|setback| (row.id, setback)));
        }
    }

    /// Stores each row that may have crashed a nest as failed, before it is sent. If it crashes the nest again, its
    /// next attempt then backs off. See [`deaths`](crate::durable::deaths).
    async fn mark_crash_suspects(&mut self, rows: &[InboxRow]) -> Result<(), StoreError> {
        for row in rows {
            let last = row.setback.as_ref();
            let cause = row.failure().map(|failure| Cause::from(failure.error.clone()));
            let has_mark = last.is_some() && matches!(cause, None | Some(Cause::CrashMarker));
            let due = last.and_then(|setback| setback.retry_at).unwrap_or(row.inserted_at);
            if has_mark || self.storage.deaths.suspects(due) {
                // Every row that waits through a restart is suspected once. So the first marker has no error, and
                // doesn't count as a failure.
                let cause = if has_mark { Some(Cause::CrashMarker) } else { cause };
                self.setbacks.push((row.id, self.setback(row, cause)));
            }
        }
        self.store_setbacks().await
    }

    fn record_outcome(&mut self, row: &InboxRow, outcome: Result<(), Failure>) {
        self.passed = self.passed.max(row.id.number);
        match outcome {
            Ok(()) => _ = self.storage.inbox.delivered.fetch_add(1, Ordering::Relaxed),
            Err(Failure::NotHere) => {}
            Err(Failure::Transient(why)) => {
                self.setbacks.push((row.id, self.after_error(row, &why)))
            }
            Err(Failure::Permanent(why)) => {
                self.setbacks
                    .push((row.id, Setback { retry_at: None, ..self.after_error(row, &why) }));
            }
        }
    }

    fn after_error(&self, row: &InboxRow, why: &str) -> Setback {
        self.setback(row, Some(Cause::Error(shortened(why.replace('\0', "\\0")).into())))
    }

    /// `cause` is `None` when a row is first suspected of a crash.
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
    row.check_encoding().map_err(Failure::Permanent)?;
    let bird = BirdName::new(&row.bird)
        .map_err(|why| Failure::Permanent(format!("no bird can have this name: {why}")))?;
    let body = json::wrap(CallMode::Inbox(row.id), &row.method, &row.args);
    let span = spans::inbox_row(&row.bird, &row.method, row.id.number);
    let outcome = call::send(plane, Some(storage), &bird, &body).instrument(span.clone()).await;
    let outcome = outcome.map_err(Refusal::Failed).and_then(|answer| refusal::read_answer(&answer));
    spans::finish(&span, outcome.as_ref().err().map(Refusal::label));
    outcome.map(drop).map_err(|refusal| match &refusal {
        Refusal::Failed(CallError::NoQuorum) => Failure::NotHere,
        Refusal::Failed(CallError::Leaving) if plane.is_closed() => Failure::NotHere,
        Refusal::Failed(error) => Failure::Transient(call::explain(error)),
        Refusal::Undone(_) => Failure::Permanent(refusal.to_string()),
    })
}
