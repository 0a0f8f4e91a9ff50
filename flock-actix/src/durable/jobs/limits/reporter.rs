//! The task of one type of job on a nest. It reports to the allocator, and tells the other nests of keys that
//! are put off. For a type without limits, it sleeps unless a key is put off.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use flock_proto::{NestId, NestState, View};
use tokio::time::{Instant, sleep, timeout};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::cluster::delivery::DataPlane;
use crate::durable::format::time::span;
use crate::durable::jobs::limits::recorder;
use crate::durable::jobs::limits::service::{self, LOOK_EVERY};
use crate::durable::jobs::limits::wire::{Answer, Report, Request};
use crate::durable::jobs::slots::Slots;
use crate::durable::storage::{Storage, metadata};

/// A nest with waiting jobs reports at least this often, in case the allocator's request for a report was lost.
const REPORT_EVERY: Duration = Duration::from_secs(1);

const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

struct Reporter {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    slots: Arc<Slots>,
    number: u64,
    /// The allocator that has answered last, and the hash of the members in that report.
    last: Option<(NestId, u64)>,
    /// Whether that allocator knows the `Share` of each key, apart from those that `slots` lists as changed.
    is_in_sync: bool,
    /// Whether this nest had written all its starts to the journal when it began to report about these members.
    has_journal: bool,
    reported_at: Instant,
}

pub(crate) async fn run(plane: Arc<DataPlane>, storage: Arc<Storage>, slots: Arc<Slots>) {
    let mut reporter = Reporter {
        plane: plane.clone(),
        storage: storage.clone(),
        slots: slots.clone(),
        number: 0,
        last: None,
        is_in_sync: false,
        has_journal: true,
        reported_at: Instant::now(),
    };
    let has_limits = slots.kind.limits.has_any();
    loop {
        slots.is_reporting.store(true, SeqCst);
        let keys: Vec<_> = slots
            .take_announcements()
            .into_iter()
            .map(|(key, until)| (key.to_string(), until))
            .collect();
        if !keys.is_empty() {
            let request = || Request::PutOff { job_type: slots.name.into(), keys: keys.clone() };
            // A nest that doesn't answer must not hold up the reports.
            let _ =
                timeout(PAUSE_AFTER_ERROR, service::tell_others(&plane, &storage, request)).await;
        }
        let now = storage.clocks.system_time();
        let next_time = slots.pass_time(now);
        if has_limits && !reporter.report_if_needed().await {
            sleep(PAUSE_AFTER_ERROR).await;
            continue;
        }
        slots.is_reporting.store(false, SeqCst);
        let pause =
            next_time.map(|time| span(time - now).clamp(Duration::from_millis(1), LOOK_EVERY));
        match pause.or((has_limits && slots.waiting() > 0).then_some(LOOK_EVERY)) {
            _ if slots.has_changes() => tokio::task::yield_now().await,
            Some(pause) => _ = timeout(pause, slots.notify.notified()).await,
            None => slots.notify.notified().await,
        }
    }
}

impl Reporter {
    /// Returns `false` if a report is needed, and has failed.
    async fn report_if_needed(&mut self) -> bool {
        let slots = self.slots.clone();
        let view = self.plane.view();
        let members = service::members(&view).hash;
        let allocator = self.allocator(&view);
        let is_current = self.is_in_sync && self.last == allocator.map(|nest| (nest, members));
        let is_overdue = !is_current || self.reported_at.elapsed() >= REPORT_EVERY;
        let is_needed = slots.has_changes() || (is_overdue && slots.waiting() > 0);
        if !slots.must_report.swap(false, SeqCst) && !is_needed {
            return true;
        }
        let Some(allocator) = allocator else { return false };
        let has_switched = self.last.is_some_and(|(last, _)| last != allocator);
        let has_all = !std::mem::take(&mut self.is_in_sync) || has_switched;
        self.number += 1;
        self.reported_at = Instant::now();
        let shares = slots.take_shares(has_all);
        // The shares were taken first, so they count each attempt that begins after this.
        if let Some(journal) = slots.journal.as_ref().filter(|_| !is_current) {
            self.has_journal = metadata::are_kept(&*self.storage.store)
                && recorder::hand_over(journal, &self.plane, &self.storage).await;
        }
        let report = Report {
            job_type: slots.name.into(),
            nest: view.me().0,
            number: self.number,
            members,
            limits: slots.kind.limits,
            at_once: slots.kind.at_once,
            has_all,
            has_switched,
            has_journal: self.has_journal,
            shares: shares.into_iter().map(|(key, share)| (key.to_string(), share)).collect(),
        };
        let answer = service::ask(&self.plane, &self.storage, allocator, Request::Report(report));
        if let Ok(Answer::Granted(keys)) = answer.await {
            slots.grant(&keys.into_iter().map(Into::into).collect::<Vec<_>>());
            self.last = Some((allocator, members));
            self.is_in_sync = true;
        }
        slots.must_report.fetch_or(!self.is_in_sync, SeqCst);
        self.is_in_sync
    }

    /// Chooses the allocator. All nests with the same member list choose the same one. A nest that isn't `Up` is
    /// chosen only if no other is.
    fn allocator(&self, view: &View) -> Option<NestId> {
        let seed = xxh3_64(self.slots.name.as_bytes());
        let rank = |member: &&flock_proto::Member| {
            (
                member.state != NestState::Up,
                xxh3_64_with_seed(member.name.as_str().as_bytes(), seed),
                member.id,
            )
        };
        service::hosts(view).min_by_key(rank).map(|member| member.id)
    }
}
