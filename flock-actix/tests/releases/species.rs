//! Species that are renamed or removed.

use std::time::Duration;

use flock_actix::nests::StartError;
use flock_actix::reminders::Reminder;
use flock_actix::testing::TestClock;
use flock_actix::{Bird, Flock, Hatch, Stored, species};
use harness::PATIENCE;

use crate::deploys::has_problem;
use crate::site::Site;
use crate::waiting::eventually;

const HOUR: Duration = Duration::from_secs(3600);

/// Defines a build from the options of its species. Its birds count calls and reminders.
macro_rules! build {
    ($bird:ident: $($options:tt)*) => {
        #[derive(Hatch)]
        struct $bird(Stored<(u32, u32)>);

        #[species($($options)*)]
        impl $bird {
            fn place(&mut self) -> (u32, u32) {
                self.0.remind("expire", HOUR).unwrap();
                self.0.write().0 += 1;
                *self.0.read()
            }

            fn expire(&mut self, _: Reminder) {
                self.0.write().1 += 1;
            }
        }
    };
}

build!(Order: "order", id = u32);
build!(Renamed: "purchase", id = u32, prefix = "order-");
build!(Purchase: "purchase", id = u32, prefix = "order-", formerly = "order");
build!(Heir: "purchase", id = u32, prefix = "order-", formerly = "order", formerly = "purchase");
build!(WithOtherPrefix: "order", id = u32, prefix = "a-");

macro_rules! place {
    ($nest:expr, $build:ident[$id:expr]) => {
        $nest.by_id::<$build>($id).unwrap().place().deadline(PATIENCE).await.unwrap()
    };
}

/// A nest whose clock is past the reminders that were set before.
async fn later<B: Bird>(site: &Site) -> Flock {
    let clock = TestClock::default();
    clock.set_ahead(2 * HOUR);
    site.builder().clock(&clock).species::<B>().local().await.unwrap()
}

/// Waits until the bird's reminder has fired. No call wakes the bird for that.
async fn expires(nest: &Flock, id: u32) {
    let bird = nest.by_id::<Purchase>(id).unwrap();
    eventually(async || matches!(nest.stored_state::<(u32, u32)>(&bird).await, Ok(Some((_, 1)))))
        .await;
}

async fn with_an_order(site: &Site) {
    let nest = site.nest::<Order>().await;
    place!(nest, Order[1]);
    nest.leave().await.unwrap();
}

on!(memory, sqlite, postgres: a_renamed_species_is_a_problem_until_it_has_its_former_name);
async fn a_renamed_species_is_a_problem_until_it_has_its_former_name(site: &Site) {
    with_an_order(site).await;
    let nest = later::<Renamed>(site).await;
    has_problem(&nest, &["the species order, such as order-1", "`formerly = \"order\"`"]).await;
    assert!(nest.health().ready);
    nest.leave().await.unwrap();

    let nest = later::<Purchase>(site).await;
    expires(&nest, 1).await;
    assert_eq!((place!(nest, Purchase[1]), place!(nest, Purchase[2])), ((2, 1), (1, 0)));
    assert!(nest.metrics().await.contains("species=\"purchase\""));
    nest.leave().await.unwrap();

    let nest = later::<Order>(site).await;
    assert_eq!((place!(nest, Order[1]), place!(nest, Order[2])), ((3, 1), (2, 0)));
}

on!(sqlite, postgres: birds_that_were_stored_under_the_new_name_by_mistake_are_taken_over);
async fn birds_that_were_stored_under_the_new_name_by_mistake_are_taken_over(site: &Site) {
    with_an_order(site).await;
    let nest = site.nest::<Renamed>().await;
    place!(nest, Renamed[2]);
    nest.leave().await.unwrap();

    let nest = later::<Heir>(site).await;
    for id in [1, 2] {
        expires(&nest, id).await;
        assert_eq!(place!(nest, Heir[id]), (2, 1));
    }
}

on!(memory: builds_from_before_and_after_a_rename_share_their_birds);
async fn builds_from_before_and_after_a_rename_share_their_birds(site: &Site) {
    let old = site.builder().name("old").species::<Order>().join().await.unwrap();
    let new = site.builder().name("new").species::<Purchase>().join().await.unwrap();
    for id in 0..16 {
        assert_eq!((place!(old, Order[id]), place!(new, Purchase[id])), ((1, 0), (2, 0)));
    }
}

on!(sqlite: a_removed_species_is_a_problem_until_its_birds_are_deleted);
async fn a_removed_species_is_a_problem_until_its_birds_are_deleted(site: &Site) {
    with_an_order(site).await;
    let nest = site.nest::<Renamed>().await;
    has_problem(&nest, &["the species order", "delete these birds"]).await;
    nest.delete("order-1").await.unwrap();
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(sqlite: another_prefix_is_a_problem);
async fn another_prefix_is_a_problem(site: &Site) {
    with_an_order(site).await;
    let nest = site.nest::<WithOtherPrefix>().await;
    for id in 0..10 {
        place!(nest, WithOtherPrefix[id]);
    }
    nest.leave().await.unwrap();
    // The old bird now comes after a page of new ones.
    let nest = site.nest::<WithOtherPrefix>().await;
    has_problem(&nest, &["that no id reaches, such as order-1", "`prefix`"]).await;
}

on!(memory: no_two_species_have_the_same_present_or_former_name);
async fn no_two_species_have_the_same_present_or_former_name(site: &Site) {
    let nest = || site.builder().species::<Purchase>();
    let error = nest().species::<Order>().local().await.unwrap_err();
    assert!(matches!(error, StartError::DuplicateSpecies("order")), "{error}");
    let error = nest().species::<Renamed>().local().await.unwrap_err();
    assert!(matches!(error, StartError::DuplicateSpecies("purchase")), "{error}");
}
