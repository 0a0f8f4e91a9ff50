//! The dumps in `fixtures` have views of format 1. Every later build must use them without filling them again.

use crate::shop::*;
use crate::site::{Site, filled, missing};
use crate::sql::Everything;

/// Writes what the fixtures hold. The view of tags lacks one bird.
async fn fill(site: &Site) {
    let nest = site.nest(|nest| all_views(nest).view::<Everything>()).await;
    place(&nest, 1, "ada&bob", -5).await;
    order(&nest, 1).set_lines(0..2, Some(3)).await.unwrap();
    order(&nest, 1).tag("red".into()).await.unwrap();
    nest.leave().await.unwrap();
    let nest =
        site.nest(|nest| nest.view::<ByCustomer>().view::<Line>().view::<Everything>()).await;
    order(&nest, 2).tag("blue".into()).await.unwrap();
    nest.leave().await.unwrap();
}

async fn check(site: &Site) {
    // This nest can't fill anything.
    let front = site.builder().local().await.unwrap();
    assert_eq!(ids(&front.view::<ByCustomer>().key("bob").key(-5).all().await.unwrap()), [1]);
    assert_eq!((filled::<Everything>(&front).await.len(), missing::<Tag>(&front).await), (2, 1));
    front.leave().await.unwrap();

    let nest = site.nest(|nest| all_views(nest).view::<Everything>()).await;
    let rows = || {
        site.sql("SELECT columns, length(place) FROM flock_view_rows ORDER BY view_id, place")
            .unwrap()
    };
    assert_eq!(filled::<Tag>(&nest).await.len(), 2);
    let before = rows();
    order(&nest, 1).visit().await.unwrap();
    assert_eq!(rows(), before, "this build writes the same rows");
    order(&nest, 1).set_lines(0..1, None).await.unwrap();
    assert_eq!(site.sql("SELECT * FROM shop_lines").unwrap(), "order-1|1|1|3");
}

on!(sqlite, sqlite3: a_store_of_this_build_holds_what_the_fixtures_hold);
async fn a_store_of_this_build_holds_what_the_fixtures_hold(site: &Site) {
    fill(site).await;
    check(site).await;
}

on!(sqlite, sqlite3, postgres: a_dump_with_views_of_format_1_opens);
async fn a_dump_with_views_of_format_1_opens(site: &Site) {
    let store = if let Site::Sqlite(..) = site { "sqlite" } else { "postgres" };
    site.sql(
        &std::fs::read_to_string(format!("tests/views/fixtures/format-1-{store}.sql")).unwrap(),
    )
    .unwrap();
    check(site).await;
}
