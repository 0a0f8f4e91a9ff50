//! A circuit breaker for `optimistic`, which asks for all birds of a transaction at once. While that often fails, most
//! transactions of the nest skip it. A few still use it, so the breaker notices when it works again.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

#[derive(Default)]
pub(super) struct TryBreaker {
    debt: AtomicU32,
}

impl TryBreaker {
    /// Failures raise `debt`. At or above this limit, a transaction skips its try, and lowers `debt` by 1.
    const LIMIT: u32 = 48;

    /// A refusal wastes about twice the messages that a success saves.
    const SUCCESS_PAYS: u32 = 8;
    const REFUSAL_COSTS: u32 = 16;

    /// A bird that is stuck can't refuse, so the others were held in vain for the whole wait.
    const SILENCE_COSTS: u32 = 1000;

    pub(super) fn allows(&self) -> bool {
        let pay = |debt: u32| (debt >= Self::LIMIT).then(|| debt - 1);
        self.debt.try_update(Relaxed, Relaxed, pay).is_err()
    }

    pub(super) fn on_success(&self) {
        let pay = |debt: u32| (debt > 0).then(|| debt.saturating_sub(Self::SUCCESS_PAYS));
        let _ = self.debt.try_update(Relaxed, Relaxed, pay);
    }

    pub(super) fn on_refusal(&self) {
        self.on_failure(Self::REFUSAL_COSTS);
    }

    pub(super) fn on_silence(&self) {
        self.on_failure(Self::SILENCE_COSTS);
    }

    /// Many tries may fail at once, so their costs add up only to the limit.
    fn on_failure(&self, cost: u32) {
        let charge = |debt: u32| Some(debt.max(debt.min(Self::LIMIT) + cost));
        let _ = self.debt.try_update(Relaxed, Relaxed, charge);
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::transactions::try_breaker::*;

    /// How many of 1,000 transactions try, if every `period`th try is refused.
    fn tries(breaker: &TryBreaker, period: u32) -> u32 {
        let mut tries = 0;
        for _ in 0..1000 {
            if !breaker.allows() {
                continue;
            }
            tries += 1;
            if tries % period == 0 {
                breaker.on_refusal();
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
