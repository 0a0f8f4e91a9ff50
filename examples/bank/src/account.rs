//! The bird: keeps the balance of one account, and pays into other accounts.

use actix::prelude::*;
use flock_actix::{Bird, ById, Flock, Gone, Hatching, Stored, Undelivered, bird};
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

/// Asks the payer's bird to pay.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Outcome")]
pub(crate) struct Pay {
    pub(crate) payee: u32,
    pub(crate) cents: i64,
}

/// Each outcome is final: a repeat with the same key gets it, too.
#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    Paid,
    Declined,
    /// The payment can't be sent, for example because too many others are on their way.
    Refused(String),
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Deposit(i64);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Statement")]
pub(crate) struct Show;

#[derive(Serialize, Deserialize)]
pub(crate) struct Statement {
    #[serde(flatten)]
    pub(crate) book: Book,
    /// The payments of this account that may not have arrived yet.
    pub(crate) on_their_way: usize,
}

bird!(Account as "account", durable { Pay, Deposit, Show, Undelivered<Deposit> as "refund" });

impl Actor for Account {
    type Context = Context<Self>;
}

impl ById for Account {
    const PREFIX: &str = "account-";
}

impl Bird for Account {
    type Args = u32;

    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < ACCOUNTS, Gone);
        let book = bird.state_with(1, |_| Ok(Book { cents: OPENING_CENTS, ..Book::default() }))?;
        Ok(Self { book, flock: bird.flock() })
    }
}

impl Account {
    fn pay(&mut self, Pay { payee, cents }: Pay) -> anyhow::Result<Outcome> {
        if self.book.read().cents < cents {
            return Ok(Outcome::Declined);
        }
        // The deposit and the new balance commit together.
        self.book.send(&self.flock.by_id::<Self>(payee)?, Deposit(cents))?;
        self.book.write().cents -= cents;
        Ok(Outcome::Paid)
    }
}

impl Handler<Pay> for Account {
    type Result = MessageResult<Pay>;

    fn handle(&mut self, pay: Pay, _: &mut Context<Self>) -> Self::Result {
        let outcome = self.pay(pay).unwrap_or_else(|error| Outcome::Refused(error.to_string()));
        match outcome {
            Outcome::Paid => self.book.write().paid += 1,
            Outcome::Declined | Outcome::Refused(_) => self.book.write().declined += 1,
        }
        MessageResult(outcome)
    }
}

impl Handler<Deposit> for Account {
    type Result = ();

    fn handle(&mut self, Deposit(cents): Deposit, _: &mut Context<Self>) {
        let mut book = self.book.write();
        book.cents += cents;
        book.received += 1;
    }
}

impl Handler<Undelivered<Deposit>> for Account {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Deposit>, ctx: &mut Context<Self>) {
        if back.may_have_arrived {
            // A refund might make money.
            return eprintln!("check by hand whether {} has got {} cents", back.to, back.message.0);
        }
        self.handle(back.message, ctx);
    }
}

impl Handler<Show> for Account {
    type Result = MessageResult<Show>;

    fn handle(&mut self, _: Show, _: &mut Context<Self>) -> Self::Result {
        MessageResult(Statement {
            book: self.book.read().clone(),
            on_their_way: self.book.outbox_len(),
        })
    }
}
