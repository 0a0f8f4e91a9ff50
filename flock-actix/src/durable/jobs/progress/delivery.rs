//! Passes an attempt's reports to its bird's method, and commits its checkpoints. Each is a turn.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::Shown;
use tokio::sync::oneshot;

use crate::base::codec;
use crate::base::error::amounts::Excess;
use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::delivery::DataPlane;
use crate::durable::calls::methods::end_internal_call;
use crate::durable::jobs::progress::Encoded;
use crate::durable::jobs::progress::channel::{Channel, Item};
use crate::durable::jobs::stored::{Stage, StoredJob};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::engine::bird::any_actor::{AnyActor, Fired};
use crate::engine::bird::handlers::Handlers;
use crate::engine::in_flight::InFlight;

/// How many items of one attempt the bird takes in a poll. Its other work goes on in between.
const ITEMS_PER_POLL: usize = 64;

pub(crate) struct Delivery<'a> {
    pub(crate) turns: &'a Turns,
    pub(crate) handlers: &'static Handlers,
    pub(crate) plane: &'a Arc<DataPlane>,
    pub(crate) in_flight: &'a InFlight,
}

/// An attempt with reports or checkpoints that its bird has yet to take.
pub(crate) struct Sender {
    pub(crate) key: String,
    pub(crate) ticket: u64,
    pub(crate) channel: Arc<Channel>,
}

impl Delivery<'_> {
    /// Takes some of an attempt's items. Returns `false` if the bird can take no turn now.
    pub(crate) fn take_from(&self, sender: &Sender, actor: &mut dyn AnyActor) -> bool {
        let turns = self.turns;
        let mut job = None;
        let mut version = None;
        for _ in 0..ITEMS_PER_POLL {
            if actor.is_waiting() || turns.is_halted() || turns.machine().must_yield() {
                return false;
            }
            if version.replace(turns.version()) != Some(turns.version()) {
                job = self.job_of(sender);
            }
            let Some(job) = &job else {
                sender.channel.discard();
                break;
            };
            match sender.channel.take() {
                Some((Item { value, stored: Some(stored) }, _)) => {
                    self.store(sender, job, value, stored)
                }
                Some((Item { value, .. }, is_first)) => self.report(job, value, is_first, actor),
                None => break,
            }
        }
        true
    }

    /// `None` if the job is cancelled, or the record names another attempt.
    fn job_of(&self, sender: &Sender) -> Option<StoredJob> {
        let is_own = |job: &&StoredJob| match job.stage {
            Stage::Running { ticket, .. } => ticket == sender.ticket && job.ends_as.is_none(),
            _ => false,
        };
        let parts = self.turns.parts();
        let job = parts.jobs.all().list.iter().find(|job| job.key == sender.key);
        job.filter(|job| is_own(job) || planted(Bug::StaleReports)).cloned()
    }

    fn store(
        &self,
        sender: &Sender,
        job: &StoredJob,
        value: Bytes,
        stored: oneshot::Sender<Result<(), String>>,
    ) {
        let turns = self.turns;
        let limit = self.plane.settings.snapshot_bytes;
        let length = |other: &StoredJob| {
            other.checkpoint.as_ref().filter(|_| other.key != job.key).map_or(0, Bytes::len)
        };
        let bytes = value.len() + turns.parts().jobs.all().list.iter().map(length).sum::<usize>();
        if bytes > limit {
            let why =
                format!("the bird's checkpoints would have {}", Excess { size: bytes, limit });
            return drop(stored.send(Err(why)));
        }
        let since = turns.version();
        turns.change(|parts, _| {
            parts.jobs.replace(StoredJob { checkpoint: Some(value), ..job.clone() })
        });
        turns.end(End::Keep);
        let channel = sender.channel.clone();
        turns.hold(
            since,
            Box::new(move |committed| {
                let committed = committed.inspect_err(|_| channel.note_failed_commit());
                let _ = stored.send(committed.map_err(|error| error.to_string()));
            }),
        );
    }

    fn report(&self, job: &StoredJob, value: Bytes, is_first: bool, actor: &mut dyn AnyActor) {
        let Self { turns, handlers, plane, in_flight } = *self;
        let job_type = handlers
            .named(&job.message)
            .and_then(|handler| handler.job)
            .map(|job_type| job_type.type_id);
        let Some(handler) = job_type.and_then(|type_id| handlers.for_progress_of(type_id)) else {
            return;
        };
        // A panic here must not ground the bird, because Flock itself repeats the attempt.
        let _crash_exemption = in_flight.crash_exemptions.begin();
        handlers.count(plane, || handler.id);
        let progress =
            Encoded(job.name.as_str().to_owned(), job.key.clone(), job.number(), is_first, value);
        let fired = codec::encode_for(handlers.species, &progress)
            .and_then(|body| actor.fire(handler.id, plane, &body.0));
        let error = match fired {
            Ok(Fired::Method(error)) => error,
            Ok(Fired::Handler(_)) => None,
            Err(error) => Some(error.to_string()),
        };
        if let Some(why) = end_internal_call(turns, error, actor.is_stopping()) {
            let bird = turns.gate().name();
            tracing::warn!(%bird, job = %job.name, "a report of a job is lost: {}", Shown(&why));
        }
    }
}
