//! Signals and transient events wait for no commit.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::bench::Bench;
use crate::client::{ack, event};
use crate::desk::DeskCalls as _;

const SECOND: Duration = Duration::from_secs(1);

fn signal(user: &str, x: i32) -> Value {
    json!({ "signal": { "user": user, "value": { "x": x } } })
}

#[simulated::test]
async fn cursors_move_while_a_commit_is_slow_and_carry_the_name_from_the_server() {
    let bench = Bench::new(3).await;
    let mut ada = bench.enter(1, "ada").await;
    let mut bob = bench.enter(2, "bob").await;
    let mut cy = bench.enter(0, "cy").await;
    bench.flock.store().set_delay(2 * SECOND);
    ada.command(1, json!({ "add": "slow" })).await;
    sleep(SECOND / 10).await;
    let cursors = async {
        ada.send(json!({ "signal": { "x": 1, "user": "bob" } })).await;
        bob.gets(&[signal("ada", 1)]).await;
        cy.gets(&[signal("ada", 1)]).await;
        cy.send(json!({ "signal": { "x": 2 } })).await;
        // Ada doesn't get her own.
        ada.gets(&[signal("cy", 2)]).await;
    };
    timeout(SECOND / 2, cursors).await.expect("the cursors wait for the commit");
    ada.gets(&[event("slow"), ack(1, 1)]).await;
}

#[simulated::test]
async fn of_many_signals_40_a_second_go_out_and_the_last_is_among_them() {
    let bench = Bench::new(2).await;
    let mut ada = bench.enter(1, "ada").await;
    let mut bob = bench.enter(0, "bob").await;
    for x in 1..=100 {
        ada.send(json!({ "signal": { "x": x } })).await;
        sleep(SECOND / 100).await;
    }
    let mut got = Vec::new();
    while got.last() != Some(&100) {
        got.push(bob.next().await["signal"]["value"]["x"].as_i64().unwrap());
    }
    assert!(got.is_sorted() && got.len() <= 45, "{got:?}");
}

#[simulated::test]
async fn a_client_that_is_behind_skips_the_signals_that_have_waited() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let mut bob = bench.enter(0, "bob").await;
    let large = "x".repeat(300_000);
    bench.desk(0).shout(large.clone()).await.unwrap();
    ada.send(json!({ "signal": { "x": 1 } })).await;
    sleep(SECOND).await;
    bench.desk(0).shout("after".into()).await.unwrap();
    bob.gets(&[event(&large), event("after")]).await;
    ada.send(json!({ "signal": { "x": 2 } })).await;
    bob.gets(&[signal("ada", 2)]).await;
}

#[simulated::test]
async fn a_signal_of_another_type_or_too_large_is_dropped_and_its_client_is_told() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let mut bob = bench.enter(0, "bob").await;
    for (wrong, why) in
        [(json!({ "x": "left" }), "expected i32"), (json!("x".repeat(5000)), "4 KiB")]
    {
        ada.send(json!({ "signal": wrong })).await;
        let problem = ada.next().await;
        assert!(problem["problem"].as_str().unwrap().contains(why), "{problem}");
    }
    ada.send(json!({ "signal": { "x": 3 } })).await;
    bob.gets(&[signal("ada", 3)]).await;
}

#[simulated::test]
async fn a_transient_event_overtakes_one_that_waits_for_its_commit() {
    let bench = Bench::new(2).await;
    let mut ada = bench.enter(1, "ada").await;
    bench.flock.store().set_delay(2 * SECOND);
    let _adding = bench.desk(0).hint_and_add("typing".into(), "slow".into()).at_once();
    assert_eq!(timeout(SECOND / 2, ada.next()).await, Ok(event("typing")));
    ada.gets(&[event("slow")]).await;
}
