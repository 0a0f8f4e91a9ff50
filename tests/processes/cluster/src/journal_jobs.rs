//! The jobs of a `JournalBird`. This code runs in the nest under test.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Job, JobPolicy};
use serde::{Deserialize, Serialize};

use crate::protocol::{Errand, Hitch};

#[derive(Serialize, Deserialize)]
pub(crate) struct Echo(pub(crate) String);

impl Job for Echo {
    type Output = String;

    async fn run(self, _: Attempt) -> Result<String, AttemptError> {
        Ok(self.0)
    }
}

const STUBBORN: JobPolicy = JobPolicy::new()
    .attempts(u32::MAX)
    .backoff(Duration::from_millis(200), Duration::from_millis(500));

impl Job for Errand {
    type Output = String;

    const POLICY: JobPolicy = STUBBORN.at_once_per_key(3);

    fn limit_key(&self) -> Option<String> {
        Some("errands".into())
    }

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        attempt.checkpoint(&attempt.number()).await?;
        let here = attempt.flock().name();
        match self.elsewhere {
            Hitch::AttemptHangs if here != self.nest => std::future::pending().await,
            Hitch::AttemptFails if here != self.nest => Err(AttemptError::passing("not here")),
            _ => Ok(format!("{} ran on {here}", attempt.key())),
        }
    }
}
