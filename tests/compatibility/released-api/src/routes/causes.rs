//! The causes of problems, the waits of transactions, and the kinds of errors.

use flock_actix::Flock;
use flock_actix::testing::MemoryStore;

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, json_of, request, until};
use crate::routes::shapes::Shapes;
use crate::species::jar::{JarCalls as _, contend, host, jar, pour};

#[tokio::test(flavor = "multi_thread")]
async fn the_json_api_has_all_released_fields() {
    let nest = use_birds().await;
    let mut shapes = Shapes::of(include_str!("causes.json"));
    for (route, words) in [
        ("cluster", r#""waits":"#),
        ("cluster", r#""kind":"inbox_fails""#),
        ("jobs", "broken"),
        ("failing", r#""kind":"inbox""#),
    ] {
        until(|| {
            let answer = get(&nest, &format!("api/{route}"));
            shapes.check(route, &answer);
            answer.to_string().contains(words).then_some(()).ok_or(format!("no {words}: {answer}"))
        });
    }
    for (method, route, body, kind) in [
        ("GET", "nowhere", "", "unknown_path"),
        ("POST", "api/nothing", "{}", "unknown_action"),
        ("GET", "api/bird?name=nobody", "", "other"),
    ] {
        let refusal = json_of(request(&nest, method, route, body));
        shapes.check("refusal", &refusal);
        assert_eq!(refusal["kind"], kind, "{route}");
    }
    // This list was there, but stays empty unless one problem explains another.
    assert_eq!(shapes.unseen().collect::<Vec<_>>(), ["/cluster/causes/effects"]);
}

/// Does all that gives the responses their optional fields.
pub(crate) async fn use_birds() -> Flock {
    let store = MemoryStore::new();
    let nest = host(Flock::builder("shop")).store(store.clone());
    let nest = nest.http("127.0.0.1:0").http_token(TOKEN).local().await.expect("it starts");
    assert_eq!(jar(&nest, 1).put(9).deadline(PATIENCE).await, Ok(Ok(9)));
    let both = tokio::join!(pour(&nest, "little", 4), pour(&nest, "much", 10));
    assert_eq!(both, (Ok(Ok(4)), Ok(Err("overdrawn".into()))));
    contend(&nest).await;
    jar(&nest, 1).weigh().deadline(PATIENCE).await.unwrap();
    store.insert_into_inbox("shop", "jar-3", "put", r#"{"cents": -100}"#).commit();
    nest
}
