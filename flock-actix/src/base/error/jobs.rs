//! Why a bird couldn't start a job.

use flock_proto::{NameError, Shown};

/// Why [`Stored::run`](crate::Stored::run) has refused a job. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    /// The bird already has 64 jobs, or its jobs would take more than 1 MiB.
    #[error(
        "the bird has reached its limit of 64 jobs or 1 MiB of jobs; retry when a job has ended"
    )]
    TooMany,
    /// The job can't be encoded and read back, or has more than 64 KiB.
    #[error("the job can't be stored: {}", Shown(.0))]
    NotEncodable(String),
    /// The species has no method or handler that takes [`Done`](crate::jobs::Done) with this type of job.
    #[error(
        "no method would receive the job's result; give the species a method that takes `Done<{0}>`, or list the \
         job in `#[species(…, jobs(…))]`, or list a handler of the `Done` message in `bird!`"
    )]
    NoMethod(&'static str),
    /// The job's name is invalid.
    #[error("the job's name is invalid")]
    BadName(#[from] NameError),
}
