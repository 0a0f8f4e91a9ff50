//! Tests that need a process to themselves, because they count its sockets or install its subscriber.

mod alone;
mod common;
mod logged;
#[path = "common/own_process.rs"]
mod own_process;
mod traces;
