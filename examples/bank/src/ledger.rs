//! The lines of an account, and the tables in SQL.

use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};

use super::account::Account;

/// One change of a balance.
#[derive(Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) cents: i64,
    pub(crate) why: String,
}

/// A row of `bank_ledger`.
#[derive(ViewRow, Serialize, Deserialize)]
pub(crate) struct LedgerRow {
    #[key]
    account: u32,
    #[key]
    position: u64,
    cents: i64,
    why: String,
}

#[view("ledger", of = Account, log = "ledger", index(account))]
fn ledger(account: u32, position: u64, line: &Line) -> LedgerRow {
    LedgerRow { account, position, cents: line.cents, why: line.why.clone() }
}

/// A row of `bank_balances`, which `book` makes. `balance` is `opening` plus the account's lines.
#[derive(ViewRow, Serialize, Deserialize)]
pub(crate) struct BalanceRow {
    #[key]
    pub(crate) account: u32,
    pub(crate) opening: i64,
    pub(crate) balance: i64,
}
