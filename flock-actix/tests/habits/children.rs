//! The tasks and children of `started` end with their instance, and what birds share survives it.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use actix::prelude::*;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Hatching};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::actors::*;
use super::trial::*;
use crate::common::*;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Starts {
    /// An `ArbiterService`, and then a child that ticks.
    ServiceAndChild,
    /// The same, but the service ticks, too.
    TickingService,
    /// A task that holds the bird's address, and that nothing ever wakes.
    SilentTask,
    /// A child that ticks, and takes its time for each job.
    BusyChild,
}

struct Gateway {
    starts: Starts,
    world: Arc<World>,
    child: Option<Addr<Child>>,
}

#[species("gateway", args = Starts, in_memory, handlers(Boom))]
impl Gateway {
    async fn hatch(starts: Starts, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { starts, world: bird.data::<Arc<World>>()?.clone(), child: None })
    }

    fn started(&mut self, ctx: &mut Context<Self>) {
        match self.starts {
            Starts::ServiceAndChild => drop(Service::<false>::from_registry()),
            Starts::TickingService => drop(Service::<true>::from_registry()),
            Starts::SilentTask => {
                let held = (ctx.address(), Finishes(self.world.clone()));
                return drop(actix::spawn(async move {
                    std::future::pending::<()>().await;
                    drop(held);
                }));
            }
            Starts::BusyChild => {}
        }
        self.child = Some(Child(self.world.clone()).start());
    }

    pub(crate) fn reaches_service(&self) -> bool {
        match self.starts {
            Starts::TickingService => Service::<true>::from_registry().try_send(Finish).is_ok(),
            _ => Service::<false>::from_registry().try_send(Finish).is_ok(),
        }
    }

    pub(crate) fn give_jobs(&self, count: u32) {
        (0..count).for_each(|_| self.child.iter().for_each(|child| child.do_send(Order)));
    }

    pub(crate) fn spawn_long_task(&self) {
        let world = self.world.clone();
        actix::spawn(async move {
            sleep(20 * WORK).await;
            world.finish(1);
        });
    }
}

impl Handler<Boom> for Gateway {
    type Result = ();

    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom");
    }
}

/// Counts as work when it is dropped.
struct Finishes(Arc<World>);

impl Drop for Finishes {
    fn drop(&mut self) {
        self.0.finish(1);
    }
}

struct Child(Arc<World>);

impl Actor for Child {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(TICK, |child, _| child.0.tick());
    }
}

impl Handler<Order> for Child {
    type Result = ();

    fn handle(&mut self, _: Order, ctx: &mut Context<Self>) {
        ctx.wait(sleep(TICK).into_actor(self).map(|(), child, _| child.0.finish(1)));
    }
}

#[derive(Default)]
struct Service<const TICKS: bool>;

impl<const TICKS: bool> Actor for Service<TICKS> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if TICKS {
            ctx.run_interval(TICK, |_, _| {});
        }
    }
}

impl<const TICKS: bool> Supervised for Service<TICKS> {}

impl<const TICKS: bool> ArbiterService for Service<TICKS> {}

impl<const TICKS: bool> Handler<Finish> for Service<TICKS> {
    type Result = ();

    fn handle(&mut self, _: Finish, _: &mut Context<Self>) {}
}

async fn gateways(count: usize, starts: Starts) -> (TestFlock, Arc<World>, Vec<BirdRef<Gateway>>) {
    let world = World::new();
    let flock = two_nests::<Gateway>(&world, |nest| nest).await;
    let mut birds = Vec::new();
    for number in 0..count {
        birds.push(start_on_first::<Gateway>(&flock, &format!("gateway{number}"), starts).await);
    }
    sleep(TICK).await;
    (flock, world, birds)
}

async fn ticking_children(world: &World) -> u32 {
    world.ticks.store(0, SeqCst);
    sleep(WORK).await;
    (world.ticks.load(SeqCst) + 5) / 10
}

#[simulated::test(virtual_only)]
async fn a_service_outlives_the_crash_of_the_bird_that_has_started_it() {
    for starts in [Starts::ServiceAndChild, Starts::TickingService] {
        let (_flock, world, birds) = gateways(1, starts).await;
        if starts == Starts::TickingService {
            // Only its use distinguishes such a service from a child.
            birds[0].reaches_service().await.unwrap();
        }
        for _ in 0..2 {
            birds[0].send(Boom).await.unwrap_err();
            sleep(10 * WORK).await;
            assert_eq!(birds[0].reaches_service().await, Ok(true), "{starts:?}");
            assert_eq!(ticking_children(&world).await, 1);
        }
    }
}

#[simulated::test(virtual_only)]
async fn silent_tasks_end_and_the_address_that_they_hold_delays_no_move() {
    let (flock, world, _birds) = gateways(3, Starts::SilentTask).await;
    let took = move_away(&flock, 3).await;
    assert!(took < WORK / 2, "{took:?}");
    assert_eq!((world.done.load(SeqCst), has_lost_work(&flock, 0)), (3, false));
}

#[simulated::test(virtual_only)]
async fn a_leave_waits_until_a_child_has_handled_its_mailbox() {
    let (flock, world, birds) = gateways(2, Starts::BusyChild).await;
    birds[0].give_jobs(30).await.unwrap();
    flock.nest(0).leave().await.unwrap();
    assert_eq!(world.done.load(SeqCst), 30);
    assert_eq!(ticking_children(&world).await, 2);
}

#[simulated::test(virtual_only)]
async fn a_child_handles_the_casts_that_have_waited_for_the_hatch_of_its_parent() {
    let (flock, world, birds) = gateways(2, Starts::BusyChild).await;
    birds[0].do_send(Boom);
    birds[0].do_send(GatewayGiveJobsMessage { count: 30 });
    sleep(WORK).await;
    flock.nest(0).leave().await.unwrap();
    assert_eq!(world.done.load(SeqCst), 30);
}

#[simulated::test(virtual_only)]
async fn a_handlers_task_outlasts_the_wait_of_a_move() {
    let (flock, world, birds) = gateways(1, Starts::BusyChild).await;
    birds[0].spawn_long_task().await.unwrap();
    assert!(move_away(&flock, 1).await >= 15 * WORK);
    sleep(6 * WORK).await;
    assert_eq!((world.done.load(SeqCst), has_lost_work(&flock, 0)), (1, false));
}

/// On the far side of a partition, Flock hatches a bird that migrates, and then restores it from that first state.
#[simulated::test(virtual_only)]
async fn each_side_of_a_partition_has_one_child_and_one_is_left_after_the_heal() {
    let world = World::new();
    let flock = two_nests::<Clerk<false>>(&world, |nest| nest).await;
    start_on_first::<Clerk<false>>(&flock, "split", Habit::ChildInHatch).await;
    flock.partition(&[0], &[1]);
    wait_until("it runs twice", async || flock.nest(1).local_birds().await.len() == 1).await;
    assert_eq!(ticking_children(&world).await, 2);
    flock.heal();
    flock.one_life_each(1, PATIENCE).await;
    assert_eq!(ticking_children(&world).await, 1);
}
