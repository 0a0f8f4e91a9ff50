//! Transactions across the birds of several nests, beside transactions in SQL.
//!
//! - `trades`: the requests, and the books that they must leave.
//! - `nests`: the requests with Flock. `pool`: the same in SQL.

mod nests;
mod pool;
mod trades;

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::future::try_join_all;
use tokio::time::{sleep, sleep_until};
use tokio_postgres::Client;

use self::nests::Nests;
use self::pool::Pool;
use self::trades::{Books, Kind, Trade};
use super::meters::Meters;
use super::scenes::{CALLERS, keep_calling};
use super::sides::{Side, compare, in_turns};
use super::{distance, tables};
use crate::figures::{Figures, median};

/// SQL gets the best of these. A hot row does best with few.
const CONNECTIONS: [usize; 5] = [2, 4, 8, 32, CALLERS];

/// The transfers a second at which costs are measured.
const MODERATE_RATE: f64 = 300.0;

/// A pause in which one side's remaining work ends.
const SETTLE: Duration = Duration::from_millis(300);

#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub(super) nests: usize,
    pub(super) rounds: usize,
    /// How long a side runs at full load in a round. It runs twice as long at the moderate rate.
    pub(super) span: Duration,
    pub(super) accounts: u64,
}

struct Market {
    plan: Plan,
    nests: Nests,
    pool: Pool,
    admin: Client,
    expected_in_flock: RefCell<Books>,
    expected_in_sql: RefCell<Books>,
}

// The numbers are the ratios to SQL in `docs/internals/benchmarks.md`.
impl Plan {
    pub(super) async fn near(self, url: &str, figures: &mut Figures) -> Result<()> {
        let market = Market::open(self, url).await?;
        market.compare_costs(2.2, figures).await?;
        market.compare_single(figures).await?;
        market.compare_rates(Kind::Transfer, 1.2, figures).await?;
        market.compare_rates(Kind::Cart, 0.96, figures).await?;
        market.audit_and_close().await
    }

    pub(super) async fn far(self, url: &str, figures: &mut Figures) -> Result<()> {
        let market = Market::open(self, &distance::add_to(url)?).await?;
        market.compare_rates(Kind::Transfer, 1.6, figures).await?;
        market.compare_rates(Kind::Cart, 6.9, figures).await?;
        market.audit_and_close().await
    }
}

impl Market {
    async fn open(plan: Plan, url: &str) -> Result<Self> {
        let books = Books::opening(plan.accounts);
        let market = Self {
            plan,
            pool: Pool::create(url, &books).await?,
            nests: Nests::start(url, plan.nests, &books).await?,
            admin: tables::connect(url).await?,
            expected_in_flock: books.clone().into(),
            expected_in_sql: books.into(),
        };
        // Otherwise autovacuum would do this during a round.
        market.admin.batch_execute("VACUUM ANALYZE flock_birds, accounts, items").await?;
        Ok(market)
    }

    async fn trade(&self, side: Side, kind: Kind) -> Result<()> {
        let trade = Trade::draw(kind, self.plan.accounts);
        let (outcome, expected) = match side {
            Side::Flock => (self.nests.make(&trade).await, &self.expected_in_flock),
            Side::Sql => (self.pool.make(&trade).await, &self.expected_in_sql),
        };
        outcome.with_context(|| format!("{kind:?} in {side:?}"))?;
        expected.borrow_mut().enter(&trade);
        Ok(())
    }

    async fn compare_rates(&self, kind: Kind, reference: f64, figures: &mut Figures) -> Result<()> {
        let connections = self.best_connections(kind).await?;
        let rate = async |side| {
            let callers = if side == Side::Sql { connections } else { CALLERS };
            self.per_second(side, kind, callers).await
        };
        // The search has warmed up SQL, and this warms up Flock.
        rate(Side::Flock).await?;
        let rates = in_turns(self.plan.rounds, rate).await?;
        figures.show(&format!("{kind:?}, per second"), median(&rates, |(flock, _)| *flock));
        figures.show(&format!("{kind:?} in SQL, per second"), median(&rates, |(_, sql)| *sql));
        figures.show(&format!("{kind:?} in SQL, connections"), connections as f64);
        let ratio = median(&rates, |(flock, sql)| flock / sql);
        figures.rate_ratio(&format!("{kind:?} ÷ SQL"), ratio, reference);
        Ok(())
    }

    async fn compare_single(&self, figures: &mut Figures) -> Result<()> {
        let rate = async |side| self.per_second(side, Kind::Transfer, 1).await;
        let rates = in_turns(self.plan.rounds, rate).await?;
        compare(figures, "Transfer, one at a time, per second", &rates, |rate| *rate);
        Ok(())
    }

    async fn best_connections(&self, kind: Kind) -> Result<usize> {
        let mut best = (0.0, CALLERS);
        for connections in CONNECTIONS {
            let rate = self.per_second(Side::Sql, kind, connections).await?;
            best = if rate > best.0 { (rate, connections) } else { best };
        }
        Ok(best.1)
    }

    async fn per_second(&self, side: Side, kind: Kind, callers: usize) -> Result<f64> {
        let begun = Instant::now();
        let count =
            keep_calling(callers, self.plan.span, async |_| self.trade(side, kind).await).await?;
        let rate = count as f64 / begun.elapsed().as_secs_f64();
        sleep(SETTLE).await;
        Ok(rate)
    }

    async fn compare_costs(&self, reference: f64, figures: &mut Figures) -> Result<()> {
        // Warms up both sides.
        in_turns(1, async |side| self.per_second(side, Kind::Transfer, 8).await).await?;
        // The nests also run while SQL has its turn, and SQL mustn't pay for them.
        let idle = self.cost(async || Ok(())).await?;
        let costs = in_turns(self.plan.rounds, async |side| {
            let cost = self.cost(async || self.trade(side, Kind::Transfer).await).await?;
            Ok(if side == Side::Sql { cost.for_each_since(&idle, 1.0) } else { cost })
        })
        .await?;
        let ratio = median(&costs, |(flock, sql)| flock.server_micros / sql.server_micros);
        figures.show("Transfer, server's µs", median(&costs, |(flock, _)| flock.server_micros));
        figures.show("Transfer, server's µs, of these for idle nests", idle.server_micros);
        figures.show("Transfer in SQL, server's µs", median(&costs, |(_, sql)| sql.server_micros));
        figures.cost_ratio("Transfer, server's µs ÷ SQL", ratio, reference);
        figures.show("Transfer, service's µs", median(&costs, |(flock, _)| flock.own_micros));
        compare(figures, "Transfer, bytes of WAL", &costs, |cost| cost.wal_bytes);
        Ok(())
    }

    /// What a request costs if they arrive at the moderate rate, without waiting for earlier answers.
    async fn cost(&self, request: impl AsyncFn() -> Result<()>) -> Result<Meters> {
        let count = (2.0 * self.plan.span.as_secs_f64() * MODERATE_RATE).ceil();
        let gap = Duration::from_secs_f64(1.0 / MODERATE_RATE);
        let before = Meters::read(&self.admin).await?;
        let begun = Instant::now();
        let arrive = async |number: u32| {
            sleep_until((begun + gap * number).into()).await;
            request().await
        };
        try_join_all((0..count as u32).map(arrive)).await?;
        sleep(SETTLE).await;
        Ok(Meters::read(&self.admin).await?.for_each_since(&before, count))
    }

    async fn audit_and_close(self) -> Result<()> {
        let mut expected = self.expected_in_flock.into_inner();
        // Shows that the keys are in force.
        for kind in [Kind::Transfer, Kind::Cart] {
            let repeated = Trade::draw(kind, self.plan.accounts);
            self.nests.make(&repeated).await?;
            self.nests.make(&repeated).await?;
            expected.enter(&repeated);
        }
        self.nests.read(&expected).await?.check(&expected).context("Flock's books")?;
        let expected = self.expected_in_sql.into_inner();
        pool::read(&self.admin).await?.check(&expected).context("SQL's books")?;
        self.nests.leave().await
    }
}
