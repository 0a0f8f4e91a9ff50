//! Sends answers to their callers.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, CallId, DataFrame, MAX_CALL_HOPS, NestId, NestState, ReplyHead};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::error::CallError;
use crate::base::runtime::activity;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::pending_calls::Completion;
use crate::cluster::transport::interface::{DataLink, LinkError};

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

        let head = ReplyHead { hop: 0, code, hlc: plane.hlc(), id, dest };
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
    /// Sends a reply to another nest. If that fails, the answer is counted as lost, and its call times out.
    #[inline(always)]
    pub(super) fn send_reply(
        &self,
        back: Option<&Arc<dyn DataLink>>,
        calls_in_flight: u32,
        head: ReplyHead,
        body: &[u8],
    ) {
        if head.hop > MAX_CALL_HOPS
            || self
                .append_toward(back, calls_in_flight, head.dest, &DataFrame::Reply(head, body))
                .is_err()
        {
            self.lose_answer(head.dest);
        }
    }

    /// An answer doesn't count as lost if either nest has left. That is normal in a deploy, because a
    /// bird delays its answers to `until_some` until it changes.
    #[cold]
    fn lose_answer(&self, caller: NestId) {
        if let Some(nest) =
            self.view().member(caller).filter(|nest| nest.state != NestState::Leaving)
            && !self.shutdown.has_left()
        {
            self.losses.lose_answer(&nest.name);
        }
    }

    /// Sends a frame to the nest `dest`, which has made a call. Prefers `back`, the link that the call arrived on, if
    /// it is open and leads there.
    #[inline(always)]
    pub(super) fn append_toward(
        &self,
        back: Option<&Arc<dyn DataLink>>,
        calls_in_flight: u32,
        dest: NestId,
        frame: &DataFrame<'_>,
    ) -> Result<(), LinkError> {
        if let Some(link) = back.filter(|link| link.peer() == dest) {
            let sent = frame.write(|head, body| link.append_with_hint(calls_in_flight, head, body));
            if sent != Err(LinkError::Closed) {
                return sent;
            }
        }
        self.append_routed(back, calls_in_flight, dest, frame)
    }

    /// If this nest doesn't know the caller's yet, the nest that has forwarded the call passes the answer on.
    #[inline(never)]
    fn append_routed(
        &self,
        back: Option<&Arc<dyn DataLink>>,
        calls_in_flight: u32,
        dest: NestId,
        frame: &DataFrame<'_>,
    ) -> Result<(), LinkError> {
        let link = self.link(dest, None).or_else(|| back.cloned()).ok_or(LinkError::Closed)?;
        frame.write(|head, body| link.append_with_hint(calls_in_flight, head, body))
    }
}
