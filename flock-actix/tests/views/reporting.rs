//! The manual's recipe for a reporting database, run as it stands there.

use std::path::Path;

use flock_actix::views::Table;
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::postgres::url;
use crate::site::Site;
use crate::wallets::{WalletCalls as _, book_all, wallet, with_view};

const PAGE: &str = include_str!("../../../examples/starter/operations/replication.md");

/// Defines a build of the species in a module.
macro_rules! build {
    ($module:ident, $(#[$table:meta])* note: $(#[$note:meta])*) => {
        mod $module {
            use super::*;

            #[derive(Serialize, Deserialize, Table)]
            $(#[$table])*
            pub(super) struct State {
                cents: i64,
                $(#[$note])*
                note: Option<String>,
            }

            #[derive(Hatch)]
            pub(super) struct Order(Stored<Option<State>>);

            #[species("order", id = u32)]
            impl Order {
                pub(super) fn place(&mut self, cents: i64) {
                    *self.0.write() = Some(State { cents, note: Some(format!("note {cents}")) });
                }
            }
        }
    };
}

build!(first, #[table("orders", of = Order)] note: #[table(skip)]);
build!(with_note, #[table("orders", of = Order, list(ByCents = cents))] note:);
build!(with_remark, #[table("orders", of = Order, version = 2)] note: #[table(name = remark)]);

/// The code blocks of the recipe, in their order.
struct Recipe {
    publish: &'static str,
    subscribe: &'static str,
    copy_views: &'static str,
    last_renewal: &'static str,
}

impl Recipe {
    fn read() -> Self {
        let (_, rest) = PAGE.split_once("\n## A reporting database\n").unwrap();
        let section = rest.split("\n## ").next().unwrap();
        let blocks = section.split("```").skip(1).step_by(2);
        let blocks: Vec<_> = blocks.map(|block| block.split_once('\n').unwrap().1).collect();
        let [publish, subscribe, copy_views, last_renewal] = blocks[..] else {
            panic!("the recipe has other blocks: {blocks:?}");
        };
        Self { publish, subscribe, copy_views, last_renewal }
    }
}

struct Servers<'a> {
    store: &'a Site,
    copy: Site,
    recipe: Recipe,
}

impl<'a> Servers<'a> {
    fn new(store: &'a Site) -> Self {
        store.sql("CREATE USER flock; CREATE SCHEMA flock AUTHORIZATION flock").unwrap();
        Self { store, copy: Site::postgres().unwrap(), recipe: Recipe::read() }
    }

    fn url_as(&self, user: &str) -> String {
        url(self.store).replace("//postgres@", &format!("//{user}@"))
    }

    async fn nest(&self, name: &str, add: impl FnOnce(Builder) -> Builder) -> Flock {
        let nest = Flock::builder("shop").store(self.url_as("flock") + "?schema=flock");
        add(with_view(nest.name(name).bind("127.0.0.1:0"))).join().await.unwrap()
    }

    async fn subscribe(&self) {
        for view in ["shop_orders", "shop_ledger"] {
            self.store.until_sql(&format!("SELECT count(*) >= 0 FROM flock.{view}"), "t").await;
        }
        self.store.sql(self.recipe.publish).unwrap();
        self.run(self.recipe.subscribe);
    }

    fn run(&self, script: &str) {
        let Site::Postgres(server) = self.store else { unreachable!() };
        let psql = server.postgres_command("psql").unwrap();
        let mut shell = server.command("/bin/sh").unwrap();
        shell.args(["-e", "-c", script]);
        shell.env("PATH", Path::new(psql.get_program()).parent().unwrap());
        shell.env("ADMIN_URL", url(self.store)).env("SOURCE_URL", self.url_as("reports"));
        let output = shell.env("COPY_URL", url(&self.copy)).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    async fn until_copied(&self, sql: &str, expected: &str) {
        self.store.until_sql(sql, expected).await;
        self.copy.until_sql(sql, expected).await;
    }

    /// Waits until the recipe's time has passed the present.
    async fn until_renewed(&self, site: &Site) {
        let now = self.store.sql("SELECT now()").unwrap();
        site.until_sql(&self.is_renewed_since(&now), "t").await;
    }

    fn is_renewed_since(&self, time: &str) -> String {
        format!("SELECT ({}) > '{time}'", self.recipe.last_renewal.trim().trim_end_matches(';'))
    }
}

/// All builds have this method.
async fn place(nest: &Flock, id: u32, cents: i64) {
    use first::OrderCalls as _;
    let order = nest.by_id::<first::Order>(id).unwrap();
    order.place(cents).once(cents.to_string()).deadline(PATIENCE).await.unwrap();
}

async fn delete(nest: &Flock, id: u32) {
    nest.delete(&format!("order-{id}")).deadline(PATIENCE).await.unwrap();
}

fn orders(columns: &str) -> String {
    format!("SELECT {columns} FROM flock.shop_orders ORDER BY id")
}

on!(publishing: a_reporting_database_follows_a_table_through_deploys);
async fn a_reporting_database_follows_a_table_through_deploys(store: &Site) {
    let servers = Servers::new(store);
    let old = servers.nest("first", Builder::species::<first::Order>).await;
    for id in 1..=3 {
        place(&old, id, id.into()).await;
    }
    servers.subscribe().await;
    servers.until_copied(&orders("id, cents"), "1|1\n2|2\n3|3").await;
    place(&old, 1, 10).await;
    delete(&old, 2).await;
    place(&old, 4, 4).await;
    servers.until_copied(&orders("id, cents"), "1|10\n3|3\n4|4").await;

    // A new optional column, and a new list.
    let new = servers.nest("with-note", Builder::species::<with_note::Order>).await;
    place(&old, 5, 5).await;
    old.leave().await.unwrap();
    place(&new, 3, 30).await;
    delete(&new, 4).await;
    servers.until_copied(&orders("id, cents"), "1|10\n3|30\n5|5").await;
    let notes = orders("note");
    let listed = "SELECT count(*) FROM flock.shop_orders_by_cents";
    store.until_sql(listed, "3").await;
    for sql in [&notes, listed] {
        assert!(servers.copy.sql(sql).unwrap_err().contains("does not exist"));
    }
    servers.run(servers.recipe.copy_views);
    servers.until_copied(&notes, "note 10\nnote 30\nnote 5").await;
    servers.until_copied(listed, "3").await;

    // A renamed column, for which the table is filled anew.
    let old = new;
    let new = servers.nest("with-remark", Builder::species::<with_remark::Order>).await;
    old.leave().await.unwrap();
    place(&new, 1, 100).await;
    delete(&new, 5).await;
    place(&new, 6, 6).await;
    let remarks = orders("id, remark");
    let expected = "1|note 100\n3|note 30\n6|note 6";
    store.until_sql(&remarks, expected).await;
    servers.until_renewed(&servers.copy).await;
    assert!(servers.copy.sql(&notes).unwrap_err().contains("is incomplete"));
    servers.run(servers.recipe.copy_views);
    assert_eq!(servers.copy.sql(&remarks).unwrap(), expected);
}

on!(publishing: a_reporting_database_has_all_that_the_view_of_a_log_reads);
async fn a_reporting_database_has_all_that_the_view_of_a_log_reads(store: &Site) {
    let servers = Servers::new(store);
    let nest = servers.nest("first", Builder::species::<first::Order>).await;
    servers.subscribe().await;
    book_all(&nest, 1, 0..1000).await;
    let ledger = "SELECT min(cents), count(*) FROM flock.shop_ledger";
    servers.until_copied(ledger, "0|1000").await;
    // So many items are removed in pieces, by updates and a deletion in `flock_trash`.
    wallet(&nest, 1).trim(990, false).deadline(PATIENCE).await.unwrap().unwrap();
    servers
        .until_copied("SELECT count(*) FROM flock.flock_view_rows WHERE name = 'wallet-1'", "10")
        .await;
    servers.until_copied("SELECT count(*) FROM flock.flock_trash", "0").await;
    assert_eq!(servers.copy.sql(ledger).unwrap(), "990|10");

    // Without `flock_trash`, the copy would be wrong only between the pieces, which the checks above can miss. So this
    // checks that the recipe publishes every table that a view reads.
    let unpublished =
        "SELECT table_name FROM information_schema.view_table_usage WHERE view_schema = 'flock'
        AND (starts_with(view_name, 'shop_') OR starts_with(view_name, 'flock_view_'))
        EXCEPT SELECT viewname FROM pg_views EXCEPT SELECT tablename FROM pg_publication_tables";
    assert_eq!(store.sql(unpublished).unwrap(), "");
}

on!(publishing: a_stopped_subscription_shows_in_the_recipes_time_and_keeps_its_slot);
async fn a_stopped_subscription_shows_in_the_recipes_time_and_keeps_its_slot(store: &Site) {
    let servers = Servers::new(store);
    let nest = servers.nest("first", Builder::species::<first::Order>).await;
    place(&nest, 1, 1).await;
    servers.subscribe().await;
    servers.until_copied(&orders("cents"), "1").await;
    servers.until_renewed(&servers.copy).await;

    servers.copy.sql("ALTER SUBSCRIPTION reports DISABLE").unwrap();
    let slots = "SELECT slot_name, active FROM pg_replication_slots";
    store.until_sql(slots, "reports|f").await;
    let stopped = store.sql("SELECT now()").unwrap();
    place(&nest, 1, 2).await;
    servers.until_renewed(store).await;
    assert_eq!(servers.copy.sql(&orders("cents")).unwrap(), "1");
    assert_eq!(servers.copy.sql(&servers.is_renewed_since(&stopped)).unwrap(), "f");

    servers.copy.sql("DROP SUBSCRIPTION reports").unwrap();
    assert_eq!(store.sql(slots).unwrap(), "");
}
