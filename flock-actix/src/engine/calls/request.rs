//! The typed side of a call, from [`BirdRef::send`] to its outcome.
//!
//! A user's program compiles this for each of its messages. So what needs no type is in `underway`.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use flock_proto::Hlc;

use crate::base::codec::{ValueSlot, filled};
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CallInfo, NEVER_STARTS};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::pending_calls::{Completion, DecodeAnswer};
use crate::engine::bird::field_rules::decode_answer;
use crate::engine::bird::message_handler::{self, typed};
use crate::engine::bird::{Chirp, Hears, KeepAwake, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::callee::Callee;
use crate::engine::calls::interception::{self, Interceptor, PlainCall};
use crate::engine::calls::restriction;
use crate::engine::calls::underway::{self, Attempt, NewCall, Underway, UnsentMessage};

impl<B> BirdRef<B> {
    /// Sends a message to the bird and waits for the answer.
    ///
    /// The message is sent when the future is polled for the first time, or by
    /// [`at_once`](Outgoing::at_once). (actix's `Addr::send` sends it immediately.) Dropping the
    /// future cancels the call: a handler that hasn't begun doesn't run.
    ///
    /// ```
    /// # use actix::prelude::*;
    /// # use flock_actix::bird; use flock_actix::birds::{Bird, Hatching};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "u64")] struct Add(u64);
    /// # struct Counter(u64);
    /// # impl Actor for Counter { type Context = Context<Self>; }
    /// # impl Handler<Add> for Counter {
    /// #     type Result = u64;
    /// #     fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 { self.0 += n; self.0 }
    /// # }
    /// # impl Bird for Counter {
    /// #     type Args = u64;
    /// #     async fn hatch(start: u64, _: &Hatching) -> anyhow::Result<Self> { Ok(Counter(start)) }
    /// # }
    /// # bird!(Counter as "counter" { Add });
    /// # fn main() {}
    /// use std::time::Duration;
    ///
    /// use flock_actix::BirdRef;
    /// use flock_actix::calls::CallError;
    ///
    /// async fn count(robin: &BirdRef<Counter>, wren: &BirdRef<Counter>) -> Result<u64, CallError> {
    ///     let total = robin.send(Add(2)).deadline(Duration::from_secs(1)).await?;
    ///
    ///     // Two calls at the same time.
    ///     let (first, second) = (robin.send(Add(1)).at_once(), wren.send(Add(1)).at_once());
    ///     Ok(total + first.await? + second.await?)
    /// }
    /// ```
    ///
    /// # Errors
    /// Each [`CallError`](crate::calls::CallError) says whether the bird may have handled the call.
    pub fn send<M: Wire>(&self, message: M) -> Outgoing<B, M>
    where
        B: Hears<M>,
    {
        Outgoing(Deferred::Unsent(Some(Unsent::new(self.clone(), message))))
    }

    /// Sends a message without waiting for an answer (a *cast*), as `Addr::do_send` does.
    ///
    /// While no nest is declared dead, the bird handles it exactly once, after the sender's earlier messages. It waits
    /// through a burst, a broken connection, a move and a failed hatch.
    ///
    /// In a turn of a durable bird, and in a transaction, it waits for the commit, and is dropped if that change is undone.
    /// The sender's later messages to this bird wait behind it. [`send_now`](crate::calls::send_now) skips the wait.
    ///
    /// It is lost if the bird doesn't exist or has ended, after an hour, and if the waiting messages have used up
    /// [their memory](crate::Builder::inbox_bytes). Each loss is [counted](crate::Flock::counters), logged, and a
    /// [problem](crate::watching::Problem::MessagesLost) in health.
    pub fn do_send<M: Wire>(&self, message: M)
    where
        B: Hears<M>,
    {
        // The refusal ends the transaction from which this is sent.
        if B::DURABLE && restriction::refuse_plain_call(self.name()).is_err() {
            return;
        }
        if let Some(plane) = self.to.home().filter(|_| !interception::refuses_cast()) {
            self.cast(plane, message, plane.hlc());
        }
    }

    /// Prevents the bird's idle timeout, for example while a client is connected. Works from any
    /// nest. Until the guard is dropped, this sends a [`Chirp`] once per `period`, which must be
    /// shorter than the species' [idle time](crate::Builder::idle_after). These messages never
    /// start a bird.
    pub fn keep_awake(&self, period: Duration) -> KeepAwake
    where
        B: Hears<Chirp>,
    {
        let (bird, guard) = (self.clone(), Arc::default());
        let is_held = Arc::downgrade(&guard);
        if let Some(plane) = self.to.home() {
            plane.spawn(async move {
                while let Some(plane) =
                    bird.to.home().filter(|plane| is_held.strong_count() > 0 && !plane.is_closed())
                {
                    bird.cast(plane, Chirp, NEVER_STARTS);
                    tokio::time::sleep(period.max(Duration::from_millis(1))).await;
                }
            });
        }
        KeepAwake { _count: Some(guard) }
    }

    #[inline]
    fn cast<M: Wire>(&self, plane: &Arc<DataPlane>, message: M, made: Hlc)
    where
        B: Hears<M>,
    {
        let unsent = &mut TypedUnsentMessage::<B, M>::cast(message);
        underway::cast(plane, &self.to, &const { Callee::of::<B, M>() }, made, unsent);
    }
}

/// A call that hasn't been sent yet, made by [`BirdRef::send`]. Set its options, then await it.
#[must_use = "a call is made when it is awaited"]
pub struct Outgoing<B, M: Wire>(pub(crate) Deferred<Unsent<B, M>, M::Result>);

pub(crate) struct Unsent<B, M> {
    pub(crate) to: BirdRef<B>,
    pub(crate) message: M,
    pub(crate) deadline: Option<Duration>,
    /// Whether to wait while there is no room for the message.
    pub(crate) wait: bool,
}

impl<B, M: Wire> Outgoing<B, M> {
    /// Sets how long to wait for the answer after the message was sent. The default is 5 s. After
    /// that time, or up to 40 ms later, the call fails with [`CallError::TimedOut`].
    ///
    /// A call to another nest is never handled if it takes more than 71 minutes to reach its
    /// handler. This applies even with a longer deadline, because 71 minutes is the longest timeout
    /// that fits in the message header.
    pub fn deadline(mut self, within: Duration) -> Self {
        if let Deferred::Unsent(Some(call)) = &mut self.0 {
            call.deadline = Some(within);
        }
        self
    }

    /// Waits for room if the messages that wait on this nest have used up [their memory](crate::Builder::inbox_bytes),
    /// instead of failing with [`CallError::Overloaded`]. The call still fails if that is so on the bird's nest.
    ///
    /// Such a call is never [shed](crate::Builder::shed_after), so use this for bulk work.
    pub fn wait_when_full(mut self) -> Self {
        if let Deferred::Unsent(Some(call)) = &mut self.0 {
            call.wait = true;
        }
        self
    }
}

impl<B: Hears<M>, M: Wire> Outgoing<B, M> {
    /// Sends the message now, and returns a future for the answer. Use this to have several calls
    /// in flight at once. The messages stay in the order in which they were sent.
    pub fn at_once(self) -> Reply<M::Result> {
        self.0.at_once(|call| call.send(None))
    }
}

// No field is pinned: the message is moved out when it is sent, and `Reply` is `Unpin`.
impl<B, M: Wire> Unpin for Outgoing<B, M> {}

impl<B: Hears<M>, M: Wire> Future for Outgoing<B, M> {
    type Output = Result<M::Result, CallError>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.get_mut().0.poll(cx, |call, waker| call.send(Some(waker)))
    }
}

impl<B, M: Wire> fmt::Debug for Outgoing<B, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").finish_non_exhaustive()
    }
}

/// A call that is sent when its future is polled for the first time.
pub(crate) enum Deferred<T, R> {
    /// `None` only while the call is being sent.
    Unsent(Option<T>),
    Sent(Reply<R>),
}

impl<T, R> Deferred<T, R> {
    pub(super) fn at_once(self, send: impl FnOnce(T) -> Reply<R>) -> Reply<R> {
        match self {
            Self::Unsent(call) => call.map_or_else(|| Reply::failed(CallError::Interrupted), send),
            Self::Sent(reply) => reply,
        }
    }

    /// Polls the reply. The first poll calls `send`, and passes it the polling task's waker.
    #[inline]
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        send: impl FnOnce(T, &Waker) -> Reply<R>,
    ) -> Poll<Result<R, CallError>> {
        if let Self::Unsent(call) = self {
            // `call` is `None` only if an earlier poll took it and then panicked in `send`.
            let Some(call) = call.take() else { return Poll::Ready(Err(CallError::Interrupted)) };
            let reply = send(call, cx.waker());
            let is_waiting = !reply.call.waits_for_room() && reply.completion.is_waiting();
            *self = Self::Sent(reply);
            if is_waiting {
                return Poll::Pending;
            }
        }
        match self {
            Self::Sent(reply) => Pin::new(reply).poll(cx),
            Self::Unsent(_) => Poll::Pending,
        }
    }
}

impl<B, M> Unsent<B, M> {
    pub(super) const fn new(to: BirdRef<B>, message: M) -> Self {
        Self { to, message, deadline: None, wait: false }
    }
}

impl<B: Hears<M>, M: Wire> Unsent<B, M> {
    /// Registers the call as pending and sends it. `waker` belongs to the task awaiting the answer,
    /// if there is one yet.
    #[inline]
    pub(super) fn send(self, waker: Option<&Waker>) -> Reply<M::Result> {
        if let Some(interceptor) = interception::current() {
            if B::DURABLE {
                return self.send_with_key(interceptor, waker);
            }
            if let Err(error) = interceptor.admit_without_key() {
                return Reply::failed(error);
            }
        }
        let Self { to, message, deadline, wait } = self;
        let to = to.into_target();
        let mut reply = Reply {
            completion: Completion::new(waker, decode_answer::<B, M>),
            call: Underway::new(&const { Callee::of::<B, M>() }),
            #[cfg(feature = "testing")]
            as_sent,
        };
        let caller = Some(&reply.completion);
        let mut unsent =
            TypedUnsentMessage::<B, M> { message: Some(message), caller, bird: PhantomData };
        let call = NewCall { to, caller: reply.completion.clone(), deadline, wait };
        let sent = reply.call.send(call, &mut unsent);
        match sent {
            Ok(()) => reply,
            Err(error) => Reply::failed(error),
        }
    }

    #[cold]
    fn send_with_key(
        self,
        interceptor: Arc<dyn Interceptor>,
        waker: Option<&Waker>,
    ) -> Reply<M::Result> {
        let to = self.to.into_target();
        let payload = match to.encode(B::SPECIES, &self.message) {
            Ok(payload) => payload.0.clone(),
            Err(error) => return Reply::failed(error),
        };
        let call = PlainCall {
            to,
            callee: &const { Callee::of::<B, M>() },
            message: B::ID,
            payload,
            handlers: message_handler::of::<B>(),
            must_exist: false,
            deadline: self.deadline,
            wait: self.wait,
        };
        Reply::with_key(interceptor, call, Completion::new(waker, decode_answer::<B, M>))
    }
}

pub(super) struct TypedUnsentMessage<'a, B, M: Wire> {
    /// `None` once it is in its envelope.
    pub(super) message: Option<M>,
    /// `None` for a cast.
    caller: Option<&'a Arc<Completion<M::Result>>>,
    bird: PhantomData<B>,
}

impl<B, M: Wire> TypedUnsentMessage<'_, B, M> {
    #[inline]
    pub(super) const fn cast(message: M) -> Self {
        Self { message: Some(message), caller: None, bird: PhantomData }
    }
}

impl<B: Hears<M>, M: Wire> UnsentMessage for TypedUnsentMessage<'_, B, M> {
    fn slot(&mut self) -> &mut dyn ValueSlot {
        &mut self.message
    }

    fn make_envelope(&mut self, info: &CallInfo) -> Envelope {
        typed::<B, M>(*info, filled(self.message.take()), self.caller.cloned())
    }
}

#[cfg(feature = "testing")]
fn as_sent<R: serde::Serialize + serde::de::DeserializeOwned>(
    call: &Underway,
    answer: R,
) -> Result<R, CallError> {
    let mut slot = Some(answer);
    call.recode_answer(&mut slot)?;
    Ok(filled(slot))
}

/// A future for the answer to a call that has been sent. Dropping it cancels the call.
#[must_use = "dropping it cancels the call"]
pub struct Reply<R> {
    completion: Arc<Completion<R>>,
    call: Underway,
    /// Round-trips the answer of a local bird through the codec.
    #[cfg(feature = "testing")]
    as_sent: fn(&Underway, R) -> Result<R, CallError>,
}

impl<R> Reply<R> {
    pub(crate) fn failed(error: CallError) -> Self {
        Self::of_encoded(Completion::failed(error), Underway::new(&Callee::NONE))
    }

    /// Waits until the call has its outcome, and leaves that in place.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.call.poll_room(cx);
        self.completion.poll_end(cx)
    }

    /// The nest of a call that has failed on its way, unless that nest is shut down.
    pub(super) fn nest_if_failed(&self) -> Option<Arc<DataPlane>> {
        self.call.nest().filter(|plane| self.completion.has_failed() && !plane.is_closed()).cloned()
    }

    fn of_encoded(completion: Arc<Completion<R>>, call: Underway) -> Self {
        Self {
            completion,
            call,
            #[cfg(feature = "testing")]
            as_sent: |_, answer| Ok(answer),
        }
    }
}

impl<R: Send + 'static> Reply<R> {
    pub(crate) fn with_key(
        interceptor: Arc<dyn Interceptor>,
        call: PlainCall,
        completion: Arc<Completion<R>>,
    ) -> Self {
        match interceptor.call_with_key(call, completion.clone()) {
            Ok(()) => Self::of_encoded(completion, Underway::new(&Callee::NONE)),
            Err(error) => Self::failed(error),
        }
    }

    pub(crate) fn of_attempt(
        plane: &Arc<DataPlane>,
        attempt: Attempt<'_>,
        decode: DecodeAnswer<R>,
    ) -> Self {
        let completion = Completion::new(None, decode);
        match Underway::of_attempt(plane, attempt, completion.clone()) {
            Ok(call) => Self::of_encoded(completion, call),
            Err(error) => Self::failed(error),
        }
    }
}

// No field is pinned: the future in it is boxed, and the answer is moved out.
impl<R> Unpin for Reply<R> {}

impl<R> Future for Reply<R> {
    type Output = Result<R, CallError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        this.call.poll_room(cx);
        let Poll::Ready(mut outcome) = this.completion.poll(cx) else { return Poll::Pending };
        // A reply from another nest has already removed the call from `pending_calls`.
        let is_local = this.completion.is_pending_call();
        #[cfg(feature = "testing")]
        if is_local && let Ok(answer) = outcome {
            outcome = (this.as_sent)(&this.call, answer);
        }
        this.call.finish(is_local, outcome.as_mut().err());
        Poll::Ready(outcome)
    }
}

impl<R> Drop for Reply<R> {
    #[inline]
    fn drop(&mut self) {
        if self.call.is_open() {
            self.completion.abandon();
            self.call.cancel(self.completion.is_pending_call());
        }
    }
}

impl<R> fmt::Debug for Reply<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}
