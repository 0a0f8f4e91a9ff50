//! Passes the result of a job to its bird's method, and stores one that the method doesn't take.

use std::sync::atomic::Ordering;

use flock_proto::Event;

use crate::base::codec;
use crate::base::spans;
use crate::durable::calls::methods::end_internal_call;
use crate::durable::deaths::marked::MarkedWork;
use crate::durable::jobs::done::EncodedDone;
use crate::durable::jobs::runner::{JobRunner, handler, no_method};
use crate::durable::jobs::steps::{self, StepContext};
use crate::durable::jobs::stored::{FailureKind, JobFailure, JobResult, Stage, StoredJob};
use crate::durable::retry::unreadable;
use crate::durable::turns::machine::End;
use crate::engine::bird::any_actor::{AnyActor, Fired};
use crate::engine::bird::handlers::{AcceptedMessage, Handlers};
use crate::engine::in_flight::InFlight;

impl JobRunner {
    /// Passes a result to the bird's method, in a turn that also removes the job. If that turn is
    /// undone, stores the result instead.
    pub(super) fn deliver_result(
        &mut self,
        actor: &mut dyn AnyActor,
        in_flight: &InFlight,
        job: StoredJob,
        result: JobResult,
    ) {
        let marked = self.marked.extract_if(.., |marked| marked.original.key == job.key).next();
        if marked.is_none() && self.mark(&job, &result) {
            return;
        }
        let is_reported = matches!(job.stage, Stage::Ended { .. });
        let stage = marked.as_ref().map_or(&job.stage, |marked| &marked.original.stage).clone();
        let job = StoredJob { stage, ..job };
        let error = if self.attempts.begin_result_delivery(&job.key) {
            // A panic here must not ground the bird, because Flock itself repeats the message.
            let _crash_exemption = in_flight.crash_exemptions.begin();
            self.turns.change(|parts, _| parts.jobs.end(&job.key));
            let nest_and_bird = (&self.entry.home.name, &self.entry.name);
            let span = spans::result(
                job.trace.as_ref(),
                nest_and_bird,
                self.handlers.shown_as,
                &job.message,
            );
            let error = span.in_scope(|| self.call_method(actor, &job, &result));
            if error.is_some() && self.turns.is_halted() {
                return;
            }
            error
        } else {
            Some("the bird has crashed in it".into())
        };
        self.attempts.end_result_delivery();
        if !is_reported {
            self.report_result(&job, &result);
        }
        match error {
            None => self.attempts.on_recorded(&job.key, self.turns.version()),
            Some(why) => {
                let now = self.storage().clocks.system_time();
                self.update(steps::not_taken(&job, result, &why, now));
            }
        }
    }

    /// Stores the result with a crash marker, if the method for it may have killed a nest. Returns whether it has.
    fn mark(&mut self, job: &StoredJob, result: &JobResult) -> bool {
        let storage = self.turns.gate().storage();
        let context = StepContext { now: storage.clocks.system_time(), policy: None, storage };
        let Some(mark) = context.marked(job, result) else { return false };
        if job.has_crash_marker() {
            self.report_error(job);
        } else if !matches!(job.stage, Stage::Ended { .. }) {
            self.report_result(job, result);
        }
        self.marked.push(self.turns.change(|parts, turn| {
            parts.jobs.replace(mark);
            MarkedWork::new(job.clone(), turn)
        }));
        self.turns.end(End::Keep);
        self.attempts.on_recorded(&job.key, self.turns.version());
        true
    }

    /// Removes the crash markers from the results that this instance hasn't delivered yet, in the open turn.
    pub(crate) fn withdraw_crash_markers(&mut self) {
        let now = self.storage().clocks.earliest_time();
        for MarkedWork { original, .. } in std::mem::take(&mut self.marked) {
            self.turns.change(|parts, _| {
                let marked = parts.jobs.all().list.iter().find(|job| job.key == original.key);
                if let Some(job) = marked.and_then(|job| steps::unmarked(job, original, now)) {
                    parts.jobs.replace(job);
                }
            });
        }
    }

    /// Ends the open turn. Returns why it was undone, if it was.
    fn call_method(
        &self,
        actor: &mut dyn AnyActor,
        job: &StoredJob,
        result: &JobResult,
    ) -> Option<String> {
        let fired = message_of(self.handlers, job, result.clone()).and_then(|(handler, body)| {
            self.admit(|| Ok((handler, body.clone())))?;
            self.handlers.count(&self.entry.home, || handler.id);
            actor
                .fire(handler.id, &self.entry.home, &body)
                .map_err(|error| unreadable("the job or its output", &job.message, error.text()))
        });
        let error = match fired {
            Ok(Fired::Method(error)) => error,
            // A handler of `Done` that answers later doesn't compile.
            Ok(Fired::Handler(_)) => None,
            Err(why) => Some(why),
        };
        end_internal_call(&self.turns, error, actor.is_stopping())
    }

    fn report_result(&self, job: &StoredJob, result: &JobResult) {
        let Some(failure) =
            result.as_ref().err().filter(|failure| failure.kind != FailureKind::Cancelled)
        else {
            return;
        };
        if let Some(slots) = self.slots_of(job) {
            slots.counts.given_up.fetch_add(1, Ordering::Relaxed);
        }
        let bird = self.entry.name.clone();
        let why = failure.to_string();
        self.storage().report(Event::JobGaveUp { bird, job: job.name.clone(), why });
    }
}

/// The handler of a job's result, and the encoded message for it.
pub(crate) fn message_of(
    handlers: &Handlers,
    job: &StoredJob,
    result: JobResult,
) -> Result<(&'static AcceptedMessage, bytes::Bytes), String> {
    let handler = handler(handlers, job).ok_or_else(|| no_method(job))?;
    let done = EncodedDone {
        name: job.name.as_str().into(),
        key: job.key.clone(),
        attempts: job.number(),
        job: job.input.clone(),
        result,
    };
    Ok((handler, codec::encode_args(handlers.species, &done)?))
}

/// A `Done` with all that is stored of the job: its input, and its output if it has one.
pub(crate) fn stored_message_of(
    handlers: &Handlers,
    job: &StoredJob,
) -> Result<(&'static AcceptedMessage, bytes::Bytes), String> {
    let none = JobFailure { kind: FailureKind::Cancelled, why: String::new(), may_have_run: false };
    let result = match &job.stage {
        Stage::Ended { result, .. } => result.clone(),
        _ => Err(none),
    };
    message_of(handlers, job, result)
}
