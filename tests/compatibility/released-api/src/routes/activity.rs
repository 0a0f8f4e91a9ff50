//! The fields for wakes, sockets and events.

use flock_actix::Flock;
use flock_actix::testing::MemoryStore;
use tokio::runtime::Runtime;

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, until};
use crate::routes::shapes::Shapes;
use crate::species::club::{Club, ClubCalls as _, club, open};

#[test]
fn the_json_api_has_all_released_fields() {
    let runtime = Runtime::new().unwrap();
    let nest = runtime.block_on(use_birds());
    let mut shapes = Shapes::of(include_str!("activity.json"));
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

pub(crate) async fn use_birds() -> Flock {
    let nest = Flock::builder("shop").store(MemoryStore::new()).species::<Club>();
    let nest = nest.http("127.0.0.1:0").http_token(TOKEN).local().await.expect("it starts");
    assert_eq!(open(&nest, 1, "York").await, Ok(Ok(())));
    nest
}
