//! The lines of an account, and the tables in SQL.

use flock_actix::views::{Table, ViewRow};
use serde::{Deserialize, Serialize};

use super::account::Account;

/// One change of a balance, and a row of `bank_ledger`.
#[derive(Serialize, Deserialize, Table)]
#[table("ledger", of = Account, log = "ledger", id = account, index(account))]
pub(crate) struct Line {
    pub(crate) cents: i64,
    pub(crate) why: String,
}

/// A row of `bank_balances`, which `book` makes. `balance` is `opening` plus the account's lines.
#[derive(ViewRow, Serialize, Deserialize)]
pub(crate) struct BalanceRow {
    #[key]
    pub(crate) account: u32,
    pub(crate) opening: i64,
    pub(crate) balance: i64,
}
