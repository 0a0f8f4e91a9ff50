//! The PostgreSQL store behind PgBouncer in transaction mode.

use flock_actix::store::conformance::check;
use harness::Pooler;

use crate::helpers::{assert_refused, open, postgres, put, skip, store, until};

#[tokio::test]
async fn postgres_conforms_behind_pgbouncer() {
    if !Pooler::is_installed() {
        return skip("pgbouncer");
    }
    let Some(mut server) = postgres("") else { return };
    // Fewer connections than the nests have.
    let pooler = Pooler::start(&server, "postgres", 2).unwrap();
    let url = |password, database| pooler.url_with(password, database);
    let right = pooler.url();
    until("PgBouncer answers", async || {
        store(&right)
            .nests("hotel")
            .await
            .is_err_and(|error| error.to_string().contains("does not exist"))
    })
    .await;

    check(|| &right).await.unwrap();
    assert_refused(&url("hunter2", "postgres"), "authentication failed").await;
    assert_refused(&url("right", "postgres?options=-cjit%3Doff"), "unsupported startup").await;
    assert_refused(&url("right", "motel"), "no such database").await;
    server.query("CREATE SCHEMA app").unwrap();
    open(&url("right", "postgres?schema=public&pgbouncer=true")).await;
    assert_refused(&url("right", "postgres?schema=app"), "SET search_path = \"app\"").await;

    let store = open(&right).await;
    put(&store, "a", None, 1).await.unwrap();
    server.restart().unwrap();
    until("it commits again", async || put(&store, "a", Some(1), 2).await == Ok(true)).await;
}
