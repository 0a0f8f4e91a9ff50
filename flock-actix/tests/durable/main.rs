//! Tests of durable birds, with several nests in one process.
//!
//! - `birds`, `bench`: the birds of these tests, and the flock and store that they run on.
//! - `gate`: answers and commits. `outages`: a store that fails.
//! - `lives`: the state through crashes, moves and restarts. `rivals`: two instances of one bird.
//! - `ends`: moves with work in progress, and the hooks of an ending bird.
//! - `names`: starts, stops and deletions. `evolution`: states of other builds.
//! - `reminders`: reminders that commit with the state. `deploy`: a species that becomes durable.
//! - `clerk`: a bird with an outbox and a map. `outbox`, `map`: their tests.
//! - `keys`: calls with an idempotency key. `fresh`: reads that the store confirms.

mod bench;
mod birds;
mod clerk;
mod deploy;
mod ends;
mod evolution;
mod fresh;
mod gate;
mod keys;
mod lives;
mod map;
mod names;
mod outages;
mod outbox;
mod reminders;
mod rivals;
