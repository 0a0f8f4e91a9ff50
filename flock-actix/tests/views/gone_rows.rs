//! Rows that leave the inbox after the reader has read them.

use std::sync::Arc;

use flock_actix::birds::BirdName;
use flock_actix::store::inbox::{Pick, RowId};
use flock_actix::store::{Bytes, Row, Status, Store, Write};
use futures_util::future::join_all;
use harness::PATIENCE;

use crate::guests::{REGULAR, tell, until_said, with_guests, words};
use crate::site::Site;

/// The store with its inbox, and without a nest.
pub(crate) async fn bare_store(site: &Site) -> Arc<dyn Store> {
    let store = site.source().into_store().unwrap();
    store.open().await.unwrap();
    store.inbox().unwrap().open("shop").await.unwrap();
    store
}

async fn newest_row(store: &dyn Store) -> RowId {
    store.inbox().unwrap().heads("shop", &Pick::Newest, 1).await.unwrap()[0].id
}

fn plain(name: &str, seen: Option<i64>, stamp: i64) -> Write {
    let name = BirdName::new(name).unwrap();
    Write::new(seen, Row::new(name, "guest".into(), stamp, Status::Live, None, Bytes::new()))
}

fn taking(row: RowId, mut write: Write) -> Write {
    write.changes.taken_rows.push(row);
    write.changes.required_rows.push(row);
    write
}

on!(sqlite, postgres, repeatable_read: a_row_that_is_deleted_on_its_way_has_no_effect);
async fn a_row_that_is_deleted_on_its_way_has_no_effect(site: &Site) {
    let (nest, door) = with_guests(site).await;
    tell(site, "say", [(1, "deleted")]);
    door.until_knocked().await;
    site.sql("DELETE FROM flock_inbox").unwrap();
    door.open();
    tell(site, "say", [(1, "next")]);
    until_said(&nest, 1, "next").await;
    assert_eq!(words(&nest, 1).await, ["next"]);
}

on!(memory, sqlite, postgres: no_row_of_a_backlog_brings_an_erased_bird_back);
async fn no_row_of_a_backlog_brings_an_erased_bird_back(site: &Site) {
    let (nest, door) = with_guests(site).await;
    let erased = REGULAR..REGULAR + 20;
    // The reader's page has all rows, and those of the first guests fill its slots.
    tell(site, "say", (0..100).chain(erased.clone()).map(|id| (id, "erased")));
    door.until_knocked().await;
    let erase = async |id| nest.erase(&format!("guest-{id}")).deadline(PATIENCE).await.unwrap();
    join_all(erased.clone().map(erase)).await;
    door.open();
    tell(site, "say", erased.clone().map(|id| (id, "next")));
    for id in erased {
        until_said(&nest, id, "next").await;
        assert_eq!(words(&nest, id).await, ["next"]);
    }
}

on!(memory, sqlite, postgres: a_write_whose_row_is_gone_is_accepted_only_as_a_repeat);
async fn a_write_whose_row_is_gone_is_accepted_only_as_a_repeat(site: &Site) {
    let store = bare_store(site).await;
    tell(site, "say", [(1, "once")]);
    let row = newest_row(&*store).await;
    let taking = |name, seen, stamp| taking(row, plain(name, seen, stamp));
    for _ in 0..2 {
        assert_eq!(store.commit("shop", &[taking("b", None, 1)]).await, Ok(vec![true]));
    }
    let writes = [taking("c", None, 1), taking("b", Some(1), 2), plain("a", None, 1)];
    assert_eq!(store.commit("shop", &writes).await, Ok(vec![false, false, true]));
}

on!(postgres: a_commit_names_the_bird_whose_row_of_the_inbox_is_locked);
async fn a_commit_names_the_bird_whose_row_of_the_inbox_is_locked(site: &Site) {
    let store = bare_store(site).await;
    tell(site, "say", [(1, "locked")]);
    let row = newest_row(&*store).await;
    let writes = [plain("a", None, 1), taking(row, plain("guest-1", None, 1))];
    let deletion = crate::postgres::hold(site, "DELETE FROM flock_inbox").await;
    let error = store.commit("shop", &writes).await.unwrap_err();
    assert_eq!(error.culprits(), Some(&[writes[1].row.name.clone()][..]), "{error}");
    deletion.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(store.commit("shop", &writes).await, Ok(vec![true, true]));
}
