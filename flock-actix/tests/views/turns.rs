//! What turns, stops and deletions do to rows.

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::nests::StartError;
use flock_actix::testing::TestFlock;
use flock_actix::views::{ViewRow, view};
use flock_actix::watching::Problem;
use futures_util::future::join_all;
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::shop::*;
use crate::site::Site;
use crate::waiting::eventually;

/// The cents of all orders, the numbers of all lines, and the number of tags.
async fn content(nest: &Flock) -> (Vec<i64>, Vec<u32>, u64) {
    let (orders, lines) =
        (nest.view::<ByCustomer>().all().await.unwrap(), nest.view::<Line>().all().await.unwrap());
    let tags = nest.view::<Tag>().count().await.unwrap();
    (
        orders.iter().map(|order| order.cents).collect(),
        lines.iter().map(|line| line.number).collect(),
        tags,
    )
}

#[track_caller]
fn assert_undone(result: Result<(), CallError>, words: &str) {
    assert!(
        matches!(&result, Err(CallError::NotEncodable(why)) if why.contains(words)),
        "{words}: {result:?}"
    );
}

#[actix::test]
async fn an_answered_change_is_in_the_next_query_of_every_nest() {
    let flock = TestFlock::with(3, |nest| all_views(nest.species::<Order>())).await;
    for cents in 0..30 {
        let (id, nest) = (cents as u32 % 7, cents as usize % 3);
        place(flock.nest(nest), id, "ada", cents).await;
        let rows = flock.nest((nest + 1) % 3).view::<ByCustomer>().rev().all().await.unwrap();
        assert_eq!((rows[0].id, rows[0].cents, rows.len() as i64), (id, cents, 7.min(cents + 1)));
    }
}

on!(memory, sqlite, postgres: rows_follow_a_bird_through_its_life);
async fn rows_follow_a_bird_through_its_life(site: &Site) {
    let nest = site.nest(all_views).await;
    let bird = order(&nest, 1);
    place(&nest, 1, "ada&bob", 5).await;
    // These turns share commits.
    bird.do_send(OrderSetLinesMessage { numbers: 0..4, cents: Some(1) });
    bird.do_send(OrderSetLinesMessage { numbers: 1..2, cents: None });
    bird.do_send(OrderSetLinesMessage { numbers: 2..3, cents: Some(0) });
    bird.tag("red big".into()).await.unwrap();
    bird.change_and_fail().await.unwrap().unwrap_err();
    bird.visit().await.unwrap();
    assert_eq!(content(&nest).await, (vec![5, 5], vec![0, 3], 2));

    bird.do_send(OrderKeepOneLineMessage { number: 7 });
    bird.set_lines(8..9, Some(1)).await.unwrap();
    place(&nest, 1, "ada", 6).await;
    nest.stop("order-1").await.unwrap();
    assert_eq!(content(&nest).await, (vec![6], vec![7, 8], 2));
    place(&nest, 1, "", 6).await;
    assert_eq!(content(&nest).await, (vec![], vec![7, 8], 2));
    nest.delete("order-1").await.unwrap();
    assert_eq!(content(&nest).await, (vec![], vec![], 0));

    place(&nest, 1, "eve", 9).await;
    place(&nest, 2, "eve", 10).await;
    assert_eq!(content(&nest).await, (vec![9, 10], vec![], 0));
    bird.cancel().await.unwrap();
    nest.leave().await.unwrap();

    let front = site.builder().local().await.unwrap();
    front.stop("order-2").await.unwrap();
    assert_eq!(content(&front).await, (vec![10], vec![], 0));
    front.delete("order-2").await.unwrap();
    assert_eq!(content(&front).await, (vec![], vec![], 0));
}

on!(sqlite, postgres: one_bad_row_costs_one_turn);
async fn one_bad_row_costs_one_turn(site: &Site) {
    let nest = site.nest(all_views).await;
    place_all(&nest, 0..5).await;
    let longest: String =
        (0..1020u32).map(|number| char::from(b'0' + (number.pow(3) % 10_007 % 70) as u8)).collect();
    let customers =
        ["poison".into(), "x".repeat(9000), "a&".repeat(1001), "'\"\\\0\u{1f426}".into(), longest];
    let place =
        async |(id, customer)| order(&nest, id).place(customer, 100).deadline(PATIENCE).await;
    let mut results = join_all((0..).zip(customers).map(place)).await.into_iter();
    for (words, result) in
        ["orders fails, and the change is undone: it panicked", "a row has", "1000 rows"]
            .iter()
            .zip(&mut results)
    {
        assert_undone(result, words);
    }
    assert_eq!(results.collect::<Vec<_>>(), [Ok(()), Ok(())]);
    assert_undone(order(&nest, 0).tag("a ".repeat(17)).await, "16 rows for an entry");
    assert_eq!(order(&nest, 1).cents().await, Ok(1));
    assert_eq!(content(&nest).await, (vec![100, 100, 0, 1, 2], vec![], 0));
    assert_undone(place((1, "x".repeat(9000))).await, "a row has");
}

#[derive(ViewRow, Serialize, Deserialize)]
struct OtherState {
    cents: u8,
}

#[view("other_state", of = Order)]
fn other_state(_: u32, cents: &u8) -> OtherState {
    OtherState { cents: *cents }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct OtherMap {
    is_set: bool,
}

#[view("other_map", of = Order, map = "tag")]
fn other_map(_: u32, _: &str, is_set: &bool) -> OtherMap {
    OtherMap { is_set: *is_set }
}

on!(memory: a_view_that_does_not_fit_is_refused_with_the_cause);
async fn a_view_that_does_not_fit_is_refused_with_the_cause(site: &Site) {
    let nest = site.nest(|nest| nest.view::<OtherState>()).await;
    assert_undone(order(&nest, 0).visit().await, "it takes a `u8`");
    nest.leave().await.unwrap();
    let nest = site.nest(|nest| nest.view::<OtherMap>()).await;
    assert_undone(order(&nest, 0).tag("red".into()).await, "doesn't have the map \"tag\"");
    let namesakes = all_views(site.builder()).view::<InEuros>().local().await;
    assert!(matches!(namesakes, Err(StartError::BadView { view: "orders", .. })));
    assert!(matches!(
        all_views(Flock::builder("shop")).local().await,
        Err(StartError::NoStore("order"))
    ));
}

on!(memory: a_commit_that_erases_many_rows_counts_as_huge);
async fn a_commit_that_erases_many_rows_counts_as_huge(site: &Site) {
    let (nest, Site::Memory(store)) = (site.nest(all_views).await, site) else { unreachable!() };
    for id in 0..3 {
        let lines = 0..if id == 2 { 1 } else { 40_000 };
        order(&nest, id).set_lines(lines, Some(0)).deadline(PATIENCE).await.unwrap();
    }
    // Health names the huge commits that take long, and no others.
    store.set_delay(std::time::Duration::from_secs(600));
    order(&nest, 0).do_send(OrderKeepOneLineMessage { number: 7 });
    order(&nest, 1).do_send(OrderCancelMessage {});
    order(&nest, 2).do_send(OrderKeepOneLineMessage { number: 7 });
    let is_it = |problem: &Problem| matches!(problem, Problem::CommitsHeldUp { birds: 2, .. });
    eventually(async || nest.health().problems.iter().any(is_it)).await;
}
