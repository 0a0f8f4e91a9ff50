//! The routes for views, failing work, copies and restores.

use std::time::Duration;

use flock_actix::testing::{MemoryStore, TestClock};
use flock_actix::{Builder, Flock};
use serde_json::{Value, json};

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, json_of, request, until};
use crate::routes::shapes::Shapes;
use crate::species::till::{Card, TillCalls as _, UNLUCKY, run_first_build, second_build, till};

/// A till of the first build with 1 euro, as an export has it.
const EXPORTED: &str = r#"{
    "species": "till", "is_stopped": false, "entries": [["wYBsaW5lcwAA", "AQ=="]],
    "record": "A4elYmlydGiBpGNhbGwBpGFyZ3PEAQGmbGFiZWxzkKlyZW1pbmRlcnOQpXN0YXRlgqd2ZXJzaW9uAaV2YWx1ZcQBAadoYXNfbWFww65oYXNfbmFtZWRfbWFwc8M="
}"#;

struct Client {
    nest: Flock,
    shapes: Shapes,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_json_api_has_all_released_routes_and_fields() {
    let store = MemoryStore::new();
    let shapes = Shapes::of(include_str!("repairs.json"));
    let mut client = Client { nest: use_birds(&store).await, shapes };
    client.read_until(|path| !path.starts_with("/api/") || path.contains("store_error"));
    store.set_away(true);
    client.read_until(|path| !path.starts_with("/api/"));
    store.set_away(false);
    until(|| {
        let stopped = client.get("birds?state=stopped", "api/birds");
        (stopped["birds"][0]["name"] == "till-6").then_some(()).ok_or(stopped.to_string())
    });

    client.mend_work();
    client.restore();
    client.post("erase", json!({ "name": "till-3" }), "done");
    client.post("remove-view", json!({ "name": "lines", "force": true }), "done");
    client.nest.leave().await.expect("it leaves");

    // Without a token, a nest shows no values.
    client.nest =
        second_build(builder(&store)).http("127.0.0.1:0").local().await.expect("it starts");
    client.get("copies?name=till-1", "copies");
    // This list was there, but stays empty while all nests answer.
    assert_eq!(client.shapes.unseen().collect::<Vec<_>>(), ["/failing/silent"]);
}

impl Client {
    fn get(&mut self, route: &str, shape: &str) -> Value {
        let answer = get(&self.nest, &format!("api/{route}"));
        self.shapes.check(shape, &answer);
        answer
    }

    fn post(&mut self, action: &str, body: Value, shape: &str) -> Value {
        let answer = until(|| {
            let response = request(&self.nest, "POST", &format!("api/{action}"), &body.to_string());
            match (response.status().as_u16(), json_of(response)) {
                (200, answer) => Ok(answer),
                refusal => Err(format!("{action} {body}: {refusal:?}")),
            }
        });
        self.shapes.check(shape, &answer);
        answer
    }

    /// Reads routes until they have shown all released values, except those that `may_lack` picks.
    fn read_until(&mut self, may_lack: impl Fn(&str) -> bool) {
        until(|| {
            for route in
                ["species", "config", "birds?stored=true", "bird?name=till-4", "stored", "views"]
            {
                let response = request(&self.nest, "GET", &format!("api/{route}"), "");
                let shape = format!("api/{}", route.split('?').next().unwrap_or(route));
                if response.status() != 503 {
                    self.shapes.check(&shape, &json_of(response));
                }
            }
            let unseen: Vec<_> = self.shapes.unseen().filter(|path| !may_lack(path)).collect();
            unseen.is_empty().then_some(()).ok_or(format!("no response has {unseen:#?}"))
        });
    }

    fn mend_work(&mut self) {
        until(|| {
            let failing = self.get("failing", "failing");
            let is_whole = failing["work"][2].is_object() && failing["species"][0].is_object();
            is_whole.then_some(()).ok_or(failing.to_string())
        });
        let job = json!({ "bird": "till-5", "species": "till", "kind": "job", "work": "charge" });
        assert_eq!(self.post("retry", job, "changed")["changed"], 1);
        let sender = get(&self.nest, "api/bird?name=till-4");
        let number = &sender["stored"]["outbox"][0]["next"][1]["number"];
        let resume = json!({ "name": "till-4", "to": "till-9", "number": number });
        assert_eq!(self.post("resume", resume, "resume")["dropped"], 1);
        self.post("drop", json!({ "all": true }), "changed");
    }

    fn restore(&mut self) {
        let listed = self.get("copies?name=till-1", "copies");
        let copies = listed["copies"].as_array().expect("a list");
        for id in copies.iter().filter_map(|it| it["id"].as_str()) {
            self.get(&format!("copies?name=till-1&copy={id}&after="), "a copy");
        }
        let copy = &copies.iter().find(|it| it["state"] == 1).expect("the old state is kept")["id"];
        self.get("copies?species=till&after=till-0", "copies of a species");

        let plan = self.post("restore", json!({ "name": "till-1", "copy": copy }), "restore");
        assert_eq!(plan.get("withheld"), Some(&Value::Null));
        let apply =
            json!({ "name": "till-1", "copy": copy, "apply": true, "expect": plan["digest"] });
        assert_eq!(self.post("restore", apply, "restore")["done"], true);
        let export: Value = serde_json::from_str(EXPORTED).expect("valid JSON");
        let apply = json!({ "name": "till-3", "export": export, "apply": true, "force": true });
        assert_eq!(self.post("restore", apply, "restore")["done"], true);

        self.post("undo-upgrade", json!({ "species": "till", "version": 2 }), "undo-upgrade");
        let undo = json!({
            "species": "till", "version": 2, "maps": { "lines": 2 }, "after": "till-1",
            "apply": true, "changed": true, "force": true,
        });
        assert_ne!(self.post("undo-upgrade", undo, "undo-upgrade")["undone"], 0);
    }
}

fn builder(store: &MemoryStore) -> Builder {
    Flock::builder("shop").store(store.clone())
}

/// Does all that gives the responses their optional fields, and the metrics their series.
pub(crate) async fn use_birds(store: &MemoryStore) -> Flock {
    run_first_build(builder(store), &[1, UNLUCKY, 3, 4]).await;
    let clock = TestClock::default();
    let nest =
        second_build(builder(store)).clock(&clock).allow_renames("till").memory_bytes(1 << 30);
    let nest = nest.http("127.0.0.1:0").http_token(TOKEN).local().await.expect("it starts");
    for id in [1, 3] {
        assert_eq!(till(&nest, id).add(0, 1).deadline(PATIENCE).await, Ok(()));
    }
    for _ in 0..2 {
        assert_eq!(till(&nest, 4).send_bill(9).deadline(PATIENCE).await, Ok(Ok(())));
    }
    for (id, card) in [(5, Card::Good), (5, Card::Declined), (5, Card::Busy), (6, Card::Busy)] {
        till(&nest, id).charge(card).deadline(PATIENCE).await.expect("it answers").expect("a job");
    }
    assert_eq!(nest.stop("till-6").deadline(PATIENCE).await, Ok(()));
    until(|| {
        let failing = get(&nest, "api/failing");
        let mut work = failing["work"].as_array().into_iter().flatten();
        work.any(|it| it["bird"] == "till-5" && it["error"] == "busy")
            .then_some(())
            .ok_or(failing.to_string())
    });
    // Work counts as failing after 30 s.
    clock.set_ahead(Duration::from_secs(40));
    nest
}
