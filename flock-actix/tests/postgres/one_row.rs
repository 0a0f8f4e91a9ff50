//! Trouble with one row stays with its bird, which is named.

use std::ops::Range;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::watching::Problem;
use futures_util::future::join_all;
use harness::{PATIENCE, TempDir};

use crate::faults::{CAN_HOLD, hold, release};
use crate::helpers::{open, postgres, until, until_logged};
use crate::link::Link;
use crate::shelf::*;

/// Waits until the nest's only problem is that of this many birds. Returns the name of the first.
async fn until_held_up(nest: &Flock, count: usize, words: &str) -> String {
    let mut name = String::new();
    until(&format!("{count} birds are held up by {words:?}"), async || {
        let [Problem::CommitsHeldUp { birds, first, why, .. }] = &nest.health().problems[..] else {
            return false;
        };
        name = first.to_string();
        *birds == count && why.contains(words)
    })
    .await;
    name
}

async fn assert_counts(nest: &Flock, ids: Range<u64>, expected: u64) {
    let counts = join_all(ids.map(|id| count(nest, id))).await;
    assert_eq!(counts, vec![Ok(expected); counts.len()]);
}

/// Lets the first birds share batches with others, while `words` describe why they can't commit.
async fn assert_they_wait_alone(nest: &Flock, birds: u64, words: &str, mend: impl FnOnce()) {
    let waiting = join_all((0..birds).map(|id| count(nest, id)).collect::<Vec<_>>());
    assert_counts(nest, birds..40, 2).await;
    let first = until_held_up(nest, birds as usize, words).await;
    assert!((0..birds).any(|id| shelf(nest, id).name().as_str() == first), "{first}");
    until_logged(&["the commit of", &first, words]).await;
    let metrics = nest.metrics().await;
    assert!(metrics.contains(&format!("\nflock_store_held_up_birds {birds}\n")), "{metrics}");
    let refusal = count(nest, 0).await;
    assert!(matches!(&refusal, Err(CallError::NotStored { reason }) if reason.contains(words)));
    assert_counts(nest, birds..40, 3).await;

    mend();
    assert_eq!(waiting.await, vec![Ok(2); birds as usize]);
    assert_eq!(nest.health().problems, []);
    assert_eq!(count(nest, 0).await, Ok(3));
}

async fn warm_nest(url: &str) -> Flock {
    let nest = nest(url).await;
    assert_counts(&nest, 0..40, 1).await;
    nest
}

const LOCK_THREE: &str = "SELECT FROM flock_birds WHERE name ~ '-[012]$' FOR UPDATE";

#[actix::test]
async fn locked_rows_hold_up_only_their_birds() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let nest = warm_nest(&server.url()).await;
    hold(&server, LOCK_THREE);
    assert_they_wait_alone(&nest, 3, "holds the lock", || release(&server)).await;
}

#[actix::test]
async fn a_locked_entry_holds_up_only_its_bird() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let nest = nest(&server.url()).await;
    let stock = |id| shelf(&nest, id).stock(0, 1, 1).deadline(PATIENCE).at_once();
    stock(0).await.unwrap();
    hold(&server, "SELECT FROM flock_entries FOR UPDATE");
    let waiting = shelf(&nest, 0).stock(0, 1, 2).deadline(PATIENCE).at_once();
    assert_eq!(join_all((1..20).map(stock)).await, vec![Ok(()); 19]);
    assert_eq!(until_held_up(&nest, 1, "holds the lock").await, shelf(&nest, 0).name().as_str());
    release(&server);
    assert_eq!(waiting.await, Ok(()));
}

#[actix::test]
async fn batches_shrink_to_fit_statement_timeout_and_a_row_that_never_fits_fails_alone() {
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    let nest = warm_nest(&format!("{}?options=-c%20statement_timeout%3D300", server.url())).await;
    let slow = "
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_sleep(CASE WHEN NEW.name ~ '-0$' THEN 1 ELSE 0.02 END); RETURN NEW;
        END $$;
        CREATE TRIGGER slow BEFORE UPDATE ON flock_birds FOR EACH ROW EXECUTE FUNCTION slow()";
    server.query(slow).unwrap();
    let mend = || drop(server.query("DROP FUNCTION slow CASCADE").unwrap());
    assert_they_wait_alone(&nest, 1, "raise `statement_timeout`", mend).await;
}

#[actix::test]
async fn a_row_that_looks_damaged_fails_alone_once_others_have_committed() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("flock.db");
    let nest = warm_nest(&format!("sqlite:{}", file.display())).await;
    let execute = |sql| {
        let db = rusqlite::Connection::open(&file).unwrap();
        db.busy_timeout(PATIENCE).unwrap();
        db.execute_batch(sql).unwrap();
    };
    execute(
        "CREATE TRIGGER damage BEFORE UPDATE ON flock_birds WHEN NEW.name LIKE '%-0'
         BEGIN SELECT json(NEW.name); END",
    );
    let waiting = count(&nest, 0);
    let is_held_up = |problem: &Problem| matches!(problem, Problem::CommitsHeldUp { .. });
    until("it is set apart", async || {
        count(&nest, 1).await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
        nest.health().problems.iter().any(is_held_up)
    })
    .await;
    assert_eq!(until_held_up(&nest, 1, "damaged").await, shelf(&nest, 0).name().as_str());
    execute("DROP TRIGGER damage");
    assert_eq!(waiting.await, Ok(2));
}

#[actix::test]
async fn a_turn_of_12_mib_on_a_slow_link_is_sent_once_and_waits_alone() {
    let Some(mut server) = postgres("") else { return };
    let link = Link::to(&mut server, 16);
    let nest = nest(&link.url).await;
    let huge = shelf(&nest, 0).stock(0, 24, 512 << 10).deadline(PATIENCE).at_once();
    assert_eq!(until_held_up(&nest, 1, "takes long").await, shelf(&nest, 0).name().as_str());
    assert_eq!(count(&nest, 1).await, Ok(1));
    shelf(&nest, 2).stock(0, 1, 100_000).deadline(PATIENCE).await.unwrap();
    assert!(link.bytes() < 12 << 20, "a small and a large write have passed it");
    assert_eq!(huge.await, Ok(()));
    assert!(link.bytes() < 13 << 20, "{}", link.bytes());
}

#[actix::test]
async fn small_writes_pass_large_ones() {
    let Some(mut server) = postgres("") else { return };
    let link = Link::to(&mut server, 40);
    let nest = nest(&link.url).await;
    let stock = |id| shelf(&nest, id).stock(0, 1, 256 << 10).deadline(PATIENCE).at_once();
    let large = join_all((1..=48).map(stock).collect::<Vec<_>>());
    until("they are on their way", async || link.bytes() > 1 << 20).await;
    assert_eq!(count(&nest, 0).await, Ok(1));
    assert!(link.bytes() < 8 << 20, "{}", link.bytes());
    assert_eq!(large.await, vec![Ok(()); 48]);
}
