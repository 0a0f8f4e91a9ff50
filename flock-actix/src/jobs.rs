//! Jobs: work in the outside world that a durable bird starts, and that is never forgotten.
//!
//! A [`Job`] is an `async fn` with its arguments. [`Stored::run`](crate::Stored::run) commits it with
//! the turn. It then runs apart from the bird until it succeeds or gives up, and its result comes back
//! once, as [`Done`]. The manual has a [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/build/jobs.md")]

pub use crate::durable::jobs::ask::Ask;
pub use crate::durable::jobs::attempt::{Attempt, AttemptError};
pub use crate::durable::jobs::checkpoint::CheckpointType;
pub use crate::durable::jobs::done::Done;
pub use crate::durable::jobs::job::{Job, JobInfo};
pub use crate::durable::jobs::leave::CutOffAttempt;
pub use crate::durable::jobs::policy::JobPolicy;
pub use crate::durable::jobs::progress::JobProgress;
pub use crate::durable::jobs::stored::{FailureKind, JobFailure};
pub use crate::error::JobError;
