//! `erase`, and what `delete` leaves.

use std::time::Duration;

use data_encoding::BASE64;
use flock_actix::calls::CallError;
use flock_actix::requests::RequestError;
use flock_actix::transactions::Transact as _;
use futures_util::future::try_join_all;
use harness::TempDir;
use serde_json::Value;

use crate::common::PATIENCE;
use crate::flockctl::program::Ctl;
use crate::flockctl::purse::first::PurseCalls as _;
use crate::flockctl::purse::{Coin, builder, nest, purse};
use crate::flockctl::restores::{coins, copies, upgraded};
use crate::flockctl::stores::{both, on, postgres, sqlite};

const ADDRESS: &str = "ada@example.org";

/// The types of the rows of all tables that have this text, plain or in base64.
fn traces(store: &str, text: &str) -> Vec<String> {
    let has_it = |field: &Value| {
        let plain = field.as_str().unwrap_or_default();
        let decoded = BASE64.decode(plain.as_bytes()).unwrap_or_default();
        plain.contains(text) || String::from_utf8_lossy(&decoded).contains(text)
    };
    let export = on(store).ok("store export -");
    let rows = export.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let rows = rows.filter(|row| row.as_object().unwrap().values().any(has_it));
    let mut types: Vec<_> = rows.map(|row| row["type"].as_str().unwrap().to_owned()).collect();
    types.dedup();
    types
}

#[tokio::test]
async fn nothing_of_an_erased_bird_is_left_and_its_keys_still_prevent_a_second_effect() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let nest = builder(&store, "first").view::<Coin>().local().await.unwrap();
        let (ctl, bird) = (Ctl::of(&nest), purse(&nest, 0));
        let put = |key: u32| bird.put(ADDRESS.into(), 1).once(key.to_string()).deadline(PATIENCE);
        // More than one commit of an erasure takes.
        for keys in [0..700, 700..1400, 1400..2100] {
            try_join_all(keys.map(put)).await.unwrap();
        }
        bird.note(1, Some(ADDRESS.into())).await.unwrap();
        purse(&nest, 1).put("other".into(), 1).once("0").await.unwrap();
        assert_eq!(traces(&store, ADDRESS), ["bird", "entry", "receipt", "view_row"]);

        ctl.ok("delete purse-0 --yes");
        assert_eq!(put(0).await.unwrap(), ADDRESS);
        ctl.fails("erase purse-0", 8, "no terminal");
        ctl.ok("erase purse-0 --yes");
        assert_eq!(traces(&store, ADDRESS), [""; 0]);
        for key in [0, 999, 2099] {
            assert_eq!(put(key).await, Err(CallError::Erased));
        }
        assert_eq!(coins(&nest, 0).await, "");
        assert_eq!(purse(&nest, 1).put("other".into(), 1).once("0").await.unwrap(), "other");

        put(2100).await.unwrap();
        nest.erase("purse-0").deadline(PATIENCE).await.unwrap();
        assert_eq!(traces(&store, ADDRESS), [""; 0]);
        ctl.fails("erase purse-9 --yes", 3, "no bird");
    }
}

#[tokio::test]
async fn a_deletion_removes_the_kept_copies_of_its_bird() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let nest = upgraded(&store, 0..2).await;
        let ctl = Ctl::of(&nest);
        nest.delete("purse-0").await.unwrap();
        assert_eq!([0, 1].map(|id| copies(&ctl, id).len()), [0, 1]);
        nest.delete("purse-1").await.unwrap();
        assert_eq!(traces(&store, "coins"), [""; 0]);
    }
}

#[tokio::test]
async fn an_erasure_fails_while_a_message_of_the_bird_is_on_its_way() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    let nest = nest(&store, "first").await;
    purse(&nest, 0).give(1, format!("fake of {ADDRESS}")).await.unwrap().unwrap();
    let erased = nest.erase("purse-0").deadline(Duration::from_secs(5)).await;
    assert!(matches!(erased, Err(RequestError::MessagesLeft(1))), "{erased:?}");
    assert_eq!(traces(&store, ADDRESS), ["bird"]);

    let ctl = Ctl::of(&nest);
    ctl.until("drop purse-0 --yes --json", |run| run.out.contains(r#""changed":1"#));
    ctl.ok("erase purse-0 --yes");
    assert_eq!(traces(&store, ADDRESS), [""; 0]);
}

#[tokio::test]
async fn an_erasure_names_the_claims_that_it_cannot_free() {
    let folder = TempDir::new().unwrap();
    let nest = builder(&sqlite(&folder, "claims.db"), "first").local().await.unwrap();
    let bird = purse(&nest, 7);
    let claimed = bird.transaction("claim", "key", &()).run(async |tx| {
        tx.claim("own", ADDRESS, &bird).await?;
        tx.claim("of another", ADDRESS, 17).await?;
        tx.claim("by id", ADDRESS, 7).await
    });
    claimed.await.unwrap().unwrap();
    let left = nest.claims_of("by id", 7).await.unwrap();
    let ctl = Ctl::of(&nest);
    let said = ctl.ok("erase purse-7 --yes");
    assert!(said.contains(left[0].as_str()) && said.matches("flock.claim.").count() == 1, "{said}");
    assert_eq!(nest.claims_of("own", &bird).await, Ok(Vec::new()));
}
