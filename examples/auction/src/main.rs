//! An auction house with one durable bird for each lot. This is release 1, and `main_2.rs` is release 2.
//!
//! - `lot`: the bird and its HTTP routes.
//! - `server`: the command line, and the server.

mod lot;
mod server;

fn main() -> anyhow::Result<std::process::ExitCode> {
    server::run("1")
}
