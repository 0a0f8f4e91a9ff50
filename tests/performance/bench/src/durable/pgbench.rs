//! Runs PostgreSQL's own `pgbench`.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::database::Database;

#[derive(Clone)]
pub(super) struct Pgbench(PathBuf);

impl Pgbench {
    /// The program that belongs to this server.
    pub(super) fn of(database: &Database) -> Result<Self> {
        let server = database.server.as_ref().context("no server")?;
        let folder = server.query("SELECT setting FROM pg_config WHERE name = 'BINDIR'")?;
        Ok(Self(PathBuf::from(folder).join("pgbench")))
    }

    /// Creates the tables of the built-in scripts.
    pub(super) fn initialize(&self, url: &str, scale: u64) -> Result<()> {
        self.run(&["--initialize", "--quiet", &format!("--scale={scale}"), url]).map(drop)
    }

    /// Runs for whole seconds, with prepared statements. `script` is `--builtin=NAME` or `--file=PATH`.
    pub(super) fn per_second(
        &self,
        url: &str,
        script: &str,
        clients: u64,
        span: Duration,
    ) -> Result<f64> {
        let clients = format!("--client={clients}");
        let time = format!("--time={}", span.as_secs().max(1));
        let options =
            ["--no-vacuum", "--protocol=prepared", "--jobs=2", script, &clients, &time, url];
        let text = self.run(&options)?;
        let rate = text.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next());
        Ok(rate.with_context(|| format!("`pgbench` printed no rate:\n{text}"))?.parse()?)
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(&self.0).args(arguments).output();
        let output = output.with_context(|| format!("cannot run {}", self.0.display()))?;
        // It also prints a rate if some of its clients have failed.
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }
}
