//! A call that waits for an outcome. `durable/calls/parked.rs` has the bird's side.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::{MessageId, SpeciesId};

use crate::bird::field_rules::decode_answer;
use crate::bird::{Durable, Hears, Wire};
use crate::calls::durable_call::KEYED_DEADLINE;
use crate::calls::request::{Deferred, Outgoing, Unsent};
use crate::codec::{self, Format};
use crate::delivery::call_info::CallInfo;
use crate::delivery::pending_calls::DecodeAnswer;
use crate::delivery::send::Target;
use crate::durable::calls::parked::ASK_EVERY;
use crate::durable::calls::terms::{TERMS, Terms, Wrapped};
use crate::durable::outbox::attempts::ATTEMPTS_THAT_CRASH;
use crate::error::CallError;
use crate::runtime::bugs::{Bug, planted};

/// The pause after an error. It doubles each time, up to [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LAST_PAUSE: Duration = Duration::from_millis(500);

impl<B: Hears<M> + Durable, M: Wire> Outgoing<B, M> {
    /// Waits until a method that only reads returns `Some`. The method runs now, and again after each change
    /// of the bird. For example, `order.outcome().until_some().await` waits for a payment that a job makes.
    ///
    /// The wait goes on through moves and the death of the bird's nest, and holds up neither the bird nor its
    /// move. A value that is there only for a moment may be missed, so let the outcome stay.
    ///
    /// # Errors
    /// [`TimedOut`](CallError::TimedOut) after the deadline, which is 30 s by default. That cancels nothing,
    /// so you can wait again. [`NotEncodable`](CallError::NotEncodable) if the method writes; its turn is
    /// undone then. Those of any call that a repeat wouldn't change.
    pub fn until_some<T: Send + 'static>(self) -> UntilSome<T>
    where
        M: actix::Message<Result = Option<T>>,
        Option<T>: serde::Serialize + serde::de::DeserializeOwned,
    {
        let Deferred::Unsent(Some(Unsent { to, message, deadline, .. })) = self.0 else {
            return UntilSome(State::Ready(Err(CallError::Interrupted)));
        };
        let wait = codec::encode_for(B::SPECIES, Format::Extended, &message).map(|payload| Wait {
            to: to.to,
            species: SpeciesId::of(B::SPECIES),
            message: B::ID,
            payload: payload.0.clone(),
            decode: decode_answer::<B, Option<T>>,
            within: deadline.unwrap_or(KEYED_DEADLINE),
        });
        UntilSome(State::Ready(wait))
    }
}

/// The future of [`Outgoing::until_some`]. It begins when it is awaited, and dropping it ends the wait.
#[must_use = "a call is made when it is awaited"]
pub struct UntilSome<T>(State<T>);

enum State<T> {
    Ready(Result<Wait<T>, CallError>),
    Running(Pin<Box<dyn Future<Output = Result<T, CallError>> + Send>>),
}

struct Wait<T> {
    to: Target,
    species: SpeciesId,
    message: MessageId,
    payload: Vec<u8>,
    decode: DecodeAnswer<Option<T>>,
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
        loop {
            match &mut self.0 {
                State::Running(wait) => return wait.as_mut().poll(cx),
                State::Ready(wait) => {
                    let wait = std::mem::replace(wait, Err(CallError::Interrupted))?;
                    self.0 = State::Running(Box::pin(wait.run()));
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

impl<T: Send + 'static> Wait<T> {
    async fn run(self) -> Result<T, CallError> {
        let plane = self.to.home().ok_or(CallError::Unbound)?;
        // All attempts count as made now, so that none starts a bird that is stopped meanwhile.
        let info = CallInfo { made: plane.hlc(), ..CallInfo::new(plane.me(), self.species, TERMS) };
        let deadline = plane.now() + self.within;
        // These calls are slow on purpose, so they stay out of the metrics.
        let ask = |terms| {
            let body = Wrapped { terms, message: self.message, payload: &self.payload }.write();
            let info = CallInfo { origin: plane.me(), ..info };
            let within = deadline.since(plane.now()).min(ASK_EVERY);
            plane.call_decoding(self.to.name().as_str(), info, &body, within, self.decode)
        };
        let mut pause = FIRST_PAUSE;
        let mut crashes = 0;
        loop {
            let error = match ask(Terms::Reading).await {
                Ok(Some(outcome)) => return Ok(outcome),
                Ok(None) | Err(CallError::TimedOut) => None,
                // A nest of version 0.1.3 keeps no answer back, so it is asked again after a pause.
                Err(CallError::NotHeard) => match ask(Terms::Fresh).await {
                    Ok(Some(outcome)) => return Ok(outcome),
                    outcome => Some(outcome.err().unwrap_or(CallError::TimedOut)),
                },
                Err(error) => Some(error),
            };
            crashes = if error == Some(CallError::Crashed) { crashes + 1 } else { 0 };
            let error = match error {
                Some(error)
                    if !may_pass(&error) || crashes == ATTEMPTS_THAT_CRASH || plane.is_closed() =>
                {
                    return Err(error);
                }
                Some(error) => {
                    plane.side.pause(pause.min(deadline.since(plane.now()))).await;
                    pause = (pause * 2).min(LAST_PAUSE);
                    error
                }
                None => {
                    pause = FIRST_PAUSE;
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

fn may_pass(error: &CallError) -> bool {
    !planted(Bug::ImpatientWaiters)
        && matches!(
            error,
            CallError::NotStored { .. }
                | CallError::NoQuorum
                | CallError::NoEligibleNest
                | CallError::Crashed
                | CallError::Leaving
                | CallError::Interrupted
                | CallError::TimedOut
                | CallError::OutcomeUnknown
                | CallError::Overloaded
        )
}
