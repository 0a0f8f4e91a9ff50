//! Version 1 of the protocol, as version 0.1.8 has released it. A browser may keep its client for a long
//! time, so don't change or remove a frame here. `browsers` runs the released client itself.

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use crate::bench::{Bench, open};
use crate::client::Client;
use crate::desk::{DeskCalls as _, Note, socket, socket_with_log};

const HELLO: &str = r#"> {"hello": {"version": 1}}"#;

/// Sends the lines that begin with `>`, and expects those with `<`. Returns the last frame that has come.
async fn talk(client: &mut Client, script: &str) -> Value {
    let mut last = Value::Null;
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match line.split_at(2) {
            ("> ", frame) => client.0.send(Message::text(frame)).await.unwrap(),
            ("< ", frame) => {
                last = next_frame(client).await;
                let wanted = serde_json::from_str(frame).unwrap();
                assert!(fits(&last, &wanted), "{last} has come instead of {wanted}");
            }
            _ => panic!("{line} has no direction"),
        }
    }
    last
}

/// A close frame is returned as its code.
async fn next_frame(client: &mut Client) -> Value {
    loop {
        match client.0.next().await.expect("the socket is open").unwrap() {
            Message::Text(text) => return serde_json::from_str(&text).unwrap(),
            Message::Close(Some(close)) => return json!(u16::from(close.code)),
            Message::Ping(_) => {}
            other => panic!("{other:?} isn't part of the protocol"),
        }
    }
}

/// `"*"` stands for any text.
fn fits(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) => {
            found.len() == wanted.len()
                && wanted
                    .iter()
                    .all(|(key, value)| found.get(key).is_some_and(|own| fits(own, value)))
        }
        _ => found == wanted || (found.is_string() && wanted == "*"),
    }
}

async fn is_closed(client: &mut Client, code: u16) {
    let notice = json!({ "close": { "code": code, "reason": "*" } });
    talk(client, &format!("< {notice}\n< {code}")).await;
}

#[simulated::test]
async fn feeds_commands_and_signals_have_their_released_frames() {
    let bench = Bench::new(2).await;
    let mut ada = bench.connect(1, "ada").await;
    let script = r#"
        < {"start": {"snapshot": [], "present": {}}}
        < {"presence": {"joined": {"ada": null}, "left": []}}
        > {"command": {"id": "a-1", "age": 0, "body": {"add": "tea"}}}
        < {"event": "tea"}
        < {"ack": {"id": "a-1", "ok": 1}}
        > {"command": {"id": "a-1", "age": 900, "body": {"add": "tea"}}}
        < {"ack": {"id": "a-1", "ok": 1}}
        > {"command": {"id": "a-2", "age": 0, "body": {"fail": 402}}}
        < {"ack": {"id": "a-2", "error": {"status": 402, "text": "as ordered"}}}
        > {"command": {"id": "a-3", "age": 0, "body": "nonsense"}}
        < {"ack": {"id": "a-3", "error": {"status": 400, "text": "*"}}}
        > {"command": {"id": "a-4", "age": 86400000, "body": {"add": "too old"}}}
        < {"ack": {"id": "a-4", "error": {"status": 504, "text": "*"}}}
        > {"signal": "nonsense"}
        < {"problem": "*"}"#;
    talk(&mut ada, script).await;
    // The key of a command is stored, and its repeat may come to another build.
    assert_eq!(bench.desk(0).add("tea".into()).once("socket/a-1/ada").await, Ok(1));

    let mut bob = bench.connect(1, "bob").await;
    let script = r#"
        < {"start": {"snapshot": ["tea"], "present": {"ada": null}}}
        < {"presence": {"joined": {"bob": null}, "left": []}}
        > {"signal": {"x": 3}}"#;
    talk(&mut bob, script).await;
    let script = r#"
        < {"presence": {"joined": {"bob": null}, "left": []}}
        < {"signal": {"user": "bob", "value": {"x": 3}}}"#;
    talk(&mut ada, script).await;
    drop(bob);
    let script = r#"
        < {"presence": {"joined": {}, "left": ["bob"]}}
        < {"alive": {}}"#;
    talk(&mut ada, script).await;
}

#[simulated::test]
async fn logs_have_their_released_frames() {
    let bench = Bench::new(1).await;
    let desk = bench.desk(0);
    desk.write(["a", "b", "c"].map(|letter| Note { text: letter.into(), to: None }).into())
        .await
        .unwrap();
    desk.trim(1).await.unwrap();
    let mut ada = open(socket_with_log(&desk, "ada")).await;
    let script = r#"
        > {"hello": {"version": 1, "last": 1}}
        < {"log": {"id": "*", "position": 2, "trimmed": false}}"#;
    let id = talk(&mut ada, script).await["log"]["id"].take();
    let script = r#"
        < {"item": {"position": 2, "value": {"text": "c", "to": null}}}
        < {"start": {"snapshot": [], "present": {}}}"#;
    talk(&mut ada, script).await;

    for (position, trimmed) in [(1, false), (0, true)] {
        let hello =
            json!({ "hello": { "version": 1, "from": { "log": id, "position": position } } });
        let log = json!({ "log": { "id": id, "position": 1, "trimmed": trimmed } });
        let item = r#"{"item": {"position": 1, "value": {"text": "b", "to": null}}}"#;
        let mut bob = open(socket_with_log(&desk, "bob")).await;
        talk(&mut bob, &format!("> {hello}\n< {log}\n< {item}")).await;
    }
}

#[simulated::test]
async fn sockets_end_with_their_released_codes() {
    let bench = Bench::new(2).await;
    let desk = bench.desk(1);
    desk.ban("eve".into()).await.unwrap();
    for (user, script, code) in [("ada", "", 4408), ("ada", "> {}", 4400), ("eve", HELLO, 4403)] {
        let mut client = open(socket(&desk, user)).await;
        talk(&mut client, script).await;
        is_closed(&mut client, code).await;
    }
    let start = r#"
        < {"start": {"snapshot": [], "present": {}}}
        < {"presence": {"joined": {"ada": null}, "left": []}}"#;
    let mut ada = bench.connect(1, "ada").await;
    talk(&mut ada, start).await;
    desk.delete().await.unwrap();
    is_closed(&mut ada, 4404).await;

    bench.flock.nest(1).end_streams();
    is_closed(&mut open(socket(&desk, "ada")).await, 1012).await;
}

#[simulated::test]
async fn owners_have_their_released_frames_and_tags() {
    const TAG: &str = "ccdc81b860a9200a406bf4e6aa95d96d60670fbb28c1fcb74460faa296c640c8";
    let bench = Bench::new(1).await;
    let desk = bench.desk(0);
    let first = json!({ "hello": { "version": 1, "owner": { "salt": "pepper" } } });
    let later = json!({ "hello": { "version": 1, "owner": { "salt": "pepper", "tag": TAG } } });
    for hello in [&first, &later] {
        let mut ada = open(socket(&desk, "ada")).await;
        talk(&mut ada, &format!("> {hello}\n< {}", json!({ "owner": TAG }))).await;
    }
    let mut bob = open(socket(&desk, "bob")).await;
    talk(&mut bob, &format!("> {later}")).await;
    is_closed(&mut bob, 4409).await;
}

#[simulated::test]
async fn parts_have_their_released_frames() {
    let bench = Bench::new(1).await;
    let desk = bench.desk(0);
    let long = "a".repeat(70_000);
    desk.add(long.clone()).await.unwrap();
    let mut ada = open(socket(&desk, "ada")).await;
    talk(&mut ada, r#"> {"hello": {"version": 1, "parts": true}}"#).await;
    let mut joined = String::new();
    for is_last in [false, true] {
        let part = json!({ "part": { "text": "*", "last": is_last } });
        joined += talk(&mut ada, &format!("< {part}")).await["part"]["text"].as_str().unwrap();
    }
    let start = json!({ "start": { "snapshot": [long], "present": {} } });
    assert_eq!(serde_json::from_str::<Value>(&joined).unwrap(), start);
}
