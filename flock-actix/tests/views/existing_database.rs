//! Runs `docs/build/existing-database.md`: wallets move out of a table under load, and back.

use std::cell::Cell;
use std::sync::Arc;

use flock_actix::birds::Hatching;
use flock_actix::logs::{LogReader, StoredLog};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};
use tokio_postgres::Client;

use crate::postgres::hold;
use crate::site::{Site, filled};

const GUIDE: &str = include_str!("../../../docs/build/existing-database.md");

#[derive(Default, Serialize, Deserialize)]
struct Money {
    cents: i64,
    sent: i64,
    received: i64,
}

#[derive(Hatch)]
struct Wallet {
    money: Stored<Money>,
    #[hatch(log = "ledger")]
    ledger: StoredLog<i64>,
    flock: Flock,
}

#[species("wallet", id = i64)]
impl Wallet {
    async fn hatch(id: i64, bird: &Hatching) -> anyhow::Result<Self> {
        let mut wallet = Self::fill(id, bird)?;
        if bird.is_first_of_its_name().await? {
            let db: &Arc<Client> = bird.data()?;
            let freeze = "UPDATE wallets SET has_moved = true WHERE id = $1 RETURNING cents";
            if let Some(row) = db.query_opt(freeze, &[&id]).await? {
                wallet.money.write().cents = row.get("cents");
            }
            let lines = "SELECT cents FROM ledger WHERE wallet = $1 ORDER BY number";
            for line in db.query(lines, &[&id]).await? {
                wallet.ledger.push(line.get("cents"));
            }
        }
        Ok(wallet)
    }

    #[message(inbox)]
    pub(crate) fn credit(&mut self, cents: i64) {
        self.money.write().cents += cents;
        self.ledger.push(cents);
    }

    /// Only makes the bird hatch.
    #[message(inbox)]
    pub(crate) fn take_over(&self) {}

    pub(crate) fn pay(&mut self, to: i64, cents: i64) -> Result<(), MethodError> {
        self.credit(-cents);
        self.money.write().sent += cents;
        Ok(self.money.deliver(&self.flock.by_id::<Self>(to)?, Receive { cents })?)
    }

    #[message(type = Receive)]
    fn receive(&mut self, cents: i64) {
        self.credit(cents);
        self.money.write().received += cents;
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Balance {
    #[key]
    id: i64,
    cents: i64,
    on_its_way: i64,
}

#[view("balances", of = Wallet)]
fn balances(id: i64, money: &Money) -> Balance {
    Balance { id, cents: money.cents, on_its_way: money.sent - money.received }
}

/// The guide's SQL that begins with these words.
fn guide(first_words: &str) -> &'static str {
    let blocks = GUIDE.split("```sql\n").filter_map(|it| Some(it.split_once("```")?.0));
    blocks.into_iter().find(|it| it.starts_with(first_words)).expect(first_words)
}

async fn connect(site: &Site) -> Client {
    hold(site, "COMMIT").await
}

/// 40 wallets with 100 cents each, and a nest that can take them over.
async fn prepare(site: &Site) -> Flock {
    site.sql(
        "CREATE TABLE wallets AS SELECT id::bigint, 100::bigint AS cents FROM generate_series(0, 39) AS id;
         CREATE TABLE ledger AS SELECT id AS wallet, 1 AS number, cents FROM wallets",
    )
    .unwrap();
    site.sql(guide("ALTER TABLE wallets ADD")).unwrap();
    let nest = start(site).await;
    filled::<Balance>(&nest).await;
    site.sql(guide("CREATE VIEW all_wallets")).unwrap();
    nest
}

async fn start(site: &Site) -> Flock {
    let nest = site.builder().data(Arc::new(connect(site).await));
    nest.species::<Wallet>().view::<Balance>().local().await.unwrap()
}

on!(postgres: a_table_moves_under_load_and_its_sum_is_always_right);
async fn a_table_moves_under_load_and_its_sum_is_always_right(site: &Site) {
    let nest = prepare(site).await;
    let db = connect(site).await;
    let is_over = Cell::new(false);
    let payments = async {
        for n in 0..120 {
            let wallet = nest.by_id::<Wallet>(n % 20).unwrap();
            wallet.pay((n * 7 + 1) % 30, 3).deadline(PATIENCE).await.unwrap().unwrap();
        }
        db.batch_execute(guide("INSERT INTO flock_inbox_shop")).await.unwrap();
        site.until_sql("SELECT count(*) FROM shop_balances", "40").await;
        is_over.set(true);
    };
    let sums = async {
        while !is_over.get() {
            let sum =
                format!("SELECT ({})::bigint", guide("SELECT sum").trim().trim_end_matches(';'));
            assert_eq!(db.query_one(&sum, &[]).await.unwrap().get::<_, i64>(0), 4000);
        }
    };
    tokio::join!(payments, sums);

    site.until_sql("SELECT sum(cents) FROM shop_balances", "4000").await;
    let untouched = nest.by_id::<Wallet>(39).unwrap();
    assert_eq!(LogReader::<i64>::new(&untouched, "ledger").newest(9).await.unwrap().items, [100]);
    site.sql(guide("BEGIN;")).unwrap();
    assert_eq!(site.sql("SELECT count(*), sum(cents) FROM wallets").unwrap(), "40|4000");

    nest.leave().await.unwrap();
    site.sql(guide("CREATE TABLE")).unwrap();
    assert_eq!(site.sql("SELECT count(*), sum(cents) FROM my_wallets").unwrap(), "40|4000");
}

on!(postgres: old_writers_lose_nothing_while_their_rows_move);
async fn old_writers_lose_nothing_while_their_rows_move(site: &Site) {
    let _nest = prepare(site).await;
    let db = connect(site).await;
    for n in 0..200_i64 {
        if n == 20 {
            db.batch_execute(guide("INSERT INTO flock_inbox_shop")).await.unwrap();
        }
        db.execute("UPDATE wallets SET cents = cents + 1 WHERE id = $1", &[&(n % 40)])
            .await
            .unwrap();
    }
    site.until_sql("SELECT count(*), sum(cents) FROM shop_balances", "40|4200").await;
    assert!(site.sql("UPDATE wallets SET cents = cents - 1").unwrap_err().contains("has moved"));
}

on!(postgres: a_row_is_taken_over_once);
async fn a_row_is_taken_over_once(site: &Site) {
    let cents = async |nest: &Flock, id: i64| {
        nest.by_id::<Wallet>(id).unwrap().credit(1).deadline(PATIENCE).await.unwrap();
        nest.view::<Balance>().key(id).all().await.unwrap()[0].cents
    };
    let nest = prepare(site).await;
    // The first `hatch` of wallet 0 freezes its row, and then fails.
    site.sql("ALTER TABLE ledger RENAME TO away").unwrap();
    let wallet = nest.by_id::<Wallet>(0).unwrap();
    wallet.credit(1).deadline(std::time::Duration::from_secs(1)).await.unwrap_err();
    nest.leave().await.unwrap();
    site.sql("ALTER TABLE away RENAME TO ledger").unwrap();

    let nest = start(site).await;
    for id in 0..3 {
        assert_eq!(cents(&nest, id).await, 101);
    }
    nest.delete("wallet-1").await.unwrap();
    nest.erase("wallet-2").deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();
    // As if the markers of the deleted birds had expired.
    let store = site.source().into_store().unwrap();
    store.open().await.unwrap();
    store.expire("shop", std::time::Duration::ZERO).await.unwrap();

    let nest = start(site).await;
    assert_eq!([cents(&nest, 0).await, cents(&nest, 1).await, cents(&nest, 2).await], [102, 1, 1]);
}
