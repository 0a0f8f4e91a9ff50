//! The routes that patch, call and remove a bird, and the times of handlers.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::MemoryStore;
use serde_json::{Value, json};

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, json_of, request, until};
use crate::routes::shapes::Shapes;
use crate::species::poller::{Poller, PollerCalls as _};
use crate::species::stall::{Stall, StallCalls as _, claim_by_id, open, rent, stall};

struct Client {
    nest: Flock,
    shapes: Shapes,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_json_api_has_all_released_routes_and_fields() {
    let shapes = Shapes::of(include_str!("patches.json"));
    let mut client = Client { nest: use_birds().await, shapes };
    client.patch().await;
    client.call().await;
    client.remove().await;
    until(|| {
        for route in ["species", "failing", "config"] {
            client.shapes.check(route, &get(&client.nest, &format!("api/{route}")));
        }
        let unseen = client.shapes.unseen().next();
        unseen.map_or(Ok(()), |field| Err(format!("no response has {field}")))
    });
}

impl Client {
    #[track_caller]
    fn post(&mut self, action: &str, body: &Value, status: u16) -> Value {
        let response = request(&self.nest, "POST", &format!("api/{action}"), &body.to_string());
        let found = response.status();
        let answer = json_of(response);
        assert_eq!(found, status, "{action} {body}: {answer}");
        if status == 200 {
            self.shapes.check(action, &answer);
        }
        answer
    }

    async fn patch(&mut self) {
        let mut body = json!({ "name": "stall-1", "changes": r#"{"rent": 700}"#, "reason": "T-1" });
        let preview = self.post("patch", &body, 200);
        assert_eq!((&preview["done"], rent(&self.nest, 1).await), (&json!(false), 550));
        body["apply"] = true.into();
        body["key"] = "rent".into();
        body["expect"] = preview["digest"].clone();
        let done = self.post("patch", &body, 200);
        assert_eq!((&done["done"], rent(&self.nest, 1).await), (&json!(true), 700));

        let body = json!({
            "name": "stall-1", "changes": r#"{"rent": 800}"#, "expect_values": r#"{"rent": 550}"#,
            "reason": "T-3", "apply": true, "key": "late",
        });
        assert_eq!(self.post("patch", &body, 200)["done"], false);
        assert_eq!(rent(&self.nest, 1).await, 700);

        let mut body = json!({
            "name": "stall-1", "map": "prices", "entry": "tea", "changes": "4", "reason": "T-2",
            "apply": true, "key": "price",
        });
        self.post("patch", &body, 200);
        let price = stall(&self.nest, 1).price("tea".into()).deadline(PATIENCE);
        assert_eq!(price.await, Ok(Some(4)));
        body["name"] = "stall-9".into();
        self.post("patch", &body, 404);
    }

    async fn call(&mut self) {
        let mut body = json!({
            "bird": "stall-2", "method": "raise", "args": r#"{"cents": 5}"#, "key": "rise",
            "if_exists": true, "dry_run": true,
        });
        assert_eq!(self.post("call", &body, 200)["done"], false);
        assert_eq!(rent(&self.nest, 2).await, 500);
        body["dry_run"] = false.into();
        assert_eq!(self.post("call", &body, 200)["answer"], 505);
        body["bird"] = "stall-9".into();
        self.post("call", &body, 404);
    }

    /// A repeat with the same key leaves a later bird of that name alone.
    async fn remove(&mut self) {
        claim_by_id(&self.nest, 2).await;
        for action in ["delete", "erase"] {
            let body = json!({ "name": "stall-2", "key": action });
            self.post(action, &body, 200);
            assert_eq!(stall(&self.nest, 2).raise(1).deadline(PATIENCE).await, Ok(1));
            self.post(action, &body, 200);
            assert_eq!(rent(&self.nest, 2).await, 1);
        }
    }
}

/// Does all that gives the responses their optional fields, and the metrics their series.
pub(crate) async fn use_birds() -> Flock {
    let nest = Flock::builder("market").store(MemoryStore::new());
    let nest = nest.species::<Stall>().species::<Poller>().revive_after(Duration::from_secs(60));
    let nest = nest.http("127.0.0.1:0").http_token(TOKEN).local().await.expect("it starts");
    for (id, sign) in [(1, "Tea"), (2, "Jam"), (3, "Figs")] {
        assert_eq!(open(&nest, id, sign).await, Ok(()));
    }
    assert_eq!(stall(&nest, 1).raise(50).deadline(PATIENCE).await, Ok(550));
    assert_eq!(stall(&nest, 3).sweep().deadline(PATIENCE).await, Ok(()));
    let poller = nest.start::<Poller>("poller", ()).await.expect("it starts");
    assert_eq!(poller.hang_up().deadline(PATIENCE).await, Ok(()));
    nest
}
