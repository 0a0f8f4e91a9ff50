//! Lets many tasks share one run of a job, such as a question to another nest.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use tokio::sync::Mutex;

#[derive(Default)]
pub(crate) struct Rounds<T> {
    begun: AtomicU64,
    /// The number and the result of the last round that has ended. The lock is held during a round.
    last: Mutex<(u64, T)>,
}

impl<T: Copy> Rounds<T> {
    /// Returns the result of a round that has begun after this call. `job` runs only if no other caller has begun one.
    pub(super) async fn join(&self, job: impl Future<Output = T>) -> T {
        let wanted = self.begun.load(SeqCst) + 1;
        let mut last = self.last.lock().await;
        if last.0 < wanted {
            *last = (self.begun.fetch_add(1, SeqCst) + 1, job.await);
        }
        last.1
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use crate::cluster::delivery::order::rounds::*;

    #[tokio::test]
    async fn those_who_ask_during_a_round_share_the_next() {
        let (rounds, runs) = (Rounds::default(), Cell::new(0));
        let ask = || {
            rounds.join(async {
                tokio::task::yield_now().await;
                runs.update(|runs| runs + 1);
                runs.get()
            })
        };
        assert_eq!(tokio::join!(biased; ask(), ask(), ask()), (1, 2, 2));
    }
}
