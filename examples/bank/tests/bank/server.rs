//! The programs of the two releases.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Http, PATIENCE, Process, reserve_address};

use crate::database::Database;

pub(crate) const RELEASE_1: &str = env!("CARGO_BIN_EXE_bank");
pub(crate) const RELEASE_2: &str = env!("CARGO_BIN_EXE_bank-2");

/// Dropping it kills the process.
pub(crate) struct Server {
    url: String,
    process: Process,
}

impl Server {
    pub(crate) fn start(release: &str, name: &str, database: &Database) -> Result<Self> {
        Self::start_at(release, name, &database.url())
    }

    pub(crate) fn start_at(release: &str, name: &str, store: &str) -> Result<Self> {
        let mut command = Command::new(release);
        command.args(["serve", name, "127.0.0.1:0", &reserve_address().to_string()]);
        let mut process = Process::start(command.env("DATABASE_URL", store))?;
        Ok(Self { url: process.next_line(PATIENCE)?, process })
    }

    pub(crate) fn transfer(&self, query: &str) -> Result<(u16, String)> {
        Http::default().put(&format!("{}/transfer?{query}", self.url))?.finish()
    }

    pub(crate) fn buy(&self, query: &str) -> Result<(u16, String)> {
        Http::default().put(&format!("{}/ticket?{query}", self.url))?.finish()
    }

    pub(crate) fn statement(&self, account: usize) -> Result<String> {
        let url = format!("{}/accounts/{account}", self.url);
        let (status, body) = Http::default().get(&url, None)?.finish()?;
        ensure!(status == 200, "{url}: {status} {body}");
        Ok(body)
    }

    pub(crate) fn stop(self) -> Result<()> {
        self.process.signal("TERM")?;
        self.process.ends(PATIENCE)
    }
}

/// Returns the report of the check, if it has passed.
pub(crate) fn check(release: &str, database: &Database) -> Result<String> {
    let output = Command::new(release).arg("check").env("DATABASE_URL", database.url()).output()?;
    let report = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "{report}");
    Ok(report)
}
