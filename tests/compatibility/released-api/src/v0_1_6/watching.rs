//! The JSON fields and metrics that version 0.1.6 has added.

use flock_actix::Flock;
use flock_actix::testing::MemoryStore;
use tokio::runtime::Runtime;

use super::club::{Club, ClubCalls as _, club, open};
use crate::v0_1_1::birds::PATIENCE;
use crate::v0_1_1::metrics::await_exported;
use crate::v0_1_1::routes::shapes::Shapes;
use crate::v0_1_1::routes::{TOKEN, get, until};

#[tokio::test]
async fn all_released_metrics_are_exported_with_their_types_and_labels() {
    await_exported(&use_birds().await, include_str!("metrics.txt")).await;
}

#[test]
fn the_json_api_has_all_released_fields() {
    let runtime = Runtime::new().unwrap();
    let nest = runtime.block_on(use_birds());
    let mut shapes = Shapes::of(include_str!("routes.json"));
    until(|| {
        // This keeps the bird among the busiest.
        let call = async { club(&nest, 1).is_away("ada".into()).deadline(PATIENCE).await };
        runtime.block_on(call).unwrap();
        for route in ["cluster", "nests", "species"] {
            shapes.check(route, &get(&nest, &format!("api/{route}")));
        }
        shapes.unseen().next().map_or(Ok(()), |field| Err(format!("no response has {field}")))
    });
}

async fn use_birds() -> Flock {
    let nest = Flock::builder("shop").store(MemoryStore::new()).species::<Club>();
    let nest = nest.http("127.0.0.1:0").http_token(TOKEN).local().await.expect("it starts");
    assert_eq!(open(&nest, 1, "York").await, Ok(Ok(())));
    nest
}
