//! The tables of the types whose slots this nest grants.

use std::sync::Mutex;
use std::time::Duration;

use flock_proto::NestId;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::collections::{SortedMap, SortedSet};
use crate::durable::jobs::limits::journal::Start;
use crate::durable::jobs::limits::past::Epoch;
use crate::durable::jobs::limits::table::Table;
pub(super) use crate::durable::jobs::limits::table::{Members, Standing};
use crate::durable::jobs::limits::wire::{Answer, Report};
use crate::runtime::lock;

/// How many types a nest grants. A peer names them, so their number needs a bound.
const MAX_TABLES: usize = 1024;

/// A table that waits for reports, and gets none for this long, belongs to another granter now.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

const TIDY_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Granter {
    tables: Mutex<SortedMap<String, Kept>>,
    /// Wakes the task that nudges nests.
    pub(super) news: Notify,
}

#[derive(Debug)]
struct Kept {
    table: Table,
    /// When the last report has come, or the members have changed.
    reported_at: Instant,
    tidied_at: Instant,
    /// The nests that were nudged since their last report, and since the last tidying.
    nudged: SortedSet<NestId>,
}

#[derive(Default)]
pub(crate) struct Duties {
    /// The type and the nest of each nudge to send.
    pub(super) nudges: Vec<(String, NestId)>,
    /// The types whose journals to read.
    pub(super) readings: Vec<(String, Epoch)>,
    /// When to look again for a rate, in microseconds since 1970.
    pub(crate) next_time: Option<i64>,
    pub(super) has_tables: bool,
}

impl Granter {
    pub(super) fn on_report(&self, report: &Report, members: &Members, now: i64) -> Answer {
        let mut tables = lock(&self.tables);
        if tables.len() >= MAX_TABLES && !tables.contains_key(&report.job_type) {
            return Answer::NeedsAll;
        }
        let kept = tables.entry(report.job_type.clone()).or_insert_with(|| Kept {
            table: Table::default(),
            reported_at: Instant::now(),
            tidied_at: Instant::now(),
            nudged: SortedSet::new(),
        });
        kept.reported_at = Instant::now();
        // A nest that sees other members would answer each nudge at once, and in vain.
        if report.members == members.hash {
            kept.nudged.remove(&NestId(report.nest));
        }
        kept.set_members(members, now);
        self.news.notify_one();
        kept.table.on_report(report, now)
    }

    pub(super) fn excuse(&self, job_type: &str, nest: NestId, standing: Standing) {
        lock(&self.tables)
            .get_mut(job_type)
            .into_iter()
            .for_each(|kept| kept.table.excuse(nest, standing));
        self.news.notify_one();
    }

    /// See [`Table::end_reading`].
    pub(super) fn end_reading(
        &self,
        job_type: &str,
        epoch: Epoch,
        starts: Option<&[Start]>,
        now: i64,
    ) {
        if let Some(kept) = lock(&self.tables).get_mut(job_type) {
            kept.table.end_reading(epoch, starts, now);
        }
        self.news.notify_one();
    }

    pub(super) fn take_duties(&self, members: &Members, now: i64) -> Duties {
        let mut tables = lock(&self.tables);
        tables.retain(|_, kept| {
            kept.reported_at.elapsed() < ABANDONED_AFTER
                || kept.table.with(Standing::Awaited).next().is_none()
        });
        let mut duties = Duties { has_tables: !tables.is_empty(), ..Duties::default() };
        for (job_type, kept) in tables.iter_mut() {
            kept.set_members(members, now);
            if kept.tidied_at.elapsed() >= TIDY_EVERY {
                kept.tidied_at = Instant::now();
                kept.nudged.clear();
                kept.table.forget_unused_keys(now);
            }
            duties
                .readings
                .extend(kept.table.begin_reading().map(|epoch| (job_type.clone(), epoch)));
            kept.table.grant(now);
            let nests = kept.table.to_nudge().into_iter().filter(|nest| kept.nudged.insert(*nest));
            duties.nudges.extend(nests.map(|nest| (job_type.clone(), nest)));
            duties.next_time = duties.next_time.into_iter().chain(kept.table.next_time()).min();
        }
        duties
    }

    /// Each type with a nest that ignores its limits.
    pub(crate) fn ignored(&self) -> Vec<(String, NestId)> {
        let tables = lock(&self.tables);
        let all = tables.iter().flat_map(|(name, kept)| {
            kept.table.with(Standing::Ignores).map(|nest| (name.clone(), nest))
        });
        all.collect()
    }

    /// Grants what is free at this time of a test. Returns when a rate has room again, or `Err` while
    /// slots are on their way.
    #[cfg(feature = "testing")]
    pub(crate) fn settle(&self, now: i64) -> Result<Option<i64>, String> {
        let mut next = None;
        for (job_type, Kept { table, .. }) in lock(&self.tables).iter_mut() {
            table.grant(now);
            if table.is_on_the_way() {
                self.news.notify_one();
                return Err(format!("the slots of {job_type}"));
            }
            next = next.into_iter().chain(table.next_time()).min();
        }
        Ok(next)
    }
}

impl Kept {
    fn set_members(&mut self, members: &Members, now: i64) {
        if self.table.set_members(members, now) {
            self.nudged.clear();
            self.reported_at = Instant::now();
        }
    }
}
