//! A bird with work of its own isn't idle.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::turmoil::simulate_within;
use flock_actix::{BirdRef, Builder};
use tokio::time::sleep;

use super::actors::WORK;
use super::trial::has_lost_work;
use crate::common::*;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Hatch)]
struct Cart {
    reserved: Stored<u32>,
    /// Each cart has this many intervals.
    #[hatch(id)]
    id: u64,
}

#[species("cart", id = u64)]
impl Cart {
    fn started(&mut self, ctx: &mut Context<Self>) {
        for interval in 0..self.id % 10 {
            ctx.run_interval(MINUTE, |_, _| {});
            if interval == 1 {
                // The future that is spawned last takes the place of this one, where Flock can't see it.
                ctx.run_later(WORK, |_, _| {});
            }
        }
    }

    pub(crate) fn reserve(&mut self, time: Duration, ctx: &mut Context<Self>) {
        *self.reserved.write() += 1;
        ctx.run_later(time, |cart, _| *cart.reserved.write() -= 1);
    }

    pub(crate) fn reserved(&self) -> u32 {
        *self.reserved.read()
    }
}

async fn cart(id: u64, describe: fn(Builder) -> Builder) -> (TestFlock, BirdRef<Cart>) {
    let flock = TestFlock::with(1, move |nest| describe(nest.species::<Cart>())).await;
    let cart = flock.nest(0).by_id::<Cart>(id).unwrap();
    (flock, cart)
}

async fn is_awake(flock: &TestFlock) -> bool {
    !flock.nest(0).local_birds().await.is_empty()
}

#[simulated::test(virtual_only)]
async fn a_bird_sleeps_when_its_timer_has_run_whatever_intervals_it_has() {
    for intervals in [0, 1, 2, 4] {
        let (flock, cart) = cart(intervals, |nest| nest.idle_after::<Cart>(4 * WORK)).await;
        cart.reserve(MINUTE).await.unwrap();
        sleep(MINUTE + 2 * WORK).await;
        assert!(!is_awake(&flock).await && !has_lost_work(&flock, 0), "{intervals}");
        assert_eq!(cart.reserved().await, Ok(0), "{intervals}");
    }
}

#[test]
#[ignore = "long: simulates an hour"]
fn work_keeps_a_bird_awake_for_an_hour_after_its_last_message() {
    simulate_within(2 * HOUR, 1, async {
        let (flock, cart) = cart(1, |nest| nest).await;
        cart.reserve(2 * HOUR).await.unwrap();
        sleep(HOUR - MINUTE).await;
        assert!(is_awake(&flock).await && !has_lost_work(&flock, 0));
        sleep(2 * MINUTE).await;
        assert!(!is_awake(&flock).await && has_lost_work(&flock, 0));
    });
}

#[simulated::test(virtual_only)]
async fn short_work_ends_before_a_bird_gives_its_memory_up_and_long_work_does_not_block_others() {
    for (time, left) in [(WORK, 0), (HOUR, 1)] {
        let (flock, first) = cart(0, |nest| nest.memory_bytes(100_000)).await;
        first.reserve(time).await.unwrap();
        for id in 1..100 {
            flock.nest(0).by_id::<Cart>(10 * id).unwrap().reserve(time).await.unwrap();
        }
        sleep(10 * WORK).await;
        assert!(flock.nest(0).local_birds().await.len() < 100);
        assert_eq!((first.reserved().await, has_lost_work(&flock, 0)), (Ok(left), left > 0));
    }
}
