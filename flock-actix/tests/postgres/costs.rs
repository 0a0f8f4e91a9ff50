//! What a call costs PostgreSQL.

use harness::{PATIENCE, Postgres};

use crate::helpers::postgres;
use crate::shelf::*;

fn number(server: &Postgres, sql: &str) -> u64 {
    server.query(sql).unwrap().parse().unwrap()
}

#[actix::test]
async fn a_first_write_and_a_wake_with_a_small_map_take_one_read_and_one_commit() {
    const BIRDS: u64 = 50;
    let Some(server) = postgres("shared_preload_libraries = pg_stat_statements") else { return };
    server.query("CREATE EXTENSION pg_stat_statements").unwrap();
    let trips = "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements
                 WHERE query ~ 'flock_(try_)?(load|preview|wake|commit|write)' AND query !~ 'pg_stat'";
    for round in 0..2 {
        let nest = nest(&server.url()).await;
        let before = number(&server, trips);
        for id in 0..BIRDS {
            shelf(&nest, id).stock(round * 3, 3, 10).deadline(PATIENCE).await.unwrap();
        }
        // The nest also looks for its newest commits every two seconds.
        assert_eq!((number(&server, trips) - before) / BIRDS, 2);
        assert_eq!(shelf(&nest, 0).sizes().await, Ok((0, 3 + 3 * round as usize)));
        nest.leave().await.unwrap();
    }
}

#[actix::test]
async fn a_change_of_a_map_does_not_rewrite_a_large_state() {
    let Some(server) = postgres("") else { return };
    let nest = nest(&server.url()).await;
    let text = |from| (from..from + 20_000).map(|number: u64| number.pow(3).to_string()).collect();
    let sql = "SELECT reltoastrelid::regclass FROM pg_class WHERE relname = 'flock_birds'";
    let version = format!("SELECT max(chunk_id) FROM {}", server.query(sql).unwrap());
    shelf(&nest, 0).stock(0, 1, 10).await.unwrap();
    shelf(&nest, 0).label(text(100_000)).deadline(PATIENCE).await.unwrap();
    let first = number(&server, &version);
    shelf(&nest, 0).stock(1, 1, 10).deadline(PATIENCE).await.unwrap();
    assert_eq!(number(&server, &version), first);
    shelf(&nest, 0).label(text(100_001)).deadline(PATIENCE).await.unwrap();
    assert_ne!(number(&server, &version), first, "another state of the same size is written");
}
