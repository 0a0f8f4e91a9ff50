//! Commands run in order, take effect once, and are acknowledged after their events.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bench::Bench;
use crate::client::{Client, ack, closed, event, start};
use crate::desk::DeskCalls as _;

const SECOND: Duration = Duration::from_secs(1);

fn status(message: &Value) -> &Value {
    &message["ack"]["error"]["status"]
}

/// Reads the acknowledgements of the commands with these ids, each of which has added its id. Checks that the
/// client knew that by then.
async fn is_acknowledged_in_order(client: &mut Client, ids: &[String]) {
    let mut known = BTreeSet::new();
    for id in ids {
        loop {
            let message = client.next().await;
            if let Some(snapshot) = message.get("start") {
                known = serde_json::from_value(snapshot.clone()).unwrap();
            } else if let Some(event) = message["event"].as_str() {
                known.insert(event.to_owned());
            } else {
                assert_eq!(message["ack"]["id"], *id, "{message}");
                assert!(message["ack"].get("ok").is_some(), "{message}");
                assert!(known.contains(id), "the acknowledgement of {id} has overtaken its event");
                break;
            }
        }
    }
}

async fn add_all(client: &mut Client, ids: &[String]) {
    for id in ids {
        client.command(id, json!({ "add": id })).await;
    }
}

fn ids(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

#[simulated::test]
async fn an_acknowledgement_follows_its_event_on_any_nest_while_the_feed_is_busy() {
    for nest in [0, 1] {
        let bench = Bench::new(2).await;
        let mut ada = bench.enter(nest, "ada").await;
        // The events of the commands queue behind these, and their answers don't.
        for _ in 0..40 {
            bench.desk(0).shout("x".repeat(100_000)).await.unwrap();
        }
        add_all(&mut ada, &ids(32)).await;
        sleep(SECOND).await;
        is_acknowledged_in_order(&mut ada, &ids(32)).await;
        assert_eq!(bench.added(0).await, ids(32));
    }
}

#[simulated::test]
async fn an_acknowledgement_follows_the_snapshot_that_has_replaced_its_event() {
    for nest in [0, 1] {
        let bench = Bench::new(2).await;
        let mut ada = bench.enter(nest, "ada").await;
        ada.command(1, json!({ "add_and_recheck": "a" })).await;
        ada.gets(&[start(&["a"]), ack(1, ())]).await;
    }
}

#[simulated::test]
async fn commands_keep_their_order_and_take_effect_once_while_their_bird_loses_its_nest() {
    let mut bench = Bench::new(3).await;
    let mut ada = bench.enter(1, "ada").await;
    bench.flock.store().set_delay(Duration::from_millis(20));
    add_all(&mut ada, &ids(32)).await;
    sleep(Duration::from_millis(300)).await;
    bench.flock.kill(0).await;
    is_acknowledged_in_order(&mut ada, &ids(32)).await;
    assert_eq!(bench.added(1).await, ids(32));
}

#[simulated::test]
async fn commands_that_come_again_by_another_nest_take_effect_once() {
    let bench = Bench::new(3).await;
    let mut before = bench.enter(1, "ada").await;
    bench.flock.store().set_delay(Duration::from_millis(20));
    add_all(&mut before, &ids(32)).await;
    sleep(Duration::from_millis(300)).await;
    // The first nest hasn't noticed that its client is gone, and goes on.
    let mut after = bench.connect(2, "ada").await;
    add_all(&mut after, &ids(32)).await;
    is_acknowledged_in_order(&mut after, &ids(32)).await;
    assert_eq!(bench.added(0).await, ids(32));
}

#[simulated::test]
async fn two_users_with_one_id_have_keys_of_their_own() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let mut bob = bench.enter(0, "bob").await;
    ada.command(1, json!({ "add": "a" })).await;
    ada.gets(&[event("a"), ack(1, 1)]).await;
    bob.command(1, json!({ "add": "a" })).await;
    bob.gets(&[event("a"), event("a"), ack(1, 2)]).await;
}

#[simulated::test]
async fn a_pending_command_holds_up_no_event() {
    let bench = Bench::new(2).await;
    let mut ada = bench.enter(1, "ada").await;
    ada.command(1, json!({ "add_twice": ["first", "second"] })).await;
    ada.gets(&[event("first")]).await;
    bench.desk(0).shout("meanwhile".into()).await.unwrap();
    let next = tokio::time::timeout(SECOND / 2, ada.next()).await;
    assert_eq!(next, Ok(event("meanwhile")));
    ada.gets(&[event("second"), ack(1, 2)]).await;
}

#[simulated::test]
async fn a_command_in_doubt_is_repeated_and_holds_back_the_next() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    bench.flock.store().set_away(true);
    add_all(&mut ada, &ids(2)).await;
    // Longer than a keyed call tries.
    ada.gets_nothing_for(40 * SECOND).await;
    bench.flock.store().set_away(false);
    is_acknowledged_in_order(&mut ada, &ids(2)).await;
    assert_eq!(bench.added(0).await, ids(2));
}

#[simulated::test]
async fn a_command_in_doubt_that_has_not_used_its_key_is_not_repeated() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    ada.command(1, json!({ "fail": 504 })).await;
    assert_eq!(*status(&ada.next().await), 504);
}

#[simulated::test]
async fn a_command_that_may_outlive_its_key_is_reported_as_unknown_and_not_run() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let half_a_day = 12 * 3600 * 1000;
    let aged = |id, age: u64| json!({ "command": { "id": id, "age": age, "body": { "add": id } } });
    for age in [half_a_day + 1, u64::MAX] {
        ada.send(aged("old", age)).await;
        assert_eq!(*status(&ada.next().await), 504);
    }
    ada.send(aged("young", half_a_day - 60_000)).await;
    ada.gets(&[event("young"), ack("young", 1)]).await;
}

#[simulated::test]
async fn errors_and_panics_are_answers_and_the_socket_goes_on() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let error = |id, status: u16, text| json!({ "ack": { "id": id, "error": { "status": status, "text": text } } });
    ada.command("a", json!({ "fail": 402 })).await;
    ada.command("b", json!("panic")).await;
    ada.command("c", json!({ "add": 7 })).await;
    ada.command("d", json!({ "echo": "fine" })).await;
    ada.gets(&[error("a", 402, "as ordered"), error("b", 500, "internal error")]).await;
    let invalid = ada.next().await;
    assert_eq!(*status(&invalid), 400);
    assert!(invalid.to_string().contains("expected a string"), "{invalid}");
    ada.gets(&[ack("d", "fine")]).await;
}

#[simulated::test]
async fn a_command_that_ends_its_own_socket_is_acknowledged() {
    let bench = Bench::new(2).await;
    let mut ada = bench.enter(1, "ada").await;
    ada.command(1, json!({ "ban": "ada" })).await;
    ada.gets(&[ack(1, ()), closed(4403)]).await;
}
