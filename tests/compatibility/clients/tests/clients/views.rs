//! A report that reads a view by sqlx, together with a table of the application.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use flock_actix::views::{ViewRow, view};
use flock_actix::{Flock, Hatch, Stored, species};
use harness::{PATIENCE, Postgres, TempDir};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, SqlitePool};

const RATES: &str = "CREATE TABLE rates AS SELECT 'EUR' AS currency, 2 AS rate";
const FIRST: &str =
    "SELECT bird, id, currency, is_large, share FROM shop_sales ORDER BY id LIMIT 1";
const REVENUE: &str = "
    SELECT CAST(date(paid_at) AS text), CAST(sum(cents * rate) AS bigint)
    FROM shop_sales JOIN rates USING (currency) WHERE cents > $1 GROUP BY 1 ORDER BY 1";

#[derive(Hatch)]
struct Order(Stored<i64>);

#[species("order", id = u32)]
impl Order {
    pub(crate) fn pay(&mut self, cents: i64) {
        *self.0.write() = cents;
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Sale {
    #[key]
    paid_at: SystemTime,
    id: u32,
    currency: String,
    cents: i64,
    is_large: bool,
    share: Option<f64>,
}

#[view("sales", of = Order)]
fn sales(id: u32, &cents: &i64) -> Sale {
    let paid_at = SystemTime::UNIX_EPOCH + Duration::from_hours(10) * id;
    Sale { paid_at, id, currency: "EUR".into(), cents, is_large: cents > 99, share: Some(1.0) }
}

/// A macro, because sqlx has types of its own for each database.
macro_rules! report {
    ($pool:ty, $url:expr) => {{
        let nest =
            Flock::builder("shop").store($url).species::<Order>().view::<Sale>().local().await?;
        let pool = <$pool>::connect(&$url).await?;
        sqlx::query(RATES).execute(&pool).await?;
        for (id, cents) in (1..).zip([100, 20, (1 << 53) + 1, 1]) {
            nest.by_id::<Order>(id)?.pay(cents).deadline(PATIENCE).await?;
        }
        let first: (String, i64, String, bool, Option<f64>) =
            sqlx::query_as(FIRST).fetch_one(&pool).await?;
        assert_eq!(first, ("order-1".into(), 1, "EUR".into(), true, Some(1.0)));
        let days: Vec<(String, i64)> = sqlx::query_as(REVENUE).bind(1i64).fetch_all(&pool).await?;
        assert_eq!(days, [("1970-01-01".into(), 240), ("1970-01-02".into(), (1 << 54) + 2)]);
        Ok(())
    }};
}

#[actix::test]
async fn sqlx_reads_a_view_in_sqlite() -> Result<()> {
    let folder = TempDir::new()?;
    report!(SqlitePool, format!("sqlite:{}", folder.path().join("shop.db").display()))
}

#[actix::test]
async fn sqlx_reads_a_view_in_postgres() -> Result<()> {
    if !Postgres::is_installed() {
        return Ok(());
    }
    let server = Postgres::start()?;
    report!(PgPool, server.url())
}
