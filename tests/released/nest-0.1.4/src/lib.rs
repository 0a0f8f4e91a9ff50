//! Compiles parts of `flock-tests` against version 0.1.4. Includes only the modules that
//! `nest-under-test` needs.

#[path = "../../../src/checkpointing_bird.rs"]
pub mod checkpointing_bird;
#[path = "../../../src/counter_bird.rs"]
pub mod counter_bird;
#[path = "../../../src/counter_commands.rs"]
pub mod counter_commands;
#[path = "../../../src/journal_bird.rs"]
pub mod journal_bird;
#[path = "../../../src/journal_jobs.rs"]
mod journal_jobs;
#[path = "../../../src/journal_views.rs"]
mod journal_views;
#[path = "../../../src/key.rs"]
mod key;
#[path = "../../../src/meter_bird.rs"]
mod meter_bird;
#[path = "../../../src/nest_program.rs"]
pub mod nest_program;
#[path = "../../../src/protocol.rs"]
pub mod protocol;
#[path = "../../../src/room_bird.rs"]
pub mod room_bird;

pub use key::{KEY, builder};
