//! A shop with the guide's tables, and the guide's steps. Their SQL comes from the page.

use flock_actix::Flock;

use super::birds::{Balance, Card, Ledger, Points, Wallet};
use super::old_tables::OldTables;
use crate::postgres::url;
use crate::site::{Site, filled};

const GUIDE: &str = concat!(
    include_str!("../../../../examples/existing-database/README.md"),
    "```sql\n",
    include_str!("../../../../examples/existing-database/replace_table.sql"),
    "```",
);

/// The guide's only block of SQL that begins with these words.
pub(super) fn guide(first_words: &str) -> &'static str {
    let blocks = GUIDE.split("```sql\n").filter_map(|block| Some(block.split_once("```")?.0));
    let found: Vec<_> = blocks.filter(|block| block.starts_with(first_words)).collect();
    assert_eq!(found.len(), 1, "{first_words}");
    found[0]
}

pub(super) fn is_postgres(site: &Site) -> bool {
    matches!(site, Site::Postgres(_))
}

/// Step 1, for 40 wallets with 100 cents each.
pub(super) async fn deploy(site: &Site) -> Flock {
    let mut tables = "
        CREATE TABLE wallets (id bigint PRIMARY KEY, cents bigint NOT NULL DEFAULT 0 CHECK (cents >= 0));
        CREATE TABLE ledger (
            wallet bigint NOT NULL, number bigint NOT NULL, cents bigint NOT NULL, why text NOT NULL,
            PRIMARY KEY (wallet, number));
        WITH RECURSIVE ids (id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids WHERE id < 39)
            INSERT INTO wallets SELECT id, 100 FROM ids;
        INSERT INTO ledger SELECT id, 1, cents, 'opened' FROM wallets"
        .to_owned();
    if is_postgres(site) {
        tables += ";
            CREATE ROLE shop; ALTER TABLE wallets OWNER TO shop; ALTER TABLE ledger OWNER TO shop;
            CREATE ROLE finance; CREATE ROLE customer;
            CREATE SCHEMA flock; ALTER ROLE postgres SET search_path = public, flock";
    } else {
        tables = tables.replace("wallet bigint", "wallet bigint REFERENCES wallets");
    }
    site.sql(&tables).unwrap();
    let nest = start(site).await;
    if is_postgres(site) {
        site.sql(guide("GRANT USAGE")).unwrap();
    }
    nest
}

pub(super) async fn start(site: &Site) -> Flock {
    let mut builder = site.builder().data(OldTables::connect(site).await);
    if is_postgres(site) {
        let url = url(site);
        let separator = if url.contains('?') { '&' } else { '?' };
        builder = builder.store(format!("{url}{separator}schema=flock"));
    }
    let builder = builder.species::<Wallet>().view::<Balance>().view::<Ledger>();
    let nest = builder.species::<Card>().view::<Points>().local().await.unwrap();
    filled::<Balance>(&nest).await;
    filled::<Ledger>(&nest).await;
    filled::<Points>(&nest).await;
    nest
}

/// The SQL of steps 2 and 3.
pub(super) fn replacement(site: &Site) -> String {
    if is_postgres(site) {
        // Without the `COMMIT`, the procedure would be a part of the transaction that follows it.
        format!("BEGIN; {} COMMIT; {}", guide("CREATE PROCEDURE"), guide("BEGIN;"))
    } else {
        guide("PRAGMA").to_owned()
    }
}

pub(super) fn replace_tables(site: &Site) -> Result<String, String> {
    site.sql(&replacement(site))
}

/// Step 3 on PostgreSQL, with `removal` in the place that the guide marks.
pub(super) fn replace_tables_after(site: &Site, removal: &str) -> Result<String, String> {
    site.sql(&replacement(site).replace("-- Remove here what is in the way.", removal))
}

/// Step 3 on PostgreSQL, with the guide's condition in the place of the policies of `wallets`.
pub(super) fn replace_tables_with_condition(site: &Site) -> Result<String, String> {
    let ending = format!("w.id)\n$$, {});", guide("visible =>"));
    site.sql(&replacement(site).replace("w.id)\n$$);", &ending))
}

/// The payment of step 4, with this number and to this wallet.
pub(super) fn credit(site: &Site, wallet: i64, number: i64) {
    let sql = guide("INSERT INTO flock_inbox_shop (bird, method, args)")
        .replace("wallet-7", &format!("wallet-{wallet}"))
        .replace("\"number\": 2", &format!("\"number\": {number}"));
    site.sql(&sql).unwrap();
}

/// The first half of step 5.
pub(super) async fn move_the_rest(site: &Site) {
    site.sql(guide("INSERT INTO flock_inbox_shop (bird, method)\n")).unwrap();
    until_delivered(site).await;
}

/// The second half of step 5.
pub(super) fn delete_old_rows(site: &Site) {
    site.sql(guide("DELETE FROM old_ledger")).unwrap();
    let left = "SELECT (SELECT count(*) FROM old_wallets) + (SELECT count(*) FROM old_ledger)";
    assert_eq!(site.sql(left).unwrap(), "0");
}

/// Step 5.
pub(super) async fn finish(site: &Site) {
    move_the_rest(site).await;
    delete_old_rows(site);
}

pub(super) async fn until_delivered(site: &Site) {
    site.until_sql("SELECT count(*) FROM flock_inbox", "0").await;
}

/// Calls a bird before step 3, and waits until the nest has tried that call.
pub(super) async fn call_early(site: &Site, wallet: i64) {
    credit(site, wallet, 99);
    site.until_sql("SELECT count(*) FROM flock_inbox WHERE error IS NULL", "0").await;
}
