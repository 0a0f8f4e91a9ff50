//! The state of an account in release 1.

use flock_actix::views::view;
use serde::{Deserialize, Serialize};

use super::account::{Account, OPENING_CENTS};
use super::ledger::BalanceRow;

#[derive(Serialize, Deserialize)]
pub(crate) struct Book {
    cents: i64,
    /// The balance before the ledger's first line, or `None` until there is one.
    opening: Option<i64>,
    /// How many transfers this account has paid, declined and received.
    pub(crate) paid: usize,
    pub(crate) declined: usize,
    pub(crate) received: usize,
}

impl Default for Book {
    fn default() -> Self {
        Self { cents: OPENING_CENTS, opening: None, paid: 0, declined: 0, received: 0 }
    }
}

impl Book {
    pub(crate) fn cents(&self) -> i64 {
        self.cents
    }

    pub(crate) fn add(&mut self, cents: i64) {
        self.opening.get_or_insert(self.cents);
        self.cents += cents;
    }
}

#[view("balances", of = Account)]
fn balances(account: u32, book: &Book) -> BalanceRow {
    BalanceRow { account, opening: book.opening.unwrap_or(book.cents), balance: book.cents }
}
