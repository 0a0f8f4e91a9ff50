//! A child process that runs the current program with the `serve` subcommand.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::control::CONTROLLED;
use crate::{PATIENCE, Process, retire_address};

#[derive(Debug)]
pub(crate) struct Server {
    /// The URL of the HTTP server.
    pub(crate) url: String,
    /// The address of the nest.
    pub(crate) seed: String,
    process: Process,
}

impl Server {
    pub(crate) fn start(
        name: &str,
        seeds: &[String],
        variables: &[(String, String)],
    ) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["serve", name, "127.0.0.1:0", "127.0.0.1:0"]).args(seeds);
        command.envs(variables.iter().cloned()).env(CONTROLLED, "1");
        let mut process = Process::start(&mut command)?;
        let url = process.next_line(PATIENCE).with_context(|| format!("{name} didn't start"))?;
        let mut server = Self { url, seed: String::new(), process };
        server.seed = server.ask("address")?;
        Ok(server)
    }

    /// Sends a command to the child's `control` module, and returns the reply.
    pub(crate) fn ask(&mut self, command: &str) -> Result<String> {
        self.process.write_line(command)?;
        self.process.next_line(PATIENCE).with_context(|| format!("no answer to `{command}`"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill();
        retire_address(&self.seed);
    }
}
