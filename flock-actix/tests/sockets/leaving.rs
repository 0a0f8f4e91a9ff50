//! The commands of a client that has left.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;

use crate::bench::Bench;
use crate::client::{Client, ack, closed, event};
use crate::desk::DeskCalls as _;
use crate::warnings;

const SECOND: Duration = Duration::from_secs(1);
const ALL: [&str; 3] = ["first", "second", "third"];

async fn send_all(client: &mut Client) {
    client.command(1, json!({ "add_twice": ["first", "second"] })).await;
    client.command(2, json!({ "add": "third" })).await;
}

async fn send_all_and_close(mut client: Client) {
    send_all(&mut client).await;
    client.0.close(None).await.unwrap();
}

#[simulated::test]
async fn commands_before_the_close_frame_take_effect_in_order_before_their_user_leaves() {
    let bench = Bench::new(2).await;
    let mut bob = bench.enter(0, "bob").await;
    send_all_and_close(bench.enter(1, "ada").await).await;
    while bob.any().await["presence"]["left"] != json!(["ada"]) {}
    assert_eq!(bench.added(0).await, ALL);
}

#[simulated::test]
async fn commands_take_effect_after_their_connection_has_ended_without_a_close_frame() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    send_all(&mut ada).await;
    ada.gets(&[event("first")]).await;
    drop(ada);
    sleep(5 * SECOND).await;
    assert_eq!(bench.added(0).await, ALL);
}

#[simulated::test]
async fn commands_that_are_still_unread_when_a_write_fails_take_effect() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    // More than the server reads at once.
    for x in 0..400 {
        ada.send(json!({ "signal": { "x": x } })).await;
    }
    send_all_and_close(ada).await;
    bench.desk(0).shout("to nobody".into()).await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(bench.added(0).await, ALL);
}

#[simulated::test]
async fn commands_before_the_first_snapshot_take_effect_only_if_it_admits_their_user() {
    let bench = Bench::new(2).await;
    bench.desk(0).ban("eve".into()).await.unwrap();
    for (user, added) in [("eve", &ALL[..0]), ("ada", &ALL[..])] {
        send_all_and_close(bench.connect(1, user).await).await;
        sleep(5 * SECOND).await;
        assert_eq!(bench.added(0).await, added);
    }
}

#[simulated::test]
async fn after_a_revocation_the_running_command_finishes_and_the_next_does_not_begin() {
    let bench = Bench::new(1).await;
    let mut bob = bench.enter(0, "bob").await;
    send_all_and_close(bench.enter(0, "ada").await).await;
    bob.gets(&[event("first")]).await;
    bench.desk(0).ban("ada".into()).await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(bench.added(0).await, ["first", "second"]);
}

#[simulated::test]
async fn last_commands_wait_a_minute_for_the_store_and_are_then_given_up_with_a_warning() {
    warnings();
    for (outage, is_given_up) in [(40 * SECOND, false), (70 * SECOND, true)] {
        let bench = Bench::new(1).await;
        let ada = bench.enter(0, "ada").await;
        bench.flock.store().set_away(true);
        send_all_and_close(ada).await;
        sleep(outage).await;
        bench.flock.store().set_away(false);
        sleep(30 * SECOND).await;
        assert_eq!(bench.added(0).await != ALL, is_given_up);
        assert_eq!(warnings().contains("has left are given up"), is_given_up, "{}", warnings());
    }
}

#[simulated::test]
async fn no_command_begins_late_if_its_client_may_have_returned_and_sent_newer_ones() {
    for says_so in [false, true] {
        let bench = Bench::new(1).await;
        let mut ada = bench.enter(0, "ada").await;
        bench.flock.store().set_away(true);
        send_all(&mut ada).await;
        if says_so {
            ada.0.close(Some(CloseFrame { code: 4000.into(), reason: "".into() })).await.unwrap();
        }
        drop(ada);
        sleep(3 * SECOND).await;
        bench.flock.store().set_away(false);
        sleep(30 * SECOND).await;
        assert!(!bench.added(0).await.contains(&"third".into()));
    }
}

#[simulated::test]
async fn a_restart_answers_the_commands_that_have_arrived_unless_they_are_stuck() {
    let bench = Bench::new(2).await;
    let mut ada = bench.enter(0, "ada").await;
    send_all(&mut ada).await;
    bench.flock.nest(0).end_streams();
    ada.gets(&[event("first"), event("second")]).await;
    // The first answer and the third event may come in either order.
    ada.next().await;
    ada.next().await;
    ada.gets(&[ack(2, 3), closed(1012)]).await;

    let mut bob = bench.connect(1, "bob").await;
    bob.next().await;
    bench.flock.store().set_away(true);
    send_all(&mut bob).await;
    bench.flock.nest(1).end_streams();
    assert_eq!(tokio::time::timeout(3 * SECOND, bob.next()).await, Ok(closed(1012)));
}
