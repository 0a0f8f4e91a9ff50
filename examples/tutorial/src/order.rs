//! One durable bird for each order, with a job, a view and a test.

use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::prelude::*;
use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub struct OrderState {
    customer: Option<String>,
    is_confirmed: bool,
}

#[derive(Hatch)]
pub struct Order {
    state: Stored<OrderState>, // as last committed, or the default
}

#[species("order", id = u64)]
impl Order {
    pub fn place(&mut self, customer: String) -> Result<(), MethodError> {
        if self.state.read().customer.is_some() {
            return Err("this order is already placed".into());
        }
        self.state.write().customer = Some(customer.clone());
        self.state.run("confirm", Confirm { customer })?; // starts after the commit
        Ok(())
    }

    fn confirmed(&mut self, done: Done<Confirm>) {
        self.state.write().is_confirmed = done.result.is_ok();
    }
}

#[derive(Serialize, Deserialize)]
struct Confirm {
    customer: String,
}

impl Job for Confirm {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        if attempt.number() == 1 {
            return Err(AttemptError::passing("the mail server is busy"));
        }
        println!("mail {} goes to {:?}", attempt.key(), self.customer);
        Ok(())
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub struct Orders {
    #[key]
    customer: String,
    #[key]
    id: u64,
    is_confirmed: bool,
}

#[view("orders", of = Order)]
fn orders(id: u64, order: &OrderState) -> Option<Orders> {
    Some(Orders { customer: order.customer.clone()?, id, is_confirmed: order.is_confirmed })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use flock_actix::testing::TestFlock;

    use super::*;

    #[actix_web::test]
    async fn an_order_is_confirmed_although_all_nests_die() -> anyhow::Result<()> {
        let mut flock = TestFlock::with(3, |nest| nest.species::<Order>().view::<Orders>()).await;
        flock.nest(0).by_id::<Order>(7)?.place("ada".into()).await??;

        flock.restart_all().await;
        flock.advance(Duration::from_secs(600)).await; // skips the pauses between attempts

        flock.nest(1).view::<Orders>().filled().await?;
        let orders = flock.nest(1).view::<Orders>().key("ada").all().await?;
        assert_eq!((orders.len(), orders[0].is_confirmed), (1, true));
        Ok(())
    }
}
