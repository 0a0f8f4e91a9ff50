//! The bird: keeps the balance of one account, and pays into other accounts.

use flock_actix::{Flock, Gone, Hatching, Stored, Undelivered, species};
use serde::{Deserialize, Serialize};

/// The accounts are numbered from 0, and each begins with the same balance.
pub(crate) const ACCOUNTS: u32 = 100;
pub(crate) const OPENING_CENTS: i64 = 10_000;

pub(crate) struct Account {
    book: Stored<Book>,
    flock: Flock,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Book {
    pub(crate) cents: i64,
    /// How many transfers this account has paid, declined and received.
    pub(crate) paid: usize,
    pub(crate) declined: usize,
    pub(crate) received: usize,
}

/// Each outcome is final: a repeat with the same key gets it, too.
#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    Paid,
    Declined,
    /// The payment can't be sent, for example because too many others are on their way.
    Refused(String),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Statement {
    #[serde(flatten)]
    pub(crate) book: Book,
    /// The payments of this account that may not have arrived yet.
    pub(crate) on_their_way: usize,
}

#[species("account", id = u32)]
impl Account {
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < ACCOUNTS, Gone);
        let book = bird.state_with(1, |_| Ok(Book { cents: OPENING_CENTS, ..Book::default() }))?;
        Ok(Self { book, flock: bird.flock() })
    }

    /// Pays into another account. A refusal is no `Err`, which would also undo its count.
    pub(crate) fn pay(&mut self, payee: u32, cents: i64) -> Outcome {
        let outcome = self.transfer(payee, cents);
        let outcome = outcome.unwrap_or_else(|error| Outcome::Refused(error.to_string()));
        match outcome {
            Outcome::Paid => self.book.write().paid += 1,
            Outcome::Declined | Outcome::Refused(_) => self.book.write().declined += 1,
        }
        outcome
    }

    pub(crate) fn show(&self) -> Statement {
        Statement { book: self.book.read().clone(), on_their_way: self.book.outbox_len() }
    }

    #[message(type = Deposit, transparent)]
    pub(crate) fn deposit(&mut self, cents: i64) {
        let mut book = self.book.write();
        book.cents += cents;
        book.received += 1;
    }

    #[message(name = "refund")]
    fn refund(&mut self, back: Undelivered<Deposit>) {
        let cents = back.message.cents;
        if back.may_have_arrived {
            // A refund might make money.
            return eprintln!("check by hand whether {} has got {cents} cents", back.to);
        }
        self.deposit(cents);
    }
}

impl Account {
    fn transfer(&mut self, payee: u32, cents: i64) -> anyhow::Result<Outcome> {
        if self.book.read().cents < cents {
            return Ok(Outcome::Declined);
        }
        // The deposit and the new balance commit together.
        self.book.send(&self.flock.by_id::<Self>(payee)?, Deposit { cents })?;
        self.book.write().cents -= cents;
        Ok(Outcome::Paid)
    }
}
