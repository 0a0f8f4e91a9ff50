//! Runs the chat's servers as processes, and uses them through headless Chromium. Screenshots go to
//! `target/tmp/screenshots`.
//!
//! - `conversation`: two people talk while nests are killed and restarted.
//! - `assistant`: answers that stream, their limits, and a kill in the middle of one.
//! - `released`: an old store.
//! - `refusals`: input that the server must refuse.
//! - `nests`: the server processes.
//! - `visitor`: a person with a browser.

mod assistant;
mod conversation;
mod nests;
mod refusals;
mod released;
mod visitor;
