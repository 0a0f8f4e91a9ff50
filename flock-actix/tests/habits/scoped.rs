//! `scoped` together with Flock's other features.

use actix::prelude::*;
use flock_actix::Hatching;
use flock_actix::groups::BirdGroups;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use tokio::time::sleep;

use super::actors::*;
use super::trial::{move_away, name_on_first, warnings_about};
use crate::common::*;

/// Durable, supervised and scoped, and a member of a group.
#[derive(Hatch)]
struct Till {
    total: Stored<u64>,
    groups: BirdGroups,
}

#[species("till", id = u64, supervised, scoped, handlers(Retire, Close))]
impl Till {
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.groups.join::<Retire>("tills", ctx).unwrap();
        ctx.run_interval(TICK, |_, _| {});
    }

    pub(crate) fn add_later(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(WORK, |till, _| *till.total.write() += 1);
    }

    pub(crate) fn spawn_task(&self) {
        actix::spawn(sleep(3 * WORK));
    }

    /// The name must not clash with `BirdRef`'s own method.
    pub(crate) fn try_send(&self) -> u64 {
        *self.total.read()
    }
}

impl Supervised for Till {}

impl Handler<Retire> for Till {
    type Result = ();

    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// Stops the actor, and answers afterwards.
#[derive(Message, serde::Serialize, serde::Deserialize)]
#[rtype(result = "u32")]
struct Close;

macro_rules! closes {
    ($($bird:ty),*) => {$(
        impl Handler<Close> for $bird {
            type Result = ResponseFuture<u32>;

            fn handle(&mut self, _: Close, ctx: &mut Context<Self>) -> Self::Result {
                ctx.stop();
                Box::pin(async {
                    sleep(TICK).await;
                    Clock::from_registry().send(Now).await.unwrap()
                })
            }
        }
    )*};
}

closes!(Till, Kiosk);

#[simulated::test(virtual_only)]
async fn a_durable_supervised_member_commits_its_late_work_before_it_moves_and_nothing_warns() {
    Warnings::install();
    let flock = TestFlock::with(2, |nest| nest.species::<Till>()).await;
    let till = flock.nest(1).bird::<Till>(&name_on_first::<Till>(&flock, "till")).unwrap();
    till.send(Retire).await.unwrap();
    till.add_later().await.unwrap();
    till.spawn_task().await.unwrap();
    assert!((3 * WORK..4 * WORK).contains(&move_away(&flock, 1).await));
    assert_eq!(till.try_send().await, Ok(1));
    assert_eq!(warnings_about("till-"), [""; 0]);
}

struct Kiosk;

#[species("kiosk", id = u64, in_memory, scoped, handlers(Close))]
impl Kiosk {
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Clock::from_registry();
        Ok(Self)
    }
}

/// Starts as the documentation of `scoped` advises.
#[derive(Default)]
struct Clock;

#[derive(Message)]
#[rtype(result = "u32")]
struct Now;

impl Actor for Clock {
    type Context = Context<Self>;
}

impl Supervised for Clock {}

impl ArbiterService for Clock {
    fn start_service() -> Addr<Self> {
        Supervisor::start_in_arbiter(&Arbiter::current(), |_| Self)
    }
}

impl Handler<Now> for Clock {
    type Result = u32;

    fn handle(&mut self, _: Now, _: &mut Context<Self>) -> u32 {
        12
    }
}

#[simulated::test]
async fn a_scoped_bird_that_stops_itself_still_answers_and_its_service_outlives_it() {
    let flock = TestFlock::with(1, |nest| nest.species::<Kiosk>()).await;
    for id in 0..2 {
        assert_eq!(flock.nest(0).by_id::<Kiosk>(id).unwrap().send(Close).await, Ok(12));
    }
}
