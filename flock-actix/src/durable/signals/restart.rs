//! The message `flock.restart`, with which an operator restarts a durable bird, or the attempts at one of its
//! jobs. `docs/internals/wire.md` specifies it.

use flock_proto::MessageId;

use crate::base::codec;
use crate::base::error::CallError;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::durable::calls::deduplication;
use crate::durable::jobs::stored::{Stage, StoredJob};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::engine::bird::handlers::Handlers;

/// Its body is nil, or the name or key of a job. The answer is the number of attempts that are restarted.
pub(crate) const RESTART: MessageId = MessageId::of("flock.restart");

/// Handles the message in a turn of its own.
#[cold]
pub(crate) fn apply(call: BoxedCall, turns: &Turns, handlers: &Handlers) {
    let since = turns.version();
    let wanted: Result<Option<String>, _> = call.reply.plane.decode_own(&call.body);
    let is_meant = |job: &&StoredJob| {
        let is_named =
            wanted.iter().flatten().any(|name| *name == job.key || *name == job.name.as_str());
        // A job with one attempt must never run twice.
        let may_repeat = handlers
            .named(&job.message)
            .and_then(|handler| handler.job)
            .is_some_and(|job_type| job_type.policy.attempts > 1);
        is_named && may_repeat && matches!(job.stage, Stage::Running { .. })
    };
    let jobs: Vec<_> = turns.parts().jobs.all().list.iter().filter(is_meant).cloned().collect();
    let answer = codec::encode_args("", &jobs.len()).map_err(CallError::NotEncodable);
    for job in jobs {
        turns.change(|parts, _| parts.jobs.replace(StoredJob { is_restarting: true, ..job }));
    }
    let restarts_bird = wanted == Ok(None);
    deduplication::answer(turns, since, call.into_reply(), wanted.and(answer));
    if restarts_bird {
        turns.end(End::Halt(Halt::Restarted));
    }
}
