//! Runs `docs/build/existing-database.md`: wallets move out of a table under load, and back.

use std::cell::Cell;
use std::sync::Arc;

use flock_actix::birds::Hatching;
use flock_actix::logs::StoredLog;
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
    ledger: StoredLog<(i64, String)>,
    flock: Flock,
}

#[species("wallet", id = i64)]
impl Wallet {
    async fn hatch(id: i64, bird: &Hatching) -> anyhow::Result<Self> {
        let mut wallet = Self::fill(id, bird)?;
        if bird.is_first_of_its_name().await? {
            let db: &Arc<Client> = bird.data()?;
            let note = "UPDATE wallets SET moved_with = coalesce(moved_with, cents) WHERE id = $1 RETURNING moved_with";
            if let Some(row) = db.query_opt(note, &[&id]).await? {
                wallet.money.write().cents = row.get("moved_with");
            }
            let lines = "SELECT cents, why FROM ledger WHERE wallet = $1 AND NOT is_forwarded ORDER BY number";
            for line in db.query(lines, &[&id]).await? {
                wallet.ledger.push((line.get("cents"), line.get("why")));
            }
        }
        Ok(wallet)
    }

    #[message(inbox)]
    pub(crate) fn credit(&mut self, cents: i64, why: String) {
        self.money.write().cents += cents;
        self.ledger.push((cents, why));
    }

    /// Only makes the bird hatch.
    #[message(inbox)]
    pub(crate) fn take_over(&self) {}

    pub(crate) fn pay(&mut self, to: i64, cents: i64) -> Result<(), MethodError> {
        self.credit(-cents, "sent".into());
        self.money.write().sent += cents;
        Ok(self.money.deliver(&self.flock.by_id::<Self>(to)?, Receive { cents })?)
    }

    #[message(type = Receive)]
    fn receive(&mut self, cents: i64) {
        self.credit(cents, "received".into());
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

#[derive(ViewRow, Serialize, Deserialize)]
struct Line {
    #[key]
    wallet: i64,
    #[key]
    position: u64,
    cents: i64,
    why: String,
}

#[view("ledger", of = Wallet, log = "ledger")]
fn lines(wallet: i64, position: u64, (cents, why): &(i64, String)) -> Line {
    Line { wallet, position, cents: *cents, why: why.clone() }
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
         CREATE TABLE ledger AS SELECT id AS wallet, 1 AS number, cents, 'opened' AS why FROM wallets",
    )
    .unwrap();
    site.sql(guide("ALTER TABLE wallets ADD")).unwrap();
    let nest = start(site).await;
    filled::<Balance>(&nest).await;
    filled::<Line>(&nest).await;
    site.sql(guide("CREATE VIEW all_wallets")).unwrap();
    nest
}

async fn start(site: &Site) -> Flock {
    let nest = site.builder().data(Arc::new(connect(site).await));
    nest.species::<Wallet>().view::<Balance>().view::<Line>().local().await.unwrap()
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
    site.sql(guide("BEGIN;")).unwrap();
    assert_eq!(site.sql("SELECT count(*), sum(cents) FROM wallets").unwrap(), "40|4000");
    assert_eq!(site.sql("SELECT count(*), sum(cents) FROM ledger").unwrap(), "280|4000");

    nest.leave().await.unwrap();
    site.sql(guide("CREATE TABLE")).unwrap();
    assert_eq!(site.sql("SELECT count(*), sum(cents) FROM my_wallets").unwrap(), "40|4000");
}

on!(postgres: old_writers_lose_nothing_while_their_rows_move);
async fn old_writers_lose_nothing_while_their_rows_move(site: &Site) {
    let _nest = prepare(site).await;
    let db = connect(site).await;
    for n in 0..200 {
        if n == 20 {
            db.batch_execute(guide("INSERT INTO flock_inbox_shop")).await.unwrap();
        }
        let mut statements = [add_to_balance(n % 40, 1), add_line(n % 40, 1)];
        statements.rotate_left(usize::from(n % 3 == 0));
        db.batch_execute(&statements.concat()).await.unwrap();
    }
    site.until_sql("SELECT count(*), sum(cents) FROM shop_balances", "40|4200").await;
    let lines = "SELECT count(*), sum(cents) FROM all_lines WHERE why = 'old'";
    assert_eq!(site.sql(lines).unwrap(), "200|200");
    let debit = add_to_balance(0, -1) + &add_line(0, -1);
    assert!(site.sql(&debit).unwrap_err().contains("call its bird"));
    assert!(site.sql(&add_to_balance(0, 1)).unwrap_err().contains("only with a line"));
}

fn add_to_balance(id: i64, cents: i64) -> String {
    format!("UPDATE wallets SET cents = cents + {cents} WHERE id = {id};")
}

fn add_line(id: i64, cents: i64) -> String {
    format!("INSERT INTO ledger VALUES ({id}, 2, {cents}, 'old');")
}

on!(postgres: a_line_between_the_two_reads_of_a_hatch_arrives_once);
async fn a_line_between_the_two_reads_of_a_hatch_arrives_once(site: &Site) {
    let _nest = prepare(site).await;
    let db = hold(site, "LOCK ledger").await;
    site.sql("INSERT INTO flock_inbox_shop (bird, method) VALUES ('wallet-0', 'take_over')")
        .unwrap();
    site.until_sql("SELECT moved_with FROM wallets WHERE id = 0", "100").await;
    db.batch_execute(&(add_to_balance(0, 5) + &add_line(0, 5) + "COMMIT")).await.unwrap();
    site.until_sql("SELECT cents FROM shop_balances", "105").await;
    assert_eq!(site.sql("SELECT cents FROM shop_ledger ORDER BY position").unwrap(), "100\n5");
}

on!(postgres: a_row_is_taken_over_once);
async fn a_row_is_taken_over_once(site: &Site) {
    let cents = async |nest: &Flock, id: i64| {
        nest.by_id::<Wallet>(id)
            .unwrap()
            .credit(1, "gift".into())
            .deadline(PATIENCE)
            .await
            .unwrap();
        nest.view::<Balance>().key(id).all().await.unwrap()[0].cents
    };
    let nest = prepare(site).await;
    // The first `hatch` of wallet 0 notes its balance, and then fails.
    site.sql("ALTER TABLE ledger RENAME TO away").unwrap();
    let wallet = nest.by_id::<Wallet>(0).unwrap();
    wallet.credit(1, "gift".into()).deadline(std::time::Duration::from_secs(1)).await.unwrap_err();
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
