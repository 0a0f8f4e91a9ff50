//! A client gets each item of a log once and in order, or learns that it can't.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bench::{Bench, open};
use crate::client::{Client, ack, closed, event, start};
use crate::desk::{DeskCalls as _, Note, socket, socket_with_log};
use crate::warnings;

fn notes(positions: Range<u64>) -> Vec<Note> {
    positions.map(|position| Note { text: position.to_string(), to: None }).collect()
}

fn items(positions: Range<u64>) -> Vec<Value> {
    let item = |position: u64| json!({ "item": { "position": position, "value": { "text": position.to_string(), "to": null } } });
    positions.map(item).collect()
}

/// Connects with these further fields in `hello`. Returns the client, and the message about its log.
async fn connect(bench: &Bench, user: &str, mut hello: Value) -> (Client, Value) {
    let mut client = open(socket_with_log(&bench.desk(1), user)).await;
    hello["version"] = json!(1);
    client.send(json!({ "hello": hello })).await;
    let log = client.next().await["log"].take();
    (client, log)
}

fn from(log: &Value, position: u64) -> Value {
    json!({ "from": { "log": log["id"], "position": position } })
}

fn place(log: &Value) -> (u64, bool) {
    (log["position"].as_u64().unwrap(), log["trimmed"].as_bool().unwrap())
}

#[simulated::test]
async fn a_new_client_gets_all_items_or_the_last_ones_then_the_snapshot_and_then_new_items() {
    let bench = Bench::new(2).await;
    bench.desk(0).write(notes(0..600)).await.unwrap();
    let (mut ada, _) = connect(&bench, "ada", json!({})).await;
    let (mut bob, log) = connect(&bench, "bob", json!({ "last": 5 })).await;
    assert_eq!(place(&log), (595, false));
    bench.desk(0).add("a".into()).await.unwrap();
    bench.desk(0).write(notes(600..602)).await.unwrap();
    let rest = [vec![start(&[]), event("a")], items(600..602)].concat();
    ada.gets(&[items(0..600), rest.clone()].concat()).await;
    bob.gets(&[items(595..600), rest].concat()).await;
}

#[simulated::test]
async fn a_client_that_reconnects_again_and_again_gets_each_item_once_through_a_kill() {
    const ALL: u64 = 400;
    let mut bench = Bench::new(3).await;
    bench.flock.store().set_delay(Duration::from_millis(3));
    let desk = bench.desk(2);
    actix::spawn(async move {
        for first in (0..ALL).step_by(2) {
            desk.write(notes(first..first + 2)).once(first.to_string()).await.unwrap();
        }
    });
    let mut next = 0;
    let mut hello = json!({});
    for round in 1.. {
        let (mut ada, mut log) = connect(&bench, "ada", hello).await;
        if round == 4 {
            bench.flock.kill(0).await;
        }
        let last = (next + 7 * round).min(ALL);
        while next < last {
            let mut message = ada.next().await;
            if message.get("log").is_some() {
                log = message["log"].take();
            } else if message.get("start").is_none() {
                assert_eq!([message], *items(next..next + 1));
                next += 1;
            }
            assert_eq!(log["trimmed"], false);
        }
        if next == ALL {
            return;
        }
        hello = from(&log, next);
        drop(ada);
        sleep(Duration::from_millis(10 * round)).await;
    }
}

#[simulated::test]
async fn a_client_whose_next_item_was_trimmed_is_told_so() {
    let bench = Bench::new(2).await;
    bench.desk(0).write(notes(0..10)).await.unwrap();
    bench.desk(0).trim(6).await.unwrap();
    let (_, log) = connect(&bench, "ada", json!({})).await;
    assert_eq!(place(&log), (6, false), "a new client has missed nothing");
    for (position, is_trimmed) in [(5, true), (6, false), (11, true)] {
        let (mut ada, told) = connect(&bench, "ada", from(&log, position)).await;
        assert_eq!(place(&told), (6, is_trimmed), "from {position}");
        ada.gets(&[items(6..10), vec![start(&[])]].concat()).await;
    }
}

#[simulated::test]
async fn a_client_is_told_of_items_that_are_trimmed_while_it_catches_up() {
    let bench = Bench::new(2).await;
    let large = (0..600).map(|_| Note { text: "x".repeat(2000), to: None });
    bench.desk(0).write(large.collect()).await.unwrap();
    let (mut ada, _) = connect(&bench, "ada", json!({})).await;
    // The client doesn't read, so the server stops within the first page.
    sleep(Duration::from_secs(1)).await;
    bench.desk(0).trim(590).await.unwrap();
    for position in 0..256 {
        assert_eq!(ada.next().await["item"]["position"], position);
    }
    assert_eq!(place(&ada.next().await["log"]), (590, true));
    assert_eq!(ada.next().await["item"]["position"], 590);
}

#[simulated::test]
async fn a_position_in_the_log_of_a_deleted_bird_does_not_count_in_that_of_the_next() {
    let bench = Bench::new(2).await;
    bench.desk(0).write(notes(0..2)).await.unwrap();
    let (mut ada, log) = connect(&bench, "ada", json!({})).await;
    bench.desk(0).delete().await.unwrap();
    ada.gets(&[items(0..2), vec![start(&[]), closed(4404)]].concat()).await;
    bench.desk(0).write(notes(0..3)).await.unwrap();
    let (mut ada, told) = connect(&bench, "ada", from(&log, 2)).await;
    assert_eq!(place(&told), (0, true));
    ada.gets(&items(0..3)).await;
}

#[simulated::test]
async fn a_user_gets_no_hidden_item_from_the_store_or_from_the_feed() {
    let bench = Bench::new(2).await;
    let whisper = || Note { text: "secret".into(), to: Some("ada".into()) };
    bench.desk(0).write(vec![whisper()]).await.unwrap();
    let (mut ada, _) = connect(&bench, "ada", json!({})).await;
    let (mut bob, _) = connect(&bench, "bob", json!({})).await;
    let mut without_log = bench.enter(1, "ada").await;
    bench.desk(0).write(vec![whisper()]).await.unwrap();
    bench.desk(0).write(notes(2..3)).await.unwrap();
    bench.desk(0).shout("end".into()).await.unwrap();
    let secret = |position| json!({ "item": { "position": position, "value": { "text": "secret", "to": "ada" } } });
    ada.gets(&[secret(0), start(&[]), secret(1)]).await;
    assert_eq!(place(&bob.next().await["log"]), (1, false));
    bob.gets(&[vec![start(&[])], items(2..3), vec![event("end")]].concat()).await;
    without_log.gets(&[event("end")]).await;
}

#[simulated::test]
async fn a_clients_position_moves_past_hidden_items() {
    let bench = Bench::new(2).await;
    let (mut bob, _) = connect(&bench, "bob", json!({})).await;
    let whispers = (0..5).map(|_| Note { text: "secret".into(), to: Some("ada".into()) });
    bench.desk(0).write(whispers.collect()).await.unwrap();
    assert_eq!(bob.next().await, start(&[]));
    assert_eq!(place(&bob.next().await["log"]), (5, false));
}

#[simulated::test]
async fn a_socket_whose_items_have_fewer_fields_does_not_get_the_json_of_another() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Redacted {
        to: Option<String>,
    }
    let bench = Bench::new(2).await;
    let (mut ada, _) = connect(&bench, "ada", json!({})).await;
    let mut bob = open(socket(&bench.desk(1), "bob").log("notes", |_: &Redacted, _| true)).await;
    bob.hello().await;
    while bob.next().await != start(&[]) {}
    bench.desk(0).write(notes(0..1)).await.unwrap();
    ada.gets(&[vec![start(&[])], items(0..1)].concat()).await;
    assert_eq!(bob.next().await["item"]["value"], json!({ "to": null }));
}

#[simulated::test]
async fn the_item_of_a_turn_that_is_undone_never_goes_out() {
    let bench = Bench::new(2).await;
    let (mut ada, _) = connect(&bench, "ada", json!({})).await;
    bench.desk(0).write_and_fail("never".into()).await.unwrap().unwrap_err();
    bench.desk(0).write(notes(0..1)).await.unwrap();
    assert_eq!(ada.next().await, start(&[]));
    ada.gets(&items(0..1)).await;
}

#[simulated::test]
async fn an_item_that_is_too_large_for_the_feed_comes_from_the_store_before_its_acknowledgement() {
    let bench = Bench::new(2).await;
    let (mut ada, _) = connect(&bench, "ada", json!({})).await;
    assert_eq!(ada.next().await, start(&[]));
    let large = Note { text: "x".repeat((1 << 20) + 1), to: None };
    bench.desk(0).write(vec![large]).await.unwrap();
    ada.command(1, json!({ "write": "1" })).await;
    assert_eq!(ada.next().await["item"]["position"], 0);
    ada.gets(&[items(1..2), vec![ack(1, ())]].concat()).await;
}

#[simulated::test]
async fn a_misspelt_log_closes_the_socket_and_is_logged() {
    warnings();
    let bench = Bench::new(1).await;
    let mut ada = open(socket(&bench.desk(0), "ada").log("noets", |_: &Note, _| true)).await;
    ada.hello().await;
    ada.gets(&[closed(1011)]).await;
    assert!(warnings().contains("noets"), "{}", warnings());
}
