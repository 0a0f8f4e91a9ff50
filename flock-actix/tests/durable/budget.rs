//! The budget of memory: which birds sleep early, and what counts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use actix::ResponseFuture;
use flock_actix::birds::Awake;
use flock_actix::state::StoredMap;
use flock_actix::watching::Problem;
use flock_actix::{Flock, Hatching, Stored, species};
use futures_util::future::join_all;

use crate::bench::*;
use crate::birds::{List, Vault};

/// Holds about a hundred small birds.
const BUDGET: usize = 480_000;

/// How many shelves are awake, and the most that ever were.
#[derive(Clone, Default)]
struct Census(Arc<[AtomicUsize; 2]>);

struct Shelf {
    words: Stored<BTreeSet<String>>,
    pages: StoredMap<u32, String>,
    awake: Awake,
    guard: Option<Box<dyn Send>>,
    census: Census,
    saves_in: Duration,
}

#[species("shelf", id = u64)]
impl Shelf {
    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let (words, pages, census) = (bird.state()?, bird.map()?, bird.data::<Census>()?.clone());
        census.0[1].fetch_max(census.0[0].fetch_add(1, SeqCst) + 1, SeqCst);
        Ok(Self {
            words,
            pages,
            awake: bird.awake(),
            guard: None,
            census,
            saves_in: Duration::ZERO,
        })
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        let saved = tokio::time::sleep(self.saves_in);
        Box::pin(async {
            saved.await;
            Ok(())
        })
    }

    /// Returns how many words there were before.
    fn fill(&mut self, words: u32, pages: u32) -> usize {
        (0..pages).for_each(|page| _ = self.pages.insert(page, "x".repeat(1000)));
        std::mem::replace(
            &mut *self.words.write(),
            (0..words).map(|number| number.to_string()).collect(),
        )
        .len()
    }

    fn stay_awake(&mut self, stays: bool) {
        self.guard = stays.then(|| Box::new(self.awake.keep()) as _);
    }

    fn save_slowly(&mut self) {
        self.saves_in = Duration::from_millis(100);
    }
}

impl Drop for Shelf {
    fn drop(&mut self) {
        self.census.0[0].fetch_sub(1, SeqCst);
    }
}

/// Keeps its count only for its idle time.
struct Bucket(u64);

#[species("bucket", id = u64, in_memory)]
impl Bucket {
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(0))
    }

    fn take(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

async fn bench(budget: usize) -> (Bench, Census) {
    let census = Census::default();
    let shared = census.clone();
    let bench = Bench::with(1, move |nest| {
        let nest = nest.species::<Shelf>().species::<Bucket>().data(shared.clone());
        let nest =
            nest.idle_after::<Shelf>(HOUR).idle_after::<Bucket>(HOUR).idle_after::<List>(HOUR);
        nest.memory_bytes(budget)
    });
    (bench.await, census)
}

async fn fill(nest: &Flock, id: u64, words: u32, pages: u32) -> usize {
    nest.by_id::<Shelf>(id).unwrap().fill(words, pages).deadline(PATIENCE).await.unwrap()
}

async fn until_within(bench: &Bench, budget: usize) {
    eventually(async || bench.metric("flock_durable_bird_bytes").await <= budget as f64).await;
}

#[simulated::test]
async fn beyond_the_budget_idle_birds_sleep_early_with_their_state_and_a_busy_one_stays() {
    let (bench, census) = bench(BUDGET).await;
    let (nest, busy) = (bench.nest(0), bench.list(0, 1));
    push(&busy, 1).await.unwrap();
    for id in 0..400 {
        assert_eq!(fill(nest, id, 1, 0).await, 0);
        read(&busy).await;
    }
    until_within(&bench, BUDGET).await;
    assert!((50..110).contains(&census.0[0].load(SeqCst)), "{:?}", census.0);
    assert!(bench.metric("flock_early_sleeps_total").await >= 290.0);
    assert!(bench.diary.lines("hatch 1").len() <= 2, "{:?}", bench.diary.lines("hatch 1"));
    for id in 0..400 {
        assert_eq!(fill(nest, id, 2, 0).await, 1);
    }
}

#[simulated::test]
async fn a_state_counts_as_it_is_in_memory_and_so_does_a_map() {
    let (bench, _) = bench(usize::MAX).await;
    let counted = async |range: std::ops::Range<f64>| {
        eventually(async || range.contains(&bench.metric("flock_durable_bird_bytes").await)).await;
    };
    // These have 49 kB when encoded. In memory each takes 24 bytes in a node, and 32 on the heap.
    fill(bench.nest(0), 1, 10_000, 0).await;
    counted(600e3..900e3).await;
    fill(bench.nest(0), 1, 0, 100).await;
    counted(110e3..250e3).await;
    bench.nest(0).stop("shelf-1").await.unwrap();
    counted(0.0..1.0).await;
}

#[simulated::test]
async fn birds_that_must_not_sleep_stay_and_the_nest_says_that_it_is_over_its_budget() {
    let (bench, census) = bench(1).await;
    let nest = bench.nest(0);
    let (bucket, shelf) = (nest.by_id::<Bucket>(1).unwrap(), nest.by_id::<Shelf>(1).unwrap());
    assert_eq!(bucket.take().await, Ok(1));
    nest.start::<Vault>("vault", "ada".into()).await.unwrap();
    shelf.stay_awake(true).await.unwrap();
    let is_over = || {
        nest.health().problems.iter().any(|problem| matches!(problem, Problem::OverBudget { .. }))
    };
    eventually(async || is_over()).await;
    assert_eq!((nest.local_birds().await.len(), nest.health().ready), (3, true));

    shelf.stay_awake(false).await.unwrap();
    eventually(async || census.0[0].load(SeqCst) == 0).await;
    nest.stop("vault").await.unwrap();
    eventually(async || !is_over()).await;
    assert_eq!(bucket.take().await, Ok(2));
}

#[simulated::test]
async fn birds_do_not_wake_faster_than_others_can_save() {
    let (bench, census) = bench(BUDGET).await;
    let caller = async |caller: u64| {
        for id in (caller..800).step_by(16) {
            let shelf = bench.nest(0).by_id::<Shelf>(id).unwrap();
            shelf.save_slowly().deadline(PATIENCE).await.unwrap();
        }
    };
    join_all((0..16).map(caller)).await;
    assert!(census.0[1].load(SeqCst) < 250, "{:?}", census.0);
}

#[cfg(target_os = "linux")]
#[simulated::test]
async fn the_default_is_at_most_half_of_the_machines_memory() {
    let sizes = std::fs::read_to_string("/proc/meminfo").unwrap();
    let all = sizes.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap() * 1024.0;
    let budget = Bench::new(1).await.metric("flock_memory_budget_bytes").await;
    assert!((1e6..=all / 2.0).contains(&budget), "{budget} of {all}");
}
