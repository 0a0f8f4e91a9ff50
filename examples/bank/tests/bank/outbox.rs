//! Transfers by outbox, as the bank of Flock 0.1.4 has stored them. A nest in this process writes such a store.

use anyhow::{Result, ensure};
use flock_actix::birds::Hatching;
use flock_actix::prelude::*;
use flock_actix::state::Undelivered;
use serde::{Deserialize, Serialize};

use crate::database::{BALANCES, Database};
use crate::server::{RELEASE_1, Server};

#[derive(Default, Serialize, Deserialize)]
struct Book {
    cents: i64,
    paid: usize,
    declined: usize,
    received: usize,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Outcome {
    Paid,
    Declined,
}

/// Only account 1 hatches, so its deposit stays in the outbox.
#[derive(Hatch)]
struct OldAccount {
    book: Stored<Book>,
    flock: Flock,
}

#[species("account", id = u32)]
impl OldAccount {
    async fn hatch(id: u32, bird: &Hatching) -> Result<Self> {
        ensure!(id == 1, "not now");
        Self::fill(id, bird)
    }

    fn pay(&mut self, payee: u32, cents: i64) -> Outcome {
        *self.book.write() = Book { cents: 10_000 - cents, paid: 1, ..Book::default() };
        self.book.send(&self.flock.by_id::<Self>(payee).unwrap(), Deposit { cents }).unwrap();
        Outcome::Paid
    }

    #[message(type = Deposit, transparent)]
    fn deposit(&mut self, cents: i64) {
        self.book.write().cents += cents;
    }

    #[message(name = "refund")]
    fn refund(&mut self, back: Undelivered<Deposit>) {
        self.deposit(back.message.cents);
    }
}

#[actix_web::test]
async fn a_deposit_that_is_left_in_an_outbox_arrives_once() -> Result<()> {
    let database = Database::sqlite()?;
    let old = Flock::builder("bank").store(database.url()).species::<OldAccount>().local().await?;
    old.by_id::<OldAccount>(1)?.pay(2, 250).once("rent").await?;
    old.leave().await?;

    let server = Server::start(RELEASE_1, "nest-1", &database)?;
    assert_eq!(server.transfer("key=tea&payer=1&payee=2&cents=50")?.0, 200);
    assert_eq!(server.transfer("key=rent&payer=1&payee=2&cents=250")?.0, 200);
    database.wait_for(BALANCES, &["1|9700", "2|10300"])?;
    database.ensure_ledger_agrees()
}
