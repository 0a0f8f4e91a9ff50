//! A call, from [`BirdRef::send`] to its outcome.

use std::fmt;
use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use flock_proto::{BirdName, CallId, SpeciesId, Timeout};
use flock_proto::{Hlc, Needs};
use tokio::time::timeout;

use crate::bird::field_rules::decode_answer;
use crate::bird::message_handler::typed;
use crate::bird::{Chirp, Hears, KeepAwake, Wire};
use crate::calls::bird_ref::BirdRef;
use crate::calls::measurement::{self, Measurement};
use crate::delivery::DataPlane;
use crate::delivery::call_info::{CallInfo, NEVER_STARTS};
use crate::delivery::envelope::Envelope;
use crate::delivery::missing_labels::Need;
use crate::delivery::pending_calls::{Completion, DecodeAnswer};
use crate::delivery::send::{Full, NoRoom, Sent, Target, Way};
use crate::delivery::stats::{CallKind, CallRoute};
use crate::durable::transactions::scope;
use crate::error::CallError;
use crate::older;
use crate::overload::shedder::Pass;
use crate::spans::{self, Parent};

impl<B> BirdRef<B> {
    /// Sends a message to the bird and waits for the answer.
    ///
    /// The message is sent when the future is polled for the first time, or by
    /// [`at_once`](Outgoing::at_once). (actix's `Addr::send` sends it immediately.) Dropping the
    /// future cancels the call: a handler that hasn't begun doesn't run.
    ///
    /// ```
    /// # use actix::prelude::*;
    /// # use flock_actix::{Bird, Hatching, bird};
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
    /// use flock_actix::{BirdRef, CallError};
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
    /// Each [`CallError`](crate::CallError) says whether the bird may have handled the call.
    pub fn send<M: Wire>(&self, message: M) -> Outgoing<B, M>
    where
        B: Hears<M>,
    {
        Outgoing(Deferred::Unsent(Some(Unsent::new(self.clone(), message))))
    }

    /// Sends a message without waiting for an answer (a *cast*), as `Addr::do_send` does.
    ///
    /// The message may be lost silently: if the bird doesn't exist, if its mailbox or a buffer on the
    /// way is full, or if no link to its nest is open.
    pub fn do_send<M: Wire>(&self, message: M)
    where
        B: Hears<M>,
    {
        // The refusal ends the transaction from which this is sent.
        if B::DURABLE && scope::refuse_plain_call(self.name()).is_err() {
            return;
        }
        if let Some(plane) = self.to.home() {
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
                    bird.to.home().filter(|it| is_held.strong_count() > 0 && !it.is_closed())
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
        let to = &self.to;
        let (mut info, within) = (info::<B, M>(plane, made), plane.settings.call_deadline);
        let parent =
            spans::are_on().then(|| spans::cast(to.name(), B::SHOWN_AS, B::NAME)).flatten();
        let way = if parent.is_none() { to.way(plane, info.species) } else { Way::Unknown };
        let sent = match plane.send_to(&way, to.name(), &info, within, B::SPECIES, &message) {
            Some(sent) => sent,
            None => {
                info.deadline = plane.now() + within;
                dispatch(plane, to, &way, envelope::<B, M>(plane, info, message, None, parent))
            }
        };
        match sent {
            Sent::Accepted => {}
            Sent::NoRoom(no_room) => plane.losses.lose(no_room.envelope),
            Sent::Failed(error) => plane.losses.lose_cast(to.name(), &error),
        }
    }
}

/// A call that hasn't been sent yet, made by [`BirdRef::send`]. Set its options, then await it.
#[must_use = "a call is made when it is awaited"]
pub struct Outgoing<B, M: Wire>(pub(crate) Deferred<Unsent<B, M>, M::Result>);

pub(crate) struct Unsent<B, M> {
    pub(crate) to: BirdRef<B>,
    pub(crate) message: M,
    pub(super) deadline: Option<Duration>,
    /// Whether to wait while there is no room for the message.
    pub(super) wait: bool,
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

    /// Waits for space if a local bird's mailbox or a send buffer is full, instead of failing with
    /// [`CallError::Overloaded`]. The call still fails if a remote bird's mailbox is full.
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
    /// Sends the call, unless it was already sent. Returns the future for its answer.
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
            let is_waiting = reply.room.is_none() && reply.completion.is_waiting();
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
        if spans::are_on() { self.send_as::<true>(waker) } else { self.send_as::<false>(waker) }
    }

    #[inline(never)]
    fn send_as<const TRACED: bool>(self, waker: Option<&Waker>) -> Reply<M::Result> {
        let Self { to: BirdRef { to, .. }, message, deadline, wait } = self;
        let Some(plane) = to.home() else { return Reply::failed(CallError::Unbound) };
        let within = deadline.unwrap_or(plane.settings.call_deadline);
        let callee = &const { Callee::of::<B, M>() };
        if B::DURABLE
            && let Err(error) = scope::refuse_plain_call(to.name())
        {
            return Reply::failed(error);
        }
        let pass = match B::DURABLE && !wait {
            true => match callee.admit(plane, &to) {
                Ok(pass) => pass.map(Box::new),
                Err(error) => return Reply::failed(error),
            },
            false => None,
        };
        let mut info = info::<B, M>(plane, plane.hlc());
        // Only an `Envelope` can carry the call's span.
        let way = if TRACED { Way::Unknown } else { to.way(plane, info.species) };
        let decode = decode_answer::<B, M::Result>;
        let Some(completion) =
            plane.pending_calls().add(&mut info, decode, within, waker, way.link())
        else {
            measurement::rejected(&to, &callee.kind);
            return Reply::failed(CallError::Overloaded);
        };
        let measurement = (TRACED || info.weight > 0).then(|| {
            let span = TRACED.then(|| spans::call(to.name(), B::SHOWN_AS, B::NAME));
            Measurement::begin(plane, info.weight, span)
        });
        let parent = measurement
            .as_ref()
            .filter(|_| TRACED)
            .and_then(|it| it.span.clone())
            .map(Parent::Local);
        let sent = match plane.send_to(&way, to.name(), &info, within, B::SPECIES, &message) {
            Some(sent) => sent,
            None => {
                let completion = Some(completion.clone());
                dispatch(
                    plane,
                    &to,
                    &way,
                    envelope::<B, M>(plane, info, message, completion, parent),
                )
            }
        };
        drop(way);
        let room = match sent {
            Sent::Accepted => None,
            Sent::NoRoom(no_room) => wait_or_lose(plane, &to, no_room, wait),
            Sent::Failed(error) => {
                plane.pending_calls().remove(info.id);
                measurement::failed(&to, &callee.kind, info.id, error.label(), measurement);
                return Reply::failed(error);
            }
        };
        Reply {
            to: Some(to),
            completion,
            id: info.id,
            room,
            callee,
            route: CallRoute::Remote,
            pass,
            measurement,
            #[cfg(feature = "testing")]
            as_sent: |plane, answer| as_sent::<B, _>(plane, answer),
        }
    }
}

/// Sends a message that needs an envelope, because no link has taken it directly.
#[inline(always)]
fn dispatch(
    plane: &Arc<DataPlane>,
    to: &Target,
    way: &Way<'_>,
    envelope: Result<Envelope, CallError>,
) -> Sent {
    match envelope {
        Ok(envelope) => match to.dispatch(plane, way, envelope) {
            Ok(()) => Sent::Accepted,
            Err(no_room) => Sent::NoRoom(no_room),
        },
        Err(error) => Sent::Failed(error),
    }
}

/// The metadata of a message `M` to a bird of species `B`.
fn info<B: Hears<M>, M: Wire>(plane: &DataPlane, made: Hlc) -> CallInfo {
    CallInfo { made, ..CallInfo::new(plane.me(), const { SpeciesId::of(B::SPECIES) }, B::ID) }
}

/// Wraps a message in an `Envelope`, for when the fast path to a remote nest wasn't taken. `caller`
/// is `None` for a cast.
#[inline(always)]
#[cfg_attr(not(feature = "testing"), expect(unused_variables, reason = "only tests encode here"))]
fn envelope<B: Hears<M>, M: Wire>(
    plane: &Arc<DataPlane>,
    info: CallInfo,
    message: M,
    caller: Option<Arc<Completion<M::Result>>>,
    parent: Option<Parent>,
) -> Result<Envelope, CallError> {
    #[cfg(feature = "testing")]
    let message = as_sent::<B, M>(plane, message)?;
    let envelope = typed::<B, M>(info, message, caller);
    Ok(match parent {
        Some(parent) => envelope.traced(parent),
        None => envelope,
    })
}

/// Round-trips a local message or answer through the codec. `TestFlock` enables this so that even
/// single-nest tests catch values that can't be sent to another nest.
#[cfg(feature = "testing")]
#[inline]
fn as_sent<B: crate::Bird, T: serde::Serialize + serde::de::DeserializeOwned>(
    plane: &Arc<DataPlane>,
    value: T,
) -> Result<T, CallError> {
    if !plane.settings.encodes_all {
        return Ok(value);
    }
    plane.decode(&crate::codec::encode_for(B::SPECIES, plane.members.format(), &value)?.0)
}

/// A future for the answer to a call that has been sent. Dropping it cancels the call.
#[must_use = "dropping it cancels the call"]
pub struct Reply<R> {
    /// `None` once the outcome has been returned. Until then, dropping the reply cancels the call.
    to: Option<Target>,
    completion: Arc<Completion<R>>,
    callee: &'static Callee,
    id: CallId,
    /// The `route` label under which the metrics count this call if its answer arrives encoded.
    route: CallRoute,
    room: Option<Room>,
    pass: Option<Box<Pass>>,
    measurement: Option<Box<Measurement>>,
    #[cfg(feature = "testing")]
    as_sent: fn(&Arc<DataPlane>, R) -> Result<R, CallError>,
}

/// What a call knows about its species and its message.
pub(super) struct Callee {
    pub(super) id: SpeciesId,
    pub(super) kind: CallKind,
    labels: &'static [&'static str],
    on_demand: bool,
}

impl Callee {
    const NONE: Self =
        Self { id: SpeciesId(0), kind: CallKind::OTHER, labels: &[], on_demand: false };

    pub(super) const fn of<B: Hears<M>, M: Wire>() -> Self {
        Self {
            id: SpeciesId::of(B::SPECIES),
            kind: CallKind::new(B::SPECIES, B::NAME),
            labels: B::NEST_LABELS,
            on_demand: B::DEMAND.is_some() || B::DURABLE,
        }
    }

    /// Refuses a new call to a durable bird in a rush. Keep the pass until the call has its outcome.
    pub(super) fn admit(&self, plane: &DataPlane, to: &Target) -> Result<Option<Pass>, CallError> {
        let Some(shedder) = &plane.shedder else { return Ok(None) };
        let pass = shedder.admit(&plane.view(), self.id, to.hash(), plane.now());
        pass.inspect_err(|it| {
            measurement::failed(to, &self.kind, CallId::default(), it.label(), None)
        })
    }
}

/// Refines a `NoSuchBird` error for an `OnDemand` species: finds out why the bird wasn't started.
/// This runs on the caller's nest, because the nest that replied may not know the species.
pub(super) fn why_not_started(plane: &DataPlane, hash: u64, species: SpeciesId) -> CallError {
    let view = plane.view();
    match view.runner(hash, Needs::new(species, &[])) {
        _ if older::may_include_0_1_0(&view) => CallError::OldNests,
        None => CallError::NoEligibleNest,
        Some(_) => CallError::NoSuchBird,
    }
}

/// A future that waits until there is room for a message, then sends the message.
type Room = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<R> Reply<R> {
    pub(crate) fn failed(error: CallError) -> Self {
        Self {
            to: None,
            completion: Completion::failed(error),
            id: CallId::default(),
            callee: &Callee::NONE,
            route: CallRoute::Remote,
            room: None,
            pass: None,
            measurement: None,
            #[cfg(feature = "testing")]
            as_sent: |_, answer| Ok(answer),
        }
    }
}

/// An attempt at a call whose message is already encoded.
pub(super) struct Attempt<'a> {
    pub(crate) to: &'a Target,
    pub(super) callee: &'static Callee,
    pub(super) info: CallInfo,
    pub(super) body: &'a [u8],
    pub(super) within: Duration,
    pub(super) wait: bool,
}

impl<R: Send + 'static> Reply<R> {
    pub(super) fn of_attempt(
        plane: &Arc<DataPlane>,
        attempt: Attempt<'_>,
        decode: DecodeAnswer<R>,
    ) -> Self {
        let Attempt { to, callee, mut info, body, within, wait } = attempt;
        if let Err(error) = scope::refuse_plain_call(to.name()) {
            return Self::failed(error);
        }
        // Start the timeout now. Deadlines are checked every 20 ms, and a timeout that started at
        // the next check could end 40 ms late.
        let timeout = Timeout::At(plane.now() + within);
        let Some(completion) = plane.pending_calls().add(&mut info, decode, timeout, None, None)
        else {
            measurement::rejected(to, &callee.kind);
            return Self::failed(CallError::Overloaded);
        };
        let CallKind { species, message, .. } = callee.kind;
        let span = spans::are_on().then(|| spans::call(to.name(), species, message));
        let measurement = (span.is_some() || info.weight > 0)
            .then(|| Measurement::begin(plane, info.weight, span.clone()));
        let envelope = plane.own_envelope(to.name().as_str(), &info, body, within);
        let envelope =
            envelope.map(|it| span.map(Parent::Local).into_iter().fold(it, Envelope::traced));
        let no_room = envelope.and_then(|it| to.dispatch(plane, &Way::Unknown, it).err());
        let room = no_room.and_then(|it| wait_or_lose(plane, to, it, wait));
        Self {
            to: Some(to.clone()),
            completion,
            callee,
            id: info.id,
            route: measurement::route_of(plane, to),
            room,
            pass: None,
            measurement,
            #[cfg(feature = "testing")]
            as_sent: |_, answer| Ok(answer),
        }
    }
}

// No field is pinned: the future in it is boxed, and the answer is moved out.
impl<R> Unpin for Reply<R> {}

impl<R> Future for Reply<R> {
    type Output = Result<R, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(room) = &mut self.room
            && room.as_mut().poll(cx).is_ready()
        {
            self.room = None;
        }
        let Poll::Ready(mut outcome) = self.completion.poll(cx) else { return Poll::Pending };
        self.room = None;
        self.pass = None;
        let Some(to) = self.to.take() else { return Poll::Ready(outcome) };
        let Some(plane) = to.home() else { return Poll::Ready(outcome) };
        // Find out whether the call was local or remote. A reply from another nest has already
        // removed the call from `pending_calls`. So if the call is still there, it was completed
        // locally and must be removed now.
        let mut route = self.route;
        if self.completion.is_pending_call() {
            route = CallRoute::Local;
            plane.pending_calls().remove(self.id);
            #[cfg(feature = "testing")]
            (outcome = outcome.and_then(|answer| (self.as_sent)(plane, answer)));
        }
        if let Err(error) = &mut outcome {
            self.on_failure(&to, plane, error);
        } else {
            let stats = plane.stats.calls.of(&self.callee.kind, self.id);
            stats.answered[route as usize].fetch_add(1, Ordering::Relaxed);
            if let Some(measurement) = self.measurement.take() {
                measurement.finish(plane, stats, route, None);
            }
        }
        Poll::Ready(outcome)
    }
}

impl<R> Reply<R> {
    /// Makes the error as precise as this nest can, and records it.
    #[cold]
    fn on_failure(&mut self, to: &Target, plane: &Arc<DataPlane>, error: &mut CallError) {
        if self.callee.on_demand && *error == CallError::NoSuchBird {
            *error = why_not_started(plane, to.hash(), self.callee.id);
        }
        if matches!(error, CallError::NoEligibleNest) {
            plane.check_labels(Need::new(self.callee.kind.species, self.callee.labels, &[]));
        }
        if matches!(error, CallError::TimedOut)
            && let Some(reason) = plane.why_retrying(to.name())
        {
            *error = CallError::NotHatched { reason };
        }
        measurement::failed(to, &self.callee.kind, self.id, error.label(), self.measurement.take());
    }

    #[cold]
    fn cancel(&mut self) {
        let Some(to) = self.to.take() else { return };
        self.completion.abandon();
        measurement::failed(&to, &self.callee.kind, self.id, "cancelled", self.measurement.take());
        if self.completion.is_pending_call()
            && let Some(plane) = to.home()
        {
            plane.give_up(self.id, to.name(), to.hash(), self.callee.id);
        }
    }
}

impl<R> Drop for Reply<R> {
    #[inline]
    fn drop(&mut self) {
        if self.to.is_some() {
            self.cancel();
        }
    }
}

impl<R> fmt::Debug for Reply<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").finish_non_exhaustive()
    }
}

/// Handles a call that a full queue rejected. Returns the future that retries it if the caller wants
/// to `wait`, and otherwise fails the call.
#[cold]
fn wait_or_lose(plane: &Arc<DataPlane>, to: &Target, no_room: NoRoom, wait: bool) -> Option<Room> {
    if !wait {
        plane.losses.lose(no_room.envelope);
        return None;
    }
    Some(Box::pin(wait_for_room(plane.clone(), to.name().clone(), no_room)))
}

/// Retries a message that a full queue rejected, until it is sent or its call ends.
async fn wait_for_room(plane: Arc<DataPlane>, name: BirdName, mut no_room: NoRoom) {
    // The longest pause between two attempts. The task can miss the notification that a queue has
    // room, so without this limit it could wait forever.
    const LOOK_AGAIN: Duration = Duration::from_millis(20);
    let hash = name.hash64();
    loop {
        let NoRoom { envelope, full } = no_room;
        let room = async {
            match full {
                Full::Inbox(entry) => entry.room().notified().await,
                Full::Link(link) => link.drained().await,
                Full::Queues => pending().await,
            }
        };
        let _ = timeout(LOOK_AGAIN, room).await;
        if envelope.is_over(plane.now()) {
            return envelope.fail(CallError::TimedOut);
        }
        match plane.dispatch(name.as_str(), hash, envelope) {
            Ok(()) => return,
            Err(again) => no_room = again,
        }
    }
}
