//! What operators read and change of jobs.

#![cfg_attr(not(feature = "ctl"), allow(dead_code, reason = "most callers are optional"))]

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use flock_proto::{BirdName, NestId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::base::codec::as_json::whole;
use crate::base::collections::SortedMap;
use crate::base::documents::stored::Job;
use crate::cluster::delivery::DataPlane;
use crate::durable::failing::FailingWork;
use crate::durable::format::record::Record;
use crate::durable::format::time::rfc3339;
pub(crate) use crate::durable::jobs::backlog::{Backlog, Pending};
use crate::durable::jobs::limits::service;
use crate::durable::jobs::limits::wire::Request;
use crate::durable::jobs::pauses;
use crate::durable::jobs::stored::{Stage, StoredJob, type_name};
use crate::durable::jobs::streak::Failures;
use crate::durable::retry::Remedy;
use crate::durable::signals::remedies::RemedyRequest;
use crate::durable::storage::Storage;
use crate::store::{Row, Status, StoreError};

/// By the name of each type.
pub(crate) type Types = SortedMap<String, Figures>;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(crate) running: Backlog,
    #[serde(flatten)]
    pub(crate) pending: Pending,
    /// How many jobs have given up since the nest started.
    pub(crate) given_up: u64,
    /// The time and the text of the last error, unless a success has followed. The time is in microseconds since
    /// 1970.
    pub(crate) last_error: Option<(i64, String)>,
    pub(crate) is_paused: bool,
    #[serde(skip)]
    pub(crate) local: Local,
}

/// The figures that nests don't send to each other.
#[derive(Default)]
pub(crate) struct Local {
    /// False if only the store has jobs of this type.
    pub(crate) has_type: bool,
    /// The birds that are awake and wait for a slot.
    pub(crate) waiting_birds: usize,
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    pub(crate) put_off: u64,
    pub(crate) cut_off: u64,
    pub(crate) without_success: u64,
}

impl Figures {
    pub(crate) fn merge(&mut self, other: Self) {
        self.running.merge(other.running);
        self.pending.merge(other.pending);
        self.given_up = self.given_up.saturating_add(other.given_up);
        self.last_error = self.last_error.take().max(other.last_error);
        self.is_paused |= other.is_paused;
    }
}

/// The attempts that run on this nest, and the waiting jobs in the shards of the store that it searches.
pub(crate) fn figures(storage: &Storage) -> Types {
    let mut types = Types::new();
    for slots in storage.jobs.types() {
        // Two types may have one name.
        let figures = types.entry(slots.name.into()).or_default();
        figures.is_paused = slots.is_paused();
        figures.given_up += slots.counts.given_up.load(Relaxed);
        figures.local.has_type = true;
        figures.local.waiting_birds += slots.waiting();
        figures.local.succeeded += slots.counts.succeeded.load(Relaxed);
        figures.local.failed += slots.counts.failed.load(Relaxed);
        figures.local.put_off += slots.counts.put_off.load(Relaxed);
        figures.local.cut_off += slots.counts.cut_off.load(Relaxed);
        if let Some(failures) = slots.counts.streak.recent(storage.clocks.system_time()) {
            figures.local.without_success += failures.attempts;
            figures.last_error =
                figures.last_error.take().max(Some((failures.last_at, failures.last_error)));
        }
        for (request, since) in slots.running() {
            figures.running.add(&request.bird, &request.key, since, 1);
        }
    }
    for (name, pending) in
        storage.failing.each(|_, found| found.backlogs.clone()).into_iter().flatten()
    {
        types.entry(name).or_default().pending.merge(pending);
    }
    types
}

/// The types whose attempts keep failing on this nest.
pub(crate) fn outages(storage: &Storage) -> impl Iterator<Item = (&'static str, Failures)> {
    let now = storage.clocks.system_time();
    storage
        .jobs
        .types()
        .iter()
        .filter_map(move |slots| Some((slots.name, slots.counts.streak.outage(now)?)))
}

/// The names of the paused types.
pub(crate) fn paused(storage: &Storage) -> impl Iterator<Item = &'static str> {
    storage.jobs.types().iter().filter(|slots| slots.is_paused()).map(|slots| slots.name)
}

/// The types whose limits this nest grants, each with a nest that ignores them.
pub(crate) fn ignored_limits(storage: &Storage) -> Vec<(String, NestId)> {
    storage.jobs.allocator.ignored()
}

pub(crate) async fn set_paused(
    plane: &Arc<DataPlane>,
    storage: &Arc<Storage>,
    job_type: &str,
    is_paused: bool,
) -> Result<(), StoreError> {
    pauses::write(storage, job_type, is_paused).await?;
    pauses::refresh(storage).await;
    service::tell_others(plane, storage, || Request::PausesChanged).await;
    Ok(())
}

/// Retries or drops jobs directly in the record of a bird that can't do so itself. Returns how many have changed.
pub(crate) fn apply_remedy(
    record: &mut Record,
    request: &RemedyRequest,
    status: Status,
    now: i64,
) -> usize {
    let is_live = status == Status::Live;
    let applies = is_live || request.remedy == Remedy::Drop;
    let Some(list) = record.jobs.as_mut().filter(|_| applies) else { return 0 };
    let changed = request
        .jobs
        .iter()
        .filter(|key| list.apply_remedy(key, request.remedy, now, |_| is_live))
        .count();
    record.jobs.take_if(|jobs| jobs.list.is_empty());
    changed
}

/// All jobs of a bird, whether they fail or not.
pub(crate) fn as_work(row: &Row, record: &Record) -> impl Iterator<Item = FailingWork> {
    of(record).map(|job| FailingWork::of_job(row, job))
}

pub(crate) fn list(record: &Record) -> Vec<Value> {
    of(record).map(describe).collect()
}

fn describe(job: &StoredJob) -> Value {
    let (stage, time) = match job.stage {
        Stage::Ready { since } => ("waiting", since),
        Stage::Running { since, .. } => ("running", since),
        Stage::Parked => ("parked", job.failed_at),
        Stage::Pausing { until } if job.put_off_because.is_some() => ("put off", until),
        Stage::Pausing { until } => ("pausing", until),
        Stage::Ended { until, .. } => ("result not taken", until),
    };
    json!(Job {
        name: job.name.to_string(),
        type_name: type_name(&job.message).into(),
        id: job.key.clone(),
        limit_key: job.limit_key.clone(),
        stage: stage.into(),
        time_ms: time / 1000,
        attempts: job.number(),
        error: job.error_text().or(job.put_off_because.as_deref()).map(String::from)
    })
}

/// Adds the objects of a plain export to `all`.
pub(crate) fn export(name: &BirdName, record: &Record, all: &mut Vec<Value>) -> Result<(), String> {
    for job in of(record) {
        all.push(json!({
            "type": "job", "bird": name, "name": job.name, "job": type_name(&job.message), "key": job.key,
            "input": whole(&job.input)?, "started_at": rfc3339(job.started_at), "attempts": job.number(), "error": job.error_text(),
        }));
    }
    Ok(())
}

fn of(record: &Record) -> impl Iterator<Item = &StoredJob> {
    record.jobs.iter().flat_map(|jobs| &jobs.list)
}
