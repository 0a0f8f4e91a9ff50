//! Jobs.
//!
//! - `results`: their results and policies. `slots`: jobs that wait.
//! - `moves`: jobs through moves, ends and other builds. `asks`: calls as jobs.
//! - `leaves`: what attempts learn of a leave, and what it says of them.
//! - `hanging`: a test's time passes while attempts hang.

mod asks;
mod hanging;
mod leaves;
mod moves;
mod results;
mod slots;
