//! The inbox with ids, and the columns and indexes of views, as other programs use them in SQL.

use flock_actix::Flock;
use harness::{Postgres, TempDir};
use rusqlite::{Connection, OptionalExtension};

use crate::routes::client::until;
use crate::species::jar::host;

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_has_the_released_calls_columns_and_indexes() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("shop.db");
    use_tables(
        format!("sqlite:{}", path.display()),
        "'Filled'",
        "name FROM sqlite_master",
        |sql| {
            let first = Connection::open(&path)?.query_row(sql, [], |row| row.get(0)).optional()?;
            Ok(first.unwrap_or_default())
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_the_released_calls_columns_and_indexes() {
    if Postgres::is_installed() {
        let server = Postgres::start().unwrap();
        let names = "indexname AS name FROM pg_indexes";
        use_tables(server.url(), r#"'"Filled"'::jsonb"#, names, |sql| server.query(sql)).await;
    }
}

/// `json` is the variant `Filled` in a column of JSON, and `names` selects the names of indexes.
async fn use_tables(
    store: String,
    json: &str,
    names: &str,
    query: impl Fn(&str) -> anyhow::Result<String>,
) {
    let _nest = host(Flock::builder("My-Shop")).store(store).local().await.expect("it starts");
    let until_found = |sql: &str, wanted: &str| {
        until(|| match query(sql) {
            Ok(row) if row.trim() == wanted => Ok(()),
            row => Err(format!("{sql}: {row:?}")),
        });
    };
    // The first row fails, and holds up the second, whose argument must be converted.
    let rows = r#"('jar-7', 'put', '{"cents": -1}'), ('jar-7', 'put', '{"cents": "500"}')"#;
    query(&format!("INSERT INTO flock_calls_my_shop (bird, method, args) VALUES {rows}")).unwrap();
    let first = "id = (SELECT min(id) FROM flock_calls_my_shop) AND inserted_at IS NOT NULL";
    let call = "bird || ' ' || method FROM flock_calls_my_shop WHERE args LIKE '%-1%'";
    until_found(&format!("SELECT {call} AND {first}"), "jar-7 put");
    query(&format!("DELETE FROM flock_calls_my_shop WHERE {first}")).unwrap();

    let jars = "SELECT level || ' ' || cents FROM my_shop_jars WHERE level = 'Filled'";
    until_found(&format!("{jars} AND level_as_json = {json}"), "Filled 500");
    let indexes = format!("(SELECT {names}) AS it WHERE name LIKE 'flock_view_rows_by_%'");
    let indexes = format!("{indexes} AND (name LIKE '%level%' OR name LIKE '%cents%')");
    until_found(&format!("SELECT count(*) || ' indexes' FROM {indexes}"), "2 indexes");
}
