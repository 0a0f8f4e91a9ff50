//! A round's hold on one bird: an exclusive lock with a lease.
//!
//! [`acquire`] waits until the bird is free. [`try_acquire`] is refused instead, like a `try_lock`, and so can't deadlock.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::MessageId;
use serde::de::DeserializeOwned;

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CallInfo, HOLD, TRY_HOLD};
use crate::durable::calls::terms::{CallMode, WRAPPED_CALL, Wrapped};
use crate::durable::storage::Storage;
use crate::durable::transactions::limits::{
    ACQUIRE_WITHIN, ANSWER_MARGIN, LEASE, ROUND_WITHIN, STUCK_AFTER,
};
use crate::durable::transactions::members::MemberOutcomes;
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::wire::{
    self, Address, Handed, KeyedAnswer, RoundRequest, Sharing, Step, Taken, Verdict,
};

/// Dropping this frees the bird.
pub(super) struct Hold {
    plane: Arc<DataPlane>,
    pub(super) bird: BirdTarget,
    pub(super) purpose: Purpose,
    pub(super) address: Address,
    /// Set unless one transaction has acquired the bird for itself.
    pub(super) sharing: Option<Sharing>,
    /// What the bird is told on a drop.
    verdict: Option<Verdict>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// One transaction acquires the bird for itself.
    Alone,
    /// All members of a round have queued for it.
    Queued,
    /// Some members of a round need it, and haven't queued for it.
    Tried,
}

pub(super) enum Granted {
    Hold(Hold),
    Receipt(Bytes),
}

/// Waits in the bird's mailbox.
pub(super) fn acquire(plan: &Plan, bird: &BirdTarget, purpose: Purpose) -> Request {
    ask(plan, bird, WRAPPED_CALL, purpose, Vec::new())
}

/// Like [`try_acquire`], for a transaction that needs no shared round. The key's bird may answer with a receipt.
pub(super) fn try_acquire_alone(plan: &Plan, bird: &BirdTarget) -> Request {
    ask(plan, bird, TRY_HOLD, Purpose::Alone, Vec::new())
}

/// Fails if the bird sleeps, or is held by a transaction that may still wait for others.
///
/// `keys` are the members' idempotency keys whose receipts this bird stores.
pub(super) fn try_acquire(plan: &Plan, bird: &BirdTarget, keys: Vec<Bytes>) -> Request {
    ask(plan, bird, TRY_HOLD, Purpose::Tried, keys)
}

/// How long a try may take. A healthy bird may first have to read its row, or to finish two commits.
pub(super) fn time_limit_of_try(plane: &DataPlane, storage: &Storage) -> Duration {
    let read = storage.reads.expected_wait(plane.now());
    STUCK_AFTER + (2 * storage.committer.gauge.last().max(read)).min(ROUND_WITHIN)
}

type Request = RunToCompletion<Result<Granted, CallError>>;

fn ask(
    plan: &Plan,
    bird: &BirdTarget,
    message: MessageId,
    purpose: Purpose,
    keys: Vec<Bytes>,
) -> Request {
    let plane = &plan.plane;
    let name = bird.name();
    let wrap = |key: &[u8], payload: &[u8]| {
        Wrapped { mode: CallMode::Hold { key }, message: HOLD, payload }.write()
    };
    let body = match purpose {
        Purpose::Alone => wrap(plan.key_at(name).map_or(&[][..], |key| &key.bytes), &[]),
        _ => wrap(&[], &RoundRequest { only_reads: plan.key.is_none(), keys }.payload()),
    };
    let info =
        CallInfo { made: plan.began_at(), ..CallInfo::new(plane.me(), bird.species, message) };
    let within = ACQUIRE_WITHIN + ANSWER_MARGIN;
    let taken = plane
        .call_decoding(name.as_str(), info, &body, within, |_, answer| wire::read_answer(answer));
    let plane = plane.clone();
    let bird = bird.clone();
    RunToCompletion::new(plane.clone(), async move {
        let (address, sharing) = match taken.await? {
            Taken::Held(address) => (address, None),
            Taken::Shared(address, sharing) => (address, Some(sharing)),
            Taken::Receipt(receipt) => return Ok(Granted::Receipt(receipt)),
        };
        let verdict = Some(Verdict::Aborted);
        Ok(Granted::Hold(Hold { plane, bird, purpose, address, sharing, verdict }))
    })
}

/// Sends a step at once, and returns a future for its answer.
pub(super) fn send<R: DeserializeOwned + Send + 'static>(
    plane: &Arc<DataPlane>,
    to: Address,
    step: Step,
    within: Duration,
) -> impl Future<Output = Result<R, CallError>> + Send + use<R> {
    step.with_encoded(to.ticket, |body| {
        plane.send_step(to.nest, to.bird, body, within, |_, answer| wire::read_answer(answer))
    })
}

/// Awaits calls that are all under way.
pub(super) async fn all<T>(
    calls: Vec<impl Future<Output = Result<T, CallError>>>,
) -> Result<Vec<T>, CallError> {
    let mut answers = Vec::with_capacity(calls.len());
    for call in calls {
        answers.push(call.await?);
    }
    Ok(answers)
}

impl Hold {
    pub(super) fn send<R: DeserializeOwned + Send + 'static>(
        &self,
        step: Step,
        within: Duration,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<R> {
        send(&self.plane, self.address, step, within)
    }

    /// Asks the bird for its write.
    pub(super) fn hand_over(
        &self,
        outcomes: MemberOutcomes,
        receipts: Vec<KeyedAnswer>,
        is_shared: bool,
    ) -> impl Future<Output = Result<Handed, CallError>> + Send + use<> {
        self.send(Step::HandOver { outcomes, receipts, is_shared }, LEASE)
    }

    /// Whether the members' keys need no look-up. The request for a bird with a queue has no keys, because the
    /// members weren't known yet.
    pub(super) fn has_new_keys(&self) -> bool {
        self.purpose == Purpose::Tried && self.sharing.is_some_and(|sharing| sharing.has_new_keys)
    }

    /// Whether a bird of this name was stopped since the transaction began.
    pub(super) fn is_too_new_for(&self, plan: &Plan) -> bool {
        self.sharing.and_then(|sharing| sharing.last_stop).is_some_and(|at| plan.began_at() <= at)
    }

    /// Call this before the bird's write may reach the store.
    pub(super) const fn put_in_doubt(&mut self) {
        self.verdict = Some(Verdict::Unknown);
    }

    /// Frees the bird. The future resolves when the bird has acted on the verdict.
    pub(super) fn end(
        mut self,
        verdict: Verdict,
    ) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
        self.verdict = None;
        send(&self.plane, self.address, Step::End(verdict), LEASE)
    }

    /// For a bird that has freed itself.
    pub(super) fn forget(mut self) {
        self.verdict = None;
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if let Some(verdict) = self.verdict {
            drop(send::<()>(&self.plane, self.address, Step::End(verdict), LEASE));
        }
    }
}

/// A future that the nest finishes if its caller drops it. So a cancelled caller leaves no bird waiting.
pub(super) struct RunToCompletion<T: 'static> {
    plane: Arc<DataPlane>,
    rest: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
}

impl<T> RunToCompletion<T> {
    pub(super) fn new(
        plane: Arc<DataPlane>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Self {
        Self { plane, rest: Some(Box::pin(work)) }
    }
}

impl<T> Future for RunToCompletion<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let Some(rest) = &mut self.rest else { return Poll::Pending };
        let output = ready!(rest.as_mut().poll(cx));
        self.rest = None;
        Poll::Ready(output)
    }
}

impl<T> Drop for RunToCompletion<T> {
    fn drop(&mut self) {
        if let Some(rest) = self.rest.take() {
            self.plane.spawn(async move { drop(rest.await) });
        }
    }
}
