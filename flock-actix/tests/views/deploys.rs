//! Views that come, change and go on live data.

use std::cell::Cell;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::{ViewError, ViewRow, view};
use flock_actix::{Hatch, Stored, species};
use futures_util::future::join_all;
use harness::PATIENCE;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::shop::*;
use crate::site::{Site, filled, missing, until_reported};
use crate::waiting::eventually;

on!(memory, sqlite, postgres: a_view_is_filled_when_it_is_new_and_after_a_rollback);
async fn a_view_is_filled_when_it_is_new_and_after_a_rollback(site: &Site) {
    let nest = site.nest(no_views).await;
    place_all(&nest, 0..300).await;
    order(&nest, 1).set_lines(0..600, Some(1)).await.unwrap();
    order(&nest, 1).tag("large".into()).await.unwrap();
    order(&nest, 2).set_lines(0..3, Some(1)).await.unwrap();
    order(&nest, 2).tag("small".into()).await.unwrap();
    // Its state is too large for a batch.
    place(&nest, 300, &["z".repeat(900), "&".into()].concat().repeat(20), 0).await;
    nest.stop("order-3").await.unwrap();
    nest.leave().await.unwrap();

    let nest = site.nest(all_views).await;
    assert_eq!(ids(&filled(&nest).await), (0..300).chain([300; 20]).collect::<Vec<_>>());
    assert_eq!((filled::<Line>(&nest).await.len(), filled::<Tag>(&nest).await.len()), (603, 2));
    assert_eq!(nest.count().await, 0, "no bird has woken");
    nest.leave().await.unwrap();

    let nest = site.nest(|nest| nest.view::<Tag>()).await;
    place(&nest, 0, "bob", 0).await;
    place(&nest, 301, "eve", 0).await;
    order(&nest, 1).set_lines(300..600, None).await.unwrap();
    nest.delete("order-300").await.unwrap();
    assert_eq!((missing::<ByCustomer>(&nest).await, missing::<Tag>(&nest).await), (3, 0));
    let part = nest.view::<ByCustomer>().partial().page(999).await.unwrap();
    assert_eq!((ids(&part.rows), part.missing), ((0..300).collect(), 3));
    nest.leave().await.unwrap();

    let nest = site.nest(all_views).await;
    assert_eq!(ids(&filled(&nest).await), (1..300).chain([0, 301]).collect::<Vec<_>>());
    assert_eq!(filled::<Line>(&nest).await.len(), 303);
}

on!(memory, sqlite, postgres, repeatable_read: birds_that_never_rest_are_filled_and_no_call_fails);
async fn birds_that_never_rest_are_filled_and_no_call_fails(site: &Site) {
    let nest = site.nest(all_views).await;
    place_all(&nest, 0..3).await;
    order(&nest, 0).set_lines(0..500, Some(1)).await.unwrap();
    if let Site::Memory(store) = site {
        store.set_delay(Duration::from_millis(5));
    }
    let (is_done, mut cents) = (Cell::new(false), vec![1; 500]);
    let visit = async |caller: u32| {
        while !is_done.get() {
            order(&nest, caller % 3).visit().deadline(PATIENCE).await.unwrap();
        }
    };
    let change_lines = async {
        for round in (1..).take_while(|_| !is_done.get()) {
            let (number, value) = (round * 37 % 500, i64::from(round % 3));
            let call = order(&nest, 0)
                .set_lines(number..number + 1, (value > 0).then_some(value))
                .deadline(PATIENCE)
                .await;
            cents[number as usize] = call.map(|()| value).unwrap();
        }
    };
    // The instances have written their rows already, and don't learn that these are removed.
    let refill = async {
        let store = site.source().into_store().unwrap();
        store.open().await.unwrap();
        let views = store.views().unwrap();
        for view in views.list("shop").await.unwrap() {
            eventually(async || views.remove("shop", view.id, false).await == Ok(true)).await;
        }
        eventually(async || views.list("shop").await.unwrap().len() == 3).await;
        assert_eq!(ids(&filled(&nest).await), [0, 1, 2]);
        filled::<Line>(&nest).await;
        is_done.set(true);
    };
    tokio::join!(join_all((0..6).map(visit)), change_lines, refill);
    let lines = (0..).zip(cents).filter(|(_, amount)| *amount > 0).map(|(number, cents)| Line {
        id: 0,
        number,
        cents,
    });
    assert_eq!(filled::<Line>(&nest).await, lines.collect::<Vec<_>>());
}

on!(memory: another_nest_goes_on_where_a_fill_has_stopped);
async fn another_nest_goes_on_where_a_fill_has_stopped(site: &Site) {
    let (nest, Site::Memory(store)) = (site.nest(no_views).await, site) else { unreachable!() };
    place_all(&nest, 0..1000).await;
    store.set_delay(Duration::from_millis(50));
    let first = site.builder().name("first").view::<ByCustomer>().kill_on_drop();
    let first = first.local().await.unwrap();
    eventually(async || missing::<ByCustomer>(&nest).await < 800).await;
    drop(first);
    let left = missing::<ByCustomer>(&nest).await;
    assert!(left > 0);
    store.set_delay(Duration::from_millis(5));
    let _second = site.builder().name("second").view::<ByCustomer>().local().await.unwrap();
    eventually(async || {
        let page = nest.view::<ByCustomer>().partial().page(1000).await.unwrap();
        assert!(page.missing <= left && page.missing >= 1000 - page.rows.len() as u64);
        tokio::time::sleep(Duration::from_millis(50)).await;
        page.missing == 0
    })
    .await;
}

on!(sqlite, postgres: a_bird_that_a_view_cannot_take_in_is_named_until_it_is_mended);
async fn a_bird_that_a_view_cannot_take_in_is_named_until_it_is_mended(site: &Site) {
    let nest = site.nest(no_views).await;
    place_all(&nest, 0..3).await;
    place(&nest, 1, "poison", 1).await;
    order(&nest, 2).set_lines(0..300, Some(1)).await.unwrap();
    order(&nest, 2).set_lines(200..201, Some(-1)).await.unwrap();
    nest.leave().await.unwrap();

    let nest = site.nest(all_views).await;
    until_reported(&nest, &["the view orders", "order-1", "poison"]).await;
    until_reported(&nest, &["the view lines", "order-2", "a negative line"]).await;
    assert!(nest.health().ready);
    assert_eq!((missing::<ByCustomer>(&nest).await, order(&nest, 1).cents().await), (1, Ok(1)));
    place(&nest, 1, "ada", 1).await;
    order(&nest, 2).set_lines(200..201, None).await.unwrap();
    assert_eq!(
        (ids(&filled(&nest).await), filled::<Line>(&nest).await.len()),
        (vec![0, 1, 2], 299)
    );
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(sqlite3: a_wait_for_a_view_ends_once_its_backlog_has_stopped_shrinking);
async fn a_wait_for_a_view_ends_once_its_backlog_has_stopped_shrinking(site: &Site) {
    site.nest(all_views).await.leave().await.unwrap();
    let nest = site.nest(no_views).await;
    // More than a query counts.
    site.sql("INSERT INTO flock_view_gaps (view_id, name) SELECT id, value FROM flock_views, generate_series(1, 12000)").unwrap();
    let shrink = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let shrunk = Instant::now();
        site.sql("DELETE FROM flock_view_gaps WHERE name = '1'").unwrap();
        shrunk
    };
    let wait = tokio::time::timeout(3 * PATIENCE, nest.view::<Line>().filled());
    let (waited, shrunk) = tokio::join!(wait, shrink);
    assert!(matches!(waited, Ok(Err(ViewError::Incomplete { missing: 11_999, .. }))), "{waited:?}");
    assert!(shrunk.elapsed() >= Duration::from_secs(29));
}

/// A build whose upgrade multiplies the cents by this factor.
macro_rules! later_build {
    ($build:ident, $factor:literal) => {
        mod $build {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            struct Millis(i64);

            #[versioned]
            impl Versioned for Millis {
                const VERSION: u32 = 2;

                fn upgrade(old: OldState) -> anyhow::Result<Self> {
                    Ok(Self(old.decode::<OrderState>()?.cents * $factor))
                }
            }

            #[derive(Hatch)]
            pub(super) struct LaterOrder {
                _state: Stored<Millis>,
            }

            #[species("order", id = u32)]
            impl LaterOrder {}

            #[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
            pub(super) struct Price {
                pub(super) millis: i64,
            }

            #[view("prices", of = LaterOrder)]
            fn prices(_: u32, state: &Millis) -> Price {
                Price { millis: state.0 }
            }
        }
    };
}

later_build!(faulty, 100);
later_build!(mended, 10);

on!(sqlite: a_fill_upgrades_in_memory_only_and_again_when_the_upgrade_changes);
async fn a_fill_upgrades_in_memory_only_and_again_when_the_upgrade_changes(site: &Site) {
    let nest = site.nest(no_views).await;
    place(&nest, 1, "ada", 7).await;
    nest.leave().await.unwrap();
    let (store, names) = (site.source().into_store().unwrap(), [BirdName::new("order-1").unwrap()]);
    let before = store.load("shop", &names).await.unwrap();
    let nest = site.builder().species::<faulty::LaterOrder>().view::<faulty::Price>();
    let nest = nest.local().await.unwrap();
    assert_eq!(filled::<faulty::Price>(&nest).await[0].millis, 700);
    nest.leave().await.unwrap();
    let nest = site.builder().species::<mended::LaterOrder>().view::<mended::Price>();
    let nest = nest.local().await.unwrap();
    assert_eq!(filled::<mended::Price>(&nest).await[0].millis, 70);
    assert_eq!(store.load("shop", &names).await, Ok(before));
}

/// Stands for code outside the view's function.
static FEE: AtomicI64 = AtomicI64::new(0);

#[derive(ViewRow, Serialize, Deserialize)]
struct Gross {
    #[key]
    cents: i64,
}

#[view("gross", of = Order)]
fn gross(_: u32, order: &OrderState) -> Gross {
    Gross { cents: order.cents + FEE.load(Ordering::Relaxed) }
}

on!(memory: a_change_that_the_version_does_not_show_is_reported_until_all_rows_are_right);
async fn a_change_that_the_version_does_not_show_is_reported_until_all_rows_are_right(site: &Site) {
    let nest = site.nest(|nest| nest.view::<Gross>()).await;
    let ids = 100..300;
    for id in ids.clone() {
        place(&nest, id, "ada", id.into()).await;
    }
    nest.leave().await.unwrap();
    FEE.store(1, Ordering::Relaxed);
    let nest = site.nest(|nest| nest.view::<Gross>()).await;
    until_reported(&nest, &["gross", "order-100", "Raise `version`"]).await;

    // The sample doesn't have this bird.
    let last = 200;
    for id in ids.filter(|id| *id != last) {
        place(&nest, id, "bob", id.into()).await;
    }
    until_reported(&nest, &["gross", "order-200"]).await;
    place(&nest, last, "bob", last.into()).await;
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(sqlite, sqlite3, postgres: sql_follows_a_changed_view_and_its_rollback);
async fn sql_follows_a_changed_view_and_its_rollback(site: &Site) {
    let nest = site.nest(|nest| nest.view::<ByCustomer>()).await;
    place(&nest, 1, "ada", 700).await;
    let canary = site.builder().name("canary").view::<InEuros>().local().await.unwrap();
    site.until_sql("SELECT * FROM shop_orders", "order-1|7").await;
    place(&nest, 1, "ada", 800).await;
    assert_eq!(missing::<ByCustomer>(&nest).await, 0);
    assert_eq!(filled::<InEuros>(&canary).await, [InEuros { euros: 8 }]);
    canary.leave().await.unwrap();

    let long_ago = if let Site::Sqlite(..) = site { "0" } else { "'epoch'" };
    site.sql(&format!("UPDATE flock_views SET declared_at = {long_ago}")).unwrap();
    site.until_sql("SELECT * FROM shop_orders", "order-1|ada|800|1").await;
    site.until_sql(
        "SELECT count(*), (SELECT count(*) FROM flock_views) FROM flock_view_rows WHERE name <> ''",
        "1|1",
    )
    .await;
}

on!(sqlite: a_scan_goes_back_at_once_if_the_store_has_lost_its_steps);
async fn a_scan_goes_back_at_once_if_the_store_has_lost_its_steps(site: &Site) {
    let nest = site.nest(|nest| nest.view::<Tag>()).await;
    place(&nest, 0, "ada", 5).await;
    nest.leave().await.unwrap();
    copy_order(site.source(), 1..4000).await;
    site.sql(
        "CREATE TABLE losses (n); CREATE TABLE ahead (name);
         CREATE TRIGGER lose AFTER UPDATE ON flock_views
         WHEN NEW.scanned_to > 'order-2' AND NOT EXISTS (SELECT 1 FROM losses) BEGIN
             INSERT INTO losses VALUES (1);
             DELETE FROM flock_view_rows;
             UPDATE flock_views SET scanned_to = '' WHERE id = NEW.id;
         END;
         CREATE TRIGGER note AFTER INSERT ON flock_view_rows BEGIN
             INSERT INTO ahead SELECT NEW.name FROM flock_views WHERE id = NEW.view_id AND scanned_to < NEW.name;
         END",
    )
    .unwrap();
    let nest = site.nest(|nest| nest.view::<ByCustomer>()).await;
    assert_eq!(filled::<ByCustomer>(&nest).await.len(), 4000);
    let ahead: u32 = site.sql("SELECT count(*) FROM ahead").unwrap().parse().unwrap();
    // A step on an idle nest has 512 birds.
    assert!((1..1600).contains(&ahead), "{ahead} birds were filled ahead of the scan");
}
