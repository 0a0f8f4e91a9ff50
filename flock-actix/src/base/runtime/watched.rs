//! A value whose changes several tasks wait for.
//!
//! tokio's `watch` wakes its waiters in a random order, which a simulation can't replay. This type wakes them in
//! the order in which they began to wait.

use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

#[derive(Debug, Default)]
pub(crate) struct Watched<T> {
    value: RwLock<T>,
    changes: Notify,
}

impl<T> Watched<T> {
    pub(crate) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, value: T) {
        self.change(|current| *current = value);
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.value.write().unwrap_or_else(PoisonError::into_inner));
        self.changes.notify_waiters();
    }

    /// Resolves at the first change after this call, even if it is polled only later.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changes.notified()
    }

    pub(crate) async fn wait_for(&self, holds: impl Fn(&T) -> bool) {
        loop {
            let changed = self.changed();
            if holds(&self.borrow()) {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use crate::base::runtime::lock;
    use crate::base::runtime::watched::*;

    #[tokio::test]
    async fn waiters_wake_in_the_order_of_their_arrival_and_only_for_their_value() {
        let level = Arc::new(Watched::<u8>::default());
        let woken = Arc::new(Mutex::new(Vec::new()));
        let mut waiters = Vec::new();
        for number in 0..20 {
            let level = level.clone();
            let woken = woken.clone();
            waiters.push(tokio::spawn(async move {
                level.wait_for(|level| *level == 2).await;
                lock(&woken).push(number);
            }));
        }
        for value in [1, 2] {
            tokio::task::yield_now().await;
            assert!(lock(&woken).is_empty());
            level.set(value);
        }
        for waiter in waiters {
            waiter.await.unwrap();
        }
        assert_eq!(*lock(&woken), Vec::from_iter(0..20));
    }
}
