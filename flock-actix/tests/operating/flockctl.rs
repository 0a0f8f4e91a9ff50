//! The program `flockctl`, against real nests and stores.
//!
//! - `program`: runs it, with pipes or in a terminal. `diary`: a durable bird.
//! - `looking`, `acting`, `failing`: the commands that use the API.
//! - `failures`: what it says if it can't reach or use a nest.
//! - `stores`: exports and imports.
//! - `released`: what scripts for a released version rely on.

mod acting;
mod diary;
mod failing;
mod failures;
mod looking;
mod outboxes;
mod program;
mod released;
mod stores;
