//! Repeats the attempts at a transaction until it has an outcome that another wouldn't change.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::base::error::amounts::check_size;
use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::overload::shedder::CallPermit;
use crate::durable::format::receipts::CallReceipt;
use crate::durable::transactions::acquire::Acquired;
use crate::durable::transactions::attempt_error::AttemptError;
use crate::durable::transactions::body::Transaction;
use crate::durable::transactions::lease_timer::LeaseTimer;
use crate::durable::transactions::limits::MAX_BIRDS;
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::round::{Membership, make_check_rows};
use crate::durable::transactions::round_entry::RoundEntry;
use crate::durable::transactions::round_state::Returned;
use crate::durable::transactions::stats::Ending;
use crate::durable::transactions::unnamed_birds::UnnamedBirds;
use crate::durable::transactions::wire::not_stored;
use crate::durable::transactions::{attempt, orphans, part_receipts, scope};
use crate::engine::calls::ATTEMPTS_THAT_CRASH;
use crate::engine::calls::deferred_casts::{DeferredCastsGuard, Sender};
use crate::engine::calls::send_queue::TurnOutcome;
use crate::store::Capabilities;

/// The first slow attempt may be due to a pause of the process.
const SLOW_ATTEMPTS: u32 = 2;

/// A bird that is deleted turns away those who wait for it, but the next attempt can start a new one.
const ATTEMPTS_WITHOUT_BIRD: u32 = 6;

pub(super) struct Coordinator {
    plan: Arc<Plan>,
    timer: LeaseTimer,
    round_entry: RoundEntry,
    backoff: Backoff,
    /// Whether the commit of an attempt may have landed.
    is_in_doubt: bool,
    /// What the closure has sent in that attempt. It counts as lost, unless the closure runs again.
    casts_in_doubt: Option<DeferredCastsGuard>,
    crashes: u32,
    slow_attempts: u32,
    attempts_without_bird: u32,
}

/// The end of an attempt after which none follows.
enum Finished {
    Ran(Returned),
    /// An earlier attempt has left this receipt.
    Before(Bytes),
}

impl Coordinator {
    pub(super) fn new(plan: Arc<Plan>, within: Duration, permit: Option<CallPermit>) -> Self {
        Self {
            timer: LeaseTimer::new(plan.plane.clone(), plan.plane.now() + within),
            round_entry: RoundEntry::new(plan.clone(), permit),
            plan,
            backoff: Backoff::CALLS,
            is_in_doubt: false,
            casts_in_doubt: None,
            crashes: 0,
            slow_attempts: 0,
            attempts_without_bird: 0,
        }
    }

    /// Returns the encoded result of `body`.
    pub(super) async fn run<F: Future<Output = Result<Returned, CallError>>>(
        mut self,
        body: impl FnOnce(Transaction) -> F + Clone,
    ) -> Result<Bytes, CallError> {
        loop {
            let attempt = self.attempt(body.clone());
            let finished = attempt.await;
            self.timer.leases.clear();
            match finished.transpose() {
                None => self.plan.storage.transactions.stats.note_abort(),
                Some(Err(error)) if self.pause_after(&error).await => {}
                Some(finished) => return self.conclude(finished).await,
            }
        }
    }

    /// `None` if the next attempt follows at once, with other birds.
    async fn attempt<F: Future<Output = Result<Returned, CallError>>>(
        &mut self,
        body: impl FnOnce(Transaction) -> F,
    ) -> Result<Option<Finished>, CallError> {
        let mut membership = match self.begin().await {
            Ok(Acquired::Holds(membership)) => membership,
            Ok(Acquired::Receipt(receipt)) => return Ok(Some(Finished::Before(receipt))),
            Err(error) => return self.on_not_begun(error).map(|()| None),
        };
        let unnamed_birds = Arc::new(UnnamedBirds::new(self.plan.clone(), self.round_entry.misses));
        // The key has no receipt, so no earlier attempt has landed.
        self.casts_in_doubt.take().inspect(|casts| casts.settle(TurnOutcome::Undone));
        let mut casts = DeferredCastsGuard::new(Arc::default());
        let deferral = casts.deferral(Sender::BeforeCommit);
        let returned =
            attempt::run(&mut membership, &mut self.timer, unnamed_birds.clone(), deferral, body)
                .await;
        if returned.as_ref().is_ok_and(|returned| !returned.is_err) {
            // The commit may go on after this future is dropped.
            casts.on_drop = TurnOutcome::Unknown;
        } else {
            casts.settle(TurnOutcome::Undone);
        }
        match self.finish(&mut membership, returned).await {
            Ok(finished) => {
                casts.release();
                Ok(Some(finished))
            }
            Err(error) => {
                if membership.may_have_landed() {
                    self.casts_in_doubt = Some(casts);
                } else {
                    casts.settle(TurnOutcome::Undone);
                }
                self.on_failed(&membership, &unnamed_birds, error).map(|()| None)
            }
        }
    }

    /// This, `finish` and `conclude` return boxed futures. Otherwise they would be part of the generic `run`, and each
    /// user's program would compile them again.
    fn begin(&mut self) -> BoxFuture<'_, Result<Acquired<Membership>, AttemptError>> {
        Box::pin(async {
            self.check_conditions().await?;
            self.round_entry.join(&mut self.timer).await
        })
    }

    async fn check_conditions(&mut self) -> Result<(), CallError> {
        let Plan { plane, storage, key, .. } = &*self.plan;
        if self.plan.birds.len() > MAX_BIRDS {
            return Err(TransactionRefusal::TooManyBirds.into());
        }
        self.plan.refuse_own_bird(&self.plan.names)?;
        if key.is_none() {
            return Ok(());
        }
        let lacks = |why: String| TransactionRefusal::StoreLacks(why.into());
        storage.store.capabilities().require(Capabilities::TRANSACTIONS).map_err(lacks)?;
        if scope::is_in_old_job() && !planted(Bug::AgelessKeys) {
            return Err(TransactionRefusal::KeyTooOld.into());
        }
        self.timer.wait(orphans::announce(plane, storage)).await?;
        if storage.client.problem().is_some() {
            // Nothing else may show that reads work again.
            let read = storage.reads.preview(self.plan.home.name());
            self.timer.wait_until(self.timer.deadline, read).await?.map_err(not_stored)?;
        }
        // The birds would be held in vain, and then couldn't hatch again.
        storage.client.problem().map(not_stored).map_or(Ok(()), Err)
    }

    fn finish<'a>(
        &'a mut self,
        membership: &'a mut Membership,
        returned: Result<Returned, AttemptError>,
    ) -> BoxFuture<'a, Result<Finished, AttemptError>> {
        Box::pin(async move {
            if self.plan.key.is_none() && matches!(returned, Err(AttemptError::MissedBird)) {
                // A read transaction ends as if it had returned `Err`, because undoing its calls could restart
                // their birds.
                let declined = Returned { answer: Bytes::new(), is_err: true };
                let finished = membership.finish(&declined, &mut self.timer).await;
                if matches!(finished, Err(AttemptError::NeedsOwnRound)) {
                    self.round_entry.use_own_round();
                }
                let failure = finished.err().filter(|error| error.cause().is_some());
                return Err(failure.unwrap_or(AttemptError::MissedBird));
            }
            let returned = returned?;
            if self.plan.key.is_some() {
                let what = "the transaction is undone, because its answer";
                check_size(what, returned.answer.len(), self.plan.plane.settings.snapshot_bytes)
                    .map_err(CallError::NotEncodable)?;
            }
            membership.finish(&returned, &mut self.timer).await?;
            Ok(Finished::Ran(returned))
        })
    }

    /// Passes the error on, unless it may be due to a bird that only an earlier attempt has called.
    ///
    /// Such a bird may be gone or stuck. That matters only if the closure calls it again, so the next attempt begins
    /// without it.
    fn on_not_begun(&mut self, error: AttemptError) -> Result<(), CallError> {
        let error = self.refine(error, &[]);
        let may_be_due_to_bird = error
            .cause()
            .is_some_and(|cause| !matches!(cause, CallError::Busy | CallError::Overloaded));
        if may_be_due_to_bird && let Some(plan) = self.plan.without_found_birds() {
            self.change_plan(plan);
            if !error.is_transient() {
                return Ok(());
            }
        }
        Err(error.into_call_error())
    }

    /// Passes the error on, unless the attempt has only missed a bird.
    fn on_failed(
        &mut self,
        membership: &Membership,
        unnamed_birds: &UnnamedBirds,
        error: AttemptError,
    ) -> Result<(), CallError> {
        let found = unnamed_birds.found();
        let mut error = self.refine(error, &found);
        self.is_in_doubt |= membership.may_have_landed();
        // The cause may be a change of an earlier member, which can still be undone.
        if error.cause().is_some_and(is_final) && membership.follows_changes() {
            error = AttemptError::NeedsOwnRound;
        }
        if error.needs_own_round() {
            self.round_entry.use_own_round();
        }
        if error.is_transient()
            && let Some(plan) = self.plan.learn(found)
        {
            self.change_plan(plan);
        }
        if !matches!(error, AttemptError::MissedBird) {
            self.round_entry.on_failed(membership);
            return Err(error.into_call_error());
        }
        self.round_entry.misses.0 += 1;
        self.plan.storage.transactions.stats.note_miss();
        if self.plan.plane.now() < self.timer.deadline { Ok(()) } else { Err(CallError::TimedOut) }
    }

    /// Replaces `NoSuchBird` with `NoEligibleNest` if no nest has a bird's species, because that bird may exist.
    fn refine(&self, error: AttemptError, found: &[BirdTarget]) -> AttemptError {
        match error {
            AttemptError::Failed(CallError::NoSuchBird) if self.plan.lacks_nest(found) => {
                AttemptError::Failed(CallError::NoEligibleNest)
            }
            error => error,
        }
    }

    fn change_plan(&mut self, plan: Plan) {
        self.plan = Arc::new(plan);
        self.round_entry.change_plan(self.plan.clone());
    }

    /// Returns whether another attempt follows.
    async fn pause_after(&mut self, error: &CallError) -> bool {
        let left = self.timer.deadline.since(self.plan.plane.now());
        if left <= self.backoff.next || !self.may_retry_after(error) {
            return false;
        }
        self.plan.storage.transactions.stats.note_abort();
        tracing::debug!(bird = %self.plan.home.name(), "a transaction is tried again: {error}");
        self.plan.plane.side.pause(self.backoff.advance()).await;
        true
    }

    fn may_retry_after(&mut self, error: &CallError) -> bool {
        let (count, most) = match CountedError::of(error) {
            Some(CountedError::Crashed) => (&mut self.crashes, ATTEMPTS_THAT_CRASH),
            Some(CountedError::NoSuchBird) => {
                (&mut self.attempts_without_bird, ATTEMPTS_WITHOUT_BIRD)
            }
            Some(CountedError::TooSlow) => (&mut self.slow_attempts, SLOW_ATTEMPTS),
            None => return error.is_transient() && !self.plan.plane.is_closed(),
        };
        *count += 1;
        *count < most
    }

    fn conclude(
        &mut self,
        finished: Result<Finished, CallError>,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            let finished = match finished {
                Err(error) if error != CallError::Busy => self.look_for_receipt(error).await,
                finished => finished,
            };
            let plan = &*self.plan;
            plan.storage.transactions.stats.note_end(match &finished {
                Ok(Finished::Ran(_)) if plan.key.is_none() => Ending::Read,
                Ok(Finished::Ran(Returned { is_err: true, .. })) => Ending::Undone,
                Ok(Finished::Ran(_)) => Ending::Committed,
                Ok(Finished::Before(_)) => Ending::Repeated,
                Err(CallError::Transaction(_)) => Ending::Refused,
                Err(CallError::Busy) => Ending::Shed,
                Err(_) => Ending::Failed,
            });
            match finished? {
                Finished::Ran(returned) => Ok(returned.answer),
                Finished::Before(receipt) => {
                    let answer =
                        self.timer.wait(part_receipts::first_answer(plan, &receipt)).await?;
                    let birds = self.timer.wait(part_receipts::check(plan)).await?;
                    // The first coordinator may have died before the birds had confirmed.
                    self.timer
                        .wait_until(self.timer.deadline, make_check_rows(plan, &birds))
                        .await?;
                    Ok(answer)
                }
            }
        })
    }

    /// An earlier attempt may have taken effect, and even have caused this error, for example by deleting a bird.
    async fn look_for_receipt(&mut self, error: CallError) -> Result<Finished, CallError> {
        let Plan { storage, home, key: Some(key), .. } = &*self.plan else { return Err(error) };
        let receipt = storage.reads.receipt(home.name(), CallReceipt::key(&key.bytes));
        match (self.timer.wait_until(self.timer.deadline, receipt).await, error) {
            (Ok(Ok(Some(receipt))), _) => Ok(Finished::Before(receipt)),
            (_, error @ (CallError::TimedOut | CallError::Leaving)) => Err(error),
            (Ok(Ok(None)), error) | (_, error @ CallError::NotStored { .. })
                if !self.is_in_doubt =>
            {
                Err(error)
            }
            _ => Err(CallError::OutcomeUnknown),
        }
    }
}

/// An error after which a limited number of further attempts follows.
enum CountedError {
    Crashed,
    NoSuchBird,
    TooSlow,
}

impl CountedError {
    const fn of(error: &CallError) -> Option<Self> {
        match error {
            CallError::Crashed => Some(Self::Crashed),
            CallError::NoSuchBird => Some(Self::NoSuchBird),
            CallError::Transaction(TransactionRefusal::TooSlow) => Some(Self::TooSlow),
            _ => None,
        }
    }
}

/// Whether no attempt would follow this error, even if it was the first.
const fn is_final(error: &CallError) -> bool {
    !error.is_transient() && CountedError::of(error).is_none()
}
