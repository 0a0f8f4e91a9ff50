mod block_1 {
    use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
    use flock_actix::prelude::*;
    use serde::{Deserialize, Serialize};

    struct Payments; // your client, passed to `Builder::data`

    impl Payments {
        async fn charge(&self, _key: &str, _cents: u64) -> std::io::Result<Option<String>> {
            Ok(Some("a receipt".into()))
        }
    }

    #[derive(Serialize, Deserialize)]
    struct Charge { cents: u64 }

    impl Job for Charge {
        type Output = String;

        async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
            let payments = attempt.data::<Payments>()?;
            // `?` makes a transient error, which is retried. The key is the same for all attempts.
            let receipt = payments.charge(attempt.key(), self.cents).await?;
            receipt.ok_or(AttemptError::permanent("the card was declined"))
        }
    }

    #[derive(Default, PartialEq, Serialize, Deserialize)]
    enum Status { #[default] Open, Charging, Paid(String), Unclear(String) }

    #[derive(Hatch)]
    struct Order(Stored<Status>);

    #[species("order", id = u64)]
    impl Order {
        pub fn pay(&mut self, cents: u64) -> Result<(), MethodError> {
            if *self.0.read() != Status::Open {
                return Err("the order isn't open".into());
            }
            *self.0.write() = Status::Charging;
            self.0.run("charge", Charge { cents })?; // starts after the commit
            Ok(())
        }

        fn charged(&mut self, done: Done<Charge>) { // takes effect once, and may start the next job
            *self.0.write() = match done.result {
                Ok(receipt) => Status::Paid(receipt),
                Err(failure) if failure.may_have_run => Status::Unclear(done.key),
                Err(_) => Status::Open,
            };
        }
    }
}
