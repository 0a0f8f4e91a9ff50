//! A program asks whether all nests run its build.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::TestFlock;
use tokio::time::sleep;

use crate::lots::{new, old};

async fn answers(flock: &TestFlock) -> Vec<bool> {
    sleep(Duration::from_secs(20)).await;
    flock.nests().map(Flock::has_one_build).collect()
}

#[simulated::test]
async fn it_is_on_after_a_deploy_and_off_during_a_rollback() {
    let mut flock = TestFlock::with(2, |nest| nest.species::<old::Lot>()).await;
    assert_eq!(answers(&flock).await, [true, true]);
    flock.deploy(0, |nest| nest.species::<new::Lot>()).await;
    assert!(!flock.nest(0).has_one_build());
    assert_eq!(answers(&flock).await, [false, false]);
    flock.deploy(1, |nest| nest.species::<new::Lot>()).await;
    assert_eq!(answers(&flock).await, [true, true]);
    flock.deploy(1, |nest| nest.species::<old::Lot>().weight(0)).await;
    assert_eq!(answers(&flock).await, [false, false]);
}

#[simulated::test]
async fn it_stays_off_for_a_canary_that_is_cut_off() {
    let mut flock = TestFlock::with(3, |nest| nest.species::<old::Lot>()).await;
    flock.deploy(0, |nest| nest.species::<new::Lot>()).await;
    flock.partition(&[0], &[1, 2]);
    assert_eq!(answers(&flock).await, [false; 3]);
}
