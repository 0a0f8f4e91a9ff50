//! Sells the tickets for one concert, which all buyers want at the same moment.

use flock_actix::BirdRef;
use flock_actix::calls::CallError;
use flock_actix::prelude::*;
use flock_actix::transactions::Transact;
use serde::{Deserialize, Serialize};

use crate::account::{Account, AccountCalls, Outcome};

pub(crate) const CONCERT: u32 = 1;
pub(crate) const TICKETS: u32 = 50;
pub(crate) const PRICE_CENTS: i64 = 100;
/// The account that gets the money.
pub(crate) const SELLER: u32 = 0;

#[derive(Serialize, Deserialize)]
pub(crate) enum NoTicket {
    Declined,
    SoldOut,
}

#[derive(Hatch)]
pub(crate) struct Concert {
    sold: Stored<u32>,
}

#[species("concert", id = u32)]
impl Concert {
    /// Returns the ticket's number.
    pub(crate) fn sell(&mut self) -> Result<u32, NoTicket> {
        if *self.sold.read() == TICKETS {
            return Err(NoTicket::SoldOut);
        }
        *self.sold.write() += 1;
        Ok(*self.sold.read())
    }
}

pub(crate) struct Purchase {
    /// The idempotency key, which belongs to the buyer.
    pub(crate) key: String,
    pub(crate) buyer: BirdRef<Account>,
    pub(crate) concert: BirdRef<Concert>,
    pub(crate) seller: BirdRef<Account>,
}

impl Purchase {
    pub(crate) async fn make(&self) -> Result<Result<u32, NoTicket>, CallError> {
        let Self { key, buyer, concert, seller } = self;
        let purchase = buyer.transaction("buy a ticket", key, &CONCERT).with(concert).with(seller);
        let purchase = purchase.run(async |tx| {
            if tx.call(buyer.withdraw(SELLER, PRICE_CENTS)).await != Outcome::Paid {
                return Err(NoTicket::Declined);
            }
            // The busy birds come last, because the next buyer waits from here on.
            let ticket = tx.call(concert.sell()).await?; // "sold out" undoes the payment
            tx.call(seller.deposit(PRICE_CENTS)).await;
            Ok(ticket)
        });
        purchase.await
    }
}
