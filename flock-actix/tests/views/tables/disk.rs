//! The manual's figures for the size of a row on disk.

use std::time::{Duration, SystemTime};

use flock_actix::prelude::*;
use flock_actix::views::Table;
use futures_util::future::try_join_all;
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::indexes::until_indexes;
use crate::site::Site;
use crate::tables::nest;

const ORDERS: u32 = 2000;

/// Defines a build of the species in a module.
macro_rules! build {
    ($module:ident: $(#[$attribute:meta])*) => {
        mod $module {
            use super::*;

            #[derive(Serialize, Deserialize)]
            $(#[$attribute])*
            pub(super) struct State {
                customer: String,
                status: String,
                address: String,
                cents: i64,
                placed: SystemTime,
            }

            #[derive(Hatch)]
            pub(super) struct Order(Stored<Option<State>>);

            #[species("order", id = u32)]
            impl Order {
                fn place(&mut self, number: u32) {
                    *self.0.write() = Some(State {
                        customer: format!("customer{}@example.org", number * 7919 % 1000),
                        status: "delivered".into(),
                        address: format!("{number} Long Street, 12345 Springfield"),
                        cents: number.into(),
                        placed: SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000 + u64::from(number)),
                    });
                }
            }

            /// Returns by how many bytes each order makes the store grow.
            pub(super) async fn measure(site: &Site, indexes: usize) -> u32 {
                let nest = nest::<Order>(site).await;
                until_indexes(site, indexes).await;
                let before = size(site);
                let place = async |id| nest.by_id::<Order>(id).unwrap().place(id).deadline(PATIENCE).await;
                for first in (0..ORDERS).step_by(100) {
                    try_join_all((first..first + 100).map(&place)).await.unwrap();
                }
                nest.leave().await.unwrap();
                (size(site) - before) / ORDERS
            }
        }
    };
}

build!(bare:);
build!(table: #[derive(Table)] #[table("orders", of = Order)]);
build!(listed: #[derive(Table)] #[table(
    "orders", of = Order, list(ByCustomer = (customer, placed)), index(customer), index(placed)
)]);

fn size(site: &Site) -> u32 {
    let sql = match site {
        Site::Postgres(_) => "SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables",
        _ => "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size",
    };
    site.sql(sql).unwrap().parse().unwrap()
}

fn assert_is_in_manual(site: &Site, label: &str, bytes: u32) {
    println!("{label}: {bytes} bytes");
    let manual = std::fs::read_to_string("../docs/reference/limits.md").unwrap();
    let row = manual.lines().find(|line| line.starts_with(&format!("| {label} |"))).unwrap();
    let column = if matches!(site, Site::Postgres(_)) { 2 } else { 3 };
    let stated: u32 = row.split('|').nth(column).unwrap().trim().replace(',', "").parse().unwrap();
    assert!(bytes.abs_diff(stated) * 100 <= stated * 15, "{label}: {bytes} bytes, not {stated}");
}

on!(sqlite, postgres: a_bird_takes_what_the_manual_says);
async fn a_bird_takes_what_the_manual_says(site: &Site) {
    assert_is_in_manual(site, "a bird without a table", bare::measure(site, 0).await);
}

on!(sqlite, postgres: a_table_takes_what_the_manual_says);
async fn a_table_takes_what_the_manual_says(site: &Site) {
    assert_is_in_manual(site, "a bird with a table", table::measure(site, 1).await);
}

on!(sqlite, postgres: a_list_and_indexes_take_what_the_manual_says);
async fn a_list_and_indexes_take_what_the_manual_says(site: &Site) {
    let of_flock = listed::measure(site, 3).await;
    assert_is_in_manual(site, "a bird with a table, a list and two indexes", of_flock);
    let before = size(site);
    site.sql(
        "CREATE TABLE plain AS SELECT id, customer, status, address, cents, placed FROM shop_orders LIMIT 0;
         CREATE UNIQUE INDEX plain_ids ON plain (id); CREATE INDEX plain_list ON plain (customer, placed);
         CREATE INDEX plain_customers ON plain (customer); CREATE INDEX plain_times ON plain (placed);
         INSERT INTO plain SELECT id, customer, status, address, cents, placed FROM shop_orders ORDER BY id",
    )
    .unwrap();
    assert_is_in_manual(
        site,
        "a plain SQL table with these indexes",
        (size(site) - before) / ORDERS,
    );
}
