//! One attempt at a transaction: runs the user's code, and limits its time.

use std::pin::pin;
use std::sync::Arc;

use crate::durable::transactions::body::{Calls, Transaction};
use crate::durable::transactions::finding::Finder;
use crate::durable::transactions::limits::RUN_WITHIN;
use crate::durable::transactions::pacer::Pacer;
use crate::durable::transactions::roster::Returned;
use crate::durable::transactions::round::Seat;
use crate::durable::transactions::scope;
use crate::error::CallError;
use crate::overload::origin::Origin;

pub(super) async fn run<F: Future<Output = Result<Returned, CallError>>>(
    seat: &mut Seat,
    pacer: &mut Pacer,
    finder: Arc<Finder>,
    body: impl FnOnce(Transaction) -> F,
) -> Result<Returned, CallError> {
    let (calls, mut interrupted) = Calls::new(seat.roster.clone(), seat.member, finder);
    if let Some(leases) = seat.leases() {
        pacer.leases = leases;
    }
    let body = Origin::Inside.of_task(body(Transaction(calls.clone())));
    let body = async {
        tokio::select! {
            biased;
            Ok(error) = &mut interrupted => Err(error),
            returned = scope::as_body(calls.watch(body)) => returned,
        }
    };
    let returned = supervise(seat, pacer, &calls, body).await?;
    // The code may have stopped waiting for the call that has failed.
    if let Ok(error) = interrupted.try_recv() {
        return Err(error);
    }
    calls.close(returned.is_err)?;
    Ok(returned)
}

async fn supervise(
    seat: &mut Seat,
    pacer: &mut Pacer,
    calls: &Calls,
    body: impl Future<Output = Result<Returned, CallError>>,
) -> Result<Returned, CallError> {
    let mut body = pin!(body);
    let returned = tokio::select! {
        biased;
        () = seat.evicted() => Some(Err(CallError::Interrupted)),
        returned = pacer.wait_while(|| calls.deadline(), &mut body) => returned?,
    };
    calls.check_time()?;
    if let Some(returned) = returned {
        return returned;
    }
    calls.check_share()?;
    seat.leave();
    pacer.leases.clear();
    // Only the open call's answer tells a method that blocks from a nest that is frozen.
    let _ = pacer.wait_until(calls.plan.plane.now() + RUN_WITHIN, body).await;
    calls.check_time()?;
    Err(CallError::TimedOut)
}
