//! A call that waits for an outcome. `waiters` has the bird's side.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::{Hlc, MessageId, Time};

use crate::base::error::CallError;
use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::pending_calls::DecodeAnswer;
use crate::cluster::delivery::send::Target;
use crate::durable::calls::any_answer::{self, AnyAnswer};
use crate::durable::calls::durable_call::KEYED_DEADLINE;
use crate::durable::calls::terms::{CallMode, Pending, WRAPPED_CALL, Wrapped};
use crate::durable::calls::waiters::{OVERLAP, RENEW_EVERY};
use crate::engine::bird::field_rules::decode_answer;
use crate::engine::bird::{Durable, Hears, Wire};
use crate::engine::calls::ATTEMPTS_THAT_CRASH;
use crate::engine::calls::callee::Callee;
use crate::engine::calls::measurement;
use crate::engine::calls::request::{Deferred, Outgoing, Unsent};

/// What a method returns for [`until_some`](Outgoing::until_some): an `Option<T>`, or a `Result<Option<T>, E>`.
#[diagnostic::on_unimplemented(
    message = "`until_some` can't wait for a `{Self}`",
    label = "the method must return an `Option<T>` or a `Result<Option<T>, E>`"
)]
pub trait MaybeOutcome: sealed::Sealed {
    /// What the wait ends with: the `T`, or a `Result<T, E>`.
    type Outcome;

    /// Returns `None` if the wait goes on.
    fn into_outcome(self) -> Option<Self::Outcome>;
}

mod sealed {
    pub trait Sealed {
        const IS_RESULT: bool;
    }

    impl<T> Sealed for Option<T> {
        const IS_RESULT: bool = false;
    }

    impl<T, E> Sealed for Result<Option<T>, E> {
        const IS_RESULT: bool = true;
    }
}

impl<T> MaybeOutcome for Option<T> {
    type Outcome = T;

    fn into_outcome(self) -> Self {
        self
    }
}

impl<T, E> MaybeOutcome for Result<Option<T>, E> {
    type Outcome = Result<T, E>;

    fn into_outcome(self) -> Option<Result<T, E>> {
        self.transpose()
    }
}

impl<B: Hears<M> + Durable, M: Wire> Outgoing<B, M> {
    /// Waits until a method that only reads returns `Some`. The method runs now, and again after each change
    /// of the bird. For example, `order.outcome().until_some().await` waits for a payment that a job makes.
    /// The method may also return a `Result<Option<T>, E>`. Its `Err` then ends the wait, too.
    ///
    /// The wait goes on through moves and the death of the bird's nest, and holds up neither the bird nor its
    /// move. A value that is there only for a moment may be missed, so let the outcome stay. If the bird
    /// deletes itself during the wait, the method still sees its last state.
    ///
    /// That last state isn't stored. A waiter misses it if it comes late, if the nest dies, if the commit takes
    /// more than 4 s, or if its message has more than 4 KiB. So if clients may come late, let a reminder delete
    /// the bird some time afterwards.
    ///
    /// Each wait that ends counts once in `flock_calls_total`, also if it times out. It doesn't count in
    /// `flock_call_seconds`.
    ///
    /// # Errors
    /// [`TimedOut`](CallError::TimedOut) after the deadline, which is 30 s by default. That cancels nothing,
    /// so you can wait again. [`NotEncodable`](CallError::NotEncodable) if the method writes; its turn is
    /// undone then. [`NoSuchBird`](CallError::NoSuchBird) if the bird deletes itself without an outcome.
    /// Those of any call that a repeat wouldn't change.
    pub fn until_some<T: Send + 'static>(self) -> UntilSome<T>
    where
        M::Result: MaybeOutcome<Outcome = T>,
    {
        let Deferred::Unsent(Some(Unsent { to, message, deadline, .. })) = self.0 else {
            return UntilSome(State::Ready(Err(CallError::Interrupted)), PhantomData);
        };
        let wait = to.to.encode(B::SPECIES, &message).map(|payload| Wait {
            to: to.into_target(),
            callee: &const { Callee::of::<B, M>() },
            pending: if <M::Result as sealed::Sealed>::IS_RESULT {
                Pending::OkNone
            } else {
                Pending::None
            },
            message: B::ID,
            payload: payload.0.clone(),
            decode: |plane, bytes| {
                let outcome = decode_answer::<B, M>(plane, bytes)?.into_outcome();
                Ok(outcome.map(|outcome| Box::new(outcome) as AnyAnswer))
            },
            within: deadline.unwrap_or(KEYED_DEADLINE),
        });
        UntilSome(State::Ready(wait), PhantomData)
    }
}

/// The future of [`Outgoing::until_some`]. It begins when it is awaited, and dropping it ends the wait.
#[must_use = "a call is made when it is awaited"]
pub struct UntilSome<T>(State, PhantomData<fn() -> T>);

enum State {
    Ready(Result<Wait, CallError>),
    Running(BoxFuture<'static, Result<AnyAnswer, CallError>>),
}

struct Wait {
    to: Target,
    callee: &'static Callee,
    pending: Pending,
    message: MessageId,
    payload: Vec<u8>,
    decode: DecodeAnswer<Option<AnyAnswer>>,
    within: Duration,
}

impl<T> UntilSome<T> {
    /// Sets how long to wait in all.
    pub fn deadline(mut self, within: Duration) -> Self {
        if let State::Ready(Ok(wait)) = &mut self.0 {
            wait.within = within;
        }
        self
    }
}

impl<T: Send + 'static> Future for UntilSome<T> {
    type Output = Result<T, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        any_answer::typed(self.0.poll(cx))
    }
}

impl State {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<AnyAnswer, CallError>> {
        loop {
            match self {
                Self::Running(wait) => return wait.as_mut().poll(cx),
                Self::Ready(wait) => {
                    let wait = std::mem::replace(wait, Err(CallError::Interrupted))?;
                    *self = Self::Running(Box::pin(wait.run()));
                }
            }
        }
    }
}

impl<T> fmt::Debug for UntilSome<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UntilSome").finish_non_exhaustive()
    }
}

struct Waiting<'a> {
    wait: &'a Wait,
    plane: &'a Arc<DataPlane>,
    /// All calls of the wait carry this time, so that none of them starts a bird that was stopped after the wait
    /// began.
    made: Hlc,
    deadline: Time,
}

impl Wait {
    async fn run(self) -> Result<AnyAnswer, CallError> {
        let plane = self.to.home().ok_or(CallError::Unbound)?;
        let deadline = plane.now() + self.within;
        let outcome =
            Waiting { wait: &self, plane, made: plane.hlc(), deadline }.wait_with_retries().await;
        measurement::waited(&self.to, &self.callee.kind, outcome.as_ref().err());
        outcome
    }
}

impl Waiting<'_> {
    /// Sends one call, at once.
    fn ask(&self) -> impl Future<Output = Result<Option<AnyAnswer>, CallError>> + use<> {
        let Self { wait, plane, made, deadline } = *self;
        let mode = CallMode::Reading(wait.pending);
        let body = Wrapped { mode, message: wait.message, payload: &wait.payload }.write();
        let info = CallInfo { made, ..CallInfo::new(plane.me(), wait.callee.id, WRAPPED_CALL) };
        let within = deadline.since(plane.now()).min(RENEW_EVERY + OVERLAP);
        plane.call_decoding(wait.to.name().as_str(), info, &body, within, wait.decode)
    }

    /// Keeps a call open at the bird by sending a new one at intervals. Returns when the newest is answered, or when
    /// the one before it has an answer that ends the wait.
    async fn watch(&self) -> Result<Option<AnyAnswer>, CallError> {
        let ask = || Box::pin(self.ask());
        let mut newest = ask();
        let mut previous = None;
        loop {
            let earlier = previous.take();
            tokio::select! {
                biased;
                Some(last) = final_answer(earlier) => return last,
                answer = &mut newest => return answer,
                () = self.plane.side.pause(RENEW_EVERY) => {}
            }
            if self.plane.is_closed() {
                return Err(CallError::Leaving);
            }
            previous = Some(std::mem::replace(&mut newest, ask()));
        }
    }

    async fn wait_with_retries(&self) -> Result<AnyAnswer, CallError> {
        let Self { plane, deadline, .. } = *self;
        let mut backoff = Backoff::CALLS;
        let mut crashes = 0;
        loop {
            let error = match self.watch().await {
                Ok(Some(outcome)) => return Ok(outcome),
                Ok(None) | Err(CallError::TimedOut) => None,
                Err(error) => Some(error),
            };
            crashes = if error == Some(CallError::Crashed) { crashes + 1 } else { 0 };
            let error = match error {
                Some(error)
                    if !should_retry(&error)
                        || crashes == ATTEMPTS_THAT_CRASH
                        || plane.is_closed() =>
                {
                    return Err(error);
                }
                Some(error) => {
                    plane.side.pause(backoff.advance().min(deadline.since(plane.now()))).await;
                    error
                }
                None => {
                    backoff = Backoff::CALLS;
                    CallError::TimedOut
                }
            };
            if plane.now() >= deadline {
                let names_cause = matches!(
                    error,
                    CallError::NotStored { .. } | CallError::NoQuorum | CallError::Overloaded
                );
                return Err(if names_cause { error } else { CallError::TimedOut });
            }
        }
    }
}

/// Awaits a call that a newer one has replaced. Returns its answer if that ends the wait, because a bird that has
/// deleted itself gives that answer only once. The newer call would reach the next bird of its name.
async fn final_answer(
    call: Option<impl Future<Output = Result<Option<AnyAnswer>, CallError>>>,
) -> Option<Result<Option<AnyAnswer>, CallError>> {
    Some(call?.await).filter(|answer| matches!(answer, Ok(Some(_)) | Err(CallError::NoSuchBird)))
}

fn should_retry(error: &CallError) -> bool {
    !planted(Bug::ImpatientWaiters) && (error.is_transient() || *error == CallError::Crashed)
}
