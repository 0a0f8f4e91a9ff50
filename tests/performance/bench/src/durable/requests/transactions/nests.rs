//! The trades with Flock. The nests share this process, and get the requests in turn.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, anyhow};
use flock_actix::transactions::Transact as _;
use flock_actix::{Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use super::trades::{Amounts, Books, Cart, PRICE, STOCK, Trade};
use crate::durable::requests::scenes::Request;

/// An idle time that no run reaches.
const AWAKE: Duration = Duration::from_hours(1);

/// The calls in flight while all birds are created or read.
const IN_FLIGHT: usize = 250;

#[derive(Hatch)]
struct Account(Stored<i64>);

#[species("account", id = u64)]
impl Account {
    pub(crate) fn change(&mut self, cents: i64) -> i64 {
        *self.0.write() += cents;
        *self.0.read()
    }

    pub(crate) fn balance(&self) -> i64 {
        *self.0.read()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Stock {
    units: i64,
    price: i64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SoldOut;

#[derive(Hatch)]
struct Item(Stored<Stock>);

#[species("item", id = u64)]
impl Item {
    pub(crate) fn restock(&mut self) -> i64 {
        *self.0.write() = Stock { units: STOCK, price: PRICE };
        STOCK
    }

    /// Returns the price.
    pub(crate) fn take_one(&mut self) -> Result<i64, SoldOut> {
        if self.0.read().units == 0 {
            return Err(SoldOut);
        }
        self.0.write().units -= 1;
        Ok(self.0.read().price)
    }

    pub(crate) fn units(&self) -> i64 {
        self.0.read().units
    }
}

#[derive(Hatch)]
struct Order(Stored<i64>);

#[species("order", id = u64)]
impl Order {
    pub(crate) fn place(&mut self, cents: i64) {
        *self.0.write() = cents;
    }

    pub(crate) fn total(&self) -> i64 {
        *self.0.read()
    }
}

pub(super) struct Nests {
    all: Vec<Flock>,
    requests: Cell<usize>,
}

impl Nests {
    /// Also creates the accounts and the items, which stay awake.
    pub(super) async fn start(url: &str, count: usize, books: &Books) -> Result<Self> {
        let mut all = Vec::new();
        for _ in 0..count {
            let nest = Flock::builder("transactions").store(url).bind("127.0.0.1:0");
            let nest = nest.species::<Account>().species::<Item>().species::<Order>();
            all.push(nest.idle_after::<Account>(AWAKE).idle_after::<Item>(AWAKE).join().await?);
        }
        let nests = Self { all, requests: Cell::new(0) };
        nests
            .ask(&books.accounts, async |nest, id| Ok(nest.by_id::<Account>(id)?.change(0).await?))
            .await?;
        nests
            .ask(&books.items, async |nest, id| Ok(nest.by_id::<Item>(id)?.restock().await?))
            .await?;
        Ok(nests)
    }

    pub(super) async fn make(&self, trade: &Trade) -> Result<()> {
        match trade {
            Trade::Transfer(request) => transfer(self.next(), request).await,
            Trade::Cart(cart) => check_out(self.next(), cart).await,
        }
    }

    /// Reads the birds that `books` names.
    pub(super) async fn read(&self, books: &Books) -> Result<Books> {
        let balance =
            async |nest: &Flock, id: u64| Ok(nest.by_id::<Account>(id)?.balance().await?);
        let units = async |nest: &Flock, id: u64| Ok(nest.by_id::<Item>(id)?.units().await?);
        let total = async |nest: &Flock, id: u64| Ok(nest.by_id::<Order>(id)?.total().await?);
        Ok(Books {
            accounts: self.ask(&books.accounts, balance).await?,
            items: self.ask(&books.items, units).await?,
            orders: self.ask(&books.orders, total).await?,
        })
    }

    pub(super) async fn leave(self) -> Result<()> {
        try_join_all(self.all.iter().map(Flock::leave)).await?;
        Ok(())
    }

    fn next(&self) -> &Flock {
        &self.all[self.requests.replace(self.requests.get() + 1) % self.all.len()]
    }

    async fn ask(
        &self,
        ids: &Amounts,
        call: impl AsyncFn(&Flock, u64) -> Result<i64>,
    ) -> Result<Amounts> {
        let answer = async |id| anyhow::Ok((id, call(self.next(), id).await?));
        stream::iter(ids.keys().copied())
            .map(answer)
            .buffer_unordered(IN_FLIGHT)
            .try_collect()
            .await
    }
}

async fn transfer(nest: &Flock, request: &Request) -> Result<()> {
    let from = nest.by_id::<Account>(request.from)?;
    let to = nest.by_id::<Account>(request.to)?;
    let outcome = from
        .transaction("transfer", &request.key, &request.to)
        .with(&to)
        .run(async |tx| {
            tx.call(from.change(-1)).await;
            tx.call(to.change(1)).await;
            Ok(())
        })
        .await?;
    outcome.map_err(|()| anyhow!("a transfer was undone"))
}

async fn check_out(nest: &Flock, cart: &Cart) -> Result<()> {
    let order = nest.by_id::<Order>(cart.order)?;
    let account = nest.by_id::<Account>(cart.account)?;
    let items = cart.items.iter().map(|id| nest.by_id::<Item>(*id));
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let outcome = order
        .transaction("check out", &cart.key, &(cart.account, cart.items))
        .with(&account)
        .with_all(&items)
        .run(async |tx| {
            let mut total = 0_i64;
            for item in &items {
                total += tx.call(item.take_one()).await?;
            }
            tx.call(account.change(-total)).await;
            tx.call(order.place(total)).await;
            Ok(())
        })
        .await?;
    outcome.map_err(|SoldOut| anyhow!("an item is sold out"))
}
