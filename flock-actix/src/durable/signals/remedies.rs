//! The message `flock.remedy`, with which an operator retries or drops the failing work of a durable bird.
//! `docs/internals/wire.md` specifies it.

use flock_proto::MessageId;
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::base::error::CallError;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::durable::calls::deduplication;
use crate::durable::jobs::stored::StoredJob;
use crate::durable::retry::Remedy;
use crate::durable::turns::Turns;
use crate::engine::bird::handlers::Handlers;

pub(crate) const REMEDY: MessageId = MessageId::of("flock.remedy");

/// The answer is the number of jobs and reminders that have changed.
#[derive(Serialize, Deserialize)]
pub(crate) struct RemedyRequest {
    pub(crate) remedy: Remedy,
    /// The keys of jobs, and the names of reminders and returns.
    pub(crate) jobs: Vec<String>,
    pub(crate) reminders: Vec<String>,
}

/// Handles the message in a turn of its own.
#[cold]
pub(crate) fn apply(call: BoxedCall, turns: &Turns, handlers: &Handlers) {
    let decoder = call.reply.plane.decoder(handlers.fields);
    // Whether the bird has a method for the result of a job, and can read the job that comes with it.
    let is_known = |job: &StoredJob| {
        let job_type = handlers.named(&job.message).and_then(|handler| handler.job);
        job_type.is_some_and(|job_type| (job_type.can_read)(&decoder, &job.input))
    };
    let since = turns.version();
    let now = turns.gate().storage().clocks.system_time();
    let answer = call.reply.plane.decode_own(&call.body).and_then(
        |RemedyRequest { remedy, jobs, reminders }| {
            let changed = turns.change(|parts, _| {
                let jobs = jobs
                    .iter()
                    .filter(|key| parts.jobs.apply_remedy(key, remedy, now, is_known))
                    .count();
                jobs + reminders
                    .iter()
                    .filter(|name| parts.reminders.apply_remedy(name, remedy, now))
                    .count()
            });
            codec::encode_args("", &changed).map_err(CallError::NotEncodable)
        },
    );
    deduplication::answer(turns, since, call.into_reply(), answer);
}
