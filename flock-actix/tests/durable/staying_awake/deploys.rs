//! Unused birds neither move nor hatch again when nests join, leave or die.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use tokio::time::sleep;

use crate::bench::*;
use crate::staying_awake::{Hoot, IDLE_TIME, Owl, hoot, owls};

const UNUSED_AFTER: Duration = Duration::from_secs(2);

async fn until_only_awake_birds_have_records(bench: &Bench) {
    let awake = || bench.diary.lines("hatch").len() - bench.diary.lines("end").len();
    for nest in bench.flock.nests() {
        let is_so = eventually(async || nest.count().await == awake());
        tokio::time::timeout(PATIENCE / 2, is_so).await.expect("no record waits for its idle time");
    }
}

#[simulated::test]
async fn in_a_deploy_unused_birds_sleep_and_the_others_move() {
    let mut bench = Bench::with(1, owls).await;
    hoot(bench.nest(0), 0..220, Hoot::Visit).await;
    hoot(bench.nest(0), 200..210, Hoot::KeepAwake).await;
    sleep(UNUSED_AFTER).await;
    hoot(bench.nest(0), 210..220, Hoot::Look).await;

    bench.flock.start_nest("nest-1").await;
    bench.diary.has("end Idle", 50).await;
    until_only_awake_birds_have_records(&bench).await;
    hoot(bench.nest(0), 210..220, Hoot::Look).await;
    assert_eq!(bench.nest(0).leave().await.unwrap().left_behind, []);
    bench.flock.kill(0).await;
    until_only_awake_birds_have_records(&bench).await;

    let count = |what| bench.diary.lines(what).len();
    assert_eq!(["idle", "end Idle", "end Move", "hatch Move"].map(count), [200, 200, 20, 20]);
    assert_eq!(hoot(bench.nest(1), 0..220, Hoot::Look).await, 220);
    assert_eq!(count("hatch Wake"), 200);
}

#[simulated::test]
async fn an_unused_bird_whose_last_commit_is_slow_is_not_taken_for_lost_after_a_leave() {
    let mut bench = Bench::with(2, owls).await;
    bench.id_on("nest-1").await;
    hoot(bench.nest(0), 0..20, Hoot::VisitAtEnd).await;
    let unused = bench.nest(0).local_birds().await.len();
    assert!(unused > 0);
    sleep(UNUSED_AFTER).await;

    bench.store.memory.set_delay(Duration::from_millis(50));
    assert_eq!(bench.nest(0).leave().await.unwrap().left_behind, []);
    bench.flock.kill(0).await;

    assert_eq!(hoot(bench.nest(1), 0..20, Hoot::Look).await, unused as u64);
    let count = |what| bench.diary.lines(what).len();
    assert_eq!(["hatch Wake", "hatch NestLost"].map(count), [unused, 0]);
}

#[simulated::test]
async fn the_last_nest_leaves_no_unused_bird_behind() {
    let bench = Bench::with(1, owls).await;
    hoot(bench.nest(0), 0..200, Hoot::Visit).await;
    sleep(UNUSED_AFTER).await;
    assert_eq!(bench.nest(0).leave().await.unwrap().left_behind, []);
}

#[simulated::test]
async fn a_bird_that_is_called_while_it_ends_moves_after_all() {
    let mut bench = Bench::with(1, owls).await;
    hoot(bench.nest(0), 0..8, Hoot::SaveSlowly).await;
    sleep(UNUSED_AFTER).await;
    bench.flock.start_nest("nest-1").await;
    bench.diary.has("idle", 1).await;
    assert_eq!(hoot(bench.nest(1), 0..8, Hoot::Visit).await, 8);
    assert!(!bench.diary.lines("hatch Move").is_empty());
}

#[simulated::test]
async fn the_birds_of_a_killed_nest_do_not_hatch_and_leave_the_registry() {
    let mut bench = Bench::with(2, owls).await;
    bench.id_on("nest-1").await;
    hoot(bench.nest(0), 0..100, Hoot::Visit).await;
    let survivors = bench.nest(0).local_birds().await.len();
    bench.flock.kill(1).await;
    sleep(IDLE_TIME).await;
    assert!(survivors < 100);
    assert_eq!([bench.diary.lines("hatch").len(), bench.nest(0).count().await], [100, survivors]);
    assert_eq!(hoot(bench.nest(0), 0..100, Hoot::Look).await, 100);
}

#[simulated::test]
async fn a_nest_without_the_setting_shares_the_flock_and_lets_its_own_birds_sleep() {
    let nests = AtomicUsize::new(0);
    let mut bench = Bench::with(1, move |nest| match nests.fetch_add(1, SeqCst) {
        0 => owls(nest),
        _ => nest.species::<Owl>(),
    })
    .await;
    hoot(bench.nest(0), 0..100, Hoot::Visit).await;
    sleep(UNUSED_AFTER).await;
    bench.flock.start_nest("nest-1").await;
    bench.diary.has("end Idle", 1).await;
    assert_eq!(hoot(bench.nest(1), 0..100, Hoot::Visit).await, 200);
    sleep(IDLE_TIME).await;
    assert_eq!(bench.nest(1).local_birds().await, []);
    assert!(bench.nest(0).local_birds().await.len() > 20);
    bench.nest(0).leave().await.unwrap();
    assert_eq!(hoot(bench.nest(1), 0..100, Hoot::Look).await, 200);
}
