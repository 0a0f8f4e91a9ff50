//! The birds on nests in this process. The tests move the clock, and deliver the webhooks.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use actix_web::web::Data;
use anyhow::Result;
use flock_actix::BirdRef;
use flock_actix::testing::TestFlock;
use shop::customer::{Customer, CustomerCalls, Profile};
use shop::lists::Ticket;
use shop::order::{HOLD_FOR, Money, Order, OrderCalls, OrderState, Step};
use shop::provider::Provider;
use shop::random_id;
use shop::sandbox::Sandbox;
use shop::show::{Seat, Show, ShowCalls};
use uuid::Uuid;

use crate::nests::{PROVIDER_KEY, sandbox};

const MINUTE: Duration = Duration::from_mins(1);
pub const DAY: Duration = Duration::from_hours(24);
const ADA: Uuid = Uuid::from_u128(1);

/// Moves the clock to 12:00 UTC, far from the nightly report, and forgets the mails until then.
pub async fn begin_at_noon(nests: &TestFlock, sandbox: &Sandbox) -> Result<()> {
    nests.nest(0).view::<Ticket>().filled().await?;
    let now = nests.nest(0).clock().now().duration_since(UNIX_EPOCH)?;
    let since_midnight = Duration::from_secs(now.as_secs() % DAY.as_secs());
    nests.advance(DAY + DAY / 2 - since_midnight).await;
    sandbox.ledger().mails.clear();
    Ok(())
}

struct Shop {
    nests: TestFlock,
    sandbox: Data<Sandbox>,
}

impl Shop {
    async fn open() -> Result<Self> {
        let sandbox = sandbox();
        let provider = Provider::new(&sandbox.url, PROVIDER_KEY)?;
        let nests = TestFlock::with(2, move |nest| shop::describe(nest, provider.clone())).await;
        begin_at_noon(&nests, &sandbox).await?;
        let profile = Profile { name: "Ada".into(), email: "ada@example.com".into() };
        nests.nest(0).by_id::<Customer>(ADA)?.sign_up(profile).await?.unwrap();
        Ok(Self { nests, sandbox })
    }

    /// Orders one seat in each of these shows.
    async fn place(&self, seats: &[(usize, u8)]) -> Result<BirdRef<Order>> {
        let order = self.nests.nest(0).by_id::<Order>(random_id())?;
        let seats = seats.iter().map(|&(show, seat)| (show, [seat].into())).collect();
        order.place(ADA, seats).await?.unwrap();
        self.nests.advance(Duration::ZERO).await;
        Ok(order)
    }

    async fn pay(&self, order: &BirdRef<Order>, card: &str) -> Result<()> {
        order.pay(ADA, card.into()).await?.unwrap();
        self.nests.advance(MINUTE).await;
        Ok(())
    }

    /// Delivers the webhook of the only charge twice.
    async fn announce(&self, order: &BirdRef<Order>) -> Result<()> {
        let charges: Vec<_> = self.sandbox.ledger().charges.keys().cloned().collect();
        assert_eq!(charges.len(), 1);
        for _ in 0..2 {
            order.money_came(charges[0].clone()).await?.unwrap();
            self.nests.advance(MINUTE).await;
        }
        Ok(())
    }

    async fn state(&self, order: &BirdRef<Order>) -> Result<OrderState> {
        Ok(self.nests.nest(0).stored_state(order).await?.unwrap())
    }

    async fn seats(&self, show: usize) -> Result<BTreeMap<u8, Seat>> {
        Ok(self.nests.nest(0).by_id::<Show>(show)?.seat_map().await?)
    }
}

#[actix_web::test]
async fn an_order_holds_seats_in_both_shows_or_in_neither() -> Result<()> {
    let shop = Shop::open().await?;
    let first = shop.place(&[(1, 5), (2, 5)]).await?;
    let second = shop.place(&[(0, 5), (2, 5)]).await?;
    assert_eq!(shop.state(&first).await?.step, Step::Unpaid);
    assert_eq!(shop.state(&second).await?.step, Step::SeatsTaken);
    let held = BTreeMap::from([(5, Seat::Held)]);
    assert_eq!(shop.seats(0).await?, BTreeMap::new());
    assert_eq!([shop.seats(1).await?, shop.seats(2).await?], [held.clone(), held]);
    Ok(())
}

#[actix_web::test]
async fn seats_are_free_after_ten_minutes_and_late_money_is_refunded() -> Result<()> {
    let shop = Shop::open().await?;
    let order = shop.place(&[(0, 5)]).await?;
    shop.pay(&order, "good").await?;
    shop.nests.advance(HOLD_FOR - 4 * MINUTE).await;
    assert_eq!(shop.seats(0).await?, [(5, Seat::Held)].into());
    shop.nests.advance(3 * MINUTE).await;
    assert_eq!(shop.seats(0).await?, BTreeMap::new());

    shop.announce(&order).await?;
    let state = shop.state(&order).await?;
    assert_eq!(state.step, Step::Expired);
    assert_eq!(state.payments.into_values().collect::<Vec<_>>(), [Money::Refunded]);
    let ledger = shop.sandbox.ledger();
    assert_eq!((ledger.refunds.len(), ledger.mails.len()), (1, 0));
    Ok(())
}

#[actix_web::test]
async fn a_second_card_buys_the_seat_and_the_nightly_report_counts_it_once() -> Result<()> {
    let shop = Shop::open().await?;
    let order = shop.place(&[(0, 5)]).await?;
    shop.pay(&order, "declined").await?;
    assert_eq!(shop.state(&order).await?.step, Step::Declined);
    shop.pay(&order, "good").await?;
    shop.announce(&order).await?;

    shop.nests.advance(2 * DAY).await;
    assert_eq!(shop.seats(0).await?, [(5, Seat::Sold)].into());
    let mails = shop.sandbox.ledger().mails.clone();
    let to: Vec<_> = mails.iter().map(|(to, _)| to.as_str()).collect();
    assert_eq!(to, ["ada@example.com", "owner@example.com", "owner@example.com"]);
    assert!(mails[1].1.ends_with(": 1") && mails[2].1.ends_with(": 0"), "{mails:?}");
    Ok(())
}
