//! The bird: keeps the balance and the ledger of one account.

use flock_actix::birds::{Gone, Hatching};
use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::state::Undelivered;
use serde::{Deserialize, Serialize};

use super::book::Book;
use super::ledger::Line;

/// The accounts are numbered from 0, and each begins with the same balance.
pub(crate) const ACCOUNTS: u32 = 100;
pub(crate) const OPENING_CENTS: i64 = 10_000;
const MAX_CREDIT_CENTS: i64 = 1_000_000;

#[derive(Hatch)]
pub(crate) struct Account {
    book: Stored<Book>,
    #[hatch(log = "ledger")]
    ledger: StoredLog<Line>,
    flock: Flock,
}

/// Each outcome is final: a repeat with the same key gets it, too.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Paid,
    Declined,
    /// `pay` can't send the deposit, for example because too many others are on their way.
    Refused(String),
}

/// It has no `Book` in it, so that it stays the same when the type of the state changes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) cents: i64,
    pub(crate) paid: usize,
    pub(crate) declined: usize,
    pub(crate) received: usize,
    /// The deposits of `pay` that may not have arrived yet.
    pub(crate) on_their_way: usize,
}

#[species("account", id = u32)]
impl Account {
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < ACCOUNTS, Gone);
        Self::fill(id, bird)
    }

    /// The payer's half of a transfer. `deposit` is the payee's.
    pub(crate) fn withdraw(&mut self, payee: u32, cents: i64) -> Outcome {
        if !self.has(cents) {
            self.book.write().declined += 1;
            return Outcome::Declined;
        }
        self.post(-cents, format!("paid to account-{payee}"));
        self.book.write().paid += 1;
        Outcome::Paid
    }

    pub(crate) fn show(&self) -> Statement {
        let book = self.book.read();
        Statement {
            cents: book.cents(),
            paid: book.paid,
            declined: book.declined,
            received: book.received,
            on_their_way: self.book.outbox_len(),
        }
    }

    #[message(type = Deposit, transparent)]
    pub(crate) fn deposit(&mut self, cents: i64) {
        self.post(cents, "received".into());
        self.book.write().received += 1;
    }

    /// Takes money from outside the bank. A refusal is no `Err`, which would hold up later credits.
    #[message(inbox)]
    fn credit(&mut self, cents: i64, #[serde(default)] why: String) {
        if (1..=MAX_CREDIT_CENTS).contains(&cents) {
            self.post(cents, why);
        } else {
            self.post(0, format!("refused {cents} cents: {why}"));
        }
    }

    /// A transfer by outbox, for the keys that the bank of Flock 0.1.4 has stored. A new service
    /// needs neither this nor `refund`.
    pub(crate) fn pay(&mut self, payee: u32, cents: i64) -> Outcome {
        if self.has(cents)
            && let Err(error) = self.send_deposit(payee, cents)
        {
            self.book.write().declined += 1;
            return Outcome::Refused(error.to_string());
        }
        self.withdraw(payee, cents)
    }

    #[message(name = "refund")]
    fn refund(&mut self, back: Undelivered<Deposit>) {
        let cents = back.message.cents;
        if back.may_have_arrived {
            // A refund might make money.
            return eprintln!("check by hand whether {} has got {cents} cents", back.to);
        }
        self.post(cents, format!("returned from {}", back.to));
        self.book.write().received += 1;
    }
}

impl Account {
    fn has(&self, cents: i64) -> bool {
        self.book.read().cents() >= cents
    }

    fn send_deposit(&mut self, payee: u32, cents: i64) -> anyhow::Result<()> {
        Ok(self.book.send(&self.flock.by_id::<Self>(payee)?, Deposit { cents })?)
    }

    /// Each change of the balance goes through here, and so commits together with its line.
    fn post(&mut self, cents: i64, why: String) {
        self.book.write().add(cents);
        self.ledger.push(Line { cents, why });
    }
}
