//! Release 2 of the auction house. Only the module `lot` differs from release 1.

#[path = "lot_2.rs"]
mod lot;
mod server;

fn main() -> anyhow::Result<std::process::ExitCode> {
    server::run("2")
}
