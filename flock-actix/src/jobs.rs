//! Jobs: work in the outside world, such as a payment, that a durable bird starts and Flock retries.
//!
//! A [`Job`] is an `async fn` with its arguments. [`Stored::run`](crate::Stored::run) commits it with the bird's state.
//! The job then runs outside the bird until it succeeds or gives up, and the bird gets the result once, as [`Done`].
//! The manual has a [guide].
//!
//! Jobs run on their own multi-threaded tokio runtime, which lasts as long as the process. So they can share your
//! clients and pools, such as those of reqwest and sqlx. If they do, don't block the thread of `main`: a connection
//! works only while the runtime that opened it runs.
//!
//! Give blocking code to `spawn_blocking`. A job that blocks its thread keeps its concurrency slot beyond its timeout.
//!
//! # Moves, stops and crashes
//!
//! - **A nest joins, or weights change.** The bird's move waits for its running attempts. An attempt that reports
//!   progress has no maximum duration, so it delays the move until it ends.
//! - **The nest leaves.** Attempts get some time to finish, within the leave's deadline. The rest restart elsewhere at
//!   once. An attempt that fails meanwhile with a transient error also counts as cut off.
//! - **The nest dies, or is the only one to lose the store.** Another nest finds the job within 30 s of noticing the
//!   death, and retries it after the policy's pause.
//! - **The network splits, or a nest freezes.** Another nest may begin the next attempt while the first still runs. A
//!   move that follows the heal doesn't wait.
//! - **The bird's commit waits,** as for a locked row. The bird's concurrency slots go to other birds within about a
//!   second.
//! - **The bird panics.** Its attempts continue, unless they have reported progress.
//! - **A method calls `ctx.stop()` or `Stored::delete`.** Unless all the bird's jobs have ended or are cancelled, the
//!   turn is undone, and the call fails with `NotEncodable`.
//! - **The bird is stopped in any other way.** The attempt is interrupted, and the job waits for the next bird of this
//!   name. It is reported as `Event::JobLeft`, and listed as failing.
//! - **`Flock::delete` erases the bird.** The job is erased too. `Event::JobLeft` reports its idempotency key.
//! - **A build doesn't know the job's type, or can't read the job.** The job waits for another build, and is listed as
//!   failing.
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/durable/jobs.md")]

pub use crate::base::error::JobError;
pub use crate::durable::jobs::ask::Ask;
pub use crate::durable::jobs::attempt::{Attempt, AttemptError};
pub use crate::durable::jobs::checkpoint::CheckpointType;
pub use crate::durable::jobs::done::Done;
pub use crate::durable::jobs::job::{Job, JobInfo};
pub use crate::durable::jobs::leave::CutOffAttempt;
pub use crate::durable::jobs::policy::JobPolicy;
pub use crate::durable::jobs::progress::JobProgress;
pub use crate::durable::jobs::stored::{FailureKind, JobFailure};
