//! A client stays with one user, although each connection logs in anew.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bench::{Bench, open};
use crate::client::{Client, closed, start};
use crate::desk::socket;

/// Ada's tag for the salt `salt`. Open pages show their tags to later versions, so this must never change.
const TAG: &str = "676e8c2f646b119a6679c52c8a93196031ed92549929080fa03fb899d353d729";

async fn greet(bench: &Bench, nest: usize, user: &str, owner: Value) -> Client {
    let mut client = open(socket(&bench.desk(nest), user)).await;
    client.send(json!({ "hello": { "version": 1, "owner": owner } })).await;
    client
}

#[simulated::test]
async fn a_tag_holds_on_each_nest_and_differs_between_the_clients_of_one_user() {
    let bench = Bench::new(2).await;
    let welcome = [json!({ "owner": TAG }), start(&[])];
    greet(&bench, 0, "ada", json!({ "salt": "salt" })).await.gets(&welcome).await;
    greet(&bench, 1, "ada", json!({ "salt": "salt", "tag": TAG })).await.gets(&welcome).await;
    let other = greet(&bench, 0, "ada", json!({ "salt": "pepper" })).await.next().await;
    assert_ne!(other["owner"].as_str().unwrap(), TAG);
}

#[simulated::test]
async fn a_client_that_returns_as_another_user_reads_nothing_and_runs_no_command() {
    let bench = Bench::new(1).await;
    let mut client = greet(&bench, 0, "bob", json!({ "salt": "salt", "tag": TAG })).await;
    client.command(1, json!({ "add": "from Ada" })).await;
    assert_eq!(client.any().await, closed(4409));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(bench.added(0).await, [""; 0]);
}
