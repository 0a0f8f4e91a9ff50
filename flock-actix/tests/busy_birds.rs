//! Busy birds share their thread with other birds and with sockets, and no call is handled after its deadline.
//!
//! The tests on real threads measure a wait by the number of slow messages that are handled meanwhile, because that
//! doesn't grow on a busy machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::groups::BirdGroups;
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Bottleneck, Problem};
use flock_actix::{Bird, BirdRef, Builder, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::*;

/// What the birds of one test share.
#[derive(Default)]
struct Load {
    slow_messages: AtomicU64,
    /// Makes the remaining slow messages quick.
    is_over: AtomicBool,
}

impl Load {
    fn compute(&self, time: Duration) {
        if !self.is_over.load(SeqCst) {
            self.slow_messages.fetch_add(1, SeqCst);
            std::thread::sleep(time);
        }
    }
}

const SLOW: Duration = Duration::from_millis(8);

/// Keeps the thread busy for this long.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Compute(Duration);

/// These three keep the thread busy in the future that their handler returns.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct InTask;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct InActorFuture;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct InAtomicResponse;

struct Worker {
    load: Arc<Load>,
    groups: BirdGroups,
    sum: u64,
}

bird!(Worker as "worker" { Compute, InTask, InActorFuture, InAtomicResponse, Add });

impl Actor for Worker {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.groups.join::<Add>("workers", ctx).unwrap();
    }
}

impl Bird for Worker {
    type Args = ();
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { load: bird.data::<Arc<Load>>()?.clone(), groups: bird.groups(), sum: 0 })
    }
}

impl Handler<Compute> for Worker {
    type Result = ();
    fn handle(&mut self, Compute(time): Compute, _: &mut Context<Self>) {
        self.load.compute(time);
    }
}

impl Handler<InTask> for Worker {
    type Result = ResponseFuture<()>;
    fn handle(&mut self, _: InTask, _: &mut Context<Self>) -> Self::Result {
        let load = self.load.clone();
        Box::pin(async move { load.compute(SLOW) })
    }
}

impl Handler<InActorFuture> for Worker {
    type Result = ResponseActFuture<Self, ()>;
    fn handle(&mut self, _: InActorFuture, _: &mut Context<Self>) -> Self::Result {
        Box::pin(fut::ready(()).map(|(), worker: &mut Self, _| worker.load.compute(SLOW)))
    }
}

impl Handler<InAtomicResponse> for Worker {
    type Result = AtomicResponse<Self, ()>;
    fn handle(&mut self, _: InAtomicResponse, ctx: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(self.handle(InActorFuture, ctx))
    }
}

impl Handler<Add> for Worker {
    type Result = u64;
    fn handle(&mut self, Add(amount): Add, _: &mut Context<Self>) -> u64 {
        self.sum += amount;
        self.sum
    }
}

struct DurableWorker {
    load: Arc<Load>,
    sum: Stored<u64>,
}

bird!(DurableWorker as "durable-worker", durable { Compute, Add });

impl Actor for DurableWorker {
    type Context = Context<Self>;
}

impl Bird for DurableWorker {
    type Args = ();
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let sum = bird.state_with(1, |_| Ok(0))?;
        Ok(Self { load: bird.data::<Arc<Load>>()?.clone(), sum })
    }
}

impl Handler<Compute> for DurableWorker {
    type Result = ();
    fn handle(&mut self, Compute(time): Compute, _: &mut Context<Self>) {
        *self.sum.write() += 1;
        self.load.compute(time);
    }
}

impl Handler<Add> for DurableWorker {
    type Result = u64;
    fn handle(&mut self, Add(amount): Add, _: &mut Context<Self>) -> u64 {
        *self.sum.write() += amount;
        *self.sum.read()
    }
}

/// Two nests. All birds run on the only worker of the first.
struct Scene {
    flock: TestFlock,
    load: Arc<Load>,
}

impl Scene {
    async fn new() -> Self {
        Self::with(|nest| nest).await
    }

    async fn with(settings: fn(Builder) -> Builder) -> Self {
        let load = Arc::<Load>::default();
        let shared = load.clone();
        let describe = move |nest: Builder| {
            settings(nest).species::<Worker>().species::<DurableWorker>().data(shared.clone())
        };
        Self { flock: TestFlock::with(2, describe).await, load }
    }

    async fn start<B: Bird<Args = ()>>(&self, prefix: &str, count: usize) -> Vec<BirdRef<B>> {
        let home = self.flock.nest(0);
        let is_here = |name: &String| {
            home.nest_for::<B>(name, &[]).is_ok_and(|nest| nest.as_str() == home.name())
        };
        let mut birds = Vec::new();
        for name in (0..).map(|n| format!("{prefix}-{n}")).filter(is_here).take(count) {
            birds.push(home.start::<B>(&name, ()).await.unwrap());
        }
        birds
    }

    /// Starts a bird, and returns it as its own nest and as the other nest sees it.
    async fn idle_bird<B: Bird<Args = ()>>(&self) -> [BirdRef<B>; 2] {
        let near = self.start::<B>("idle", 1).await.remove(0);
        let far = self.flock.nest(1).bird(near.name().as_str()).unwrap();
        [near, far]
    }

    /// Checks that a call waits for only a few slow messages. The caller's own thread may be late, so it has three
    /// attempts.
    async fn assert_prompt(&self, call: impl AsyncFn() -> Result<u64, CallError>) {
        const FEW: u64 = 20;
        let mut waits = Vec::new();
        for _ in 0..3 {
            let before = self.load.slow_messages.load(SeqCst);
            call().await.unwrap();
            waits.push(self.load.slow_messages.load(SeqCst) - before);
        }
        assert!(waits.iter().any(|wait| *wait < FEW), "the calls waited for {waits:?} messages");
        let before = self.load.slow_messages.load(SeqCst);
        wait_until("the busy birds go on", async || self.load.slow_messages.load(SeqCst) > before)
            .await;
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.load.is_over.store(true, SeqCst);
    }
}

/// Lets `keep_busy` give work to each of `count` birds, and calls an idle neighbour from both nests.
async fn assert_neighbour_is_prompt(count: usize, keep_busy: impl Fn(BirdRef<Worker>)) {
    let scene = Scene::new().await;
    let idle = scene.idle_bird::<Worker>().await;
    idle[1].send(Add(0)).deadline(PATIENCE).await.unwrap();
    scene.start::<Worker>("busy", count).await.into_iter().for_each(keep_busy);
    let have_begun = async || scene.load.slow_messages.load(SeqCst) > 2 * count as u64;
    wait_until("the birds are busy", have_begun).await;
    for bird in &idle {
        scene.assert_prompt(async || bird.send(Add(1)).deadline(PATIENCE).await).await;
    }
}

#[tokio::test]
async fn an_idle_bird_answers_promptly_beside_a_backlog() {
    assert_neighbour_is_prompt(1, |bird| (0..5000).for_each(|_| bird.do_send(Compute(SLOW)))).await;
}

#[tokio::test]
async fn an_idle_bird_answers_promptly_beside_many_backlogs() {
    assert_neighbour_is_prompt(50, |bird| (0..200).for_each(|_| bird.do_send(Compute(SLOW)))).await;
}

#[tokio::test]
async fn an_idle_bird_answers_promptly_beside_a_backlog_of_slow_futures() {
    assert_neighbour_is_prompt(1, |bird| (0..5000).for_each(|_| bird.do_send(InTask))).await;
    assert_neighbour_is_prompt(1, |bird| (0..5000).for_each(|_| bird.do_send(InActorFuture))).await;
    assert_neighbour_is_prompt(1, |bird| (0..5000).for_each(|_| bird.do_send(InAtomicResponse)))
        .await;
}

#[tokio::test]
async fn an_idle_bird_answers_promptly_beside_birds_that_get_one_message_after_another() {
    assert_neighbour_is_prompt(3, |bird| {
        tokio::spawn(async move { while bird.send(Compute(SLOW)).await.is_ok() {} });
    })
    .await;
}

#[tokio::test]
async fn a_durable_bird_commits_promptly_beside_durable_backlogs() {
    let scene = Scene::new().await;
    let idle = scene.idle_bird::<DurableWorker>().await;
    idle[1].send(Add(0)).deadline(PATIENCE).await.unwrap();
    for bird in scene.start::<DurableWorker>("busy", 30).await {
        (0..300).for_each(|_| bird.do_send(Compute(SLOW)));
    }
    wait_until("the birds are busy", async || scene.load.slow_messages.load(SeqCst) > 60).await;
    for bird in &idle {
        scene.assert_prompt(async || bird.send(Add(1)).deadline(PATIENCE).await).await;
    }
}

#[tokio::test]
async fn each_of_many_backlogs_is_worked_off() {
    let scene = Scene::new().await;
    let birds = scene.start::<Worker>("busy", 20).await;
    for bird in &birds {
        (0..5).for_each(|_| bird.do_send(Compute(SLOW)));
    }
    for bird in &birds {
        assert_eq!(bird.send(Add(1)).deadline(PATIENCE).await, Ok(1));
    }
    assert_eq!(scene.load.slow_messages.load(SeqCst), 100);
}

#[tokio::test]
async fn a_nest_stays_alive_through_a_backlog() {
    const LIMIT: Duration = Duration::from_secs(2);
    let scene = Scene::with(|nest| nest.stuck_after(LIMIT)).await;
    let bird = scene.start::<Worker>("busy", 1).await.remove(0);
    (0..400).for_each(|_| bird.do_send(Compute(SLOW)));
    (0..400).for_each(|_| bird.do_send(InTask));
    wait_until("the backlog is worked off", async || {
        assert!(scene.flock.nest(0).health().alive);
        scene.load.slow_messages.load(SeqCst) == 800
    })
    .await;
}

#[tokio::test]
async fn a_rush_for_one_slow_bird_is_shed() {
    let scene = Scene::with(|nest| nest.shed_after(Duration::from_millis(200))).await;
    let bird = scene.start::<DurableWorker>("busy", 1).await.remove(0);
    let mut rush = Vec::new();
    wait_until("the nest sheds load", async || {
        rush.extend((0..50).map(|_| bird.send(Compute(SLOW)).deadline(PATIENCE).at_once()));
        sleep(10 * SLOW).await;
        scene.flock.nest(0).health().problems.iter().any(|problem| {
            matches!(problem, Problem::Shedding { bottleneck: Bottleneck::Threads, .. })
        })
    })
    .await;
}

const SHORT_DEADLINE: Duration = Duration::from_millis(300);
const LONG_WORK: Duration = Duration::from_secs(3);

#[tokio::test]
async fn a_call_whose_deadline_passes_in_the_socket_of_a_busy_worker_is_not_handled() {
    for is_link_open in [true, false] {
        let scene = Scene::new().await;
        let [near, far] = scene.idle_bird::<Worker>().await;
        if is_link_open {
            far.send(Add(0)).deadline(PATIENCE).await.unwrap();
        }
        near.do_send(Compute(LONG_WORK));
        wait_until("the worker is busy", async || scene.load.slow_messages.load(SeqCst) == 1).await;
        let outcome = far.send(Add(1)).deadline(SHORT_DEADLINE).await;
        let sum = far.send(Add(0)).deadline(PATIENCE).await.unwrap();
        // On a very busy machine, the call may be sent only after the long work.
        assert!(matches!((&outcome, sum), (Err(CallError::TimedOut), 0) | (Ok(1), 1)), "{sum}");
    }
}

#[tokio::test]
async fn a_call_whose_deadline_passes_behind_a_slow_message_is_not_handled() {
    let scene = Scene::new().await;
    let [near, far] = scene.idle_bird::<Worker>().await;
    far.send(Add(0)).deadline(PATIENCE).await.unwrap();
    // The worker reads the next two frames together when it has finished this message.
    near.do_send(Compute(SHORT_DEADLINE / 3));
    wait_until("the worker is busy", async || scene.load.slow_messages.load(SeqCst) == 1).await;
    far.do_send(Compute(LONG_WORK));
    assert_eq!(far.send(Add(1)).deadline(SHORT_DEADLINE).await, Err(CallError::TimedOut));
    assert_eq!(far.send(Add(0)).deadline(PATIENCE).await, Ok(0));
}

#[simulated::test(virtual_only)]
async fn a_deadline_counts_from_the_send_whatever_the_clocks_of_the_nests_show() {
    for ahead in [[0, 0], [8, 0], [0, 8]] {
        let started = AtomicU64::new(0);
        let flock = TestFlock::with(2, move |nest| {
            let ahead = Duration::from_secs(ahead[started.fetch_add(1, SeqCst) as usize % 2]);
            nest.species::<Counter>().clock_ahead(ahead)
        })
        .await;
        let (name, _) = start_on::<Counter>(&flock, 0, || 0).await;
        let far = counter(flock.nest(1), &name);
        assert_eq!(far.send(Add(1)).deadline(SHORT_DEADLINE).await, Ok(1));
        flock.partition(&[0], &[1]);
        let late = far.send(Add(10)).deadline(SHORT_DEADLINE).at_once();
        let in_time = far.send(Add(100)).deadline(3 * SHORT_DEADLINE).at_once();
        sleep(2 * SHORT_DEADLINE).await;
        flock.heal();
        assert_eq!((late.await, in_time.await), (Err(CallError::TimedOut), Ok(101)));
    }
}

#[simulated::test(virtual_only)]
async fn the_deadline_of_a_call_to_a_group_counts_from_the_send() {
    let scene = Scene::new().await;
    let [_, far] = scene.idle_bird::<Worker>().await;
    let group = scene.flock.nest(1).group::<Add>("workers").unwrap();
    let member = group.members().await.unwrap().remove(0);
    assert_eq!(member.send(Add(1)).await, Ok(1));
    scene.flock.partition(&[0], &[1]);
    assert!(member.send(Add(10)).deadline(SHORT_DEADLINE).await.is_err());
    sleep(SHORT_DEADLINE).await;
    scene.flock.heal();
    sleep(SHORT_DEADLINE).await;
    assert_eq!(far.send(Add(0)).await, Ok(1));
}
