//! An order: it holds seats in several shows, all or none, and waits ten minutes for the money.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use flock_actix::jobs::{Ask, Done};
use flock_actix::prelude::*;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::provider::{Charge, Mail, Refund};
use crate::refusal::{Refusal, require};
use crate::show::{Hold, PROGRAMME, SEATS, Seat, Settle, Show, ShowCalls};

pub const HOLD_FOR: Duration = Duration::from_mins(10);

/// The seats in each show.
pub type Seats = BTreeMap<usize, BTreeSet<u8>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Step {
    #[default]
    New,
    /// Waits for the show with this id.
    Holding(usize),
    Unpaid,
    Charging,
    Declined,
    Paid,
    SeatsTaken,
    Cancelled,
    Expired,
}

/// What has become of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Money {
    Kept,
    Refunding,
    Refunded,
    Owed,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, Table)]
#[table("orders", of = Order, row = OrderRow, order_by(placed))]
#[table(list(ByCustomer = (customer, placed)))]
pub struct OrderState {
    pub step: Step,
    pub customer: Uuid,
    pub seats: Seats,
    /// The price of a seat in each show when the order was placed.
    pub prices: BTreeMap<usize, u32>,
    pub cents: u32,
    pub placed: Option<SystemTime>,
    pub paid: Option<SystemTime>,
    /// By the provider's id of the charge.
    pub payments: BTreeMap<String, Money>,
}

#[derive(Hatch)]
pub struct Order {
    state: Stored<OrderState>,
    #[hatch(id)]
    id: Uuid,
    flock: Flock,
}

#[species("order", id = Uuid, jobs(Mail))]
impl Order {
    pub fn place(&mut self, customer: Uuid, seats: Seats) -> Result<(), Refusal> {
        let prices = prices(&seats)?;
        if self.step() != Step::New {
            return Err(Refusal::TooLate);
        }
        let cents = seats.iter().map(|(show, seats)| prices[show] * seats.len() as u32).sum();
        let placed = Some(self.flock.clock().now());
        let order = self.state.read().clone();
        *self.state.write() = OrderState { customer, seats, prices, cents, placed, ..order };
        self.state.remind("expiry", HOLD_FOR)?;
        self.hold_from(0)
    }

    fn held(&mut self, done: Done<Ask<Show, Hold>>) -> Result<(), Refusal> {
        match self.step() {
            Step::Holding(show) if done.result == Ok(true) => self.hold_from(show + 1),
            Step::Holding(_) => self.close(Step::SeatsTaken),
            step => self.close(step), // it has expired meanwhile, so this seat is freed, too
        }
    }

    pub fn pay(&mut self, customer: Uuid, card: String) -> Result<(), Refusal> {
        require(card.len() <= 100, "A card's token has at most 100 bytes.")?;
        self.check(customer, &[Step::Unpaid, Step::Declined])?;
        let cents = self.state.read().cents;
        self.state.run("charge", Charge { order: self.id, card, cents })?;
        self.state.write().step = Step::Charging;
        Ok(())
    }

    /// Only the webhook says that money has come. Until then, the order can expire.
    fn charged(&mut self, done: Done<Charge>) {
        if self.step() == Step::Charging && done.result.is_err_and(|error| !error.may_have_run) {
            self.state.write().step = Step::Declined;
        }
    }

    /// The provider's webhook. It can come late, and more than once.
    pub fn money_came(&mut self, charge: String) -> Result<(), Refusal> {
        if self.state.read().payments.contains_key(&charge) {
            return Ok(());
        }
        if self.step() != Step::Charging {
            self.state.write().payments.insert(charge.clone(), Money::Refunding);
            self.state.run("refund", Refund { charge })?;
            return Ok(());
        }
        self.state.write().payments.insert(charge, Money::Kept);
        self.state.write().paid = Some(self.flock.clock().now());
        let customer = Some(self.state.read().customer);
        let text = format!("Your tickets: {}", self.id);
        self.state.run("tickets", Mail { customer, text })?;
        self.close(Step::Paid)
    }

    fn refunded(&mut self, done: Done<Refund>) {
        let money = if done.result.is_ok() { Money::Refunded } else { Money::Owed };
        self.state.write().payments.insert(done.job.charge, money);
    }

    /// `None` while the order waits for its seats or for its payment.
    pub fn outcome(&self, customer: Uuid) -> Option<Result<Step, Refusal>> {
        match self.step() {
            _ if self.state.read().customer != customer => Some(Err(Refusal::NoSuchOrder)),
            Step::Holding(_) | Step::Charging => None,
            step => Some(Ok(step)),
        }
    }

    pub fn cancel(&mut self, customer: Uuid) -> Result<(), Refusal> {
        self.check(customer, &[Step::Unpaid, Step::Declined, Step::Charging])?;
        self.close(Step::Cancelled)
    }

    fn expire(&mut self, _: Reminder) -> Result<(), Refusal> {
        self.close(Step::Expired)
    }
}

impl Order {
    fn step(&self) -> Step {
        self.state.read().step
    }

    fn check(&self, customer: Uuid, steps: &[Step]) -> Result<(), Refusal> {
        if self.state.read().customer != customer {
            return Err(Refusal::NoSuchOrder);
        }
        if steps.contains(&self.step()) { Ok(()) } else { Err(Refusal::TooLate) }
    }

    /// Asks the shows one by one, so that two orders can't each take a half of what both want.
    fn hold_from(&mut self, first: usize) -> Result<(), Refusal> {
        let Some((show, seats)) = self.state.read().seats.clone().split_off(&first).pop_first()
        else {
            self.state.write().step = Step::Unpaid;
            return Ok(());
        };
        self.state.ask("hold", self.flock.by_id::<Show>(show)?.hold(self.id, seats))?;
        self.state.write().step = Step::Holding(show);
        Ok(())
    }

    fn close(&mut self, step: Step) -> Result<(), Refusal> {
        self.state.write().step = step;
        self.state.cancel_reminder("expiry");
        self.state.cancel_job("charge");
        let to = if step == Step::Paid { Seat::Sold } else { Seat::Free };
        let seats = self.state.read().seats.clone();
        for show in seats.keys() {
            self.state.deliver(&self.flock.by_id::<Show>(show)?, Settle { order: self.id, to })?;
        }
        Ok(())
    }
}

fn prices(seats: &Seats) -> Result<BTreeMap<usize, u32>, Refusal> {
    let count: usize = seats.values().map(BTreeSet::len).sum();
    require((1..=8).contains(&count), "An order has 1 to 8 seats.")?;
    for (&show, seats) in seats {
        let exist = show < PROGRAMME.len() && seats.last().is_some_and(|&last| last < SEATS);
        require(exist, "There is no such seat.")?;
    }
    Ok(seats.keys().map(|&show| (show, PROGRAMME[show].cents)).collect())
}
