//! The trades in SQL, with prepared statements. Rows are locked in a fixed order, so nothing is repeated.

use std::cell::RefCell;

use anyhow::{Context as _, Result};
use tokio::sync::Semaphore;
use tokio_postgres::{Client, Statement};

use super::trades::{Amounts, Books, Cart, PRICE, STOCK, Trade};
use crate::durable::requests::scenes::CALLERS;
use crate::durable::requests::tables::{self, Connection};

/// Hands out the connection that was used last, so few callers use few connections.
pub(super) struct Pool {
    sessions: RefCell<Vec<Session>>,
    free: Semaphore,
}

/// A connection with the statements for carts.
struct Session {
    connection: Connection,
    take_item: Statement,
    pay_and_order: Statement,
}

impl Pool {
    pub(super) async fn create(url: &str, books: &Books) -> Result<Self> {
        let last_account = books.accounts.keys().next_back().context("no accounts")?;
        let connections = tables::create_pool(url, *last_account, CALLERS).await?;
        let db = &connections[0].db;
        // The birds of these orders have no view, so their table gets no second index.
        db.batch_execute(
            "CREATE TABLE items (id bigint PRIMARY KEY, units bigint CHECK (units >= 0), price bigint);
             CREATE TABLE cart_orders (id bigint PRIMARY KEY, cents bigint)",
        )
        .await?;
        let items: Vec<_> = books.items.keys().map(|id| id.cast_signed()).collect();
        let fill = "INSERT INTO items SELECT unnest($1::bigint[]), $2::bigint, $3::bigint";
        db.execute(fill, &[&items, &STOCK, &PRICE]).await?;
        let mut sessions = Vec::new();
        for connection in connections {
            sessions.push(Session::new(connection).await?);
        }
        Ok(Self { sessions: sessions.into(), free: Semaphore::new(CALLERS) })
    }

    pub(super) async fn make(&self, trade: &Trade) -> Result<()> {
        let _turn = self.free.acquire().await?;
        let session = self.sessions.borrow_mut().pop().context("a connection has failed")?;
        match trade {
            Trade::Transfer(request) => session.connection.transfer(request.clone()).await?,
            Trade::Cart(cart) => session.check_out(cart).await?,
        }
        self.sessions.borrow_mut().push(session);
        Ok(())
    }
}

impl Session {
    async fn new(connection: Connection) -> Result<Self> {
        let take_item = "UPDATE items SET units = units - 1 WHERE id = $1 RETURNING price";
        let pay_and_order =
            "WITH paid AS (UPDATE accounts SET cents = cents - $3::bigint WHERE id = $1)
                             INSERT INTO cart_orders VALUES ($2, $3)";
        Ok(Self {
            take_item: connection.db.prepare(take_item).await?,
            pay_and_order: connection.db.prepare(pay_and_order).await?,
            connection,
        })
    }

    /// The hot row stays locked for one further statement, which needs its price, and the commit.
    async fn check_out(&self, cart: &Cart) -> Result<()> {
        let db = &self.connection.db;
        db.batch_execute("BEGIN").await?;
        db.execute(&self.connection.add_key, &[&cart.key]).await?;
        let mut total = 0_i64;
        for item in cart.items {
            total += db.query_one(&self.take_item, &[&item.cast_signed()]).await?.get::<_, i64>(0);
        }
        let account = cart.account.cast_signed();
        db.execute(&self.pay_and_order, &[&account, &cart.order.cast_signed(), &total]).await?;
        Ok(db.batch_execute("COMMIT").await?)
    }
}

pub(super) async fn read(db: &Client) -> Result<Books> {
    let amounts = async |sql: &str| -> Result<Amounts> {
        let rows = db.query(sql, &[]).await?;
        Ok(rows.iter().map(|row| (row.get::<_, i64>(0).cast_unsigned(), row.get(1))).collect())
    };
    Ok(Books {
        accounts: amounts("SELECT id, cents FROM accounts").await?,
        items: amounts("SELECT id, units FROM items").await?,
        orders: amounts("SELECT id, cents FROM cart_orders").await?,
    })
}
