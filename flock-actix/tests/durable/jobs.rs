//! Jobs.
//!
//! - `results`: their results and policies. `slots`: jobs that wait.
//! - `moves`: jobs through moves, ends and other builds. `asks`: calls as jobs.
//! - `leaves`: what attempts learn of a leave, and what it says of them.
//! - `limits`: limits, fairness and jobs that are put off. `assistant`: their species.
//! - `progress`: reports, checkpoints, and calls that wait for an outcome.
//! - `patience`: what counts against a job, and what doesn't. `rates`: rates through deploys.
//! - `hanging`: a test's time passes while attempts hang.
//! - `mails`: the manual's way round the limit of jobs.

mod asks;
mod assistant;
mod hanging;
mod leaves;
mod limits;
pub(crate) mod mails;
mod moves;
mod patience;
mod progress;
mod rates;
mod results;
mod slots;
