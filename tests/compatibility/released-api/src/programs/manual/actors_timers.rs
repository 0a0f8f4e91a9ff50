mod block_1 {
    use std::time::Duration;

    use actix::prelude::*;
    use flock_actix::reminders::{Due, Retry};
    use flock_actix::{Bird, Hatching, bird, birds::HatchWhy};

    const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

    struct Lease;

    bird!(Lease as "lease" { Due<u64> as "rent" });

    impl Bird for Lease {
        type Args = u64;
        async fn hatch(cents: u64, bird: &Hatching) -> anyhow::Result<Self> {
            if bird.why() == HatchWhy::Start { // or each hatch would postpone it
                bird.reminders().remind("rent", bird.clock().now() + WEEK).every(WEEK).with(&cents).await?;
            }
            Ok(Lease)
        }
    }

    impl Actor for Lease {
        type Context = Context<Self>;
    }

    impl Handler<Due<u64>> for Lease {
        type Result = Result<(), Retry>;
        fn handle(&mut self, due: Due<u64>, _: &mut Context<Self>) -> Self::Result {
            Ok(println!("{} cents are due", due.value))
        }
    }
}
