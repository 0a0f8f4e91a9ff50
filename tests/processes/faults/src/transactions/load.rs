//! Threads that run random operations through the nests, and one that samples the sum in SQL.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_workloads::transactions::{History, Operation, Outcome, Record, VIEW};
use harness::reach;

use super::{is_answered, is_keyed_transaction};
use crate::clients::Ending;
use crate::cluster::{Cluster, PLACES};
use crate::nest::lock;
use crate::protocol::Order;

const CLIENTS_PER_NEST: usize = 3;

/// The pause of each client. It leaves the machine time for other tests.
const PAUSE: Duration = Duration::from_millis(40);

/// Each nest also gets crowds of this many operations on one hot purse, with this pause between two.
const CROWD: usize = 8;
const PAUSE_OF_CROWDS: Duration = Duration::from_millis(800);

const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// How many transactions each nest must answer before a fault ends, and before the next begins.
const ROUND: usize = 5;

pub(super) struct Load<'a> {
    cluster: &'a Cluster,
    seed: u64,
    begun: Instant,
    history: Mutex<History>,
    next_id: AtomicU64,
    /// The transactions with a key that each place has answered.
    answered: [AtomicUsize; PLACES.len()],
    unanswered: AtomicUsize,
    is_cut: AtomicBool,
    is_over: AtomicBool,
}

impl<'a> Load<'a> {
    pub(super) fn new(cluster: &'a Cluster, seed: u64) -> Self {
        Self {
            cluster,
            seed,
            begun: Instant::now(),
            history: Mutex::default(),
            next_id: AtomicU64::new(0),
            answered: Default::default(),
            unanswered: AtomicUsize::new(0),
            is_cut: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
        }
    }

    /// Runs the threads until `work` returns.
    pub(super) fn run_during<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        thread::scope(|scope| {
            let ending = Ending(&self.is_over);
            for place in PLACES {
                scope.spawn(move || self.keep_crowding(place));
                // Only one client repeats through another nest, because it waits while either is frozen.
                scope.spawn(move || self.keep_operating(place, (place + 1) % PLACES.len()));
                for _ in 1..CLIENTS_PER_NEST {
                    scope.spawn(move || self.keep_operating(place, place));
                }
            }
            let sampler = scope.spawn(|| self.keep_sampling());
            let outcome = work()?;
            drop(ending);
            sampler.join().expect("the sampler doesn't panic").map(|()| outcome)
        })
    }

    fn keep_operating(&self, place: usize, place_of_repeats: usize) {
        while !self.is_over.load(Relaxed) {
            let id = self.next_id.fetch_add(1, Relaxed);
            let operation = Operation::random(id, self.seed << 32 ^ id);
            let is_answered = self.operate(place, &operation);
            if operation.has_key() && (!is_answered || id.is_multiple_of(10)) {
                self.operate(place_of_repeats, &operation);
            }
            thread::sleep(PAUSE);
        }
    }

    fn keep_crowding(&self, place: usize) {
        while !self.is_over.load(Relaxed) {
            let ids = [(); CROWD].map(|()| self.next_id.fetch_add(1, Relaxed));
            let crowd = ids.map(|id| Operation::on_hot_purse(id, self.seed << 32 ^ id));
            let retry = crowd.iter().rfind(|operation| operation.has_key());
            thread::scope(|scope| {
                for operation in crowd.iter().chain(retry) {
                    scope.spawn(move || self.operate(place, operation));
                }
            });
            thread::sleep(PAUSE_OF_CROWDS);
        }
    }

    /// Returns whether the operation was answered.
    fn operate(&self, place: usize, operation: &Operation) -> bool {
        let began = self.now().as_micros() as u64;
        let may_be_stale = self.is_cut.load(Relaxed);
        let Ok(pending) = self.cluster.nest(place).begin(&Order::Operate(operation.clone())) else {
            return false;
        };
        let outcome = pending.wait().unwrap_or_else(|why| Outcome::Unknown(why.to_string()));
        let ended = self.now().as_micros() as u64;
        let record = Record { operation: operation.clone(), began, ended, outcome, may_be_stale };
        let is_answered = is_answered(&record);
        if is_keyed_transaction(&operation.action) {
            let count = if is_answered { &self.answered[place] } else { &self.unanswered };
            count.fetch_add(1, Relaxed);
        }
        lock(&self.history).records.push(record);
        is_answered
    }

    fn keep_sampling(&self) -> Result<()> {
        let sql = format!("SELECT coalesce(sum(balance), 0) FROM faults_{VIEW}");
        while !self.is_over.load(Relaxed) {
            let sum = self.cluster.number(&sql)?;
            lock(&self.history).sums.push(sum);
            thread::sleep(SAMPLE_EVERY);
        }
        Ok(())
    }

    /// Waits until each of these nests has answered a round of further transactions.
    pub(super) fn wait_for_round(&self, places: &[usize]) -> Result<()> {
        let goals = self.answered.each_ref().map(|count| count.load(Relaxed) + ROUND);
        places.iter().try_for_each(|place| self.wait_for(&self.answered[*place], goals[*place]))
    }

    /// Waits until a caller has given up. Others still wait for commits that will succeed.
    pub(super) fn wait_for_failure(&self) -> Result<()> {
        self.wait_for(&self.unanswered, self.unanswered.load(Relaxed) + 1)
    }

    fn wait_for(&self, count: &AtomicUsize, goal: usize) -> Result<()> {
        reach(goal, || Ok(count.load(Relaxed))).with_context(|| {
            let history = lock(&self.history);
            let last = history.records.iter().rfind(|record| !is_answered(record));
            format!("transactions are missing; the last failure: {last:?}")
        })
    }

    /// During a cut, a read that isn't fresh may be stale.
    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Relaxed);
    }

    pub(super) fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub(super) fn into_history(self) -> History {
        std::mem::take(&mut lock(&self.history))
    }
}
