//! An actor that flushes its buffer in `stopped` does so once, if the derive carries all its state.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::calls::Chirp;
use flock_actix::in_memory::Migrate;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::actors::*;
use super::trial::*;

/// Starts a timer for which a move waits.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct StartTimer;

macro_rules! biller {
    ($name:ident as $species:literal, $(#[$option:meta])?) => {
        #[derive(Migrate)]
        struct $name {
            $(#[$option])?
            orders: u32,
            #[migrate(data)]
            world: Arc<World>,
        }

        bird!($name as $species { Order, StartTimer });

        impl Bird for $name {
            type Args = ();

            async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
                Ok(Self { orders: 0, world: bird.data::<Arc<World>>()?.clone() })
            }
        }

        impl Actor for $name {
            type Context = Context<Self>;

            fn stopped(&mut self, _: &mut Context<Self>) {
                self.world.finish(self.orders);
            }
        }

        impl Handler<Order> for $name {
            type Result = ();

            fn handle(&mut self, _: Order, _: &mut Context<Self>) {
                self.orders += 1;
            }
        }

        impl Handler<StartTimer> for $name {
            type Result = ();

            fn handle(&mut self, _: StartTimer, ctx: &mut Context<Self>) {
                ctx.run_later(10 * WORK, |_, _| {});
            }
        }
    };
}

biller!(Biller as "biller",);
biller!(Forgetful as "forgetful", #[migrate(default)]);
biller!(Skipping as "skipping", #[serde(skip)]);

/// Starts birds on nest 0, and gives each an order.
async fn billers<B>(count: usize) -> (TestFlock, Arc<World>, Vec<BirdRef<B>>)
where
    B: Bird<Args = ()> + flock_actix::birds::Hears<Order>,
{
    let world = World::new();
    let flock = two_nests::<B>(&world, |nest| nest).await;
    let mut birds = Vec::new();
    for number in 0..count {
        let bird = start_on_first::<B>(&flock, &format!("biller{number}"), ()).await;
        bird.send(Order).await.unwrap();
        birds.push(bird);
    }
    (flock, world, birds)
}

#[simulated::test]
async fn a_move_and_a_leave_flush_nothing_and_the_stop_flushes_once() {
    let (flock, world, birds) = billers::<Biller>(1).await;
    move_away(&flock, 1).await;
    flock.nest(0).set_weight(1).await.unwrap();
    flock.nest(1).leave().await.unwrap();
    flock.nest(0).bird::<Biller>(birds[0].name().as_str()).unwrap().send(Chirp).await.unwrap();
    assert_eq!(world.done.load(SeqCst), 0);
    flock.nest(0).stop(birds[0].name().as_str()).await.unwrap();
    assert_eq!(world.done.load(SeqCst), 1);
}

#[simulated::test]
async fn a_move_flushes_a_field_that_the_snapshot_lacks() {
    let (flock, world, _) = billers::<Forgetful>(1).await;
    move_away(&flock, 1).await;
    assert_eq!(world.done.load(SeqCst), 1);
    let (flock, world, _) = billers::<Skipping>(1).await;
    move_away(&flock, 1).await;
    assert_eq!(world.done.load(SeqCst), 1);
}

/// The second event follows the first at each of these times, so that it meets the birds in every step of their move.
fn delays() -> impl Iterator<Item = Duration> {
    (0..16).map(Duration::from_millis)
}

#[simulated::test]
async fn a_stop_that_meets_the_bird_on_its_way_flushes_once() {
    for stopper in 0..2 {
        let (flock, world, birds) = billers::<Biller>(delays().count()).await;
        let stops = birds.iter().zip(delays()).map(async |(bird, delay)| {
            sleep(delay).await;
            flock.nest(stopper).stop(bird.name().as_str()).await.unwrap();
        });
        let (_, drained) = tokio::join!(join_all(stops), flock.nest(0).set_weight(0).into_future());
        drained.unwrap();
        assert_eq!(world.done.load(SeqCst) as usize, birds.len());
    }
}

#[simulated::test(virtual_only)]
async fn a_stop_that_ends_the_wait_of_a_move_flushes_once() {
    let (flock, world, birds) = billers::<Biller>(1).await;
    birds[0].send(StartTimer).await.unwrap();
    flock.nest(0).set_weight(0).await.unwrap();
    sleep(WORK).await;
    flock.nest(1).stop(birds[0].name().as_str()).await.unwrap();
    sleep(WORK).await;
    assert_eq!(world.done.load(SeqCst), 1);
}

#[simulated::test(virtual_only)]
async fn all_nests_that_leave_at_once_flush_each_bird_once() {
    for delay in delays() {
        let (flock, world, _) = billers::<Biller>(3).await;
        let second = async {
            sleep(delay).await;
            flock.nest(1).leave().await.unwrap();
        };
        let (first, ()) = tokio::join!(flock.nest(0).leave(), second);
        first.unwrap();
        assert_eq!(world.done.load(SeqCst), 3, "{delay:?}");
    }
}
