//! [`Transaction`], through which the user's code calls the birds of one attempt.

use std::fmt;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, MessageId, SpeciesId, Time};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::base::codec;
use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::lock;
use crate::base::runtime::tasks::BoxFuture;
use crate::base::spans;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::names;
use crate::cluster::delivery::payloads::DecodeAs;
use crate::cluster::delivery::send::Target;
use crate::durable::storage::Storage;
use crate::durable::transactions::attempt_error::AttemptError;
use crate::durable::transactions::limits::{BODY_WITHIN, MAX_BYTES, MAX_CALLS, SHARE_OF_ROUND};
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::round_state::{Returned, RoundState};
use crate::durable::transactions::scope;
use crate::durable::transactions::stopwatch::Stopwatch;
use crate::durable::transactions::unnamed_birds::UnnamedBirds;
use crate::durable::transactions::wire::{self, MethodAnswer, MethodCall, not_stored};
use crate::engine::bird::field_rules;
use crate::engine::bird::{Durable, Hears, Wire};
use crate::engine::calls::request::{Deferred, Outgoing, Unsent};

/// Calls birds within a transaction. [`run`](crate::transactions::TransactionBuilder::run) passes
/// it to your closure.
pub struct Transaction(pub(super) Arc<Calls>);

/// The calls of one attempt.
pub(super) struct Calls {
    pub(super) plan: Arc<Plan>,
    round_state: Arc<RoundState>,
    member: usize,
    unnamed_birds: Arc<UnnamedBirds>,
    state: Mutex<State>,
    stopwatch: Mutex<Stopwatch>,
    new_claims: Mutex<Vec<(BirdName, String)>>,
}

#[derive(Default)]
struct State {
    begun: usize,
    bytes: usize,
    /// The first bird whose method has returned `Err`.
    failed: Option<BirdName>,
    /// Makes the coordinator drop the user's code.
    interrupt: Option<oneshot::Sender<AttemptError>>,
    has_returned: bool,
}

impl Transaction {
    /// Runs a method of any durable bird of the flock, and returns what the method returns. Pass the call as
    /// you would await it: `tx.call(wallet.debit(total)).await?`. Its options don't apply.
    ///
    /// The transaction holds the bird from then on. If the bird is busy and wasn't
    /// [named](crate::transactions::TransactionBuilder::with), all calls are undone, and your closure runs again.
    ///
    /// If the method returns `Err`, the transaction must end with an `Err`, too.
    ///
    /// There is no [`CallError`] to handle here. If the call fails, Flock drops your closure's future at this
    /// point. It then tries again, or returns the error from `run`.
    ///
    /// # Panics
    /// If the closure that got this value has already returned.
    pub async fn call<B, M>(&self, call: Outgoing<B, M>) -> M::Result
    where
        B: Hears<M> + Durable,
        M: Wire,
    {
        assert!(!lock(&self.0.state).has_returned, "`tx` was used after its transaction had ended");
        self.0.or_interrupt(self.try_call(call).await).await
    }

    /// Undoes all calls, and leaves the key unused. Use this instead of an `Err` if the client's retry may
    /// succeed. It never returns, and `run` fails with [`TransactionRefusal::Abandoned`].
    ///
    /// If your closure may have seen a change that isn't committed yet, it runs again instead.
    pub async fn abandon(&self) {
        self.0.interrupt(TransactionRefusal::Abandoned.into());
        pending().await
    }

    /// An error ends the attempt, and this never returns.
    pub(in crate::durable) async fn or_fail<T>(&self, result: Result<T, CallError>) -> T {
        self.0.or_interrupt(result.map_err(AttemptError::from)).await
    }

    pub(in crate::durable) fn plane(&self) -> &Arc<DataPlane> {
        &self.0.plan.plane
    }

    pub(in crate::durable) fn storage(&self) -> &Arc<Storage> {
        &self.0.plan.storage
    }

    /// The claims that this attempt has given to birds, with their states. The store doesn't have them yet.
    pub(in crate::durable) fn new_claims(&self) -> &Mutex<Vec<(BirdName, String)>> {
        &self.0.new_claims
    }

    /// Like [`Self::call`], for a message that every held bird takes.
    pub(in crate::durable) async fn call_built_in<R: DeserializeOwned>(
        &self,
        target: &Target,
        species: SpeciesId,
        message: MessageId,
        body: &(impl Serialize + Sync),
    ) -> R {
        let payload = wire::encode(body).into();
        let call = MethodCall { message: message.0, payload, trace: None };
        let bird = BirdTarget { target: target.clone(), species };
        let answer = self.0.send(&bird, call).await;
        self.0.or_interrupt(answer.and_then(|answer| Ok(codec::decode(&answer)?))).await
    }

    async fn try_call<B: Hears<M>, M: Wire>(
        &self,
        call: Outgoing<B, M>,
    ) -> Result<M::Result, AttemptError> {
        let Deferred::Unsent(Some(Unsent { to, message, .. })) = call.0 else {
            return Err(TransactionRefusal::UnawaitedCall.into());
        };
        if B::METHOD.is_none() {
            return Err(TransactionRefusal::NotAMethod(B::NAME.into()).into());
        }
        let payload = Bytes::copy_from_slice(&codec::encode_for(B::SPECIES, &message)?.0);
        let span = spans::are_on().then(|| spans::call(to.name(), B::SHOWN_AS, B::NAME));
        let trace = span.as_ref().and_then(|span| span.in_scope(spans::current));
        names::note(B::ID, B::NAME);
        let call = MethodCall { message: B::ID.0, payload, trace };
        let bird =
            BirdTarget { target: to.into_target(), species: const { SpeciesId::of(B::SPECIES) } };
        let answer = self.0.send(&bird, call).await;
        if let Some(span) = &span {
            let error = answer.as_ref().err().map(|error| error.clone().into_call_error());
            spans::finish(span, error.as_ref().map(CallError::label));
        }
        let refusal = "the transaction is undone, because an answer is refused";
        let kind = DecodeAs::Answer(&const { field_rules::method::<B, M>() }, refusal);
        Ok(self.0.plan.plane.decode(kind, &answer?)?)
    }
}

impl Calls {
    /// The receiver gets the first error of a call.
    pub(super) fn new(
        round_state: Arc<RoundState>,
        member: usize,
        unnamed_birds: Arc<UnnamedBirds>,
    ) -> (Arc<Self>, oneshot::Receiver<AttemptError>) {
        let plan = round_state.plan(member).clone();
        let (interrupt, interrupted) = oneshot::channel();
        let state = Mutex::new(State { interrupt: Some(interrupt), ..State::default() });
        let stopwatch = Mutex::new(Stopwatch::start(plan.plane.now()));
        let new_claims = Mutex::default();
        let calls = Self { plan, round_state, member, unnamed_birds, state, stopwatch, new_claims };
        (Arc::new(calls), interrupted)
    }

    fn send<'a>(
        &'a self,
        bird: &'a BirdTarget,
        call: MethodCall,
    ) -> BoxFuture<'a, Result<Bytes, AttemptError>> {
        Box::pin(async move {
            self.unnamed_birds.admit(bird)?;
            let plane = &self.plan.plane;
            self.check_time()?;
            self.check_share()?;
            lock(&self.state).begin(call.payload.len())?;
            lock(&self.stopwatch).on_call(plane.now());
            let take = || self.unnamed_birds.clone().take(bird.clone());
            let answered = self.round_state.call(self.member, bird, call, take);
            let MethodAnswer { answer, is_err, micros } = answered.await?;
            if is_err {
                lock(&self.state).failed.get_or_insert_with(|| bird.name().clone());
            }
            lock(&self.stopwatch).on_answer(Duration::from_micros(micros), plane.now());
            Ok(answer)
        })
    }

    /// After an error this never returns, and the coordinator drops the user's code.
    async fn or_interrupt<T>(&self, result: Result<T, AttemptError>) -> T {
        match result {
            Ok(value) => return value,
            Err(error) => self.interrupt(error),
        }
        pending().await
    }

    fn interrupt(&self, error: AttemptError) {
        if let Some(interrupt) = lock(&self.state).interrupt.take() {
            let _ = interrupt.send(error);
        }
    }

    /// Runs the user's code, counts the time in its polls, and notices its queries.
    pub(super) async fn watch(
        &self,
        body: impl Future<Output = Result<Returned, CallError>>,
    ) -> Result<Returned, AttemptError> {
        let mut body = pin!(body);
        let set_polled =
            |is_polled| lock(&self.stopwatch).set_polled(is_polled, self.plan.plane.now());
        let returned = poll_fn(|cx| {
            set_polled(true);
            let polled = body.as_mut().poll(cx);
            set_polled(false);
            // Whatever else the code awaits may be a query, through the user's own connection to the database.
            let may_query = scope::has_queried() || (polled.is_pending() && self.awaits_no_call());
            if may_query && let Err(error) = self.round_state.admit_query(self.member) {
                return Poll::Ready(Err(error));
            }
            polled.map_err(AttemptError::from)
        });
        let returned = returned.await?;
        // The `Err` is most likely that of the query, and must not become the key's answer.
        let outage = scope::outage().filter(|_| returned.is_err);
        outage.map_or(Ok(returned), |why| Err(not_stored(why).into()))
    }

    fn awaits_no_call(&self) -> bool {
        let is_interrupted = || lock(&self.state).interrupt.is_none();
        !lock(&self.stopwatch).has_open_calls() && !is_interrupted()
    }

    pub(super) fn deadline(&self) -> Time {
        let budget = if self.round_state.is_shared() { SHARE_OF_ROUND } else { BODY_WITHIN };
        lock(&self.stopwatch).deadline(budget)
    }

    pub(super) fn check_time(&self) -> Result<(), TransactionRefusal> {
        if self.used() >= BODY_WITHIN { Err(TransactionRefusal::TooSlow) } else { Ok(()) }
    }

    /// Slow code must leave a round that it shares.
    pub(super) fn check_share(&self) -> Result<(), AttemptError> {
        if self.round_state.is_shared() && self.used() >= SHARE_OF_ROUND {
            self.round_state.blame(self.member);
            return Err(AttemptError::NeedsOwnRound);
        }
        Ok(())
    }

    fn used(&self) -> Duration {
        lock(&self.stopwatch).used(self.plan.plane.now())
    }

    /// Call this when the user's code has returned. Checks that an `Ok` may be committed.
    pub(super) fn close(&self, is_err: bool) -> Result<(), TransactionRefusal> {
        let mut state = lock(&self.state);
        state.has_returned = true;
        if is_err {
            Ok(())
        } else if lock(&self.stopwatch).has_open_calls() {
            Err(TransactionRefusal::UnawaitedCall)
        } else {
            state.refuse_after_failure()
        }
    }
}

impl State {
    fn begin(&mut self, bytes: usize) -> Result<(), TransactionRefusal> {
        self.refuse_after_failure()?;
        self.begun += 1;
        self.bytes += bytes;
        if self.begun > MAX_CALLS {
            return Err(TransactionRefusal::TooManyCalls);
        }
        if self.bytes > MAX_BYTES { Err(TransactionRefusal::TooLarge) } else { Ok(()) }
    }

    fn refuse_after_failure(&self) -> Result<(), TransactionRefusal> {
        self.failed
            .as_ref()
            .map_or(Ok(()), |bird| Err(TransactionRefusal::IgnoredError(bird.as_str().into())))
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Transaction").field(&self.0.plan.names).finish()
    }
}
