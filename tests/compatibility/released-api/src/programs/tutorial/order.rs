//! One durable bird for each order, with a job, a table and a test.

use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::prelude::*;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize, Table)]
#[table("orders", of = Order, list(ByCustomer = (customer, id)))]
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use flock_actix::testing::TestFlock;

    use super::*;

    #[actix_web::test]
    async fn an_order_is_confirmed_although_all_nests_die() -> anyhow::Result<()> {
        let mut flock = TestFlock::with(3, |nest| nest.species::<Order>()).await;
        flock.nest(0).by_id::<Order>(7)?.place("ada".into()).await??;

        flock.restart_all().await;
        flock.advance(Duration::from_secs(600)).await; // skips the pauses between attempts

        flock.nest(1).view::<ByCustomer>().filled().await?;
        let orders = flock.nest(1).view::<ByCustomer>().key("ada").all().await?;
        assert_eq!((orders.len(), orders[0].is_confirmed), (1, true));
        Ok(())
    }
}
