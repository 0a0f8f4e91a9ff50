//! Calls to a nest itself, and not to one of its birds, and the [`Service`] that answers them.

use std::any::Any;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{CallHead, DataFrame, MessageId, NestId, SpeciesId, Step, Time, pass_on};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::names;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::congestion::{CROWDED, IS_CROWDED};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::flush::FLUSH;
use crate::cluster::delivery::order::misrouted::VIEW;
use crate::cluster::delivery::pending_calls::{Completion, DecodeAnswer};
use crate::cluster::delivery::recipients::receiver;
use crate::cluster::delivery::recipients::wire::BATCH;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::transport::interface::DataLink;

/// What such a call has in place of a bird's name and species.
const NAME: &str = "flock.feeds";
pub(super) const SERVICE: SpeciesId = SpeciesId::of(NAME);

/// A call to a nest's service. The answer says whether that nest has written to the store within [`RECENT_WRITE`].
pub(crate) const HAS_STORE: MessageId = MessageId::of("flock.has_store");

/// A call to a nest's service about the limits and pauses of jobs.
pub(crate) const JOBS: MessageId = MessageId::of("flock.jobs");

/// A call to a nest's service. The answer says how long work waits on that nest.
pub(crate) const LOAD: MessageId = MessageId::of("flock.load");

/// A call to a nest's service. The answer says since when one of its birds has kept its state.
pub(crate) const EPOCH: MessageId = MessageId::of("flock.epoch");

/// A call to a nest's service. The answer says how well its build decodes a payload that another build can't decode
/// completely.
pub(super) const READS: MessageId = MessageId::of("flock.reads");

/// A call to a nest's service, with the id of a message that it has sent. The answer is its wire name.
pub(super) const NAME_OF: MessageId = MessageId::of("flock.name_of");

/// A call to a nest's service, with a step for a bird that a transaction holds there.
const STEP: MessageId = MessageId::of("flock.step");

/// A nest whose last write is no older than this can use the store. It writes every 2 s, and a write may take a
/// while.
pub(crate) const RECENT_WRITE: Duration = Duration::from_secs(5);

/// A call to a nest's service. Its answer shows that the nest has read all that came before it on its link.
const PING: MessageId = MessageId::of("flock.ping");

/// A call from a leaving nest to another's service. The answer says whether it has had that nest's last message.
pub(super) const SENDS_NO_MORE: MessageId = MessageId::of("flock.sends_no_more");

/// A layer above the data plane that lives as long as it does. The engine's `NestServices` implements this.
pub(crate) trait Service: Any + Send + Sync {
    fn on_call(&self, plane: &Arc<DataPlane>, message: MessageId, body: &[u8], reply: ReplyTo);

    /// Does the periodic work.
    fn sweep(&self, plane: &Arc<DataPlane>, now: Time);

    /// Ends all work, because the nest shuts down.
    fn close(&self, plane: &Arc<DataPlane>);
}

impl DataPlane {
    /// Calls another nest's service. The link connects the two data threads, which no bird can block.
    pub(crate) async fn call_service<R: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        dest: NestId,
        message: MessageId,
        body: &[u8],
        within: Duration,
    ) -> Result<R, CallError> {
        let answer = self.begin_service_call(dest, message, body, within);
        poll_fn(|cx| answer.poll(cx)).await
    }

    /// Like [`Self::call_service`], but sends the call at once, from any thread.
    pub(crate) fn begin_service_call<R: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        dest: NestId,
        message: MessageId,
        body: &[u8],
        within: Duration,
    ) -> Arc<Completion<R>> {
        self.link_to(dest, None).map_or_else(Completion::failed, |link| {
            self.begin_call_over(link, message, body, within)
        })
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
        let link = (!self.members.is_me(dest)).then(|| self.link_to(dest, Some(bird))).transpose();
        let sent = link.and_then(|link| self.call_over(link, dest, STEP, body, within, decode));
        let answer = sent.unwrap_or_else(Completion::failed);
        poll_fn(move |cx| answer.poll(cx))
    }

    fn link_to(&self, dest: NestId, bird: Option<u64>) -> Result<Arc<dyn DataLink>, CallError> {
        let is_reachable = matches!(pass_on(&self.members.load(), dest, 0), Step::Forward { .. });
        // The link between the data threads stands in while the peer's threads aren't known.
        let link = || self.link(dest, bird).or_else(|| self.link(dest, None));
        is_reachable.then(link).flatten().ok_or(CallError::Interrupted)
    }

    /// Waits until the peer has read all that was sent over this link. Returns `false` if the link has ended, or the
    /// time is up.
    pub(crate) async fn ping(self: &Arc<Self>, link: Arc<dyn DataLink>, within: Duration) -> bool {
        let answer = self.begin_ping(link, within);
        poll_fn(|cx| answer.poll(cx)).await.is_ok()
    }

    pub(super) fn begin_ping(
        self: &Arc<Self>,
        link: Arc<dyn DataLink>,
        within: Duration,
    ) -> Arc<Completion<()>> {
        self.begin_call_over(link, PING, &[], within)
    }

    /// Calls the service of a link's peer, which gets the call after the link's earlier frames.
    pub(super) fn begin_call_over<R: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        link: Arc<dyn DataLink>,
        message: MessageId,
        body: &[u8],
        within: Duration,
    ) -> Arc<Completion<R>> {
        let dest = link.peer();
        self.call_over(Some(link), dest, message, body, within, Self::decode_own)
            .unwrap_or_else(Completion::failed)
    }

    /// Sends a call at once. Without a link, it goes to this nest's own service.
    fn call_over<R: Send + 'static>(
        self: &Arc<Self>,
        link: Option<Arc<dyn DataLink>>,
        dest: NestId,
        message: MessageId,
        body: &[u8],
        within: Duration,
        decode: DecodeAnswer<R>,
    ) -> Result<Arc<Completion<R>>, CallError> {
        let mut info = CallInfo::new(self.me(), SERVICE, message);
        let link_id = link.as_ref().map(|link| link.id());
        let answer = self.pending.add(&mut info, decode, within, None, link_id);
        let answer = answer.ok_or(CallError::Overloaded)?;
        let head = self.head(&info, NAME, dest, within);
        let Some(link) = link else {
            self.on_service_call(None, &head, body);
            return Ok(answer);
        };
        let calls_in_flight = if message == STEP { info.calls_in_flight } else { 1 };
        let append = |head: &[u8], body: &[u8]| link.append_with_hint(calls_in_flight, head, body);
        if DataFrame::Call(head, body).write(append).is_err() {
            self.pending.remove(info.id);
            return Err(CallError::Overloaded);
        }
        Ok(answer)
    }

    #[inline(never)]
    pub(super) fn on_service_call(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
    ) {
        let Envelope::Encoded(call) = self.envelope(link, head, &[]) else { return };
        let mut reply = call.into_reply();
        // Flush the answer at once. Only the steps of transactions are frequent enough to batch their answers.
        reply.alone |= head.message != STEP;
        let number = || body.as_array().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        match (head.message, self.store.get()) {
            (PING, _) => answer(reply, &()),
            (VIEW, _) => self.on_view_asked(reply),
            (FLUSH, _) => self.on_flush(body, reply),
            (SENDS_NO_MORE, _) => self.on_leaver_asking(reply),
            (CROWDED, _) => {
                self.on_crowded(number(), head.origin);
                answer(reply, &());
            }
            (IS_CROWDED, _) => answer(reply, &self.is_crowded(number())),
            (BATCH, _) => {
                let sent_at = link.and_then(|link| link.frame_sent_at());
                let age = sent_at.map_or(Duration::ZERO, |sent_at| self.now().since(sent_at));
                reply.send(receiver::on_batch(self, body, age));
            }
            (HAS_STORE, store) => {
                let unwritten_for = store.and_then(|store| store.unwritten_for());
                answer(reply, &unwritten_for.is_some_and(|elapsed| elapsed < RECENT_WRITE));
            }
            (EPOCH, _) if let Some(server) = self.epochs.server.get() => server(body, reply),
            (READS, _) => self.on_sample(body, reply),
            (NAME_OF, _) => answer(reply, &names::of(MessageId(number())).map(String::from)),
            (LOAD, _) => answer(reply, &self.load()),
            (JOBS, Some(store)) => store.on_jobs_call(self, body, reply),
            (STEP, Some(store)) => store.on_step(body, reply),
            (JOBS | STEP, None) => reply.fail(CallError::Interrupted),
            (message, _) => self.service.on_call(self, message, body, reply),
        }
    }
}

pub(crate) fn answer<T: Serialize + DeserializeOwned>(reply: ReplyTo, value: &T) {
    reply.send(codec::encode_for("", value).map(|encoded| encoded.0.clone().into()));
}
