//! The WAL and the disk that PostgreSQL needs for lots with a table and a list, beside plain SQL.
//!
//! These are counts of bytes, so the machine needn't be idle.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use flock_actix::views::Table;
use flock_actix::{Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use harness::{PATIENCE, Postgres, retry};
use serde::{Deserialize, Serialize};
use tokio_postgres::{Client, NoTls};

use crate::figures::Figures;
use crate::{Bench, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "storage",
    what: "bytes of WAL for a keyed change, and of disk for a new row, beside plain SQL",
    options: &[("--lots", "2000"), ("--large", "50000"), ("--bids", "3000")],
    run,
};

/// Only this bench runs a vacuum or a checkpoint.
const SETTINGS: &str = "autovacuum = off\ncheckpoint_timeout = 1d\nmax_wal_size = 100GB";

const PLAIN_TABLES: &str = "
    CREATE TABLE lots (id bigint PRIMARY KEY, seller bigint, title text, category text, reserve bigint,
        ends timestamptz, price bigint, leader bigint, bids bigint);
    CREATE INDEX ON lots (category, ends, id);
    CREATE TABLE keys (key text PRIMARY KEY, request bigint, answer bigint, at timestamptz DEFAULT now());
    CREATE INDEX ON keys (at)";

const PLAIN_BID: &str = "
    WITH lot AS (UPDATE lots SET leader = $2, price = $3, bids = bids + 1 WHERE id = $1 RETURNING bids)
    INSERT INTO keys SELECT $4, $5, bids FROM lot";

const INDEX_ON_IDS: &str = "SELECT indexrelid::regclass FROM pg_index
    WHERE indisvalid AND starts_with(indexrelid::regclass::text, 'flock_view_rows_by_id_')";

#[derive(Serialize, Deserialize, Table)]
#[table("lots", of = Lot, list(ByCategory = (category, ends)))]
struct LotState {
    seller: i64,
    title: String,
    category: String,
    reserve: i64,
    ends: SystemTime,
    price: i64,
    leader: i64,
    bids: i64,
}

impl LotState {
    fn new(id: i64) -> Self {
        Self {
            seller: 1000 + id % 100,
            title: format!("A blue vase, number {id}"),
            category: ["art", "toys", "books", "cars"][id as usize % 4].into(),
            reserve: 500 + id,
            ends: SystemTime::UNIX_EPOCH + Duration::from_secs(1_900_000_000 + hash(id) % 86_400),
            price: 0,
            leader: 0,
            bids: 0,
        }
    }
}

#[derive(Hatch)]
struct Lot(Stored<Option<LotState>>);

#[species("lot", id = i64)]
impl Lot {
    pub(crate) fn open(&mut self, id: i64) {
        *self.0.write() = Some(LotState::new(id));
    }

    /// Changes no column that sorts.
    pub(crate) fn bid(&mut self, user: i64, price: i64) -> Option<i64> {
        let mut state = self.0.write();
        let lot = state.as_mut()?;
        (lot.leader, lot.price, lot.bids) = (user, price, lot.bids + 1);
        Some(lot.bids)
    }
}

#[derive(Clone, Copy)]
enum Side {
    Flock,
    Sql,
}

impl Side {
    const fn tables(self) -> &'static [&'static str] {
        match self {
            Self::Flock => &["flock_birds", "flock_view_rows", "flock_receipts"],
            Self::Sql => &["lots", "keys"],
        }
    }
}

/// A server that has the same lots as birds and as plain rows.
struct Auction {
    flock: Flock,
    db: Client,
    server: Postgres,
    lots: i64,
    bids_per_round: i64,
    last_bid: i64,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let count =
        |name| options.get(name).map(|count: std::num::NonZero<u32>| i64::from(count.get()));
    let lots = count("--lots")?;
    let large = count("--large")?;
    let bids = count("--bids")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut figures = Figures::default();
    runtime.block_on(async {
        progress.now(format_args!("{lots} lots"));
        between_checkpoints(Auction::open(lots, bids).await?, &mut figures).await?;
        progress.now(format_args!("{large} lots"));
        after_checkpoints(Auction::open(large, bids).await?, &mut figures).await
    })?;
    Ok(figures.into_report())
}

/// All pages are newer than the last checkpoint, so the WAL has no images of them.
async fn between_checkpoints(mut auction: Auction, figures: &mut Figures) -> Result<()> {
    figures.heading = format!("{} lots: ", auction.lots);
    let disk = [auction.disk_per_lot(Side::Flock)?, auction.disk_per_lot(Side::Sql)?];
    compare(figures, "bytes of disk for a new lot", disk);
    let wal = [auction.steady_wal(Side::Flock).await?, auction.steady_wal(Side::Sql).await?];
    compare(figures, "bytes of WAL for a bid", wal);

    auction.server.query(&format!("DROP INDEX {}", auction.server.query(INDEX_ON_IDS)?))?;
    let without = auction.steady_wal(Side::Flock).await?;
    ensure!(auction.server.query(INDEX_ON_IDS)?.is_empty(), "the nest has built the index again");
    figures.show("bytes of WAL for a bid without the index on ids", without);
    figures.show("% that the index adds", 100.0 * (wal[0] / without - 1.0));
    auction.flock.leave().await?;
    Ok(())
}

/// In a large store, most bids are the first to change their pages since the checkpoint.
async fn after_checkpoints(mut auction: Auction, figures: &mut Figures) -> Result<()> {
    figures.heading = format!("{} lots, after a checkpoint: ", auction.lots);
    for side in [Side::Flock, Side::Sql] {
        auction.round(side).await?;
    }
    for compression in ["off", "on"] {
        auction.server.configure(&format!("wal_compression = {compression}"))?;
        auction.server.query("SELECT pg_reload_conf()")?;
        retry(|| {
            let is_off = auction.server.query("SHOW wal_compression")? == "off";
            ensure!(is_off == (compression == "off"), "the server hasn't read its settings");
            Ok(())
        })?;
        let mut wal = [0.0; 2];
        for (side, wal) in [Side::Flock, Side::Sql].into_iter().zip(&mut wal) {
            auction.server.query("CHECKPOINT")?;
            *wal = auction.round(side).await?;
        }
        compare(figures, &format!("bytes of WAL for a bid, wal_compression {compression}"), wal);
    }
    auction.flock.leave().await?;
    Ok(())
}

fn compare(figures: &mut Figures, what: &str, [flock, sql]: [f64; 2]) {
    figures.show(what, flock);
    figures.show(&format!("{what}, in SQL"), sql);
    figures.show(&format!("{what} ÷ SQL"), flock / sql);
}

impl Auction {
    async fn open(lots: i64, bids_per_round: i64) -> Result<Self> {
        let server = Postgres::start_with(SETTINGS)?;
        let (db, connection) = tokio_postgres::connect(&server.url(), NoTls).await?;
        tokio::spawn(connection);
        db.batch_execute(PLAIN_TABLES).await?;
        let flock = Flock::builder("auction").store(server.url()).species::<Lot>().local().await?;
        flock.view::<LotStateRow>().filled().await?;
        flock.view::<ByCategory>().filled().await?;
        let built = async {
            while db.execute(INDEX_ON_IDS, &[]).await? == 0 {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(PATIENCE, built).await??;

        let insert =
            db.prepare("INSERT INTO lots VALUES ($1, $2, $3, $4, $5, $6, 0, 0, 0)").await?;
        let open = async |id| {
            let LotState { seller, title, category, reserve, ends, .. } = LotState::new(id);
            db.execute(&insert, &[&id, &seller, &title, &category, &reserve, &ends]).await?;
            anyhow::Ok(flock.by_id::<Lot>(id)?.open(id).deadline(PATIENCE).await?)
        };
        for first in (0..lots).step_by(100) {
            try_join_all((first..lots.min(first + 100)).map(&open)).await?;
        }
        Ok(Self { flock, db, server, lots, bids_per_round, last_bid: 0 })
    }

    fn disk_per_lot(&self, side: Side) -> Result<f64> {
        let size = |table| self.number(&format!("SELECT pg_total_relation_size('{table}')"));
        Ok(side.tables().iter().map(size).sum::<Result<f64>>()? / self.lots as f64)
    }

    /// The median of three rounds. An earlier one makes room in the pages.
    async fn steady_wal(&mut self, side: Side) -> Result<f64> {
        self.round(side).await?;
        let rounds = [self.round(side).await?, self.round(side).await?, self.round(side).await?];
        Ok(crate::figures::median(&rounds, |bytes| *bytes))
    }

    /// Bids on random lots, one at a time. Returns the bytes of WAL for each, with its share of a vacuum.
    async fn round(&mut self, side: Side) -> Result<f64> {
        let position = "SELECT pg_current_wal_insert_lsn() - '0/0'";
        let before = self.number(position)?;
        for _ in 0..self.bids_per_round {
            self.last_bid += 1;
            self.bid(side, self.last_bid).await?;
        }
        self.db.batch_execute(&format!("VACUUM ANALYZE {}", side.tables().join(", "))).await?;
        Ok((self.number(position)? - before) / self.bids_per_round as f64)
    }

    async fn bid(&self, side: Side, number: i64) -> Result<()> {
        let random = hash(number);
        let id = (random >> 1).cast_signed() % self.lots;
        let user = 2000 + number % 500;
        let price = 1000 + 30 * number;
        // As long as the text of a UUID.
        let key = format!("{random:016x}{:020}", hash(-number));
        let has_counted = match side {
            Side::Flock => {
                let lot = self.flock.by_id::<Lot>(id)?;
                lot.bid(user, price).once(key).deadline(PATIENCE).await?.is_some()
            }
            Side::Sql => {
                let request = random.cast_signed();
                self.db.execute(PLAIN_BID, &[&id, &user, &price, &key, &request]).await? == 1
            }
        };
        ensure!(has_counted, "lot {id} isn't open");
        Ok(())
    }

    fn number(&self, sql: &str) -> Result<f64> {
        Ok(self.server.query(sql)?.parse()?)
    }
}

/// The same in each run.
fn hash(number: i64) -> u64 {
    let mut hasher = DefaultHasher::new();
    number.hash(&mut hasher);
    hasher.finish()
}
