//! Conditions, directions, pages and cursors.

use std::ops::Bound::{Excluded, Unbounded};

use flock_actix::Flock;
use flock_actix::views::{Cursor, Query, ViewError};

use crate::shop::*;
use crate::site::Site;

async fn found<Keys>(query: Query<ByCustomer, Keys>) -> Vec<u32> {
    let mut rows = ids(&query.clone().rev().all().await.unwrap());
    rows.reverse();
    assert_eq!(ids(&query.clone().all().await.unwrap()), rows);
    assert_eq!(query.count().await, Ok(rows.len() as u64));
    rows
}

on!(memory, sqlite, postgres: keys_prefixes_and_ranges_select_rows_without_waking_a_bird);
async fn keys_prefixes_and_ranges_select_rows_without_waking_a_bird(site: &Site) {
    let nest = site.nest(all_views).await;
    let orders = [
        ("a%", 0),
        ("ada", -256),
        ("ada", -1),
        ("ada", 255),
        ("ada", 256),
        ("ada\0", 0),
        ("adam", 0),
        ("é'", 0),
    ];
    for (id, (customer, cents)) in (0..).zip(orders) {
        place(&nest, id, customer, cents).await;
    }
    nest.leave().await.unwrap();

    let front = site.builder().local().await.unwrap();
    let view = || front.view::<ByCustomer>();
    assert_eq!(found(view()).await, [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(found(view().key("ada")).await, [1, 2, 3, 4]);
    assert_eq!(found(view().key("ada").key(255)).await, [3]);
    assert_eq!(found(view().key("ada").range(-1..256)).await, [2, 3]);
    assert_eq!(found(view().key("ada").range(..=255)).await, [1, 2, 3]);
    assert_eq!(found(view().key("ada").range((Excluded(255), Unbounded))).await, [4]);
    assert_eq!(found(view().key("ada").range((Excluded(256), Excluded(-1)))).await, [0; 0]);
    assert_eq!(found(view().range(..="ada".to_owned())).await, [0, 1, 2, 3, 4]);
    assert_eq!(found(view().starts_with("ada")).await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(found(view().starts_with("a%")).await, [0]);
    assert_eq!(found(view().key("x".repeat(100_000))).await, [0; 0]);
    assert_eq!(view().key("ada\0").all().await.unwrap()[0].customer, "ada\0");
    assert_eq!(front.count().await, 0);
    assert_eq!(front.view::<InEuros>().count().await, Err(ViewError::Unknown("orders")));
}

on!(sqlite: pages_have_each_row_once_also_among_equal_keys);
async fn pages_have_each_row_once_also_among_equal_keys(site: &Site) {
    let nest = site.nest(all_views).await;
    for id in 0..6 {
        place(&nest, id, "ada&ada&bob", 5).await;
    }
    for query in [nest.view::<ByCustomer>().key("ada"), nest.view::<ByCustomer>().key("ada").rev()]
    {
        let (mut rows, mut cursor) = (Vec::new(), None::<Cursor>);
        for is_last in [false, false, false, true] {
            // A task needs a future that is `Send`.
            let page = tokio::spawn(query.clone().after(cursor).page(3)).await.unwrap().unwrap();
            cursor = serde_json::from_value(serde_json::to_value(&page).unwrap()["next"].take())
                .unwrap();
            assert_eq!(cursor.is_none(), is_last);
            rows.extend(page.rows);
        }
        assert_eq!(Ok(rows), query.all().await);
    }
}

on!(memory: no_cursor_leads_beyond_the_keys_of_its_query);
async fn no_cursor_leads_beyond_the_keys_of_its_query(site: &Site) {
    let nest = site.nest(all_views).await;
    for (id, customer) in (0..).zip(["ada", "ada", "bob", "eve", "eve"]) {
        place(&nest, id, customer, 5).await;
    }
    let view = || nest.view::<ByCustomer>();
    let (first, last) =
        (view().page(0).await.unwrap().next, view().rev().page(1).await.unwrap().next);
    assert_eq!(ids(&view().key("bob").after(first.clone()).all().await.unwrap()), [2]);
    assert_eq!(ids(&view().key("bob").rev().after(last).all().await.unwrap()), [2]);

    assert_eq!(nest.view::<Line>().after(first.clone()).count().await, Err(ViewError::BadCursor));
    let text = first.unwrap().to_string();
    for bad in
        ["AA", "'; --", "é", &text[..text.len() - 4], &text.to_lowercase(), &"A".repeat(4000)]
    {
        assert_eq!(
            async { view().after(bad.parse::<Cursor>()?).count().await }.await,
            Err(ViewError::BadCursor)
        );
    }
}

on!(memory: an_empty_cursor_in_a_url_is_the_first_page);
async fn an_empty_cursor_in_a_url_is_the_first_page(site: &Site) {
    #[derive(serde::Deserialize)]
    struct Parameters {
        after: Option<Cursor>,
    }
    let nest = site.nest(all_views).await;
    place_all(&nest, 1..4).await;
    let url = actix_web::web::Query::<Parameters>::from_query("after=").unwrap();
    for query in [nest.view::<ByCustomer>(), nest.view::<ByCustomer>().rev()] {
        let first = query.clone().page(2).await.unwrap();
        assert_eq!(first.rows.len(), 2);
        assert_eq!(query.after(url.after.clone()).page(2).await, Ok(first));
    }
}

on!(memory: a_query_says_why_it_fails);
async fn a_query_says_why_it_fails(site: &Site) {
    let nest = site.nest(all_views).await;
    order(&nest, 0).set_lines(0..10_001, Some(1)).deadline(harness::PATIENCE).await.unwrap();
    assert_eq!(nest.view::<Line>().all().await, Err(ViewError::TooManyRows("lines")));
    assert_eq!(nest.view::<Line>().page(usize::MAX).await.unwrap().rows.len(), 10_000);
    let Site::Memory(store) = site else { unreachable!() };
    store.set_away(true);
    assert!(matches!(nest.view::<Line>().count().await, Err(ViewError::Store(_))));
    store.set_away(false);
    nest.leave().await.unwrap();
    assert_eq!(nest.view::<Line>().count().await, Err(ViewError::Closed));
    let storeless = Flock::builder("shop").local().await.unwrap();
    assert_eq!(storeless.view::<Line>().count().await, Err(ViewError::NoStore));
}
