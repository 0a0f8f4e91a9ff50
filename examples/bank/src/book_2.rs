//! The state of an account in release 2, which counts thousandths of a cent, so that a later release
//! can pay interest.

use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::view;
use serde::{Deserialize, Serialize};

use super::account::{Account, OPENING_CENTS};
use super::ledger::BalanceRow;

#[derive(Serialize, Deserialize)]
pub(crate) struct Book {
    millicents: i64,
    /// The cents before the ledger's first line, or `None` until there is one.
    opening: Option<i64>,
    /// How many transfers this account has paid, declined and received.
    pub(crate) paid: usize,
    pub(crate) declined: usize,
    pub(crate) received: usize,
}

impl Default for Book {
    fn default() -> Self {
        Self { millicents: OPENING_CENTS * 1000, opening: None, paid: 0, declined: 0, received: 0 }
    }
}

impl Book {
    pub(crate) fn cents(&self) -> i64 {
        self.millicents / 1000
    }

    pub(crate) fn add(&mut self, cents: i64) {
        self.opening.get_or_insert(self.cents());
        self.millicents += cents * 1000;
    }
}

/// The `Book` of release 1.
#[derive(Serialize, Deserialize)]
pub(crate) struct BookV1 {
    cents: i64,
    opening: Option<i64>,
    paid: usize,
    declined: usize,
    received: usize,
}

#[versioned]
impl Versioned for Book {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        let BookV1 { cents, opening, paid, declined, received } = old.decode()?;
        Ok(Self { millicents: cents * 1000, opening, paid, declined, received })
    }

    /// Flock stores a balance of whole cents as a `BookV1`, so release 1 can read it.
    fn downgrade(&self) -> Option<BookV1> {
        let Self { millicents, opening, paid, declined, received } = *self;
        let old = BookV1 { cents: self.cents(), opening, paid, declined, received };
        (millicents % 1000 == 0).then_some(old)
    }
}

// `continues` lets both releases write the same rows. `bank-2 check` prints its text.
#[view("balances", of = Account, continues = "d7b3cc1954c570fe-ae773ffa-f30d3d84")]
fn balances(account: u32, book: &Book) -> BalanceRow {
    BalanceRow { account, opening: book.opening.unwrap_or(book.cents()), balance: book.cents() }
}
