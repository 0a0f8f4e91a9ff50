//! Lists that are sorted by values of more than 1 KiB.

use std::cmp::Reverse;

use flock_actix::prelude::*;
use flock_actix::views::{Query, Table, ViewError};
use flock_actix::web::HttpError;
use serde::{Deserialize, Serialize};

use crate::site::{Site, filled};
use crate::tables::nest;

/// Defines a build of the species in a module.
macro_rules! build {
    ($module:ident: $($option:tt)*) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table("links", of = Link, $($option)*)]
            pub(super) struct State {
                url: String,
                title: String,
                tags: Reverse<Vec<String>>,
            }

            #[derive(Hatch)]
            pub(super) struct Link(Stored<State>);

            #[species("link", id = u32)]
            impl Link {
                pub(super) fn set(&mut self, url: String, title: String) {
                    let tags = Reverse(url.split('/').map(String::from).collect());
                    *self.0.write() = State { url, title, tags };
                }
            }

            pub(super) async fn set(nest: &Flock, id: u32, url: &str, title: &str) {
                nest.by_id::<Link>(id).unwrap().set(url.into(), title.into()).await.unwrap();
            }
        }
    };
}

build!(plain: version = 1);
build!(listed: list(ByUrl = (url, title)), list(ByTags = (tags, url, title)));

use listed::{ByTags, ByUrl};

/// 3,000 bytes that don't compress into an entry of PostgreSQL's index, and then this end.
fn long_url(end: &str) -> String {
    let part =
        |number: u32| format!("{:019}/", xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes()) >> 1);
    (0..150).map(part).collect::<String>() + end
}

async fn ids<Keys>(query: Query<ByUrl, Keys>) -> Vec<u32> {
    query.all().await.unwrap().iter().map(|row| row.id).collect()
}

on!(memory, sqlite, postgres: a_new_list_takes_long_values_and_finds_each);
async fn a_new_list_takes_long_values_and_finds_each(site: &Site) {
    let old = nest::<plain::Link>(site).await;
    plain::set(&old, 1, &long_url("a"), "second, with a long title").await;
    plain::set(&old, 2, &long_url("b"), "").await;
    plain::set(&old, 3, "z", "").await;
    old.leave().await.unwrap();

    let nest = nest::<listed::Link>(site).await;
    assert_eq!(filled::<ByUrl>(&nest).await.len(), 3);
    listed::set(&nest, 4, &long_url("a"), "first").await;
    listed::set(&nest, 5, &long_url("")[..1023], &"t".repeat(2000)).await;
    listed::set(&nest, 6, &long_url("a"), "second, with another title").await;
    assert_eq!(filled::<ByTags>(&nest).await.len(), 6);

    let by_url = || nest.view::<ByUrl>();
    assert_eq!(ids(by_url().key(long_url("b"))).await, [2]);
    assert_eq!(ids(by_url().key(long_url("c"))).await, [0; 0]);
    assert_eq!(ids(by_url().key(long_url("a"))).await[0], 4);
    assert_eq!(ids(by_url().key(long_url("a")).key("second, with a long title")).await, [1]);
    assert_eq!(by_url().key(long_url("a")).starts_with("second").count().await, Ok(2));
    assert_eq!(by_url().starts_with(&long_url("")[..1024]).count().await, Ok(4));
    let tags = Reverse(long_url("b").split('/').map(String::from).collect::<Vec<_>>());
    assert_eq!(nest.view::<ByTags>().key(tags).key(long_url("b")).count().await, Ok(1));

    let all = ids(by_url()).await;
    assert_eq!((all[0], all[5]), (5, 3));
    let mut cursor = None;
    for id in all {
        let page = by_url().after(cursor).page(1).await.unwrap();
        assert_eq!(page.rows[0].id, id);
        cursor = page.next.map(|next| next.to_string().parse().unwrap());
    }
}

on!(memory: a_long_bound_fails_only_if_a_key_begins_like_it);
async fn a_long_bound_fails_only_if_a_key_begins_like_it(site: &Site) {
    let nest = nest::<listed::Link>(site).await;
    listed::set(&nest, 1, &long_url("a"), "a title of some length").await;
    listed::set(&nest, 2, "z", "").await;
    let by_url = || nest.view::<ByUrl>();
    for query in [
        by_url().range(long_url("b")..),
        by_url().range(..=long_url("b")),
        by_url().starts_with(&long_url("")),
        by_url().key(long_url("a")).starts_with("a title of some"),
    ] {
        assert_eq!(query.count().await, Err(ViewError::BoundTooLong("links_by_url")));
    }
    assert_eq!(HttpError::from(ViewError::BoundTooLong("links_by_url")).status(), 400);
    assert_eq!(ids(by_url().range("x".repeat(2000)..)).await, [2]);
    assert_eq!(ids(by_url().starts_with(&"z".repeat(2000))).await, [0; 0]);
}

on!(sqlite: positions_keep_their_stored_format);
async fn positions_keep_their_stored_format(site: &Site) {
    let nest = nest::<listed::Link>(site).await;
    // The longest key of version 0.1.6, and a shortened one.
    listed::set(&nest, 1, &"x".repeat(1020), "").await;
    listed::set(&nest, 2, &"x".repeat(1200), &"y".repeat(20)).await;
    let keys = "SELECT lower(hex(substr(place, 1, length(place) - 12))) FROM flock_view_rows
                WHERE view_id = (SELECT id FROM flock_views WHERE name = 'links_by_url') ORDER BY name";
    let whole = format!("01{}00008101", "79".repeat(1020));
    let shortened =
        format!("01{}33e69e9e3a51cba5{}acac8b0fff24068e8102", "79".repeat(1024), "7a".repeat(10));
    assert_eq!(site.sql(keys).unwrap(), format!("{whole}\n{shortened}"));
}
