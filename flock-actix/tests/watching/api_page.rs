//! Compares the answers that `docs/internals/api.md` shows with those of a nest.

use flock_actix::testing::TestFlock;
use serde_json::Value;

use crate::client::{api, poll};
use crate::fixtures::docs;
use crate::orders::ByCustomer;
use crate::shop::{Cart, Put, Ship, Vault, shop};

/// Objects whose keys are data, or of which the page shows only a part.
const OPEN: [&str; 3] = ["birds", "failures", "settings"];

/// Returns the places where one side lacks a field of the other, or has another type.
fn differences(path: &str, shown: &Value, real: &Value) -> Vec<String> {
    match (shown, real) {
        (Value::Object(_), Value::Object(_))
            if OPEN.iter().any(|suffix| path.ends_with(suffix)) =>
        {
            vec![]
        }
        (Value::Object(shown), Value::Object(real)) => {
            let keys = shown.keys().chain(real.keys().filter(|key| !shown.contains_key(*key)));
            keys.flat_map(|key| match shown.get(key).zip(real.get(key)) {
                Some((shown, real)) => differences(&format!("{path}.{key}"), shown, real),
                None => vec![format!("{path}.{key}")],
            })
            .collect()
        }
        (Value::Array(shown), Value::Array(real)) => shown
            .iter()
            .zip(real)
            .flat_map(|(shown, real)| differences(path, shown, real))
            .collect(),
        (Value::Null, _) | (_, Value::Null) => vec![],
        _ if std::mem::discriminant(shown) == std::mem::discriminant(real) => vec![],
        _ => vec![path.to_owned()],
    }
}

#[tokio::test]
async fn the_documentation_shows_the_answer_of_each_route() {
    let flock = TestFlock::with(1, |nest| shop(nest).species::<Vault>().view::<ByCustomer>()).await;
    let (nest, page) = (flock.nest(0), std::fs::read_to_string(docs("internals/api.md")).unwrap());
    let cart = nest.by_id::<Cart>(1).unwrap();
    cart.send(Put("eggs".into())).await.unwrap();
    cart.send(Ship(0)).await.unwrap();
    poll(|| api(nest, "cluster"), |cluster| cluster["busiest"][0].is_object());

    let routes: Vec<_> =
        page.split("### GET /api/").filter_map(|section| section.split_once('\n')).collect();
    let all = api(nest, "")["error"].as_str().unwrap().to_owned();
    for name in all["GET one of: ".len()..all.find(';').unwrap()].split(", ") {
        assert!(routes.iter().any(|(route, _)| route.split('?').next() == Some(name)), "{name}");
    }
    for (route, text) in routes.into_iter().skip(1).filter(|(route, _)| *route != "events") {
        let shown = text.split("```").nth(1).and_then(|block| block.strip_prefix("json")).unwrap();
        let shown = serde_json::from_str(shown).unwrap();
        assert_eq!(differences(route, &shown, &api(nest, route)), [""; 0]);
    }
}
