//! A view with one row for each sold seat, and its revenue in SQL.

use std::time::SystemTime;

use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, SqlitePool};
use uuid::Uuid;

use crate::order::{Order, OrderState};
use crate::show::PROGRAMME;

#[derive(ViewRow, Serialize, Deserialize)]
pub struct Ticket {
    #[key]
    pub paid: SystemTime,
    pub title: String,
    pub seat: u8,
    pub cents: u32,
}

#[view("tickets", of = Order)]
fn tickets(_: Uuid, order: &OrderState) -> Vec<Ticket> {
    let seats =
        order.seats.iter().flat_map(|(&show, seats)| seats.iter().map(move |&it| (show, it)));
    let ticket = |(show, seat): (usize, u8)| {
        let (title, cents) = (PROGRAMME[show].title.into(), order.prices[&show]);
        Some(Ticket { paid: order.paid?, title, seat, cents })
    };
    seats.filter_map(ticket).collect()
}

/// The day, the show, its tickets and their cents.
pub type Revenue = Vec<(String, String, i64, i64)>;

/// The store's database, as any other SQL client sees it.
pub enum Database {
    Sqlite(SqlitePool),
    Postgres(PgPool),
}

impl Database {
    pub fn open(url: &str) -> sqlx::Result<Self> {
        if url.starts_with("sqlite:") {
            SqlitePool::connect_lazy(url).map(Self::Sqlite)
        } else {
            PgPool::connect_lazy(url).map(Self::Postgres)
        }
    }

    pub async fn revenue(&self) -> anyhow::Result<Revenue> {
        const SQL: &str = "
            SELECT CAST(date(paid) AS text), title, count(*), CAST(sum(cents) AS bigint)
            FROM shop_tickets GROUP BY 1, 2 ORDER BY 1 DESC, 2 LIMIT 100";
        Ok(match self {
            Self::Sqlite(pool) => sqlx::query_as(SQL).fetch_all(pool).await?,
            Self::Postgres(pool) => sqlx::query_as(SQL).fetch_all(pool).await?,
        })
    }
}
