//! Jobs: work in the outside world that a durable bird starts, and that is never forgotten.
//!
//! A [`Job`] is an `async fn` with its arguments. [`Stored::run`](crate::Stored::run) commits it with
//! the turn. It then runs apart from the bird until it succeeds or gives up, and its result comes back
//! once, as [`Done`]. `docs/build/jobs.md` is the guide.

pub use crate::bird::job::attempt::{Attempt, AttemptError};
pub use crate::bird::job::done::Done;
pub use crate::bird::job::policy::JobPolicy;
pub use crate::bird::job::{Job, JobInfo};
pub use crate::calls::ask::Ask;
pub use crate::durable::jobs::{FailureKind, JobFailure};
pub use crate::error::JobError;
