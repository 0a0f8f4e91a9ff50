//! `flockctl`, the command-line client of a flock's JSON API. `docs/operate/flockctl.md` is its manual.
//!
//! - `arguments`: the command line.
//! - `commands`: what each command does.
//! - `client`: sends requests to a nest. `environment`: reads the variables.
//! - `output`: prints text, tables and JSON, and asks for confirmation.
//! - `failure`: errors, and their exit codes.

mod arguments;
mod client;
mod commands;
mod environment;
mod failure;
mod output;

use std::process::ExitCode;

use clap::Parser;

use crate::arguments::Arguments;
use crate::output::Output;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let output = Output::new(arguments.json);
    match commands::run(arguments, &output) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output.failure(&failure);
            ExitCode::from(failure.code as u8)
        }
    }
}
