//! Lets many tasks share one run of a job, such as a question to another nest.

use std::sync::{Arc, Mutex};

use flock_proto::NestId;
use tokio::sync::OnceCell;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;

#[derive(Default)]
pub(crate) struct Rounds<T> {
    /// The result of the round that hasn't begun yet. A `OnceCell` wakes all its waiters at once. A mutex would
    /// release one in each pass over the thread's run queue, so thousands of moving birds would wait for seconds.
    next: Mutex<Arc<OnceCell<T>>>,
    /// Held during a round.
    running: tokio::sync::Mutex<()>,
}

/// Separate rounds for each nest that is being asked.
#[derive(Default)]
pub(crate) struct RoundsByNest<T>(Mutex<SortedMap<NestId, Arc<Rounds<T>>>>);

impl<T: Copy + Default> RoundsByNest<T> {
    /// See [`Rounds::join`].
    pub(super) async fn join(&self, nest: NestId, job: impl Future<Output = T>) -> T {
        let rounds = lock(&self.0).entry(nest).or_default().clone();
        rounds.join(job).await
    }

    pub(crate) fn sweep(&self) {
        lock(&self.0).retain(|_, rounds| Arc::strong_count(rounds) > 1);
    }
}

impl<T: Copy> Rounds<T> {
    /// Returns the result of a round that has begun after this call. `job` runs only if no other caller has begun one.
    pub(super) async fn join(&self, job: impl Future<Output = T>) -> T {
        let result = lock(&self.next).clone();
        let round = async || {
            let _running = self.running.lock().await;
            *lock(&self.next) = Arc::default();
            job.await
        };
        *result.get_or_init(round).await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::task::Poll;

    use tokio::task::JoinHandle;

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

    #[tokio::test]
    async fn all_who_share_a_round_go_on_at_once() {
        let rounds = Arc::new(Rounds::default());
        let ask = |_| {
            let rounds = rounds.clone();
            let job = async { tokio::spawn(async {}).await.unwrap() };
            tokio::spawn(async move { rounds.join(job).await })
        };
        let tasks: Vec<_> = (0..20).map(ask).collect();
        // The counting task wakes itself, so the scheduler polls it once in each pass over its run queue.
        let mut passes = 0;
        let count_passes = std::future::poll_fn(move |task| {
            if tasks.iter().all(JoinHandle::is_finished) {
                return Poll::Ready(passes);
            }
            passes += 1;
            task.waker().wake_by_ref();
            Poll::Pending
        });
        let passes = tokio::spawn(count_passes).await.unwrap();
        assert!(passes < 10, "{passes}");
    }
}
