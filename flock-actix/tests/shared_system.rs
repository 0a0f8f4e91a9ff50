//! Birds share the program's `SystemService`s.

use actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Flock, Hatch, species};

use crate::common::*;

#[derive(Default)]
struct Tally(u64);

impl Actor for Tally {
    type Context = Context<Self>;
}

impl Supervised for Tally {}
impl SystemService for Tally {}

impl Handler<Add> for Tally {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.0 += n;
        self.0
    }
}

#[derive(Hatch)]
struct Voter;

#[species("voter", id = u8, in_memory)]
impl Voter {
    pub(crate) fn vote(&self) {
        Tally::from_registry().do_send(Add(1));
    }

    pub(crate) fn stop_system(&self) {
        System::current().stop_with_code(7);
    }
}

#[actix::test]
async fn by_default_a_nest_has_the_programs_services_unless_it_is_in_a_test_flock() {
    let nest = Flock::builder("poll").species::<Voter>().local().await.unwrap();
    let flock = TestFlock::with(1, |nest| nest.species::<Voter>()).await;
    for (nest, votes) in [(&nest, 1), (flock.nest(0), 1)] {
        nest.by_id::<Voter>(1).unwrap().vote().await.unwrap();
        assert_eq!(Tally::from_registry().send(Add(0)).await, Ok(votes));
    }
}

#[actix::test]
async fn birds_on_all_workers_share_the_programs_services_which_outlive_the_nests() {
    let flock =
        TestFlock::with(2, |nest| nest.species::<Voter>().workers(3).system(System::current()))
            .await;
    for id in 0..30 {
        flock.nest(0).by_id::<Voter>(id).unwrap().vote().await.unwrap();
    }
    for nest in flock.nests() {
        nest.leave().await.unwrap();
    }
    assert_eq!(Tally::from_registry().send(Add(0)).await, Ok(30));
}

#[tokio::test]
async fn a_bird_can_stop_the_programs_system_and_its_nest_still_leaves_in_order() {
    let (tell, told) = tokio::sync::oneshot::channel();
    let (end, ended) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let runner = System::new();
        tell.send(System::current()).unwrap();
        end.send(runner.run_with_code().unwrap())
    });
    let nest = Flock::builder("poll").species::<Voter>().system(told.await.unwrap());
    let nest = nest.local().await.unwrap();
    nest.by_id::<Voter>(1).unwrap().stop_system().await.unwrap();
    assert_eq!(in_time(ended).await, Ok(7));
    // A worker must still know that it can't wait for its own end.
    let (tell, left) = tokio::sync::oneshot::channel();
    let leaver = nest.clone();
    nest.arbiters()[0].spawn(async move { _ = tell.send(leaver.leave().await) });
    assert_eq!(in_time(left).await.unwrap().unwrap().left_behind.len(), 1);
}
