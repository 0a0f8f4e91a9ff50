//! Sends and answers the message `flock.jobs`, and runs the allocator's task.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use flock_proto::{Member, NestId, Shown, View};
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::codec;
use crate::base::collections::sort_by;
use crate::base::error::CallError;
use crate::base::runtime::tasks;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::JOBS;
use crate::durable::format::time::span;
use crate::durable::jobs::limits::allocator::{Members, ReportStatus};
use crate::durable::jobs::limits::history::Epoch;
use crate::durable::jobs::limits::recorder;
use crate::durable::jobs::limits::wire::{Answer, Request};
use crate::durable::jobs::pauses;
use crate::durable::storage::Storage;

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// How soon the tasks of limits notice that the members have changed.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The nests that can run jobs.
pub(super) fn hosts(view: &View) -> impl Iterator<Item = &Member> {
    view.members().iter().filter(|member| !member.profile.durable.is_empty())
}

pub(super) fn members(view: &View) -> Members {
    let mut states: Vec<_> = hosts(view).map(|member| (member.id, member.state as u8)).collect();
    sort_by(&mut states, Ord::cmp);
    let hash = states.iter().fold(0, |hash, (id, state)| xxh3_64_with_seed(&[*state], hash ^ id.0));
    Members { ids: states.into_iter().map(|(id, _)| id).collect(), hash }
}

/// Asks a nest, which may be this one.
pub(super) async fn ask(
    plane: &Arc<DataPlane>,
    storage: &Arc<Storage>,
    nest: NestId,
    request: Request,
) -> Result<Answer, CallError> {
    if nest == plane.me() {
        return Ok(answer(plane, storage, request));
    }
    let body = codec::encode_args("", &request).map_err(CallError::NotEncodable)?;
    plane.call_service(nest, JOBS, &body, ANSWER_WITHIN).await
}

/// Tells all other nests that can run jobs, and waits for their answers or its time-out.
pub(crate) async fn tell_others(
    plane: &Arc<DataPlane>,
    storage: &Arc<Storage>,
    request: impl Fn() -> Request,
) {
    let view = plane.view();
    let others = hosts(&view).filter(|member| member.id != view.me());
    let mut calls = tokio::task::JoinSet::new();
    for nest in others.map(|member| member.id) {
        let plane = plane.clone();
        let storage = storage.clone();
        let request = request();
        calls.spawn(tasks::erased(async move { ask(&plane, &storage, nest, request).await }));
    }
    calls.join_all().await;
}

/// Answers another nest.
pub(crate) fn on_call(plane: &Arc<DataPlane>, storage: &Arc<Storage>, body: &[u8], reply: ReplyTo) {
    let request = codec::decode(body);
    let answer = request.map(|request| answer(plane, storage, request));
    reply.send(
        answer.and_then(|answer| codec::encode_args("", &answer).map_err(CallError::NotEncodable)),
    );
}

fn answer(plane: &Arc<DataPlane>, storage: &Arc<Storage>, request: Request) -> Answer {
    let named = |name: &str| storage.jobs.types().iter().find(|slots| slots.name == name);
    match request {
        Request::Report(report) => storage.jobs.allocator.on_report(
            &report,
            &members(&plane.view()),
            storage.clocks.system_time(),
        ),
        Request::ReportWanted { job_type } => match named(&job_type) {
            Some(slots) if slots.kind.limits.has_any() => {
                slots.must_report.store(true, SeqCst);
                slots.notify.notify_one();
                Answer::Reports
            }
            Some(_) => Answer::Ignores,
            None => Answer::Done,
        },
        Request::PutOff { job_type, keys } => {
            if let Some(slots) = named(&job_type) {
                for (key, until) in keys {
                    slots.put_off(&key.into(), until);
                }
            }
            Answer::Done
        }
        Request::PausesChanged => {
            let storage = storage.clone();
            plane.spawn(async move { pauses::refresh(&storage).await });
            Answer::Done
        }
    }
}

/// The slot allocator's task. It sleeps while this nest is the allocator for no type.
pub(crate) async fn grant(plane: Arc<DataPlane>, storage: Arc<Storage>) {
    let allocator = &storage.jobs.allocator;
    loop {
        let now = storage.clocks.system_time();
        let actions = allocator.take_actions(&members(&plane.view()), now);
        for (job_type, nest) in actions.report_requests {
            plane.spawn(request_report(plane.clone(), storage.clone(), job_type, nest));
        }
        for (job_type, epoch) in actions.readings {
            plane.spawn(read_journal(plane.clone(), storage.clone(), job_type, epoch));
        }
        let pause = actions.next_time.map_or(LOOK_EVERY, |time| {
            span(time - now).clamp(Duration::from_millis(1), LOOK_EVERY)
        });
        if actions.has_tables {
            _ = timeout(pause, allocator.notify.notified()).await;
        } else {
            allocator.notify.notified().await;
        }
    }
}

async fn read_journal(
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    job_type: String,
    epoch: Epoch,
) {
    let starts = recorder::read(&plane, &storage, &job_type).await.inspect_err(|why| {
        tracing::warn!(
            r#type = %Shown(&job_type),
            "a rate is spread evenly for one period, because the times of its earlier attempts \
             can't be read: {why}"
        );
    });
    let now = storage.clocks.system_time();
    storage.jobs.allocator.end_reading(&job_type, epoch, starts.as_deref().ok(), now);
}

async fn request_report(
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    job_type: String,
    nest: NestId,
) {
    let status =
        match ask(&plane, &storage, nest, Request::ReportWanted { job_type: job_type.clone() })
            .await
        {
            Ok(Answer::Ignores) => ReportStatus::Ignores,
            Ok(Answer::Done) => ReportStatus::Uninvolved,
            _ => return,
        };
    storage.jobs.allocator.set_report_status(&job_type, nest, status);
}
