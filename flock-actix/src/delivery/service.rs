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

/// Answers [`JOBS`].
pub(crate) type JobService = fn(&Arc<DataPlane>, &[u8], ReplyTo);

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
        let Step::Forward { link, .. } = pass_on(&self.view(), dest, 0) else {
            return Err(CallError::Interrupted);
        };
        let link = self.link(link, None).ok_or(CallError::Interrupted)?;
        self.call_over(link, dest, message, body, within).await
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
        let call = DataFrame::Call(head, body);
        if call.write(|head, body| link.append_one_of(1, head, body)).is_err() {
            self.pending.remove(info.id);
            return Err(CallError::Overloaded);
        }
        drop(link);
        poll_fn(|cx| answer.poll(cx)).await
    }

    #[cold]
    pub(super) fn on_service_call(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
    ) {
        let Some(Envelope::Encoded(call)) = self.envelope(link, head, &[]) else { return };
        // No other answer is to be waited for.
        let mut reply = call.into_reply();
        reply.alone = true;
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
        if head.message == JOBS {
            return match self.job_service.get() {
                Some(answer) => answer(self, body, reply),
                None => reply.fail(CallError::Interrupted),
            };
        }
        self.service.on_call(self, head.message, body, reply);
    }
}

fn answer<T: Serialize + DeserializeOwned>(reply: ReplyTo, value: &T) {
    reply.send(codec::encode_for("", Format::Plain, value).map(|it| it.0.clone().into()));
}
