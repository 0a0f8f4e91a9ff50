mod block_1 {
    use flock_actix::prelude::*;
    use flock_actix::state::Undelivered;

    #[derive(Hatch)]
    struct Account {
        cents: Stored<i64>,
        flock: Flock,
    }

    #[species("account", id = u64)]
    impl Account {
        pub fn pay(&mut self, to: u64, cents: i64) -> Result<i64, MethodError> {
            *self.cents.write() -= cents; // commits together with the message, or not at all
            self.cents.send(&self.flock.by_id::<Self>(to)?, Deposit { cents })?;
            Ok(self.balance())
        }

        #[message(type = Deposit)]
        fn deposit(&mut self, cents: i64) {
            *self.cents.write() += cents; // takes effect once
        }

        fn refund(&mut self, back: Undelivered<Deposit>) {
            match back.may_have_arrived {
                false => self.deposit(back.message.cents),
                true => eprintln!("check by hand whether {} has got {}", back.to, back.message.cents),
            }
        }

        pub fn balance(&self) -> i64 {
            *self.cents.read()
        }
    }
}

mod block_2 {
    use flock_actix::jobs::{Ask, Done};
    use flock_actix::prelude::*;

    #[derive(Hatch)]
    struct Customer(Stored<u32>);

    #[species("customer", id = u64)]
    impl Customer {
        #[message(type = Discount)]
        pub fn discount(&self) -> u32 {
            *self.0.read()
        }
    }

    #[derive(Hatch)]
    struct Offer { percent: Stored<Option<u32>>, flock: Flock }

    #[species("offer", id = u64)]
    impl Offer {
        pub fn prepare(&mut self, customer: u64) -> Result<(), MethodError> {
            let customer = self.flock.by_id::<Customer>(customer)?;
            self.percent.ask("discount", customer.discount())?;
            Ok(())
        }

        fn answered(&mut self, done: Done<Ask<Customer, Discount>>) {
            *self.percent.write() = done.result.ok();
        }
    }
}
