//! The inbox and the view of a log, as other programs use them in SQL.

use flock_actix::Flock;
use harness::{Postgres, TempDir};
use rusqlite::{Connection, OptionalExtension};

use crate::routes::client::until;
use crate::species::wallet::host;

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_has_the_released_inbox() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("shop.db");
    use_inbox(format!("sqlite:{}", path.display()), |sql| {
        let first = Connection::open(&path)?.query_row(sql, [], |row| row.get(0)).optional()?;
        Ok(first.unwrap_or_default())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_the_released_inbox() {
    if Postgres::is_installed() {
        let server = Postgres::start().unwrap();
        use_inbox(server.url(), |sql| server.query(sql)).await;
    }
}

async fn use_inbox(store: String, query: impl Fn(&str) -> anyhow::Result<String>) {
    let _nest = host(Flock::builder("My-Shop")).store(store).local().await.expect("it starts");
    for columns in ["", "(bird, method, args)"] {
        let row = r#"('wallet-7', 'book', '{"cents": 100}')"#;
        query(&format!("INSERT INTO flock_inbox_my_shop {columns} VALUES {row}")).unwrap();
    }
    let second = "SELECT bird || ' ' || cents FROM my_shop_ledger WHERE position = 1";
    until(|| match query(second) {
        Ok(row) if row.trim() == "wallet-7 100" => Ok(()),
        row => Err(format!("{row:?}")),
    });
    assert_eq!(query("SELECT bird, method, args FROM flock_inbox_my_shop").unwrap().trim(), "");
}
