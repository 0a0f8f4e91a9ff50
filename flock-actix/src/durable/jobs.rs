//! Jobs: work in the outside world that a durable bird starts.
//!
//! The life of a job:
//!
//! 1. **It begins.** `Stored::run` (`job`) adds it to the open turn (`participant`). It commits as part of
//!    the bird's record (`stored`), in the stage `Ready`.
//! 2. **It runs.** After the bird's messages, the `runner` takes a slot (`slots`), and commits the stage
//!    `Running`. Once that is confirmed, one attempt runs on a thread for jobs (`supervised`).
//! 3. **It is retried.** `steps` decides what follows from the attempt's outcome, by the `policy`. After an
//!    error that may pass, the job is `Pausing`, and then runs again. So it does after the death of its
//!    nest, but that attempt is usually excused (`cuts`).
//! 4. **It ends.** The runner passes the result to the bird's method as `Done` (`done`), and removes the job
//!    in the same turn. If the method fails, the job is `Ended`, and the result is offered again later.
//!
//! The other files:
//!
//! - `attempt`: what a job's code gets, and its errors. `ask`: the job that calls another bird.
//! - `attempts`: the attempts of one bird, which outlive its instances. `delayed_move`: how a move waits
//!   for them.
//! - `waits`: the jobs that wait long for a slot or a move.
//! - `search`: where a nest looks for sleeping birds with jobs.
//! - `test_attempt` (feature `testing`): how an attempt follows the time of a test.
//!
//! The tests are in `tests/durable/jobs`.

pub(crate) mod ask;
pub(crate) mod attempt;
pub(crate) mod attempts;
pub(crate) mod cuts;
mod delayed_move;
pub(crate) mod done;
pub(crate) mod job;
pub(crate) mod participant;
pub(crate) mod policy;
pub(crate) mod runner;
pub(crate) mod search;
pub(crate) mod slots;
mod steps;
pub(crate) mod stored;
mod supervised;
#[cfg(feature = "testing")]
mod test_attempt;
pub(crate) mod waits;
