//! `views` and `views remove`, and views in a store that moves.

use flock_actix::store::StoreSource;
use flock_actix::testing::MemoryStore;
use flock_actix::{Builder, Flock};
use flock_browser::{JSON, fetch, poll};
use harness::TempDir;
use serde_json::json;

use crate::common::PATIENCE;
use crate::fixtures::{TOKEN, api, file};
use crate::flockctl::diary::operated;
use crate::flockctl::program::{Ctl, row};
use crate::flockctl::stores::{both, in_format_1, on, postgres, sqlite};
use crate::orders::*;

pub(super) async fn shop(
    store: impl Into<StoreSource>,
    add: impl FnOnce(Builder) -> Builder,
) -> Flock {
    add(operated(Flock::builder("shop")).store(store).species::<Order>()).local().await.unwrap()
}

async fn filled(nest: &Flock) -> u64 {
    tokio::time::timeout(PATIENCE, nest.view::<ByCustomer>().filled()).await.unwrap().unwrap();
    nest.view::<ByCustomer>().count().await.unwrap()
}

/// An export of 210 orders. `orders` and `lines` are complete, and `tags` lacks all of them.
async fn export(folder: &TempDir) -> String {
    let store = sqlite(folder, "source.db");
    shop(&store, all_views).await.leave().await.unwrap();
    let nest = shop(&store, |nest| nest.view::<ByCustomer>().view::<Line>()).await;
    place_all(&nest, 0..210).await;
    place(&nest, 0, "it's \0 ü&bob", i64::MAX).await;
    // More than one step of a removal takes, and than the next.
    order(&nest, 1).set_lines(0..4100, Some(1)).deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();
    on(&store).ok("store export -")
}

fn import(folder: &TempDir, store: &str, export: &str) {
    let import = format!("store import {}", file(folder, "export", 0o600, export));
    on(store).ok(&import);
}

#[tokio::test]
async fn views_are_listed_with_their_missing_and_failing_birds() {
    let store = MemoryStore::new();
    let nest = shop(store.clone(), no_views).await;
    assert_eq!(Ctl::of(&nest).ok("views"), "the flock has no views\n");
    place_all(&nest, 0..3).await;
    place(&nest, 1, "poison", 1).await;
    nest.leave().await.unwrap();

    let nest = shop(store, all_views).await;
    let is_settled = |text: &str| {
        text.contains("Failing birds")
            && text.matches("0 of 3").count() == 2
            && text.contains("1 of 3")
    };
    let text = Ctl::of(&nest).until("views", |run| is_settled(&run.out)).out;
    assert_eq!(row(&text, "lines")[2..].join(" "), "order complete 0 of 3 yes yes");
    assert_eq!(row(&text, "orders")[2..].join(" "), "order failing 1 of 3 yes yes");
    assert!(text.contains("order-1") && text.contains("poison"), "{text}");
}

#[tokio::test]
async fn a_view_that_a_nest_has_is_removed_only_after_a_question_and_comes_back() {
    let nest = shop(MemoryStore::new(), all_views).await;
    place_all(&nest, 0..3).await;
    let ctl = Ctl::of(&nest);
    ctl.fails("views remove orders", 8, "fills it again");
    ctl.fails("views remove order's", 3, "`flockctl views` lists");
    let url = format!("http://{}/api/remove-view", nest.http_address().unwrap());
    let (bearer, body) = (format!("Bearer {TOKEN}"), r#"{"name":"orders"}"#);
    assert_eq!(fetch(&url, &[JSON], body).0, 401);
    assert_eq!(fetch(&url, &[JSON, ("authorization", &bearer)], body).0, 409);

    assert_eq!(ctl.in_terminal("views remove orders", "y\n").0, 0);
    assert!(ctl.ok("events").contains("asked to remove-view orders: done"));
    poll(|| api(&nest, "views"), |views| views[1]["name"] == "orders");
    assert_eq!(filled(&nest).await, 3);
}

#[tokio::test]
async fn a_nest_without_the_view_removes_all_its_rows_and_no_others() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    let export = export(&folder).await;
    for store in both(&folder, server.as_ref()) {
        import(&folder, &store, &export);
        let nest = shop(&store, no_views).await;
        Ctl::of(&nest).ok("views remove lines");
        let views = poll(
            || api(&nest, "views"),
            |views| views[0]["name"] == "orders" && views[1]["missing"] == 210,
        );
        assert_eq!(
            (&views[1]["state"], &views[1]["in_use"]),
            (&json!("incomplete"), &json!(false))
        );
        assert_eq!(nest.view::<ByCustomer>().count().await, Ok(211));
    }
}

#[tokio::test]
async fn views_move_with_their_store_and_need_no_fill() {
    let mut export = export(&TempDir::new().unwrap()).await;
    // From SQLite to SQLite, to PostgreSQL, and back.
    for is_declared in [false, true] {
        let (folder, server) = (TempDir::new().unwrap(), postgres());
        for store in both(&folder, server.as_ref()) {
            if is_declared {
                shop(&store, all_views).await.leave().await.unwrap();
            }
            import(&folder, &store, &export);
            export = on(&store).ok("store export -");
            // This nest can't fill them.
            let nest = shop(&store, no_views).await;
            let rows = nest.view::<ByCustomer>().all().await.unwrap();
            assert_eq!((rows.len(), &*rows[210].customer), (211, "it's \0 ü"));
            assert_eq!(nest.view::<Line>().count().await, Ok(4100));
            assert_eq!(nest.view::<Tag>().partial().page(1).await.unwrap().missing, 210);
            nest.leave().await.unwrap();
        }
        if let Some(server) = server {
            let _nest = shop(server.url(), all_views).await;
            let most = server.query("SELECT max(cents) FROM shop_orders").unwrap();
            assert_eq!(most.trim(), i64::MAX.to_string());
        }
    }
}

#[tokio::test]
async fn a_view_of_the_target_that_the_export_lacks_is_incomplete_until_it_is_filled() {
    let export = export(&TempDir::new().unwrap()).await;
    // With one name, the second nest needn't wait for the lease of the first.
    let in_euros = |nest: Builder| nest.name("filler").view::<InEuros>();
    for export in [in_format_1(&export), export] {
        let (folder, server) = (TempDir::new().unwrap(), postgres());
        for store in both(&folder, server.as_ref()) {
            shop(&store, in_euros).await.leave().await.unwrap();
            import(&folder, &store, &export);
            let nest = shop(&store, no_views).await;
            assert_eq!(nest.view::<InEuros>().partial().page(1).await.unwrap().missing, 210);
            nest.leave().await.unwrap();
            let nest = shop(&store, in_euros).await;
            tokio::time::timeout(PATIENCE, nest.view::<InEuros>().filled()).await.unwrap().unwrap();
            assert_eq!(nest.view::<InEuros>().count().await, Ok(210));
        }
    }
}
