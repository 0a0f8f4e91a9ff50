//! Fills one view from stored birds, for as long as this nest holds the lease to fill it.
//!
//! The fill first scans all birds. Then it keeps closing gaps, which mark the birds whose rows may be out of date.
//!
//! Most birds are filled in batches, and the store accepts a bird's rows only if its stamp hasn't changed since it was
//! read. `single_bird` fills a bird that is too large or too busy for that. A fill changes no stamp, so it never makes
//! the commit of a running bird fail.
//!
//! On PostgreSQL, the filling nest checks every 5 s whether the database was restored from a dump without the rows or
//! the gaps. If so, it begins all scans again.

mod single_bird;

use std::sync::Arc;
use std::time::Duration;

use flock_proto::BirdName;
use tokio::time::{Instant, sleep};

use crate::base::collections::SortedMap;
use crate::base::error::advice::Advice;
use crate::base::error::amounts::Count;
use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::watched::Watched;
use crate::durable::views::nest_views::Trouble;
use crate::durable::views::recompute::Recompute;
use crate::durable::views::sample::Sampler;
use crate::durable::views::throttle::Throttle;
use crate::durable::views::unknown_fields::{self, ComputedRows};
use crate::durable::views::{backfill, left_out};
use crate::store::StoreError;
use crate::store::views::{Basis, BirdFill, Filled, ScanStep, Sources, StoredRow, ViewId};

/// A commit may have to wait for one write of a fill, so these are small. See also [`Throttle::scale`].
const BIRDS_AT_ONCE: usize = 32;
const WEIGHT_AT_ONCE: usize = 32 << 10;

const COUNTED_AT_ONCE: usize = 4096;

/// The pause between two passes.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The pauses before failing birds are tried again.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// After this many failed passes in a row, the nest's health says so.
const FAILURES_TO_REPORT: u32 = 10;

/// What [`ViewStore::list`](crate::store::views::ViewStore::list) last said about a view.
#[derive(Clone, Copy, Default)]
pub(super) struct ViewStatus {
    pub(super) has_scan: bool,
    /// Whether a running nest has another version.
    pub(super) has_other_version: bool,
    /// Whether a version was added after this one.
    pub(super) has_later_version: bool,
    /// See [`backfill::must_wait`].
    pub(super) must_wait: bool,
}

pub(super) struct Fill {
    source: Arc<Recompute>,
    throttle: Arc<Throttle>,
    nest: i64,
    /// Set by `maintenance`, which lists the views anyway.
    status: Arc<Watched<ViewStatus>>,
    had_other_version: bool,
    /// The name at which this nest last saw the scan, and how many birds came after it. This saves counting them again.
    counted: Option<(String, u64)>,
    retry_at: Instant,
    backoff: Backoff,
    has_failing_birds: bool,
    sampler: Sampler,
    failures: u32,
}

impl Fill {
    pub(super) fn new(
        source: Recompute,
        throttle: Arc<Throttle>,
        nest: i64,
        status: Arc<Watched<ViewStatus>>,
    ) -> Self {
        Self {
            source: Arc::new(source),
            throttle,
            nest,
            status,
            had_other_version: false,
            counted: None,
            retry_at: Instant::now(),
            backoff: BACKOFF,
            has_failing_birds: false,
            sampler: Sampler::new(),
            failures: 0,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let error = self.pass().await.err();
            self.failures = error.as_ref().map_or(0, |_| self.failures.saturating_add(1));
            let lasting = error.filter(|_| self.failures >= FAILURES_TO_REPORT);
            let advice = "it can't be filled. Remove the error's cause, and the fill goes on.";
            self.report(Trouble::FillFails, lasting.map(|error| Advice::with_error(advice, error)));
            sleep(POLL_EVERY).await;
        }
    }

    async fn pass(&mut self) -> Result<(), StoreError> {
        if self.status.borrow().must_wait {
            return Ok(());
        }
        if let Some(from) = self.scanned_to().await? {
            if !self.scan(from).await? {
                return Ok(());
            }
            tracing::info!(
                "the view {} has passed all stored birds",
                self.source.declaration().name
            );
        }
        let has_gaps = self.close_gaps().await?;
        if has_gaps || self.has_failing_birds {
            self.report_failing_birds().await?;
        }
        if !has_gaps && self.source.rows_in().is_none() {
            self.sampler.advance(&self.source, &self.throttle).await?;
        }
        Ok(())
    }

    /// Where the scan is, unless it is over.
    async fn scanned_to(&self) -> Result<Option<String>, StoreError> {
        if !self.status.borrow().has_scan {
            return Ok(None);
        }
        let listed = self.source.views()?.list(self.flock()).await?;
        Ok(listed.into_iter().find(|view| view.id == self.id()).and_then(|view| view.scanned_to))
    }

    /// Runs the scan to its end. Returns false if the store refuses a step, because it has lost earlier steps or
    /// another nest has taken over the lease.
    async fn scan(&mut self, mut from: String) -> Result<bool, StoreError> {
        let mut left = match self.counted.clone() {
            Some((at, left)) if at == from => left,
            _ => self.count_after(from.clone()).await?,
        };
        loop {
            self.counted = Some((from.clone(), left));
            let (step, has_errors) = self.throttle.step(self.scan_step(from, left)).await?;
            self.failures = 0;
            if has_errors && !self.has_failing_birds {
                self.report_failing_birds().await?;
            }
            let Some(step) = step else { return Ok(false) };
            let Some(to) = step.to else { return Ok(true) };
            from = to;
            left = step.left;
        }
    }

    /// Returns the step if the store has taken it, and whether the view has failed for a bird.
    async fn scan_step(
        &self,
        from: String,
        left: u64,
    ) -> Result<(Option<ScanStep>, bool), StoreError> {
        let names = self.names_after(&from, BIRDS_AT_ONCE * self.throttle.scale()).await?;
        let birds = self.read(names).await?;
        let to = birds.last().map(|bird| bird.name.as_str().to_owned());
        let step =
            ScanStep { filler: self.nest, from, to, left: left.saturating_sub(birds.len() as u64) };
        let Filled { has_stepped, .. } = self.write(&birds, Some(&step)).await?;
        Ok((has_stepped.then_some(step), birds.iter().any(|bird| bird.rows.is_err())))
    }

    async fn count_after(&self, mut after: String) -> Result<u64, StoreError> {
        let mut count = 0;
        loop {
            let names = self.throttle.step(self.names_after(&after, COUNTED_AT_ONCE)).await?;
            count += names.len() as u64;
            let Some(last) = names.get(COUNTED_AT_ONCE - 1) else { return Ok(count) };
            after = last.as_str().into();
        }
    }

    async fn names_after(&self, after: &str, limit: usize) -> Result<Vec<BirdName>, StoreError> {
        let after = BirdName::new(after).ok();
        let species = self.source.declaration().species;
        let birds =
            self.source.storage.store.browse(self.flock(), species, after.as_ref(), limit).await?;
        Ok(birds.into_iter().map(|bird| bird.name).collect())
    }

    /// Goes through all gaps once, and returns whether there were any. A bird that the store refuses
    /// doesn't stop the others.
    async fn close_gaps(&mut self) -> Result<bool, StoreError> {
        let mut after = String::new();
        let mut outcome = Ok(());
        let ViewStatus { has_other_version, has_later_version, .. } = *self.status.borrow();
        let other_version_has_gone =
            std::mem::replace(&mut self.had_other_version, has_other_version) && !has_other_version;
        let retries = Instant::now() >= self.retry_at || other_version_has_gone;
        let left_out = if retries { left_out::flagged(&self.source) } else { Vec::new() };
        let has_left_out = !left_out.is_empty();
        for flagged in left_out {
            outcome = outcome
                .and(self.throttle.step(left_out::include_again(&self.source, flagged)).await);
        }
        loop {
            let most = BIRDS_AT_ONCE * self.throttle.scale();
            let page = self.source.views()?.gaps(self.flock(), self.id(), &after, most);
            let gaps = self.throttle.step(page).await?;
            let Some(last) = gaps.last() else { break };
            after = last.name.as_str().into();
            let mut names = Vec::new();
            for gap in gaps.into_iter().filter(|gap| retries || !gap.has_error) {
                // If `leave_out` fails, the bird goes on to the normal fill below, which reports the cause.
                let is_left_out = gap.has_error && !has_other_version && {
                    let leave_out = left_out::leave_out(&self.source, &gap.name, has_later_version);
                    self.throttle.step(leave_out).await == Ok(true)
                };
                if !is_left_out {
                    names.push(gap.name);
                }
            }
            while !names.is_empty() {
                let batch = async { self.write(&self.read(names.clone()).await?, None).await };
                let Filled { accepted, .. } = self.throttle.step(batch).await?;
                for (name, _) in names
                    .drain(..accepted.len())
                    .zip(accepted)
                    .filter(|(_, is_accepted)| !is_accepted)
                {
                    let filled = self.fill_single_bird(&name).await;
                    outcome = outcome.and(filled.map_err(|error| {
                        StoreError::new(error.kind(), format!("{name}: {error}"))
                    }));
                }
            }
        }
        if retries {
            if self.has_failing_birds || has_left_out {
                self.backoff.advance();
            } else {
                self.backoff = BACKOFF;
            }
            self.retry_at = Instant::now() + self.backoff.next;
        }
        outcome.map(|()| !after.is_empty())
    }

    /// Reads birds and computes their rows. Returns as many of the first names as fit into one write.
    async fn read(&self, names: Vec<BirdName>) -> Result<Vec<BirdFill>, StoreError> {
        let found = match self.source.previews(&names).await {
            Err(error) if error.may_be_due_to_batch() => Vec::new(),
            found => found?,
        };
        let most_weight = WEIGHT_AT_ONCE * self.throttle.scale();
        let make = move |source: &Recompute| {
            let found: SortedMap<_, _> =
                found.into_iter().map(|preview| (preview.row.name.clone(), preview)).collect();
            let mut names = names.into_iter();
            let mut birds = Vec::new();
            let mut weight = 0;
            while weight < most_weight
                && let Some(name) = names.next()
            {
                let made = found.get(&name).and_then(|preview| {
                    Some((Basis::Stamp(preview.row.stamp), source.bird(preview)?))
                });
                let (basis, rows) = made.unwrap_or((Basis::None, Ok(Sources::new())));
                weight += rows
                    .iter()
                    .flatten()
                    .map(|(_, of_source)| StoredRow::weigh(of_source))
                    .sum::<usize>();
                birds.push(BirdFill { name, basis, rows, rows_in: source.rows_in() });
            }
            (birds, found)
        };
        let (mut birds, found) = self.source.on_job_thread(make).await?;
        let mut made = Vec::new();
        for bird in birds.iter_mut().filter(|bird| bird.rows_in.is_some()) {
            if let Some(preview) = found.get(&bird.name) {
                made.extend(ComputedRows::of_bird(preview, &mut bird.rows));
            }
        }
        unknown_fields::keep_fields(&self.source, made).await?;
        Ok(birds)
    }

    /// Writes a batch. If the store refuses one of its rows, all birds of the batch get gaps, and are later filled one
    /// by one.
    async fn write(
        &self,
        birds: &[BirdFill],
        scan: Option<&ScanStep>,
    ) -> Result<Filled, StoreError> {
        if !backfill::may_write(&self.source).await? {
            return Ok(Filled::refusing(birds));
        }
        let views = self.source.views()?;
        let mut filled = match views.fill(self.flock(), self.id(), birds, scan).await {
            Err(error) if error.culprits().is_some() => {
                let unread: Vec<_> = birds
                    .iter()
                    .map(|bird| BirdFill { basis: Basis::None, ..bird.clone() })
                    .collect();
                views.fill(self.flock(), self.id(), &unread, scan).await?
            }
            filled => filled?,
        };
        filled.accepted.resize(birds.len(), false);
        Ok(filled)
    }

    async fn report_failing_birds(&mut self) -> Result<(), StoreError> {
        let progress = self
            .throttle
            .step(self.source.views()?.progress(self.flock(), self.id()))
            .await?
            .unwrap_or_default();
        let why = progress.first_failure.map(|(bird, why)| {
            let text = format!(
                "it can't take in {}, such as {bird}. Mend its function, or change or delete these \
                 birds.",
                Count(progress.failing, "bird"),
            );
            Advice::with_error(text, why)
        });
        self.has_failing_birds = why.is_some();
        self.report(Trouble::BirdsFail, why);
        Ok(())
    }

    fn report(&self, trouble: Trouble, why: Option<Advice>) {
        self.source.storage.views.report(self.source.declaration().name, trouble, why);
    }

    fn flock(&self) -> &str {
        &self.source.storage.flock
    }

    fn id(&self) -> ViewId {
        self.source.declaration().id
    }
}
