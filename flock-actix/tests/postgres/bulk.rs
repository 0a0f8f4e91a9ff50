//! What was written can be read back: reads that make progress finish.

use futures_util::future::join_all;
use harness::PATIENCE;

use crate::helpers::{FLOCK, name, open, postgres, until, write};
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
            EXECUTE replace(pg_get_functiondef('flock_wake'::regproc), 'BEGIN', 'BEGIN PERFORM allow(cardinality(names) <= 2);');
            EXECUTE replace(pg_get_functiondef('flock_load_entries'::regproc), 'BEGIN', 'BEGIN PERFORM allow(most <= 100);');
        END $$";
    server.query(impatient).unwrap();
    let sizes = join_all((0..40).map(|id| shelf(&nest, id).sizes().deadline(PATIENCE).at_once()));
    assert_eq!(sizes.await, [vec![Ok((0, 600))], vec![Ok((0, 0)); 39]].concat());
}
