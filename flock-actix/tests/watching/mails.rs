//! A job whose value says what its provider answers.

use std::ops::Range;
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Job};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Mail {
    Accepted,
    /// The job is put off for an hour.
    Throttled(String),
    /// The job fails three times, and then pauses for an hour.
    Failed(String),
    /// The job has a limit key, and fails in the same way.
    FailedFor {
        tenant: String,
    },
    /// The job gives up.
    Refused(String),
}

impl Job for Mail {
    type Output = ();

    fn limit_key(&self) -> Option<String> {
        if let Self::FailedFor { tenant } = self { Some(tenant.clone()) } else { None }
    }

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let pause = if attempt.number() < 3 { Duration::ZERO } else { HOUR };
        match self {
            Self::Accepted => Ok(()),
            Self::Throttled(why) => Err(AttemptError::not_now(HOUR, why)),
            Self::Failed(why) => Err(AttemptError::retry_after(pause, why)),
            Self::FailedFor { .. } => Err(AttemptError::retry_after(pause, "status 503")),
            Self::Refused(why) => Err(AttemptError::permanent(why)),
        }
    }
}

#[derive(Hatch)]
pub(crate) struct Reader(Stored<()>);

#[species("reader", id = u32, jobs(Mail))]
impl Reader {
    fn notify(&mut self, mail: Mail) -> Result<String, MethodError> {
        Ok(self.0.run("mail", mail)?)
    }
}

pub(crate) async fn send(nest: &Flock, readers: Range<u32>, mail: Mail) {
    for id in readers {
        nest.by_id::<Reader>(id).unwrap().notify(mail.clone()).await.unwrap().unwrap();
    }
}
