//! A child process that runs the current program with the `serve` subcommand.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use anyhow::{Context as _, Result};

use crate::control::CONTROLLED;
use crate::{PATIENCE, retire_address};

#[derive(Debug)]
pub(crate) struct Server {
    /// The URL of the HTTP server.
    pub(crate) url: String,
    /// The address of the nest.
    pub(crate) seed: String,
    process: Child,
    lines: mpsc::Receiver<io::Result<String>>,
}

impl Server {
    pub(crate) fn start(
        name: &str,
        seeds: &[String],
        variables: &[(String, String)],
    ) -> Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(["serve", name, "127.0.0.1:0", "127.0.0.1:0"])
            .args(seeds)
            .envs(variables.iter().cloned())
            .env(CONTROLLED, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        // Read the output on a separate thread, because pipe reads don't support timeouts.
        let stdout = BufReader::new(process.stdout.take().context("no standard output")?);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || stdout.lines().try_for_each(|line| sender.send(line)));

        let mut server = Self { url: String::new(), seed: String::new(), process, lines };
        server.url = server.read_line().with_context(|| format!("{name} didn't start"))?;
        server.seed = server.ask("address")?;
        Ok(server)
    }

    /// Sends a command to the child's `control` module, and returns the reply.
    pub(crate) fn ask(&mut self, command: &str) -> Result<String> {
        writeln!(self.process.stdin.as_mut().context("no standard input")?, "{command}")?;
        self.read_line().with_context(|| format!("no answer to `{command}`"))
    }

    fn read_line(&self) -> Result<String> {
        Ok(self.lines.recv_timeout(PATIENCE)??)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        retire_address(&self.seed);
    }
}
