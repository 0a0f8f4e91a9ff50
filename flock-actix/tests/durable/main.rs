//! Tests of durable birds, with several nests in one process.
//!
//! - `birds`, `bench`: the birds of these tests, and the flock and store that they run on.
//! - `gate`: answers and commits. `outages`: a store that fails.
//! - `lives`: the state through crashes, moves and restarts. `rivals`: two instances of one bird.
//! - `ends`: moves with work in progress, and the hooks of an ending bird.
//! - `names`: starts, stops and deletions. `evolution`: states of other builds.
//! - `reminders`: reminders that commit with the state. `deploy`: a species that becomes durable.

mod bench;
mod birds;
mod deploy;
mod ends;
mod evolution;
mod gate;
mod lives;
mod names;
mod outages;
mod reminders;
mod rivals;
