//! One attempt at a transaction: runs the user's code, and limits its time.

use std::pin::pin;
use std::sync::Arc;

use crate::base::error::CallError;
use crate::cluster::overload::origin::CallOrigin;
use crate::durable::transactions::attempt_error::AttemptError;
use crate::durable::transactions::body::{Calls, Transaction};
use crate::durable::transactions::lease_timer::LeaseTimer;
use crate::durable::transactions::limits::RUN_WITHIN;
use crate::durable::transactions::round::Membership;
use crate::durable::transactions::round_state::Returned;
use crate::durable::transactions::scope;
use crate::durable::transactions::unnamed_birds::UnnamedBirds;
use crate::engine::calls::deferred_casts::Deferral;

pub(super) async fn run<F: Future<Output = Result<Returned, CallError>>>(
    membership: &mut Membership,
    timer: &mut LeaseTimer,
    unnamed_birds: Arc<UnnamedBirds>,
    deferral: Deferral,
    body: impl FnOnce(Transaction) -> F,
) -> Result<Returned, AttemptError> {
    let (calls, mut interrupted) =
        Calls::new(membership.round_state.clone(), membership.member, unnamed_birds);
    if let Some(leases) = membership.leases() {
        timer.leases = leases;
    }
    let body = deferral.scope(CallOrigin::Internal.of_task(body(Transaction(calls.clone()))));
    let body = async {
        tokio::select! {
            biased;
            Ok(error) = &mut interrupted => Err(error),
            returned = scope::as_body(calls.watch(body)) => returned,
        }
    };
    let returned = supervise(membership, timer, &calls, body).await?;
    // The code may have stopped waiting for the call that has failed.
    if let Ok(error) = interrupted.try_recv() {
        return Err(error);
    }
    calls.close(returned.is_err)?;
    Ok(returned)
}

async fn supervise(
    membership: &mut Membership,
    timer: &mut LeaseTimer,
    calls: &Calls,
    body: impl Future<Output = Result<Returned, AttemptError>>,
) -> Result<Returned, AttemptError> {
    let mut body = pin!(body);
    let returned = tokio::select! {
        biased;
        error = membership.evicted() => Some(Err(error)),
        returned = timer.wait_until_moving_time(|| calls.deadline(), &mut body) => returned?,
    };
    calls.check_time()?;
    if let Some(returned) = returned {
        return returned;
    }
    calls.check_share()?;
    membership.leave();
    timer.leases.clear();
    // Only the open call's answer tells a method that blocks from a nest that is frozen.
    let _ = timer.wait_until(calls.plan.plane.now() + RUN_WITHIN, body).await;
    calls.check_time()?;
    Err(CallError::TimedOut.into())
}
