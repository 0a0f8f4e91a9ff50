//! Pauses and resumes a type of job, and restarts an attempt or a bird.

use flock_proto::BirdName;

use crate::base::documents::refusal::Refusal;
use crate::base::error::{CallError, RequestError};
use crate::durable::jobs::operators as jobs;
use crate::durable::signals::restart::RESTART;
use crate::ops::inspector::Inspector;
use crate::ops::inspector::walk::require;
use crate::ops::repair::retry_or_drop::send_order;
use crate::store::{Capabilities, Status};

impl Inspector {
    /// Attempts that run go on. Returns once the other nests have heard of it, or haven't answered in time.
    pub(crate) async fn pause_jobs(
        &self,
        job_type: String,
        is_paused: bool,
    ) -> Result<(), Refusal> {
        let known = self.job_types().await.0.into_keys().collect::<Vec<_>>();
        // A type that was removed while it was paused can still be resumed.
        if is_paused && !known.contains(&job_type) {
            return Err(Refusal::Impossible(format!(
                "no nest has this type of job, only: {}",
                known.join(", ")
            )));
        }
        self.spawn_on_store(move |plane, storage| async move {
            require(&storage, Capabilities::COPIES)?;
            Ok(jobs::set_paused(&plane, &storage, &job_type, is_paused).await?)
        })
        .await
    }

    /// Restarts the attempts at the bird's jobs with this name or key, or else the bird itself.
    pub(crate) async fn restart(&self, name: BirdName, job: Option<String>) -> Result<(), Refusal> {
        self.spawn_on_store(|plane, storage| async move {
            let row = storage.reads.load_with_retries(&name).await?.filter(|row| row.status == Status::Live);
            let row = row.ok_or(RequestError::NoSuchBird)?;
            let why = match send_order(&plane, &row, RESTART, &job).await {
                Ok(0) if job.is_some() => {
                    "no attempt at such a job runs, or the job has only one; `flockctl drop` ends a job".into()
                }
                Ok(_) => return Ok(()),
                Err(CallError::TimedOut | CallError::OutcomeUnknown) => return Err(RequestError::TimedOut.into()),
                Err(error) => error.to_string(),
            };
            Err(Refusal::Impossible(why))
        })
        .await
    }
}
