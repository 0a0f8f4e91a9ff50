//! Calls to a nest itself, and not to one of its birds, and the [`Service`] that answers them.

use std::any::Any;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{CallHead, DataFrame, MessageId, NestId, SpeciesId, Step, Time, pass_on};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::codec::Format;
use crate::delivery::DataPlane;
use crate::delivery::call_info::CallInfo;
use crate::delivery::envelope::Envelope;
use crate::delivery::pending_calls::{Completion, DecodeAnswer};
use crate::delivery::reply::ReplyTo;
use crate::error::CallError;
use crate::transport::interface::DataLink;

/// What such a call has in place of a bird's name and species.
const NAME: &str = "flock.feeds";
pub(super) const SERVICE: SpeciesId = SpeciesId::of(NAME);

/// A call to a nest's service. The answer says whether the store has lately taken a write of that nest.
pub(crate) const HAS_STORE: MessageId = MessageId::of("flock.has_store");

/// A call to a nest's service about the limits and pauses of jobs.
pub(crate) const JOBS: MessageId = MessageId::of("flock.jobs");

/// A call to a nest's service. The answer says how long work waits on that nest.
pub(crate) const LOAD: MessageId = MessageId::of("flock.load");

/// A call to a nest's service, with a step for a bird that a transaction holds there.
const STEP: MessageId = MessageId::of("flock.step");

/// A nest writes every 2 s, and the write may take a while.
pub(crate) const LATELY: Duration = Duration::from_secs(5);

/// Sent only between the nests of a `TestFlock`. Any answer will do.
#[cfg(feature = "testing")]
const PING: MessageId = MessageId::of("flock.ping");

/// A layer above the data plane that lives as long as it does. The module `feeds` implements this.
pub(crate) trait Service: Any + Send + Sync {
    /// Answers a call from the service of another nest.
    fn on_call(&self, plane: &Arc<DataPlane>, message: MessageId, body: &[u8], reply: ReplyTo);

    /// Does the periodic work.
    fn sweep(&self, plane: &Arc<DataPlane>, now: Time);

    /// Ends all work, because the nest shuts down.
    fn close(&self, plane: &Arc<DataPlane>);
}

impl DataPlane {
    /// Calls another nest's service. The link connects the two data threads, which no bird can block.
    pub(crate) async fn call_service<R: DeserializeOwned + Send + 'static>(
        &self,
        dest: NestId,
        message: MessageId,
        body: &[u8],
        within: Duration,
    ) -> Result<R, CallError> {
        self.call_over(self.link_to(dest, None)?, dest, message, body, within).await
    }

    /// Sends a [`STEP`] at once, and returns a future for its answer. It goes straight to the thread of the bird with
    /// this hash. `dest` may be this nest.
    pub(crate) fn send_step<R: Send + 'static>(
        self: &Arc<Self>,
        dest: NestId,
        bird: u64,
        body: &[u8],
        within: Duration,
        decode: DecodeAnswer<R>,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<R> {
        let send = || {
            let link =
                (!self.members.is_me(dest)).then(|| self.link_to(dest, Some(bird))).transpose()?;
            let mut info = CallInfo::new(self.me(), SERVICE, STEP);
            let answer =
                self.pending.add(&mut info, decode, within, None, link.as_ref().map(|it| it.id()));
            let answer = answer.ok_or(CallError::Overloaded)?;
            let head = self.head(&info, NAME, dest, self.members.load().fingerprint(), within);
            match link {
                Some(link) => self.append_service_call(&*link, info.among, head, body)?,
                None => self.on_service_call(None, &head, body),
            }
            Ok(answer)
        };
        let answer = send().unwrap_or_else(Completion::failed);
        poll_fn(move |cx| answer.poll(cx))
    }

    fn link_to(&self, dest: NestId, bird: Option<u64>) -> Result<Arc<dyn DataLink>, CallError> {
        let Step::Forward { link, .. } = pass_on(&self.members.load(), dest, 0) else {
            return Err(CallError::Interrupted);
        };
        self.link(link, bird.filter(|_| link == dest)).ok_or(CallError::Interrupted)
    }

    fn append_service_call(
        &self,
        link: &dyn DataLink,
        among: u32,
        head: CallHead<'_>,
        body: &[u8],
    ) -> Result<(), CallError> {
        let id = head.id;
        DataFrame::Call(head, body)
            .write(|head, body| link.append_one_of(among, head, body))
            .map_err(|_| {
                self.pending.remove(id);
                CallError::Overloaded
            })
    }

    /// Waits until the peer has read all that was sent over this link, or the link has failed.
    #[cfg(feature = "testing")]
    pub(crate) async fn ping(&self, link: Arc<dyn DataLink>) {
        let dest = link.peer();
        let within = self.settings.call_deadline;
        let _ = self.call_over::<()>(link, dest, PING, &[], within).await;
    }

    async fn call_over<R: DeserializeOwned + Send + 'static>(
        &self,
        link: Arc<dyn DataLink>,
        dest: NestId,
        message: MessageId,
        body: &[u8],
        within: Duration,
    ) -> Result<R, CallError> {
        let mut info = CallInfo::new(self.me(), SERVICE, message);
        let answer = self.pending.add(&mut info, Self::decode, within, None, Some(link.id()));
        let answer = answer.ok_or(CallError::Overloaded)?;
        let head = self.head(&info, NAME, dest, self.view().fingerprint(), within);
        self.append_service_call(&*link, 1, head, body)?;
        drop(link);
        poll_fn(|cx| answer.poll(cx)).await
    }

    #[inline(never)]
    pub(super) fn on_service_call(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
    ) {
        let Some(Envelope::Encoded(call)) = self.envelope(link, head, &[]) else { return };
        let mut reply = call.into_reply();
        // Only steps are so frequent that their answers should wait for each other.
        reply.alone |= head.message != STEP;
        #[cfg(feature = "testing")]
        if head.message == PING {
            return reply.fail(CallError::NotHeard);
        }
        if head.message == HAS_STORE {
            let unwritten_for = self.store.get().and_then(|it| it.unwritten_for());
            return answer(reply, &unwritten_for.is_some_and(|it| it < LATELY));
        }
        if head.message == LOAD {
            return answer(reply, &self.load());
        }
        if head.message == JOBS || head.message == STEP {
            return match self.store.get() {
                Some(store) if head.message == JOBS => store.on_jobs_call(self, body, reply),
                Some(store) => store.on_step(body, reply),
                None => reply.fail(CallError::Interrupted),
            };
        }
        self.service.on_call(self, head.message, body, reply);
    }
}

fn answer<T: Serialize + DeserializeOwned>(reply: ReplyTo, value: &T) {
    reply.send(codec::encode_for("", Format::Plain, value).map(|it| it.0.clone().into()));
}
