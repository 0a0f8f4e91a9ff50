//! Sends answers to their callers.
//!
//! Sending an answer to another nest fails if a send buffer is full or there is no route. The
//! answer is then lost, and this nest sends the caller an error instead, retrying if necessary. So
//! most of these calls fail promptly instead of timing out.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, CallId, DataFrame, NestId, ReplyHead, Step, Time, Via, pass_on};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::error::CallError;
use crate::base::runtime::{activity, lock};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::pending_calls::Completion;
use crate::cluster::transport::interface::{DataLink, LinkError};

/// Maximum number of "answer lost" errors queued for a retry. Beyond that, callers just time out.
const MAX_LOST: usize = 16_384;

/// How long this nest tries to tell a caller that an answer was lost. Most calls have reached their
/// deadlines by then.
const NOTIFY_FOR: Duration = Duration::from_secs(60);

/// Where the answer of a bird goes.
pub(crate) enum AnswerTo<R> {
    Caller(Caller<R>),
    /// The caller's nest, and the name of the bird's species. The name appears in encoding errors.
    Nest(ReplyTo, &'static str),
}

impl<R: Serialize + DeserializeOwned> AnswerTo<R> {
    /// Whether anybody waits for the answer. False for a cast.
    pub(crate) const fn is_call(&self) -> bool {
        match self {
            Self::Caller(caller) => caller.0.is_some(),
            Self::Nest(reply, _) => reply.armed,
        }
    }

    #[inline]
    pub(crate) fn finish(self, outcome: Result<R, CallError>) {
        match self {
            Self::Caller(mut caller) => {
                caller.finish(outcome);
                // It is empty now, but the compiler would still call its `drop`.
                std::mem::forget(caller);
            }
            Self::Nest(reply, species) => reply.encode(species, outcome),
        }
    }
}

/// The local caller of a message; `None` for a cast. Dropping this value without an answer fails
/// the call with `Crashed`. That happens, for example, if the handler panics.
pub(crate) struct Caller<R>(pub(crate) Option<Arc<Completion<R>>>);

impl<R> Caller<R> {
    #[inline]
    pub(crate) fn finish(&mut self, outcome: Result<R, CallError>) {
        if let Some(completion) = self.0.take() {
            completion.settle(outcome);
        }
    }
}

impl<R> Drop for Caller<R> {
    #[inline]
    fn drop(&mut self) {
        if let Some(completion) = &self.0 {
            completion.settle(Err(CallError::Crashed));
        }
    }
}

/// Where to send the answer to an encoded call. The caller is usually on another nest. It can also
/// be on this nest, if an outgoing call was returned undelivered.
///
/// Dropping this value without an answer fails the call with `Crashed`.
pub(crate) struct ReplyTo {
    pub(crate) plane: Arc<DataPlane>,
    /// The link that the call arrived over. If this link leads to the caller, the answer is sent
    /// over it.
    pub(crate) link: Option<Arc<dyn DataLink>>,
    pub(crate) origin: NestId,
    pub(crate) id: CallId,
    pub(crate) redirected: bool,
    /// Set if this call was the only one in its socket read. The answer is then flushed
    /// immediately, because there are probably no other answers to batch it with.
    pub(crate) alone: bool,
    /// Whether a reply must still be sent. Never set for a cast.
    pub(crate) armed: bool,
    pub(crate) counts_if_lost: bool,
}

impl ReplyTo {
    pub(crate) fn send(mut self, outcome: Result<Bytes, CallError>) {
        self.put(outcome.as_deref().map_err(Clone::clone));
    }

    pub(crate) fn send_slice(mut self, answer: &[u8]) {
        self.put(Ok(answer));
    }

    /// Sends an error in place of an answer.
    pub(crate) fn fail(mut self, error: CallError) {
        if self.counts_if_lost {
            self.lose_cast(&error);
        }
        self.put(Err(error));
    }

    /// A cast gets here only once its bird has taken it from the mailbox.
    #[cold]
    fn lose_cast(&self, error: &CallError) {
        let bird = activity::bird().and_then(|hash| self.plane.table.name_of(hash));
        self.plane.losses.fail_cast(bird.as_ref().map_or("a bird", BirdName::as_str), error);
    }

    /// Returns a copy that must send the answer. `self` no longer sends one.
    pub(crate) fn take(&mut self) -> Self {
        let armed = std::mem::take(&mut self.armed);
        Self { plane: self.plane.clone(), link: self.link.clone(), armed, ..*self }
    }

    pub(crate) fn disarm(mut self) {
        self.armed = false;
    }

    fn encode<R: Serialize + DeserializeOwned>(
        mut self,
        species: &str,
        outcome: Result<R, CallError>,
    ) {
        if !self.armed {
            return;
        }
        // Send the answer before dropping it, because its `drop` is user code and may panic.
        let answer = match outcome {
            Ok(answer) => answer,
            Err(error) => return self.put(Err(error)),
        };
        match self.plane.encode(species, &answer) {
            Ok(bytes) => self.put(Ok(&bytes.0)),
            Err(error) => self.put(Err(error)),
        }
    }

    /// Sends the reply to the caller's nest, or ends the call here if the caller is in this
    /// process.
    fn put(&mut self, outcome: Result<&[u8], CallError>) {
        let plane = &self.plane;
        if !std::mem::take(&mut self.armed) {
            return;
        }
        // Nearly every call comes directly from its origin, so test for that first. The test is
        // cheaper than `is_me`.
        let is_from_peer = self.link.as_ref().is_some_and(|link| link.peer() == self.origin);
        if !is_from_peer && plane.members.is_me(self.origin) {
            return plane.settle(self.id, outcome);
        }
        if plane.is_closed() {
            // This nest is shutting down. Callers on other nests notice that when the link closes,
            // so they don't need an error.
            return;
        }
        let (code, body) = match &outcome {
            Ok(answer) => (0, *answer),
            Err(error) => (error.code(), error.text().as_bytes()),
        };
        let id = self.id;
        let dest = self.origin;
        let redirected = self.redirected;
        let head = ReplyHead { redirected, hop: 0, code, hlc: plane.hlc(), id, dest };
        plane.send_reply(self.link.as_ref(), self.alone.into(), head, body);
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        if self.armed {
            self.put(Err(CallError::Crashed));
        }
    }
}

impl DataPlane {
    /// Sends a reply to another nest. If that fails, counts the answer as lost, and sends the
    /// caller an error. An error that can't be sent is retried later.
    #[inline(always)]
    pub(super) fn send_reply(
        &self,
        back: Option<&Arc<dyn DataLink>>,
        calls_in_flight: u32,
        head: ReplyHead,
        body: &[u8],
    ) {
        if let Err(why) = self.append_toward(back, calls_in_flight, &DataFrame::Reply(head, body)) {
            self.lose_answer(back, head, why);
        }
    }

    #[cold]
    fn lose_answer(&self, back: Option<&Arc<dyn DataLink>>, head: ReplyHead, why: LinkError) {
        // An answer doesn't count as lost if its caller's nest is no longer a member. That is normal
        // in a deploy, because a bird delays its answers to `until_some` until it changes.
        if why == LinkError::Full || self.members.load().member(head.dest).is_some() {
            self.losses.count_lost_answer();
        }
        let error = match why {
            LinkError::Full => CallError::Overloaded,
            LinkError::Closed => CallError::OutcomeUnknown,
        };
        let head = ReplyHead { code: error.code(), ..head };
        if self.notify(back, &DataFrame::Reply(head, &[])).is_err() {
            let mut lost = lock(&self.lost_replies);
            if lost.len() < MAX_LOST {
                lost.push((self.now() + NOTIFY_FOR, head));
            }
        }
    }

    /// Tries again to send the errors for lost answers.
    pub(super) fn notify_of_lost_replies(&self, now: Time) {
        let mut lost = std::mem::take(&mut *lock(&self.lost_replies));
        lost.retain(|(until, head)| {
            *until > now
                && self.members.load().member(head.dest).is_some()
                && self.notify(None, &DataFrame::Reply(*head, &[])).is_err()
        });
        lock(&self.lost_replies).append(&mut lost);
    }

    /// Sends a small status frame about a call to the caller's nest.
    ///
    /// The caller's nest fails a call when the link that carried it closes. To arrive before that
    /// happens, the frame must travel over the same link. This nest doesn't know which link that
    /// is, so it sends the frame over every link that the caller's nest dialled. If there is no
    /// such link, the frame is routed like a reply.
    pub(super) fn notify(
        &self,
        back: Option<&Arc<dyn DataLink>>,
        frame: &DataFrame<'_>,
    ) -> Result<(), LinkError> {
        let theirs = self.links.get().map(|links| links.dialled_by(destination(frame).0));
        let theirs = theirs.unwrap_or_default();
        let sent = theirs.iter().map(|link| frame.write(|head, body| link.append(head, body)));
        match sent.filter(Result::is_ok).count() {
            0 => self.append_toward(back, 0, frame),
            _ => Ok(()),
        }
    }

    /// Sends a frame towards its destination. Prefers `back`, the link that the call arrived on, if
    /// it is open and leads there.
    #[inline(always)]
    pub(super) fn append_toward(
        &self,
        back: Option<&Arc<dyn DataLink>>,
        calls_in_flight: u32,
        frame: &DataFrame<'_>,
    ) -> Result<(), LinkError> {
        let (dest, _) = destination(frame);
        if let Some(link) = back
            && (link.peer() == dest || self.members.load().via(dest) == Via::Relay(link.peer()))
        {
            let sent = frame.write(|head, body| link.append_with_hint(calls_in_flight, head, body));
            if sent != Err(LinkError::Closed) {
                return sent;
            }
        }
        self.append_routed(calls_in_flight, frame)
    }

    #[inline(never)]
    fn append_routed(&self, calls_in_flight: u32, frame: &DataFrame<'_>) -> Result<(), LinkError> {
        let (dest, hop) = destination(frame);
        // `pass_on` expects the number of completed hops, but `hop` also includes the hop that is
        // about to be made, so subtract 1. Saturate, because a frame created on this nest has `hop`
        // 0.
        match pass_on(&self.members.load(), dest, hop.saturating_sub(1)) {
            Step::Forward { link, .. } => {
                let link = self.link(link, None).ok_or(LinkError::Closed)?;
                frame.write(|head, body| link.append_with_hint(calls_in_flight, head, body))
            }
            _ => Err(LinkError::Closed),
        }
    }
}

/// Returns a frame's destination nest and hop count.
const fn destination(frame: &DataFrame<'_>) -> (NestId, u8) {
    match frame {
        DataFrame::Call(head, _) | DataFrame::Cancelled(head) => (head.dest, head.hop),
        DataFrame::Reply(head, _) | DataFrame::Passed(head, _) => (head.dest, head.hop),
    }
}
