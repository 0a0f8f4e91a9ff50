//! The birds that exist only in the store, in `birds`, `bird` and `status`.

use std::time::Duration;

use flock_actix::state::StoredMap;
use flock_actix::testing::MemoryStore;
use flock_actix::{Flock, Hatch, Stored, species};
use flock_browser::poll;
use harness::TempDir;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::common::seed;
use crate::fixtures::{TOKEN, api};
use crate::flockctl::diary::note;
use crate::flockctl::program::{Ctl, row};
use crate::flockctl::stores::{both, postgres};
use crate::flockctl::views::shop;
use crate::orders::*;

fn names(page: &Value) -> Vec<&str> {
    page["birds"].as_array().unwrap().iter().map(|bird| bird["name"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn sleeping_birds_are_listed_counted_and_searched_without_waking() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let nest = shop(&store, no_views).await;
        place(&nest, 0, "ada", 1).await;
        note(&nest, "Ü'%", "a").await;
        nest.leave().await.unwrap();
        copy_order(&store, 1..2500).await;
        let nest = shop(&store, no_views).await;
        // One of them has no row.
        for id in [1, 2500] {
            order(&nest, id).cents().await.unwrap();
        }
        nest.stop("order-2").await.unwrap();
        nest.delete("order-3").await.unwrap();

        let ctl = Ctl::of(&nest);
        let orders = (0..=2500).filter(|id| *id != 3).map(|id| format!("order-{id}"));
        let mut all: Vec<_> = orders.chain(["diary-Ü'%".into()]).collect();
        all.sort();
        assert!(names(&ctl.json("birds --stored --limit 9999")) == all);
        assert_eq!(
            names(&ctl.json("birds")),
            ["order-1", "order-2500"],
            "scripts get no stored birds"
        );
        assert_eq!(names(&ctl.json("birds --state stopped")), ["order-2"]);
        assert_eq!(row(&ctl.ok("birds ü'%"), "diary"), ["diary-Ü'%", "diary", "-", "asleep"]);
        ctl.until("birds --state asleep --species order", |run| {
            run.err.contains("50 of 2497 birds")
        });
        let status = ctl.until("status", |run| run.out.contains("ASLEEP")).out;
        assert_eq!(row(&status, "order ")[2..], ["2497", "1"]);
        assert_eq!(nest.count().await, 2);
    }
}

#[tokio::test]
async fn a_search_of_a_slow_store_goes_on_in_parts_and_one_that_fails_says_so() {
    let store = MemoryStore::new();
    let nest = shop(store.clone(), no_views).await;
    place(&nest, 0, "ada", 1).await;
    copy_order(store.clone(), 1..3000).await;
    place(&nest, 9999, "awake", 1).await;
    store.set_delay(Duration::from_millis(1100));
    let first = api(&nest, "birds?stored=true&species=order&name=-999");
    assert!(
        names(&first).is_empty() && first["next"].is_string() && first["total_is_partial"] == true,
        "{first}"
    );
    let all = Ctl::of(&nest).json("birds r-999 --species order --stored");
    assert_eq!((names(&all), &all["total"]), (vec!["order-999", "order-9999"], &json!(2)));

    store.set_delay(Duration::ZERO);
    store.set_away(true);
    Ctl::of(&nest).fails("birds", 0, "durable birds that sleep are missing");
}

#[tokio::test]
async fn a_nest_without_the_store_asks_one_that_has_it() {
    let store = MemoryStore::new();
    let keeper = all_views(Flock::builder("shop").store(store.clone()).species::<Order>());
    let keeper = keeper.bind("127.0.0.1:0").join().await.unwrap();
    place(&keeper, 0, "ada", 1).await;
    copy_order(store, 1..3).await;
    let gate = Flock::builder("shop").seeds([seed(&keeper)]).http("127.0.0.1:0").http_token(TOKEN);
    let gate = gate.bind("127.0.0.1:0").join().await.unwrap();
    poll(|| api(&gate, "birds?stored=true&state=asleep"), |page| page["total"] == 2);
    poll(|| api(&gate, "stored"), |stored| stored["species"][0]["asleep"] == 2);
    poll(|| api(&gate, "views"), |views| views[0]["state"] == "complete");
    Ctl::of(&gate)
        .until("views remove tags -y", |run| run.code == 1 && run.err.contains("has no store"));
}

#[derive(Hatch)]
struct Badge {
    owner: Stored<(Uuid, u128)>,
    doors: StoredMap<Uuid, Uuid>,
}

#[species("badge", id = u8)]
impl Badge {
    pub(crate) fn issue(&mut self, id: Uuid) {
        *self.owner.write() = (id, 7);
        self.doors.insert(id, Uuid::nil());
    }
}

#[tokio::test]
async fn uuids_are_shown_as_uuids_and_wide_numbers_are_not() {
    let nest = shop(MemoryStore::new(), |nest| nest.species::<Badge>()).await;
    let id = "9b2e41c6-07d3-4f5a-8c11-5d0e6a7f3b24";
    nest.by_id::<Badge>(1).unwrap().issue(id.parse().unwrap()).await.unwrap();
    let stored = poll(|| Ctl::of(&nest).json("bird badge-1")["stored"].take(), Value::is_object);
    assert_eq!(stored["state"], json!([id, 7_u128.to_be_bytes()]));
    assert_eq!(stored["entries"], json!([{ "key": id, "value": Uuid::nil() }]));
}

#[tokio::test]
async fn status_suggests_staying_awake_only_while_most_calls_wake_their_bird() {
    for stays_awake in [false, true] {
        let store = MemoryStore::new();
        let nest =
            shop(store.clone(), |nest| if stays_awake { nest.stay_awake() } else { nest }).await;
        place(&nest, 0, "ada", 1).await;
        copy_order(store, 1..101).await;
        for is_suggested in [!stays_awake, false] {
            for id in 1..101 {
                order(&nest, id).cents().await.unwrap();
            }
            Ctl::of(&nest).until("status", |run| run.out.contains("stay_awake()") == is_suggested);
        }
    }
}
