//! The chosen columns, as other programs use them in SQL.

use flock_actix::Flock;
use harness::{Postgres, TempDir};
use rusqlite::Connection;

use crate::routes::client::until;
use crate::species::stall::{Stall, open};

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_has_the_released_columns() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("market.db");
    let query = |sql: &str| Ok(Connection::open(&path)?.query_row(sql, [], |row| row.get(0))?);
    let types = "typeof(rent) = 'integer' AND typeof(area) = 'real'";
    use_columns(format!("sqlite:{}", path.display()), types, query).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_the_released_columns() {
    if Postgres::is_installed() {
        let server = Postgres::start().unwrap();
        let types = "pg_typeof(rent) = 'bigint'::regtype AND pg_typeof(area) = 'numeric'::regtype";
        use_columns(server.url(), types, |sql| server.query(sql)).await;
    }
}

/// `types` is a condition on the types of the columns.
async fn use_columns(store: String, types: &str, query: impl Fn(&str) -> anyhow::Result<String>) {
    let nest = Flock::builder("market").store(store).species::<Stall>();
    let nest = nest.local().await.expect("it starts");
    assert_eq!(open(&nest, 7, "Tea").await, Ok(()));
    for condition in ["id = 7 AND rent + 1 = 501 AND area * 2 = 25", types] {
        let sql = format!("SELECT bird FROM market_stalls WHERE {condition}");
        until(|| match query(&sql) {
            Ok(bird) if bird.trim() == "stall-7" => Ok(()),
            row => Err(format!("{sql}: {row:?}")),
        });
    }
}
