//! Tries all birds of a transaction side by side. Without contention, that takes one round trip, whatever their
//! number.
//!
//! A bird that sleeps or is held refuses its try. The transaction then frees the others, and acquires its birds in order.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use smallvec::SmallVec;

use crate::base::error::CallError;
use crate::durable::transactions::acquire::Acquired;
use crate::durable::transactions::hold::{self, Granted, Hold};
use crate::durable::transactions::lease_timer::LeaseTimer;
use crate::durable::transactions::plan::Plan;

/// `None` if a bird has refused, failed or stayed silent. No bird is held then.
pub(super) async fn try_all(
    plan: &Plan,
    timer: &mut LeaseTimer,
) -> Result<Option<Acquired<Vec<Hold>>>, CallError> {
    let breaker = &plan.storage.transactions.try_breaker;
    let until = plan.plane.now() + hold::time_limit_of_try(&plan.plane, &plan.storage);
    let answered = timer.wait_until_moving_time(|| until, first_refusal_or_all(plan)).await?;
    match answered {
        Some(Some(_)) => breaker.on_success(),
        Some(None) => breaker.on_refusal(),
        None => breaker.on_silence(),
    }
    Ok(answered.flatten())
}

/// Takes the answers as they come, so that a slow bird doesn't hide another's refusal.
async fn first_refusal_or_all(plan: &Plan) -> Option<Acquired<Vec<Hold>>> {
    let mut tries: SmallVec<_, 3> =
        plan.birds.iter().map(|bird| hold::try_acquire_alone(plan, bird)).collect();
    let mut holds = Vec::with_capacity(tries.len());
    poll_fn(|cx| {
        // A request that has resolved stays pending.
        for request in &mut tries {
            match Pin::new(request).poll(cx) {
                Poll::Ready(Ok(Granted::Hold(hold))) => holds.push(hold),
                Poll::Ready(Ok(Granted::Receipt(receipt))) => {
                    return Poll::Ready(Some(Acquired::Receipt(receipt)));
                }
                Poll::Ready(Err(_)) => return Poll::Ready(None),
                Poll::Pending => {}
            }
        }
        if holds.len() < tries.len() {
            return Poll::Pending;
        }
        Poll::Ready(Some(Acquired::Holds(std::mem::take(&mut holds))))
    })
    .await
}
