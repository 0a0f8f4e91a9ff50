//! Calls that only a durable bird can take: those with a key, and fresh reads.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::{Hlc, MessageId};
use serde::de::DeserializeOwned;

use crate::base::codec::Value;
use crate::base::documents::patches::Report;
use crate::base::error::CallError;
use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::pending_calls::{Completion, DecodeAnswer};
use crate::cluster::delivery::send::Target;
use crate::durable::calls::any_answer::{self, AnyAnswer};
use crate::durable::calls::outcomes;
use crate::durable::calls::repeats::KeyedMessage;
use crate::durable::calls::terms::{
    CallMode, IF_EXISTS, MAX_KEY, WRAPPED_CALL, Wrapped, is_in_repeated_job,
};
use crate::durable::patches::wire::PATCH;
use crate::engine::bird::field_rules::decode_answer;
use crate::engine::bird::handlers::Handlers;
use crate::engine::bird::{Durable, Hears, Wire, message_handler};
use crate::engine::calls::ATTEMPTS_THAT_CRASH;
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::callee::Callee;
use crate::engine::calls::interception::{self, PlainCall};
use crate::engine::calls::request::{Deferred, Outgoing, Reply, Unsent};
use crate::engine::calls::underway::Attempt;

/// The default deadline of a keyed call. It outlasts the time that nests take to declare one dead,
/// even under a quorum policy.
pub(crate) const KEYED_DEADLINE: Duration = Duration::from_secs(30);

impl<B: Hears<M> + Durable, M: Wire> Outgoing<B, M> {
    /// Gives the call an idempotency key, so that it takes effect once. Flock repeats the call through
    /// crashes, moves and partitions until its deadline, which is 30 s by default.
    ///
    /// The bird stores the key and its answer together with the handler's changes. Another call to
    /// this bird with the same key gets that answer, even if it is an `Err`, from any nest, for
    /// [24 hours](crate::Builder::keep_keys_for). So after any error it is safe to call again.
    ///
    /// A handler of several turns never runs again once its first turn is committed. If it is
    /// interrupted later, the call and all its repeats fail with [`CallError::Unfinished`].
    ///
    /// The species must be durable:
    ///
    /// ```compile_fail,E0599
    /// # use actix::prelude::*; use flock_actix::birds::{Bird, Hatching}; use flock_actix::calls::Chirp; use flock_actix::{BirdRef, bird};
    /// # struct Counter;
    /// # impl Actor for Counter { type Context = Context<Self>; }
    /// # impl Bird for Counter {
    /// #     type Args = ();
    /// #     async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> { Ok(Counter) }
    /// # }
    /// bird!(Counter as "counter" {});
    /// # fn main() {}
    /// async fn chirp(robin: &BirdRef<Counter>) {
    ///     robin.send(Chirp).once("order-17").await;
    /// }
    /// ```
    ///
    /// Calls with keys aren't ordered. Each costs one commit, and at most one read of the store. After three
    /// panics the call fails with `Crashed`, and they count as one crash of the bird.
    ///
    /// The panics of an ask, and of a keyed call in a job's later attempts, don't count as crashes.
    ///
    /// To get the stored answer of a bird that was stopped or deleted, the calling nest needs the store, or the
    /// bird must have an id.
    ///
    /// A keyed call that changes nothing creates no bird, and leaves a stopped one as it is. Only its key remains,
    /// until that expires. In SQL, `flock_birds` has a deletion marker for such a name, which goes after an hour.
    /// Exception: a stopped bird with jobs or undelivered outbox messages passes them to the next bird of its name,
    /// which any call then creates.
    ///
    /// The encoded answer can be as large as a state. With a larger one the call fails with `NotEncodable`. A
    /// method is then undone. A hand-written handler takes effect, and the repeats fail, too.
    ///
    /// # A repeat must be the same message
    ///
    /// Flock compares a repeat with the first call. The order within a map doesn't count, but a set is encoded
    /// as a list. So use a `BTreeSet` instead of a `HashSet`.
    ///
    /// `#[message(not_compared(request_id))]` leaves an argument out of the comparison. Add it in the same
    /// release as the argument, or a repeat that reaches the other build can fail with `KeyReused`. Such an
    /// argument can't have `#[serde(rename)]`, and its message can't be `transparent`.
    ///
    /// A field that has its default doesn't count either. Flock learns the defaults of a type by decoding a
    /// message once without each field, and remembers them. One call gets up to 1,024 such trials, with 32 MiB
    /// in all. So a message of 1 MiB gets 32, and a field beyond those counts in the comparison. So does a
    /// field whose default differs each time, such as a random id. If a release changes a default, the old
    /// default in the old build and the new one in the new build count as equal.
    ///
    /// # Errors
    /// [`KeyReused`](CallError::KeyReused) if the key belongs to another message, and
    /// [`BadKey`](CallError::BadKey) unless it has 1 to 255 bytes. Those of any call.
    pub fn once(self, key: impl AsRef<[u8]>) -> DurableCall<M::Result> {
        match key.as_ref() {
            key if (1..=MAX_KEY).contains(&key.len()) => self.with_terms(Some(key.into())),
            _ => DurableCall(State::Ready(Err(CallError::BadKey)), PhantomData),
        }
    }

    /// Makes the bird check with its store that no other instance has changed its state. The answer
    /// then shows every change that was answered before this call began, also during a partition. That
    /// costs one read of the store. A call that writes needs no such check.
    pub fn fresh(self) -> DurableCall<M::Result> {
        self.with_terms(None)
    }

    fn with_terms(self, key: Option<Box<[u8]>>) -> DurableCall<M::Result> {
        // A message that was already sent can't be wrapped any more.
        let Deferred::Unsent(Some(Unsent { to, message, deadline, wait })) = self.0 else {
            return DurableCall(State::Ready(Err(CallError::Interrupted)), PhantomData);
        };
        let call = Call {
            to: to.into_target(),
            callee: &const { Callee::of::<B, M>() },
            message: B::ID,
            payload: Vec::new(),
            decode: |plane, bytes| Ok(Box::new(decode_answer::<B, M>(plane, bytes)?)),
            handlers: message_handler::of::<B>(),
            key,
            is_compared: true,
            is_retried: true,
            must_exist: false,
            deadline,
            wait,
        };
        DurableCall(State::Ready(call.with_message(&message)), PhantomData)
    }
}

/// A call with a [key](Outgoing::once), or a [fresh](Outgoing::fresh) read. It is sent when it is
/// awaited. Dropping it ends the waiting, but its handler may still run.
#[must_use = "a call is made when it is awaited"]
pub struct DurableCall<R>(State, PhantomData<fn() -> R>);

enum State {
    Ready(Result<Box<Call>, CallError>),
    Running(BoxFuture<'static, Result<AnyAnswer, CallError>>),
}

struct Call {
    to: Target,
    callee: &'static Callee,
    message: MessageId,
    payload: Vec<u8>,
    decode: DecodeAnswer<AnyAnswer>,
    handlers: &'static Handlers,
    /// `None` for a fresh read.
    key: Option<Box<[u8]>>,
    /// Whether the key may have been used for another message.
    is_compared: bool,
    /// Whether a keyed call makes further attempts.
    is_retried: bool,
    must_exist: bool,
    deadline: Option<Duration>,
    wait: bool,
}

impl DurableCall<Report> {
    pub(crate) fn of_patch<B: Durable>(bird: &BirdRef<B>, payload: Vec<u8>, key: &[u8]) -> Self {
        let call = Box::new(Call {
            to: bird.to.clone(),
            callee: &const { Callee::of_own_message::<B>("flock.patch", PATCH) },
            message: PATCH,
            payload,
            decode: |plane, bytes| Ok(Box::new(plane.decode_own::<Report>(bytes)?)),
            handlers: message_handler::of::<B>(),
            key: Some(key.into()),
            is_compared: true,
            is_retried: true,
            must_exist: true,
            deadline: None,
            wait: true,
        });
        let is_valid = (1..=MAX_KEY).contains(&key.len());
        Self(State::Ready(is_valid.then_some(call).ok_or(CallError::BadKey)), PhantomData)
    }
}

#[cfg(feature = "ws")]
impl DurableCall<Vec<u8>> {
    /// The call leaves its answer encoded. It makes one attempt, because a later one might overtake the caller's next call.
    pub(crate) fn of_plain_call(call: PlainCall, key: &[u8]) -> Self {
        let PlainCall { to, callee, message, payload, handlers, must_exist, deadline, wait } = call;
        let call = Box::new(Call {
            to,
            callee,
            message,
            payload,
            decode: |_, bytes| Ok(Box::new(bytes.to_vec())),
            handlers,
            key: Some(key.into()),
            is_compared: true,
            is_retried: false,
            must_exist,
            deadline,
            wait,
        });
        let is_valid = key.len() <= MAX_KEY;
        Self(State::Ready(is_valid.then_some(call).ok_or(CallError::BadKey)), PhantomData)
    }
}

impl<R> DurableCall<R> {
    /// For a key that Flock has made for this one message. The call gets the answer in the key's receipt,
    /// however another build has written the message.
    pub(crate) fn known_by_its_key(mut self) -> Self {
        if let State::Ready(Ok(call)) = &mut self.0 {
            call.is_compared = false;
        }
        self
    }

    /// Lets the call fail with [`NoSuchBird`](CallError::NoSuchBird) unless the store has the bird, awake or asleep.
    /// So a mistyped id creates no bird, and neither does that of a deleted or stopped one.
    pub fn if_exists(mut self) -> Self {
        if let State::Ready(Ok(call)) = &mut self.0 {
            call.must_exist = true;
        }
        self
    }

    /// Sets how long to wait for the answer, over all attempts.
    pub fn deadline(mut self, within: Duration) -> Self {
        if let State::Ready(Ok(call)) = &mut self.0 {
            call.deadline = Some(within);
        }
        self
    }
}

impl<R: DeserializeOwned + Send + 'static> Future for DurableCall<R> {
    type Output = Result<R, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        any_answer::typed(self.0.poll(cx))
    }
}

impl State {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<AnyAnswer, CallError>> {
        loop {
            match self {
                Self::Running(call) => return call.as_mut().poll(cx),
                Self::Ready(call) => {
                    let call = std::mem::replace(call, Err(CallError::Interrupted))?;
                    *self = Self::Running(call.begin());
                }
            }
        }
    }
}

impl<R> fmt::Debug for DurableCall<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DurableCall").finish_non_exhaustive()
    }
}

impl Call {
    fn with_message(self, message: &dyn Value) -> Result<Box<Self>, CallError> {
        let payload = self.to.encode(self.callee.kind.species, message)?;
        Ok(Box::new(Self { payload: payload.0.clone(), ..self }))
    }

    fn begin(self: Box<Self>) -> BoxFuture<'static, Result<AnyAnswer, CallError>> {
        let Some(interceptor) = interception::current().filter(|_| self.key.is_none()) else {
            return Box::pin(async move { self.run().await });
        };
        // The commit of the key's receipt shows that the answer is fresh.
        let Self {
            to, callee, message, payload, handlers, must_exist, deadline, wait, decode, ..
        } = *self;
        let call = PlainCall { to, callee, message, payload, handlers, must_exist, deadline, wait };
        Box::pin(Reply::with_key(interceptor, call, Completion::new(None, decode)))
    }

    async fn run(&self) -> Result<AnyAnswer, CallError> {
        let plane = self.to.home().ok_or(CallError::Unbound)?;
        // One permit of the load shedder covers all attempts, so that no call is shed after an attempt with an
        // unknown outcome.
        let _permit = if self.wait { None } else { self.callee.admit(plane, &self.to)? };
        let Some(key) = &self.key else {
            let within = self.deadline.unwrap_or(plane.settings.call_deadline);
            return self.attempt(plane, CallMode::Fresh, plane.hlc(), within).await;
        };
        let answer = self.call_with_retries(plane, key).await;
        #[cfg(feature = "testing")]
        if answer.is_ok()
            && plane.settings.delivers_twice.load(std::sync::atomic::Ordering::Relaxed)
        {
            return self.call_with_retries(plane, key).await;
        }
        answer
    }

    /// Repeats a keyed call until it has an outcome that another attempt wouldn't change.
    async fn call_with_retries(
        &self,
        plane: &Arc<DataPlane>,
        key: &[u8],
    ) -> Result<AnyAnswer, CallError> {
        // All attempts carry the time of the first. A call never starts a bird that was stopped after the call was
        // made, so no retry can start a bird that is stopped meanwhile.
        let made = plane.hlc();
        let per_attempt = match self.deadline {
            Some(within) if !self.is_retried => within,
            _ if self.message == PATCH => plane.settings.restart_deadline(),
            _ => plane.settings.call_deadline,
        };
        let in_all =
            if self.is_retried { self.deadline.unwrap_or(KEYED_DEADLINE) } else { per_attempt };
        let deadline = plane.now() + in_all;
        let mut backoff = Backoff::CALLS;
        let mut crashes = 0;
        let mut is_in_doubt = false;
        let mut is_repeat = is_in_repeated_job();
        loop {
            let within = deadline.since(plane.now()).min(per_attempt);
            let mode = CallMode::Once { key, is_repeat };
            is_repeat = true;
            let error = match self.attempt(plane, mode, made, within).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            crashes += u32::from(error == CallError::Crashed);
            match error {
                CallError::Crashed if crashes < ATTEMPTS_THAT_CRASH => {}
                CallError::Leaving if plane.is_closed() => return Err(error),
                _ if error.is_transient() => is_in_doubt |= error.leaves_doubt(),
                CallError::NoSuchBird
                | CallError::WrongSpecies { .. }
                | CallError::Grounded { .. }
                | CallError::NotHatched { .. }
                | CallError::NotHeard => {
                    let error = if is_in_doubt { CallError::OutcomeUnknown } else { error };
                    let message =
                        || KeyedMessage::new(&self.wrapped(CallMode::Fresh), self.handlers);
                    let stored =
                        outcomes::stored(&self.to, key, self.is_compared.then(message)).await;
                    return (self.decode)(plane, &stored.unwrap_or(Err(error))?);
                }
                // An earlier attempt may still arrive, and succeed.
                CallError::TryLater { .. } if is_in_doubt => return Err(CallError::OutcomeUnknown),
                CallError::KeyReused if !self.is_compared => {
                    return (self.decode)(plane, &outcomes::first_answer(&self.to, key).await?);
                }
                _ => return Err(error),
            }
            if !self.is_retried {
                return Err(error);
            }
            let left = deadline.since(plane.now());
            let pause = backoff.advance();
            plane.side.pause(pause.min(left)).await;
            if left <= pause {
                return Err(if is_in_doubt { CallError::TimedOut } else { error });
            }
            if planted(Bug::ShedRepeats) {
                self.callee.admit(plane, &self.to)?;
            }
        }
    }

    fn attempt(
        &self,
        plane: &Arc<DataPlane>,
        mode: CallMode<'_>,
        made: Hlc,
        within: Duration,
    ) -> Reply<AnyAnswer> {
        let Self { to, callee, wait, .. } = self;
        let wrapper = if self.must_exist { IF_EXISTS } else { WRAPPED_CALL };
        let info = CallInfo { made, ..CallInfo::new(plane.me(), callee.id, wrapper) };
        let body = &self.wrapped(mode).write();
        Reply::of_attempt(
            plane,
            Attempt { to, callee, info, body, within, wait: *wait },
            self.decode,
        )
    }

    fn wrapped<'a>(&'a self, mode: CallMode<'a>) -> Wrapped<'a> {
        Wrapped { mode, message: self.message, payload: &self.payload }
    }
}
