//! Tests a nest leaving while its birds are busy. Each bird must move as soon as it can, and birds
//! that miss the deadline must be reported.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::ThreadId;
use std::time::Duration;

use crate::common::*;
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::nests::Departure;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A bird with configurable delays for handling messages and for stopping.
struct Slow {
    name: String,
    nest: String,
    stops_for: Duration,
}

/// A message that the bird answers after the given delay. The bird handles other messages in the
/// meantime.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Work(Duration);

/// Blocks the bird's thread until the test sets `LET_GO`.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Block;

/// Asks for the nest that the bird runs on.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct Where;

/// What happened to birds in this process, in order: the bird, its nest, and the event.
static LOG: Mutex<Vec<(String, String, BirdEvent)>> = Mutex::new(Vec::new());

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BirdEvent {
    Hatched(ThreadId),
    Works,
    Gone,
}

fn note(name: &str, nest: &str, event: BirdEvent) {
    LOG.lock().unwrap_or_else(PoisonError::into_inner).push((name.into(), nest.into(), event));
}

fn history(name: &str) -> Vec<(usize, String, BirdEvent)> {
    let log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    let of = |(at, (bird, nest, event)): (usize, &(String, String, BirdEvent))| {
        (bird == name).then(|| (at, nest.clone(), *event))
    };
    log.iter().enumerate().filter_map(of).collect()
}

fn position(name: &str, nest: &str, what: impl Fn(BirdEvent) -> bool) -> Option<usize> {
    history(name).into_iter().find(|(_, on, event)| on == nest && what(*event)).map(|(at, ..)| at)
}

fn is_hatched(event: BirdEvent) -> bool {
    matches!(event, BirdEvent::Hatched(_))
}

/// The bird's peak number of concurrent instances.
fn max_instances(name: &str) -> usize {
    let (mut lives, mut most) = (0, 0);
    for (_, _, event) in history(name) {
        match event {
            BirdEvent::Hatched(_) => lives += 1,
            BirdEvent::Gone => lives -= 1,
            BirdEvent::Works => {}
        }
        most = most.max(lives);
    }
    most
}

static LET_GO: AtomicBool = AtomicBool::new(false);

impl Actor for Slow {
    type Context = Context<Self>;

    fn stopping(&mut self, _: &mut Context<Self>) -> Running {
        std::thread::sleep(self.stops_for);
        Running::Stop
    }
}

impl Drop for Slow {
    fn drop(&mut self) {
        note(&self.name, &self.nest, BirdEvent::Gone);
    }
}

impl Bird for Slow {
    /// How long the bird takes to stop.
    type Args = Duration;

    async fn hatch(stops_for: Duration, bird: &Hatching) -> anyhow::Result<Self> {
        let (name, nest) = (bird.name().to_string(), bird.nest().to_string());
        note(&name, &nest, BirdEvent::Hatched(std::thread::current().id()));
        Ok(Self { name, nest, stops_for })
    }
}

bird!(Slow as "slow" { Work, Block, Where });

impl Handler<Work> for Slow {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, Work(time): Work, _: &mut Context<Self>) -> Self::Result {
        note(&self.name, &self.nest, BirdEvent::Works);
        Box::pin(tokio::time::sleep(time).into_actor(self))
    }
}

impl Handler<Block> for Slow {
    type Result = ();

    fn handle(&mut self, _: Block, _: &mut Context<Self>) {
        note(&self.name, &self.nest, BirdEvent::Works);
        while !LET_GO.load(Ordering::Acquire) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Handler<Where> for Slow {
    type Result = String;

    fn handle(&mut self, _: Where, _: &mut Context<Self>) -> String {
        self.nest.clone()
    }
}

const FAST: Duration = Duration::from_millis(500);
const LONG: Duration = Duration::from_secs(5);
/// A duration that is longer than any test.
const FOR_EVER: Duration = Duration::from_secs(3600);

async fn two(finish: Duration, leave: Duration) -> TestFlock {
    let nest = move |nest: flock_actix::Builder| {
        nest.species::<Slow>().species::<Counter>().drain_timeout(finish).leave_timeout(leave)
    };
    TestFlock::with(2, move |builder| nest(builder).workers(2)).await
}

fn slow(nest: &Flock, name: &str) -> BirdRef<Slow> {
    nest.bird(name).expect("a name")
}

/// Starts birds until one lands on nest 0 and its name passes the filter `fits`. Returns that name.
async fn start(
    flock: &TestFlock,
    prefix: &str,
    stops_for: Duration,
    fits: impl Fn(&str) -> bool,
) -> String {
    for n in 0..1000 {
        let name = format!("{prefix}-{n}");
        flock.nest(0).start::<Slow>(&name, stops_for).await.expect("it starts");
        let home = slow(flock.nest(1), &name).send(Where).await.expect("the bird runs");
        if home == flock.nest(0).name() && fits(&name) {
            return name;
        }
    }
    panic!("nest 0 owns nothing");
}

/// Calls the bird from nest 1, and waits until it has started handling the message.
async fn put_to_work<M>(flock: &TestFlock, name: &str, work: M) -> Called
where
    Slow: flock_actix::birds::Hears<M>,
    M: flock_actix::birds::Wire<Result = ()> + Send,
{
    let call = slow(flock.nest(1), name).send(work).deadline(FOR_EVER).at_once();
    let call = actix::spawn(call);
    let works = || async { position(name, "nest-0", |event| event == BirdEvent::Works).is_some() };
    flock.eventually(PATIENCE, works).await;
    call
}

type Called = actix_rt::task::JoinHandle<Result<(), CallError>>;

#[simulated::test]
async fn a_bird_that_is_done_soon_moves_before_a_slow_one_has_finished() {
    let flock = two(2 * LONG, 6 * LONG).await;
    let fast = start(&flock, "works-soon", Duration::ZERO, |_| true).await;
    let late = start(&flock, "works-long", Duration::ZERO, |_| true).await;
    let calls = [
        put_to_work(&flock, &late, Work(LONG)).await,
        put_to_work(&flock, &fast, Work(FAST)).await,
    ];
    assert_eq!(flock.nest(0).leave().await, Ok(Departure::default()), "nothing is left behind");
    for call in calls {
        assert_eq!(outcome(call).await, Ok(()), "calls in progress are finished");
    }
    moved_in_turn(&flock, &fast, &late).await;
}

#[actix::test]
async fn a_bird_that_stops_soon_moves_before_a_slow_one_has_stopped() {
    let flock = two(LONG, 6 * LONG).await;
    let late = start(&flock, "stops-late", LONG, |_| true).await;
    // The two birds must run on different threads: while the slow bird stops, it blocks all other
    // birds of its thread.
    let thread = |name: &str| history(name).into_iter().find(|(_, _, event)| is_hatched(*event));
    let elsewhere =
        |name: &str| thread(name).map(|found| found.2) != thread(&late).map(|found| found.2);
    let fast = start(&flock, "stops-soon", FAST, elsewhere).await;
    assert_eq!(flock.nest(0).leave().await, Ok(Departure::default()), "nothing is left behind");
    moved_in_turn(&flock, &fast, &late).await;
}

/// Checks that the fast bird reached nest 1 while the slow bird was still on nest 0. Also checks
/// that neither bird ever had two instances at once.
async fn moved_in_turn(flock: &TestFlock, fast: &str, late: &str) {
    for name in [fast, late] {
        let home = slow(flock.nest(1), name).send(Where).deadline(PATIENCE).await;
        assert_eq!(home.as_deref(), Ok("nest-1"), "{name}");
        assert_eq!(max_instances(name), 1, "{name}: {:?}", history(name));
    }
    let hatched = position(fast, "nest-1", is_hatched).expect("the bird moved");
    let gone = position(late, "nest-0", |event| event == BirdEvent::Gone).expect("the bird moved");
    assert!(hatched < gone, "{:?} {:?}", history(fast), history(late));
}

#[simulated::test]
async fn a_call_that_never_ends_is_interrupted_and_its_bird_moves() {
    let flock = two(FAST, 6 * LONG).await;
    let name = start(&flock, "busy", Duration::ZERO, |_| true).await;
    let call = put_to_work(&flock, &name, Work(FOR_EVER)).await;
    let begun = Instant::now();
    assert_eq!(flock.nest(0).leave().await, Ok(Departure::default()), "nothing is left behind");
    assert!(begun.elapsed() >= FAST, "the bird could finish its work");
    assert_eq!(outcome(call).await, Err(CallError::Interrupted));
    let home = slow(flock.nest(1), &name).send(Where).deadline(PATIENCE).await;
    assert_eq!(home.as_deref(), Ok("nest-1"));
    assert_eq!(max_instances(&name), 1);
}

#[simulated::test]
async fn a_leave_ends_at_its_deadline_and_returns_the_birds_it_left_behind() {
    let flock = two(FOR_EVER, 2 * FAST).await;
    let idle = start(&flock, "idle", Duration::ZERO, |_| true).await;
    let name = start(&flock, "stuck", Duration::ZERO, |_| true).await;
    let call = put_to_work(&flock, &name, Work(FOR_EVER)).await;
    let Departure { left_behind, .. } = flock.nest(0).leave().await.expect("it leaves");
    assert_eq!(left_behind.iter().map(|bird| bird.as_str()).collect::<Vec<_>>(), [&*name]);
    assert_eq!(outcome(call).await, Err(CallError::Interrupted), "the instance ended");
    for name in [&name, &idle] {
        let home = slow(flock.nest(1), name).send(Where).deadline(PATIENCE).await;
        assert_eq!(home.as_deref(), Ok("nest-1"), "{name}");
        assert_eq!(max_instances(name), 1, "{name}: {:?}", history(name));
    }
}

#[actix::test]
async fn a_bird_that_blocks_its_thread_forever_does_not_block_a_leave() {
    let flock = two(FAST, 2 * FAST).await;
    let name = start(&flock, "blocks", Duration::ZERO, |_| true).await;
    let call = put_to_work(&flock, &name, Block).await;
    let leave = tokio::time::timeout(PATIENCE, flock.nest(0).leave()).await;
    let Departure { left_behind, .. } =
        leave.expect("it ends before the timeout").expect("it leaves");
    assert!(left_behind.iter().any(|bird| bird.as_str() == name), "{left_behind:?}");
    assert_eq!(outcome(call).await, Err(CallError::OutcomeUnknown));
    let home = slow(flock.nest(1), &name).send(Where).deadline(PATIENCE).await;
    assert_eq!(home.as_deref(), Ok("nest-1"));
    LET_GO.store(true, Ordering::Release);
}
