//! Wallets with a log, a view of it, and methods for the inbox.

use flock_actix::logs::{LogReader, StoredLog};
use flock_actix::state::StoredMap;
use flock_actix::views::{ViewRow, view};
use flock_actix::{BirdRef, Builder, Flock, Hatch, Stored, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

#[derive(Hatch)]
pub(crate) struct Wallet {
    cents: Stored<i64>,
    /// The ledger of an earlier build.
    old_lines: StoredMap<u32, i64>,
    #[hatch(log = "ledger")]
    ledger: StoredLog<i64>,
    #[hatch(log = "notes")]
    notes: StoredLog<String>,
}

#[species("wallet", id = u32)]
impl Wallet {
    /// Returns the balance. An overdraft is undone.
    #[message(inbox)]
    pub(crate) fn book(&mut self, cents: i64) -> Result<i64, String> {
        *self.cents.write() += cents;
        self.ledger.push(cents);
        Some(*self.cents.read()).filter(|cents| *cents >= 0).ok_or("the wallet is overdrawn".into())
    }

    pub(crate) fn book_all(&mut self, amounts: std::ops::Range<i64>) {
        for cents in amounts {
            *self.cents.write() += cents;
            self.ledger.push(cents);
        }
    }

    #[message(not_compared(request_id))]
    pub(crate) fn tip(&mut self, cents: i64, request_id: String) -> String {
        *self.cents.write() += cents;
        request_id
    }

    pub(crate) fn note(&mut self, bytes: usize) {
        self.notes.push("x".repeat(bytes));
    }

    pub(crate) fn trim(&mut self, before: u64, is_undone: bool) -> Result<(), String> {
        self.ledger.trim_before(before);
        if is_undone { Err("no".into()) } else { Ok(()) }
    }

    /// The length of the ledger, and its newest items.
    pub(crate) fn newest(&self) -> (u64, Vec<i64>) {
        (self.ledger.len(), self.ledger.newest_first().collect())
    }

    pub(crate) fn cents(&self) -> i64 {
        *self.cents.read()
    }

    pub(crate) fn set_old_lines(&mut self, count: u32) {
        self.old_lines.clear();
        (0..count).for_each(|number| _ = self.old_lines.insert(number, number.into()));
    }

    pub(crate) fn move_old_lines(&mut self) -> bool {
        self.ledger.move_from(&mut self.old_lines, |_, cents| cents)
    }
}

#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct Entry {
    #[key]
    pub(crate) id: u32,
    #[key]
    pub(crate) position: u64,
    pub(crate) cents: i64,
}

#[view("ledger", of = Wallet, log = "ledger")]
fn entries(id: u32, position: u64, cents: &i64) -> Entry {
    Entry { id, position, cents: *cents }
}

pub(crate) fn wallets(nest: Builder) -> Builder {
    nest.species::<Wallet>()
}

pub(crate) fn with_view(nest: Builder) -> Builder {
    wallets(nest).view::<Entry>()
}

pub(crate) fn wallet(nest: &Flock, id: u32) -> BirdRef<Wallet> {
    nest.by_id(id).unwrap()
}

pub(crate) fn ledger(nest: &Flock, id: u32) -> LogReader<i64> {
    LogReader::new(&wallet(nest, id), "ledger")
}

pub(crate) async fn book_all(nest: &Flock, id: u32, amounts: std::ops::Range<i64>) {
    wallet(nest, id).book_all(amounts).deadline(PATIENCE).await.unwrap();
}

/// All items of a wallet's ledger.
pub(crate) async fn items(nest: &Flock, id: u32) -> Vec<i64> {
    let mut items = Vec::new();
    let mut position = 0;
    loop {
        let page = ledger(nest, id).from(position, usize::MAX).await.unwrap();
        position = page.positions.end;
        items.extend(page.items);
        if position >= page.all.end {
            return items;
        }
    }
}
