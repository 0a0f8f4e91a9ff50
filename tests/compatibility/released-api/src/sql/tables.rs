//! The names and columns of tables, as other programs use them in SQL.

use flock_actix::Flock;
use harness::{Postgres, TempDir};
use rusqlite::Connection;

use crate::routes::client::until;
use crate::species::club::{Club, open};

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_has_the_released_tables() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("shop.db");
    let query = |sql: &str| Ok(Connection::open(&path)?.query_row(sql, [], |row| row.get(0))?);
    use_tables(format!("sqlite:{}", path.display()), "'Amateur'", query).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_the_released_tables() {
    if Postgres::is_installed() {
        let server = Postgres::start().unwrap();
        use_tables(server.url(), r#"'"Amateur"'::jsonb"#, |sql| server.query(sql)).await;
    }
}

/// `json` is the variant `Amateur` in a column of JSON.
async fn use_tables(store: String, json: &str, query: impl Fn(&str) -> anyhow::Result<String>) {
    let nest = Flock::builder("My-Shop").store(store).species::<Club>();
    let nest = nest.local().await.expect("it starts");
    assert_eq!(open(&nest, 7, "York").await, Ok(Ok(())));
    let charter = "id = 7 AND town = 'York' AND fee = 500 AND level = 'Amateur'";
    for (table, condition) in [
        ("clubs", charter),
        ("clubs", &format!("level_as_json = {json}")),
        ("clubs_by_town", charter),
        ("members", "id = 7 AND key = 'ada' AND NOT is_away"),
        ("guests", "club = 7 AND guest = 'bob' AND NOT is_away"),
        ("minutes", "id = 7 AND position = 0 AND topic = 'opening'"),
    ] {
        let sql = format!("SELECT bird FROM my_shop_{table} WHERE {condition}");
        until(|| match query(&sql) {
            Ok(bird) if bird.trim() == "club-7" => Ok(()),
            row => Err(format!("{sql}: {row:?}")),
        });
    }
    query("SELECT password FROM my_shop_clubs").expect_err("a skipped field has no column");
}
