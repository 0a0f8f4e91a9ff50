//! What was written can be read back: reads are bounded in bytes, and what makes progress finishes.

use flock_actix::store::transfer::{Session, Table};
use flock_actix::store::{Bounds, Bytes, Receipt};
use futures_util::future::join_all;
use harness::{PATIENCE, TempDir};

use crate::helpers::{FLOCK, name, open, postgres, until, with_changes, write};
use crate::link::Link;
use crate::shelf::*;

#[tokio::test]
async fn a_read_that_makes_progress_outlasts_the_time_limit() {
    let Some(mut server) = postgres("") else { return };
    let link = Link::to(&mut server, 4);
    let mut large = write("a", None, 1);
    large.row.record = vec![7; 3 << 20].into();
    open(&server.url()).await.commit(FLOCK, &[large.clone()]).await.unwrap();
    let rows = open(&link.url).await.load(FLOCK, &[name("a")]).await.unwrap();
    assert!(rows == [large.row]);
}

#[actix::test]
async fn large_birds_are_read_once_over_a_slow_link_and_small_ones_pass_them() {
    const BYTES: usize = 256 << 10;
    let Some(mut server) = postgres("") else { return };
    let link = Link::to(&mut server, 40);
    let first = nest(&server.url()).await;
    for id in 1..=40 {
        shelf(&first, id).label("x".repeat(BYTES)).deadline(PATIENCE).await.unwrap();
    }
    shelf(&first, 41).stock(0, 20, BYTES).deadline(PATIENCE).await.unwrap();
    first.leave().await.unwrap();

    let nest = nest(&link.url).await;
    let wake = |id| shelf(&nest, id).sizes().deadline(PATIENCE).at_once();
    let large = join_all((1..=41).map(wake).collect::<Vec<_>>());
    until("they are on their way", async || link.bytes() > 1 << 20).await;
    assert_eq!(count(&nest, 0).await, Ok(1));
    assert!(link.bytes() < 30 * BYTES, "{}", link.bytes());
    assert_eq!(large.await, [vec![Ok((BYTES, 0)); 40], vec![Ok((0, 20))]].concat());
    assert!(link.bytes() < 63 * BYTES, "{}", link.bytes());

    let before = link.bytes();
    assert_eq!(shelf(&nest, 1).sizes().fresh().deadline(PATIENCE).await, Ok((BYTES, 0)));
    assert!(link.bytes() - before < BYTES, "a check of the row needs only its stamp");
}

#[actix::test]
async fn reads_shrink_until_the_server_no_longer_cancels_them() {
    let Some(server) = postgres("") else { return };
    let first = nest(&server.url()).await;
    shelf(&first, 0).stock(0, 600, 1).deadline(PATIENCE).await.unwrap();
    first.leave().await.unwrap();
    let nest = nest(&server.url()).await;
    // The error of `statement_timeout`, for more than 2 rows or 100 entries.
    let impatient = "
        CREATE FUNCTION allow(is_allowed boolean) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
            IF NOT is_allowed THEN RAISE query_canceled; END IF; RETURN true;
        END $$;
        DO $$ BEGIN
            EXECUTE replace(pg_get_functiondef('flock_preview'::regproc), 'BEGIN', 'BEGIN PERFORM allow(cardinality(names) <= 2);');
            EXECUTE replace(pg_get_functiondef('flock_load_entries'::regproc), 'BEGIN', 'BEGIN PERFORM allow(most <= 100);');
        END $$";
    server.query(impatient).unwrap();
    let sizes = join_all((0..40).map(|id| shelf(&nest, id).sizes().deadline(PATIENCE).at_once()));
    assert_eq!(sizes.await, [vec![Ok((0, 600))], vec![Ok((0, 0)); 39]].concat());
}

/// The conformance checks allow a store to return more.
async fn assert_bounded(url: &str, has_entries: bool) {
    let store = open(url).await;
    let (mut small, mut large) = (with_changes(write("small", None, 1)), write("large", None, 1));
    small.row.record.truncate(8);
    let keys = ["a", "b", "c"].map(Bytes::from);
    for key in &keys {
        let value = Bytes::from(vec![7; 600]);
        large.changes.entries.insert(key.clone(), Some(value.clone()));
        large.changes.receipts.insert(key.clone(), Receipt { value, life: PATIENCE });
    }
    store.commit(FLOCK, &[small, large]).await.unwrap();
    let preview = async |bird, entries, bytes| {
        let found = store.preview(FLOCK, &[name(bird)], Bounds::new(entries, bytes)).await.unwrap();
        (found[0].omitted, found[0].entries.as_ref().map(Vec::len))
    };
    assert_eq!(preview("small", 1, 8).await, (0, has_entries.then_some(1)));
    assert_eq!(preview("large", 9, 1023).await, (1024, None));
    assert_eq!(preview("large", 9, 1802).await, (0, None));
    assert_eq!(preview("large", 2, 9999).await, (0, None));
    let large = name("large");
    let page = store.entries_within(FLOCK, &large, &[], Bounds::new(9, 1000)).await;
    assert_eq!(page.unwrap().len(), 2);
    let wanted = keys.map(|key| (large.clone(), key));
    assert_eq!(store.receipts_within(FLOCK, &wanted, 1000).await.unwrap().len(), 2);

    let mut heavy = ["a", "b", "c"].map(|bird| write(bird, None, 1));
    heavy.iter_mut().for_each(|it| it.row.record = vec![7; 2 << 20].into());
    store.commit(FLOCK, &heavy).await.unwrap();
    let export = Session::for_reading(&url.into()).await.unwrap();
    assert_eq!(export.read(FLOCK, Table::Birds, None).await.unwrap().len(), 2);
}

#[tokio::test]
async fn sqlite_keeps_the_bounds_of_a_read() {
    let dir = TempDir::new().unwrap();
    assert_bounded(&format!("sqlite:{}/flock.db", dir.path().display()), true).await;
}

#[tokio::test]
async fn postgres_keeps_the_bounds_of_a_read_also_without_its_optional_functions() {
    let Some(server) = postgres("") else { return };
    assert_bounded(&server.url(), true).await;
    let user = "CREATE USER ada; GRANT ALL ON ALL TABLES IN SCHEMA public TO ada;
                REVOKE EXECUTE ON FUNCTION flock_try_change FROM PUBLIC; DELETE FROM flock_birds";
    server.query(user).unwrap();
    assert_bounded(&server.url().replace("//postgres@", "//ada@"), false).await;
}
