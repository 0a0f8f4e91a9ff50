mod block_1 {
    use std::time::SystemTime;

    use flock_actix::prelude::*;
    use flock_actix::reminders::Cron;

    #[derive(Hatch)]
    struct Board {
        expired_today: Stored<u32>,
        cards: StoredMap<u64, String>,
    }

    #[species("board", id = u64)]
    impl Board {
        pub fn add(&mut self, card: u64, title: String, until: SystemTime) -> Result<(), MethodError> {
            self.cards.insert(card, title);
            self.expired_today.remind_with(&format!("card-{card}"), until, &card)?;
            self.expired_today.remind("midnight", Cron::new("0 0 * * *", "Europe/Berlin")?)?;
            Ok(())
        }

        fn expire(&mut self, due: Due<u64>) {
            self.cards.remove(&due.value);
            *self.expired_today.write() += 1; // takes effect once
        }

        fn midnight(&mut self, _: Reminder) {
            *self.expired_today.write() = 0;
        }
    }
}

mod block_2 {
    use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
    use flock_actix::prelude::*;

    #[derive(serde::Serialize, serde::Deserialize)]
    struct SendInvoices;

    impl Job for SendInvoices {
        type Output = u32;

        async fn run(self, _: Attempt) -> Result<u32, AttemptError> {
            Ok(0) // the number of invoices
        }
    }

    #[derive(Hatch)]
    struct Nightly { sent: Stored<u32> }

    #[species("nightly")]
    impl Nightly {
        #[schedule("0 3 * * *", zone = "Europe/Berlin")]
        fn invoices(&mut self) -> Result<(), MethodError> { // may also take `due: SystemTime`
            // Skips this run while the last is unfinished. Otherwise equal jobs pile up in an outage.
            if !self.sent.jobs().iter().any(|job| job.name == "invoices") {
                self.sent.run("invoices", SendInvoices)?;
            }
            Ok(())
        }

        fn were_sent(&mut self, done: Done<SendInvoices>) {
            *self.sent.write() += done.result.unwrap_or(0);
        }
    }
}
