//! Tells a durable bird when a user whom it expects stays away, and when that user comes back.
//!
//! The news that somebody has left can die with the bird's nest. So the bird stores whom it expects, and each
//! instance compares that with who is there.
//!
//! An *expectation* is stored as a reminder. So it commits with its turn, wakes its bird, takes effect once, and
//! needs no new format of the record. A build that doesn't know it keeps it, as a reminder that fails.
//!
//! - `notices`: what the bird's methods get. `expect`: how a bird begins and ends an expectation.
//! - `expectation`: its phases, and its stored form.
//! - `lookout`: keeps the expectations of an instance in step with its feed.
//!
//! The tests are in `tests/feeds/absence.rs`.

mod expect;
pub(super) mod expectation;
pub(super) mod lookout;
pub(crate) mod notices;
