//! What the API and the metrics show of the application: its messages, states, version and panics.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::{MemoryStore, TestFlock};
use serde_json::{Value, json};

use crate::client::{BEARER, api, fetch, poll, url};
use crate::common::{Add, Boom, PATIENCE, counter, seed};
use crate::fixtures::{flock_with, watched};
use crate::metrics::value;
use crate::shop::{Cart, Put, Ship, Vault, shop};

async fn put(nest: &Flock, cart: u8, item: &str) {
    nest.by_id::<Cart>(cart).unwrap().send(Put(item.into())).await.unwrap();
}

fn named(list: &Value, name: &str) -> Value {
    list.as_array().unwrap().iter().find(|entry| entry["name"] == name).cloned().unwrap_or_default()
}

#[tokio::test]
async fn calls_are_counted_for_each_species_and_message() {
    let flock = flock_with(2, 10).await;
    for nest in flock.nests() {
        for _ in 0..300 {
            counter(nest, "user-0001").send(Add(1)).await.unwrap();
        }
    }
    let nest = flock.nest(0);
    counter(nest, "nobody").send(Add(1)).await.unwrap_err();
    counter(nest, "user-0002").send(Boom).await.unwrap_err();

    assert_eq!(value(nest, "flock_message_calls_total counter Add ok"), 300.0);
    assert_eq!(value(nest, "flock_message_calls_total counter Add no_such_bird"), 1.0);
    assert_eq!(value(nest, "flock_message_calls_total counter Boom crashed"), 1.0);
    let timed = value(nest, "flock_message_seconds_count counter Add");
    assert!(timed > 0.0 && timed == value(nest, "flock_message_seconds_bucket counter Add +Inf"));

    let species = || named(&api(flock.nest(1), "species"), "counter");
    let all =
        poll(species, |figures| figures["restarts"] == 1 && figures["birds"]["running"] == 10);
    assert_eq!(all["calls"], 602);
    assert_eq!(all["failures"], json!({ "crashed": 1, "no_such_bird": 1 }));
    assert_eq!(named(&all["messages"], "Boom")["failures"], json!({ "crashed": 1 }));
    let add = || {
        (0..100).for_each(|_| drop(counter(nest, "user-0001").send(Add(1)).at_once()));
        named(&species()["messages"], "Add")
    };
    poll(add, |figures| {
        figures["calls_per_second"].as_f64() > Some(0.0) && figures["p99_seconds"].is_f64()
    });
}

#[tokio::test]
async fn a_sleeping_bird_shows_its_state_and_stays_asleep() {
    let sleepy = |nest| shop(nest).idle_after::<Cart>(Duration::from_millis(50));
    let flock = TestFlock::with(2, sleepy).await;
    let nest = flock.nest(0);
    for n in 1..=21 {
        put(nest, 1, &format!("egg {n}")).await;
    }
    // A nest that doesn't run the bird may not have heard of its wake yet.
    for nest in flock.nests() {
        flock.eventually(PATIENCE, async || nest.count().await == 0).await;
    }
    let hatches = async || nest.counters().await.hatches + flock.nest(1).counters().await.hatches;
    let before = hatches().await;
    let bird = poll(|| api(nest, "bird?name=cart-1"), |bird| bird["state"] == "asleep");
    assert_eq!(bird["species"], "cart");
    let stored = &bird["stored"];
    assert_eq!(stored["state"], json!({ "last": "egg 21", "items": 21 }));
    assert_eq!(stored["entries"][0], json!({ "key": 1, "value": "egg 1" }));
    assert_eq!(
        (stored["entries"].as_array().unwrap().len(), &stored["more_entries"]),
        (20, &json!(true))
    );
    assert_eq!(hatches().await, before);

    put(nest, 2, &"x".repeat(300_000)).await;
    let stored = &api(nest, "bird?name=cart-2")["stored"];
    assert_eq!(stored["withheld"], "it is larger than 256 KiB");
    assert_eq!(stored["entries"][0]["value"], "(it is larger than 8 KiB)");

    nest.stop("cart-1").await.unwrap();
    assert_eq!(api(nest, "bird?name=cart-1")["state"], "stopped");
    nest.delete("cart-1").await.unwrap();
    let status = || fetch(&url(nest, "/api/bird?name=cart-1"), &[BEARER], "").0;
    assert_eq!(status(), 404);
    flock.store().set_away(true);
    assert_eq!(status(), 503);
}

#[tokio::test]
async fn a_state_needs_the_token_and_a_species_that_shows_it() {
    let store = MemoryStore::new();
    let first = shop(Flock::builder("secrets")).store(store.clone()).join().await.unwrap();
    let joiner = || Flock::builder("secrets").seeds([seed(&first)]);
    let open = joiner().store(store.clone()).species::<Vault>().http("127.0.0.1:0");
    let open = open.join().await.unwrap();
    let storeless = watched(joiner()).join().await.unwrap();
    put(&first, 1, "eggs").await;
    open.by_id::<Vault>(1).unwrap().send(Put("1234".into())).await.unwrap();

    let stored = |nest, name| {
        let bird = || api(nest, &format!("bird?name={name}"));
        poll(bird, |bird| bird["stored"].is_object())["stored"].take()
    };
    assert_eq!(stored(&storeless, "cart-1")["state"]["last"], "eggs");
    let cart = stored(&open, "cart-1");
    assert_eq!(cart["withheld"], "the nest that serves this has no token");
    assert!(!cart.to_string().contains("eggs"), "{cart}");
    for nest in [&first, &storeless] {
        let vault =
            poll(|| stored(nest, "vault-1"), |shown| shown["withheld"] == "its species hides it");
        assert_eq!(vault["state"], Value::Null);
    }
    open.leave().await.unwrap();
    poll(
        || stored(&first, "vault-1"),
        |shown| shown["withheld"] == "no nest that is up has its species",
    );
}

#[tokio::test]
async fn nests_show_their_process_their_store_and_their_outboxes() {
    let flock = TestFlock::with(1, |nest| shop(nest).species::<Vault>()).await;
    let nest = flock.nest(0);
    let figures = || api(nest, "nests")[0]["figures"].clone();
    figures();
    put(nest, 1, "eggs").await;
    for _ in 0..2 {
        nest.by_id::<Cart>(1).unwrap().send(Ship(0)).await.unwrap();
    }
    let outbox = &api(nest, "bird?name=cart-1")["stored"]["outbox"][0];
    assert_eq!(
        [&outbox["to"], &outbox["messages"], &outbox["oldest"]],
        [&json!("vault-0"), &json!(2), &json!("Put")]
    );

    let all = poll(figures, |all| {
        all["store"]["commit_p99_seconds"].is_f64() && all["store"]["outbox_messages"] == 2
    });
    assert_eq!((&all["app_version"], &all["store"]["problem"]), (&json!("2.7.1"), &Value::Null));
    assert_eq!(value(nest, "flock_app_info 2.7.1"), 1.0);
    if cfg!(target_os = "linux") {
        assert!(
            all["cpu_cores"].as_f64() > Some(0.0) && all["memory_bytes"].as_u64() > Some(1 << 20)
        );
        assert!(value(nest, "flock_process_cpu_seconds_total") > 0.0);
        assert!(value(nest, "flock_process_memory_bytes") > 1e6);
    }
    flock.store().set_away(true);
    nest.by_id::<Cart>(2).unwrap().do_send(Put("milk".into()));
    poll(figures, |all| all["store"]["problem"].is_string() && all["store"]["errors"] != 0);
}

#[tokio::test]
async fn a_panic_shows_with_its_message_and_its_place() {
    let flock = TestFlock::with(1, shop).await;
    let nest = flock.nest(0);
    nest.by_id::<Cart>(1).unwrap().send(Boom).await.unwrap_err();
    let line =
        1 + include_str!("shop.rs").lines().position(|line| line.contains("tips over")).unwrap();
    let expected = format!(
        "panicked: the cart tips over (handling Boom, at flock-actix/tests/watching/shop.rs:{line}:9)"
    );
    let restart = || api(nest, "bird?name=cart-1")["instances"][0]["last_restart"].to_string();
    poll(restart, |text| text.contains(&expected));
}
