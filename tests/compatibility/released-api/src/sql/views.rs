//! The database views, on which reports rely: their names, their columns, and the types of these.

use std::time::{Duration, SystemTime};

use flock_actix::Flock;
use flock_actix::views::{ViewRow, view};
use harness::{Postgres, TempDir};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

use crate::PATIENCE;
use crate::routes::client::until;
use crate::species::till::{Cents, Till, TillCalls as _, till};

const COLUMNS: &str = "bird id is_open cents share title code at day note tags";

#[derive(ViewRow, Serialize, Deserialize)]
struct Sale {
    #[key]
    id: u64,
    is_open: bool,
    cents: i64,
    share: f64,
    title: String,
    code: uuid::Uuid,
    at: SystemTime,
    day: chrono::NaiveDate,
    note: Option<u32>,
    tags: Vec<u8>,
}

#[view("sales", of = Till)]
fn sales(id: u64, total: &Cents) -> Sale {
    Sale {
        id,
        is_open: true,
        cents: total.0.cast_signed(),
        share: 0.5,
        title: "tea".into(),
        code: uuid::Uuid::from_u128(0xabc),
        at: SystemTime::UNIX_EPOCH + Duration::from_millis(1500),
        day: chrono::NaiveDate::from_ymd_opt(2026, 3, 1).expect("a date"),
        note: None,
        tags: vec![1, 2],
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_has_the_released_views() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("shop.db");
    let _nest = sell(format!("sqlite:{}", path.display())).await;
    let database = Connection::open(&path).unwrap();
    let query = |sql: &str| {
        let first = |row: &rusqlite::Row<'_>| row.get::<_, String>(0);
        database.query_row(sql, [], first).map_err(|error| error.to_string())
    };
    let columns = |view: &str| {
        query(&format!("SELECT group_concat(name, ' ') FROM pragma_table_info('{view}')"))
    };
    await_columns(columns);
    let quoted: Vec<_> = COLUMNS.split(' ').map(|column| format!("quote({column})")).collect();
    let row = query(&format!("SELECT {} FROM my_shop_sales", quoted.join(" || ' ' || ")));
    let expected = "'till-7' 7 1 250 0.5 'tea' '00000000-0000-0000-0000-000000000abc' \
                    '1970-01-01 00:00:01.500' '2026-03-01' NULL '[1,2]'";
    assert_eq!(row.unwrap(), expected);
    assert_eq!(query(STATUS).unwrap(), "My-Shop sales 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_the_released_views() {
    if !Postgres::is_installed() {
        return;
    }
    let server = Postgres::start().unwrap();
    let _nest = sell(server.url()).await;
    let query = |sql: &str| match server.query(sql) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(error.to_string()),
    };
    let describe = |what: &str, view: &str| {
        query(&format!(
            "SELECT string_agg({what}::text, ' ' ORDER BY ordinal_position) \
             FROM information_schema.columns WHERE table_name = '{view}'"
        ))
    };
    await_columns(|view| describe("column_name", view));
    let types = "text numeric bool int8 float8 text uuid timestamptz date int8 jsonb";
    assert_eq!(describe("udt_name", "my_shop_sales").unwrap(), types);
    let values = "bird, id, is_open, cents, share, title, code, at AT TIME ZONE 'UTC', day, note IS NULL, tags";
    let expected = "till-7|7|t|250|0.5|tea|00000000-0000-0000-0000-000000000abc|1970-01-01 00:00:01.5|2026-03-01|t|[1, 2]";
    let row = query(&format!("SELECT concat_ws('|', {values}) FROM my_shop_sales"));
    assert_eq!(row.unwrap(), expected);
    assert_eq!(query(STATUS).unwrap(), "My-Shop sales 0");
}

const STATUS: &str = "SELECT flock || ' ' || name || ' ' || missing FROM flock_view_status";

async fn sell(store: String) -> Flock {
    let nest = Flock::builder("My-Shop").store(store).species::<Till>().view::<Sale>();
    let nest = nest.local().await.expect("it starts");
    assert_eq!(till(&nest, 7).add(0, 250).deadline(PATIENCE).await, Ok(()));
    nest
}

/// Waits until SQL shows the view, whole and partial.
fn await_columns(columns: impl Fn(&str) -> Result<String, String>) {
    for view in ["my_shop_sales", "my_shop_sales_partial"] {
        until(|| match columns(view) {
            Ok(found) if found == COLUMNS => Ok(()),
            found => Err(format!("{view} has {found:?}")),
        });
    }
}
