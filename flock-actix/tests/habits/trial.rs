//! Runs one habit through one event, as a bird and under plain actix.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Hears;
use flock_actix::calls::Chirp;
use flock_actix::testing::TestFlock;
use flock_actix::watching::Problem;
use flock_actix::{Bird, BirdRef, Builder};
use tokio::time::{Instant, sleep, sleep_until};

use super::actors::*;
use crate::common::*;

/// By now the timers of `started` have run.
const SETTLED: Duration = Duration::from_millis(220);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    None,
    Move,
    Crash,
    Leave,
    Sleep,
    Stop,
}

#[derive(Debug, PartialEq)]
pub(super) struct Work {
    pub(super) done: u32,
    pub(super) pollers: u32,
}

pub(super) trait AnyClerk:
    Bird<Args = Habit>
    + Hears<Order>
    + Hears<AtomicOrder>
    + Hears<ActOrder>
    + Hears<PlainOrder>
    + Hears<Boom>
    + Hears<Chirp>
{
}

impl AnyClerk for Clerk<false> {}
impl AnyClerk for Clerk<true> {}

/// Sends ten orders through an `Addr` or a `BirdRef`.
macro_rules! order {
    ($habit:expr, $to:expr) => {
        for _ in 0..10 {
            match $habit {
                Habit::Atomic => $to.do_send(AtomicOrder),
                Habit::ActFuture => $to.do_send(ActOrder),
                Habit::PlainFuture => $to.do_send(PlainOrder),
                _ => $to.do_send(Order),
            }
        }
    };
}

/// actix has no moves, and a panic would end its actor for good. So only a stop happens here.
pub(super) async fn under_actix(habit: Habit, event: Event) -> Work {
    let world = World::new();
    let clerk = Clerk::<false>::new(habit, world.clone()).start();
    sleep(SETTLED).await;
    order!(habit, clerk);
    let stop = async || clerk.do_send(Retire);
    let event = async {
        if event == Event::Stop {
            stop().await;
        }
    };
    observe(habit, &world, event, async || {}, stop()).await
}

/// Also returns whether a nest's health reports a loss.
pub(super) async fn as_bird<B: AnyClerk>(habit: Habit, event: Event) -> (Work, bool) {
    Warnings::install();
    let world = World::new();
    let idle_after = match habit {
        // A held address keeps no bird awake.
        Habit::ReplyToAddress | Habit::ReplyToWeakAddress => 5 * WORK / 2,
        _ => WORK / 2,
    };
    let flock = two_nests::<B>(&world, move |nest| {
        if event == Event::Sleep { nest.idle_after::<B>(idle_after) } else { nest }
    })
    .await;
    let bird =
        start_on_first::<B>(&flock, &format!("{}-{habit:?}-{event:?}", B::SPECIES), habit).await;
    let name = bird.name().as_str();
    sleep(SETTLED).await;
    order!(habit, bird);
    let stop = async || drop(flock.nest(1).stop(name).await);
    let event_happens = async {
        match event {
            Event::None | Event::Sleep => {}
            Event::Move => flock.nest(0).set_weight(0).await.unwrap(),
            Event::Crash => bird.do_send(Boom),
            Event::Leave => drop(flock.nest(0).leave().await.unwrap()),
            Event::Stop => stop().await,
        }
    };
    let wake = async || {
        if event == Event::Sleep {
            bird.send(Chirp).deadline(PATIENCE).await.unwrap();
        }
    };
    let work = observe(habit, &world, event_happens, wake, stop()).await;
    let is_endless = matches!(habit, Habit::IntervalInHandler | Habit::TimerChain);
    let continues = matches!(event, Event::Move | Event::Crash | Event::Leave)
        || (event == Event::Sleep && !is_endless);
    assert_eq!(world.starts.load(SeqCst) > 1, continues, "{habit:?}, {event:?}");
    let has_warned = !warnings_about(name).is_empty();
    // A nest that has left has only its log.
    let has_lost =
        (0..2).any(|nest| has_lost_work(&flock, nest)) || (has_warned && event == Event::Leave);
    assert!(has_lost || !has_warned, "{habit:?}, {event:?}: {:#?}", warnings_about(name));
    (work, has_lost)
}

pub(super) fn has_lost_work(flock: &TestFlock, nest: usize) -> bool {
    let is_loss =
        |it: &Problem| matches!(it, Problem::WorkLost { .. } | Problem::MessagesLost { .. });
    flock.nest(nest).health().problems.iter().any(is_loss)
}

pub(super) fn warnings_about(bird: &str) -> Vec<String> {
    let lines = Warnings::install().lines_of_this_thread();
    lines.into_iter().filter(|line| line.contains(bird)).collect()
}

/// Moves all birds to nest 1, and returns how long that has taken.
pub(super) async fn move_away(flock: &TestFlock, birds: usize) -> Duration {
    let begun = Instant::now();
    flock.nest(0).set_weight(0).await.unwrap();
    wait_until("all have moved", async || flock.nest(1).local_birds().await.len() == birds).await;
    begun.elapsed()
}

pub(super) async fn two_nests<B: Bird>(
    world: &Arc<World>,
    describe: impl Fn(Builder) -> Builder + Send + Sync + 'static,
) -> TestFlock {
    let world = world.clone();
    TestFlock::with(2, move |nest| describe(nest.species::<B>().data(world.clone()))).await
}

/// Starts a bird on nest 0, and returns it as nest 1 sees it. No other bird runs first.
pub(super) async fn start_on_first<B: Bird>(
    flock: &TestFlock,
    prefix: &str,
    args: B::Args,
) -> BirdRef<B> {
    flock.nest(1).start(&name_on_first::<B>(flock, prefix), args).await.unwrap()
}

pub(super) fn name_on_first<B: Bird>(flock: &TestFlock, prefix: &str) -> String {
    let first = flock.nest(0);
    let is_home = |name: &String| first.nest_for::<B>(name, &[]).unwrap().as_str() == first.name();
    names(prefix, 100).into_iter().find(is_home).unwrap()
}

async fn observe(
    habit: Habit,
    world: &World,
    event: impl Future<Output = ()>,
    wake: impl AsyncFn(),
    last_stop: impl Future<Output = ()>,
) -> Work {
    let is_over_after = match habit {
        Habit::WaitInStarted => 15,
        Habit::IntervalInHandler | Habit::TimerChain => 16,
        Habit::SlowHandler => 9,
        _ => 4,
    };
    let is_over = Instant::now() + Duration::from_secs(is_over_after);
    world.queue.add_permits(10);
    sleep(TICK / 2).await;
    event.await;
    sleep_until(is_over).await;
    wake().await;
    for _ in 0..10 {
        world.queue.add_permits(1);
        sleep(TICK / 10).await;
    }
    world.ticks.store(0, SeqCst);
    for _ in 0..10 {
        sleep(TICK + TICK / 100).await;
        wake().await;
    }
    let pollers = (world.ticks.load(SeqCst) + 5) / 10;
    last_stop.await;
    sleep(2 * TICK).await;
    Work { done: world.done.load(SeqCst), pollers }
}
