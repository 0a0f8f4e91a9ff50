//! The routes for jobs, logs, the inbox and flags. The tests of flockctl pin the further fields of a restore.

use flock_actix::Flock;
use flock_actix::testing::MemoryStore;
use serde_json::json;

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, json_of, request, until};
use crate::routes::shapes::Shapes;
use crate::species::wallet::{WalletCalls as _, host, wallet};

#[tokio::test(flavor = "multi_thread")]
async fn the_json_api_has_all_released_routes_and_fields() {
    let nest = use_birds().await;
    let mut shapes = Shapes::of(include_str!("jobs_and_inbox.json"));
    for (route, shape, words) in [
        ("bird?name=wallet-1", "bird", r#""stage":"running""#),
        ("bird?name=wallet-1", "bird", r#""stage":"waiting""#),
        ("bird?name=wallet-1", "bird", r#""stage":"pausing""#),
        ("bird?name=wallet-1", "bird", r#""stage":"put off""#),
        ("jobs", "jobs", r#""waiting":1"#),
        ("inbox", "inbox", r#""failing":1"#),
        ("failing", "failing", r#""kind":"inbox""#),
        ("flagged", "flagged", r#""flag":"stranded""#),
    ] {
        until(|| {
            let answer = get(&nest, &format!("api/{route}"));
            shapes.check(shape, &answer);
            answer.to_string().contains(words).then_some(()).ok_or(format!("no {words}: {answer}"))
        });
    }
    let call = |args| json!({ "bird": "wallet-3", "method": "book", "args": args, "key": args });
    for (action, body, shape) in [
        ("call", call(r#"{"cents": 100}"#), "call"),
        ("call", call(r#"{"cents": -200}"#), "call"),
        ("unflag", json!({ "name": "wallet-1" }), "unflag"),
        ("unflag", json!({ "species": "wallet" }), "unflag"),
        ("restart", json!({ "name": "wallet-1", "job": "first" }), "done"),
        ("restart", json!({ "name": "wallet-1" }), "done"),
        ("pause-jobs", json!({ "name": "Export" }), "done"),
        ("resume-jobs", json!({ "name": "Export" }), "done"),
        ("drop", json!({ "bird": "wallet-2", "kind": "inbox" }), "changed"),
    ] {
        let response = request(&nest, "POST", &format!("api/{action}"), &body.to_string());
        assert_eq!(response.status(), 200, "{action} {body}");
        shapes.check(shape, &json_of(response));
    }
    // This list was there, but stays empty while all nests answer.
    assert_eq!(shapes.unseen().collect::<Vec<_>>(), ["/jobs/silent"]);
}

/// Does all that gives the responses their optional fields.
pub(crate) async fn use_birds() -> Flock {
    let store = MemoryStore::new();
    let nest = host(Flock::builder("shop")).store(store.clone());
    let nest = nest.http("127.0.0.1:0").http_token(TOKEN).local().await.expect("it starts");
    assert_eq!(wallet(&nest, 1).book(5).deadline(PATIENCE).await, Ok(Ok(5)));
    assert_eq!(wallet(&nest, 1).export().deadline(PATIENCE).await, Ok(Ok(())));
    store.insert_into_inbox("shop", "wallet-2", "book", r#"{"cents": -100}"#).commit();
    nest
}
