//! The jobs of a `JournalBird`, from version 0.1.3 on. This code runs in the nest under test.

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

/// Version 0.1.3 knows no limit, key or checkpoint, and must still finish an errand that has them.
impl Job for Errand {
    type Output = String;

    #[cfg(not(feature = "since-0-1-4"))]
    const POLICY: JobPolicy = STUBBORN;

    #[cfg(feature = "since-0-1-4")]
    const POLICY: JobPolicy = STUBBORN.at_once_per_key(3);

    #[cfg(feature = "since-0-1-4")]
    fn limit_key(&self) -> Option<String> {
        Some("errands".into())
    }

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        #[cfg(feature = "since-0-1-4")]
        attempt.checkpoint(&attempt.number()).await?;
        let here = attempt.flock().name();
        match self.elsewhere {
            Hitch::AttemptHangs if here != self.nest => std::future::pending().await,
            Hitch::AttemptFails if here != self.nest => Err(AttemptError::passing("not here")),
            _ => Ok(format!("{} ran on {here}", attempt.key())),
        }
    }
}
