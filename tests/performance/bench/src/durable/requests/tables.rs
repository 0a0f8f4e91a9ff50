//! The requests without Flock: transactions and a table of jobs, with prepared statements.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio_postgres::{Client, NoTls, Statement};

use super::{CALLERS, IDS, Request, Scene};

pub(super) struct Tables(Vec<Connection>);

pub(super) struct Connection {
    pub(super) db: Client,
    pub(super) add_key: Statement,
    add_order: Statement,
    change_order: Statement,
    add_job: Statement,
    claim_job: Statement,
    finish_job: Statement,
    change_account: Statement,
}

impl Tables {
    pub(super) async fn create(url: &str) -> Result<Self> {
        let connections = create_pool(url, IDS, CALLERS).await?;
        let orders = format!(
            "INSERT INTO orders SELECT n, 0, 0, repeat('x', 100) FROM generate_series(0, {IDS}) AS n;
             ANALYZE orders"
        );
        connections[0].db.batch_execute(&orders).await?;
        Ok(Self(connections))
    }

    pub(super) async fn per_second(
        &self,
        scene: Scene,
        connections: usize,
        span: Duration,
    ) -> Result<f64> {
        let begun = Instant::now();
        let make =
            async |caller: usize, request| self.0[caller].make(scene, request).await.map(drop);
        Ok(scene.repeat(connections, span, make).await? as f64 / begun.elapsed().as_secs_f64())
    }
}

impl Connection {
    async fn new(db: Client) -> Result<Self> {
        db.batch_execute("SET enable_seqscan = off").await?;
        let finish_job = "WITH done AS (DELETE FROM jobs WHERE id = $1 RETURNING order_id)
                          UPDATE orders SET step = step + 1 FROM done WHERE id = order_id";
        Ok(Self {
            add_key: db.prepare("INSERT INTO keys VALUES ($1)").await?,
            add_order: db.prepare("INSERT INTO orders VALUES ($1, 1, $2, '')").await?,
            change_order: db
                .prepare("UPDATE orders SET step = step + 1, cents = cents + $2 WHERE id = $1")
                .await?,
            add_job: db
                .prepare("INSERT INTO jobs (order_id, state) VALUES ($1, 'ready') RETURNING id")
                .await?,
            claim_job: db.prepare("UPDATE jobs SET state = 'running' WHERE id = $1").await?,
            finish_job: db.prepare(finish_job).await?,
            change_account: db
                .prepare("UPDATE accounts SET cents = cents + $2 WHERE id = $1")
                .await?,
            db,
        })
    }

    /// Returns when the request could be answered.
    pub(super) async fn make(&self, scene: Scene, request: Request) -> Result<Instant> {
        match scene {
            Scene::Checkout => self.check_out(&self.change_order, request).await,
            Scene::NewOrder | Scene::BriefOrder => self.check_out(&self.add_order, request).await,
            Scene::Transfer | Scene::HotTransfer => {
                self.transfer(request).await.map(|()| Instant::now())
            }
        }
    }

    async fn check_out(
        &self,
        write_order: &Statement,
        Request { key, from, .. }: Request,
    ) -> Result<Instant> {
        let db = &self.db;
        let order = from.cast_signed();
        db.batch_execute("BEGIN").await?;
        db.execute(&self.add_key, &[&key]).await?;
        db.execute(write_order, &[&order, &5_i64]).await?;
        let job: i64 = db.query_one(&self.add_job, &[&order]).await?.get(0);
        db.batch_execute("COMMIT").await?;
        let answered = Instant::now();
        // The worker needn't search for the job, and finishes it in one statement. That favours this side.
        db.execute(&self.claim_job, &[&job]).await?;
        db.execute(&self.finish_job, &[&job]).await?;
        Ok(answered)
    }

    pub(super) async fn transfer(&self, Request { key, from, to }: Request) -> Result<()> {
        let db = &self.db;
        db.batch_execute("BEGIN").await?;
        db.execute(&self.add_key, &[&key]).await?;
        // The hot row comes last, so its lock is held for the shortest time.
        for id in [from.max(to), from.min(to)] {
            let cents: i64 = if id == from { -1 } else { 1 };
            db.execute(&self.change_account, &[&id.cast_signed(), &cents]).await?;
        }
        Ok(db.batch_execute("COMMIT").await?)
    }
}

/// Creates the tables, without orders.
pub(super) async fn create_pool(url: &str, accounts: u64, size: usize) -> Result<Vec<Connection>> {
    let tables = format!(
        "CREATE TABLE keys (key text PRIMARY KEY, at timestamptz DEFAULT now());
         CREATE INDEX ON keys (at);
         CREATE TABLE orders (id bigint PRIMARY KEY, step bigint, cents bigint, note text);
         CREATE INDEX ON orders (step, id);
         CREATE TABLE jobs (id bigserial PRIMARY KEY, order_id bigint, state text, at timestamptz DEFAULT now());
         CREATE INDEX ON jobs (state, at);
         CREATE TABLE accounts (id bigint PRIMARY KEY, cents bigint);
         INSERT INTO accounts SELECT n, 0 FROM generate_series(0, {accounts}) AS n;
         ANALYZE orders, accounts"
    );
    connect(url).await?.batch_execute(&tables).await?;
    let mut connections = Vec::new();
    for _ in 0..size {
        connections.push(Connection::new(connect(url).await?).await?);
    }
    Ok(connections)
}

pub(super) async fn connect(url: &str) -> Result<Client> {
    let (db, driver) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(driver);
    Ok(db)
}
