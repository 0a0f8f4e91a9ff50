//! Tries all birds of a transaction side by side. Without contention, that takes one round trip, whatever their
//! number.
//!
//! A bird that sleeps or is held refuses its try. The transaction then frees the others, and takes its birds in order.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::task::Poll;

use smallvec::SmallVec;

use crate::durable::transactions::hold::{self, Granted, Hold};
use crate::durable::transactions::pacer::Pacer;
use crate::durable::transactions::plan::Plan;
use crate::durable::transactions::taking::Begun;
use crate::error::CallError;

/// Turns the tries of a nest off while they often fail. Even then, a few transactions try, and so notice a change.
#[derive(Default)]
pub(super) struct TryBreaker {
    debt: AtomicU32,
}

impl TryBreaker {
    /// No transaction tries from this debt on. Each that is kept from it pays off 1.
    const LIMIT: u32 = 48;

    /// A refusal wastes about twice the messages that a success saves.
    const SUCCESS_PAYS: u32 = 8;
    const REFUSAL_COSTS: u32 = 16;

    /// A bird that is stuck can't refuse, so the others were held in vain for the whole wait.
    const SILENCE_COSTS: u32 = 1000;

    pub(super) fn allows(&self) -> bool {
        let pay = |debt: u32| (debt >= Self::LIMIT).then(|| debt - 1);
        self.debt.fetch_update(Relaxed, Relaxed, pay).is_err()
    }

    fn on_success(&self) {
        let pay = |debt: u32| (debt > 0).then(|| debt.saturating_sub(Self::SUCCESS_PAYS));
        let _ = self.debt.fetch_update(Relaxed, Relaxed, pay);
    }

    /// Many tries may fail at once, so their costs add up only to the limit.
    fn on_failure(&self, cost: u32) {
        let charge = |debt: u32| Some(debt.max(debt.min(Self::LIMIT) + cost));
        let _ = self.debt.fetch_update(Relaxed, Relaxed, charge);
    }
}

/// `None` if a bird has refused, failed or stayed silent. No bird is held then.
pub(super) async fn try_all(
    plan: &Plan,
    pacer: &mut Pacer,
) -> Result<Option<Begun<Vec<Hold>>>, CallError> {
    let breaker = &plan.storage.transactions.try_breaker;
    let until = plan.plane.now() + hold::patience(&plan.plane, &plan.storage);
    let answered = pacer.wait_while(|| until, first_refusal_or_all(plan)).await?;
    match answered {
        Some(Some(_)) => breaker.on_success(),
        Some(None) => breaker.on_failure(TryBreaker::REFUSAL_COSTS),
        None => breaker.on_failure(TryBreaker::SILENCE_COSTS),
    }
    Ok(answered.flatten())
}

/// Takes the answers as they come, so that a slow bird doesn't hide another's refusal.
async fn first_refusal_or_all(plan: &Plan) -> Option<Begun<Vec<Hold>>> {
    let mut tries: SmallVec<[_; 3]> =
        plan.birds.iter().map(|bird| hold::try_alone(plan, bird)).collect();
    let mut holds = Vec::with_capacity(tries.len());
    poll_fn(|cx| {
        // A request that has resolved stays pending.
        for request in &mut tries {
            match Pin::new(request).poll(cx) {
                Poll::Ready(Ok(Granted::Hold(hold))) => holds.push(hold),
                Poll::Ready(Ok(Granted::Receipt(receipt))) => {
                    return Poll::Ready(Some(Begun::Receipt(receipt)));
                }
                Poll::Ready(Err(_)) => return Poll::Ready(None),
                Poll::Pending => {}
            }
        }
        if holds.len() < tries.len() {
            return Poll::Pending;
        }
        Poll::Ready(Some(Begun::Holds(std::mem::take(&mut holds))))
    })
    .await
}

#[cfg(test)]
mod tests {
    use crate::durable::transactions::optimistic::*;

    /// How many of 1,000 transactions try, if every `period`th try is refused.
    fn tries(breaker: &TryBreaker, period: u32) -> u32 {
        let mut tries = 0;
        for _ in 0..1000 {
            if !breaker.allows() {
                continue;
            }
            tries += 1;
            if tries % period == 0 {
                breaker.on_failure(TryBreaker::REFUSAL_COSTS);
            } else {
                breaker.on_success();
            }
        }
        tries
    }

    #[test]
    fn tries_become_rare_while_they_fail_and_return_when_they_succeed() {
        let breaker = TryBreaker::default();
        assert_eq!(tries(&breaker, 4), 1000);
        assert!((50..70).contains(&tries(&breaker, 1)));
        assert!(tries(&breaker, u32::MAX) > 980);
    }
}
