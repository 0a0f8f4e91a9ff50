//! The office: one bird for the whole flock, which mails the sales to the owner each night.

use std::time::SystemTime;

use flock_actix::jobs::{Attempt, AttemptError, Job};
use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};

use crate::lists::Ticket;
use crate::provider::Mail;

#[derive(Hatch)]
pub struct Office {
    reported_until: Stored<Option<SystemTime>>,
    clock: Clock,
}

#[species("office", jobs(Report))]
impl Office {
    #[schedule("0 3 * * *", zone = "Europe/Berlin")]
    fn night(&mut self) -> Result<(), MethodError> {
        let to = self.clock.now();
        let from = self.reported_until.write().replace(to).unwrap_or(SystemTime::UNIX_EPOCH);
        self.reported_until.run("report", Report { from, to })?;
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Report {
    from: SystemTime,
    to: SystemTime,
}

impl Job for Report {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let sold = attempt.flock().view::<Ticket>().range(self.from..self.to).count().await?;
        let text = format!("Tickets sold since the last report: {sold}");
        Mail { customer: None, text }.run(attempt).await
    }
}
