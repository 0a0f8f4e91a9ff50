//! A PostgreSQL server in a temporary directory. It listens only on a Unix socket there.

mod programs;

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};

use crate::{TempDir, retry};

/// The user id and group id of `nobody`. PostgreSQL refuses to run as root, so if we are root, we
/// start it as this user.
const NOBODY: u32 = 65534;

/// A running server. Dropping the value ends it, and removes its data.
#[derive(Debug)]
pub struct Postgres {
    process: Child,
    dir: TempDir,
}

impl Postgres {
    /// Whether a test that needs PostgreSQL can run. If not, says that the test is skipped.
    ///
    /// # Panics
    /// If PostgreSQL is missing, and `FLOCK_TESTS_REQUIRE` contains `postgres`.
    pub fn is_installed() -> bool {
        let is_installed = programs::find().is_some();
        if !is_installed {
            let required = std::env::var("FLOCK_TESTS_REQUIRE").unwrap_or_default();
            assert!(!required.contains("postgres"), "PostgreSQL is required, but isn't installed");
            // Write to stderr directly, because a passing test hides the output of `eprintln!`.
            let _ = writeln!(std::io::stderr(), "SKIPPED: PostgreSQL isn't installed");
        }
        is_installed
    }

    /// Starts a server, and waits until it answers.
    pub fn start() -> Result<Self> {
        let dir = TempDir::new()?;
        let log = dir.path().join("log");
        let stderr = File::create(&log)?;
        if dir.path().metadata()?.uid() == 0 {
            chown(dir.path(), Some(NOBODY), Some(NOBODY))?;
        }
        output(command(&dir, "initdb")?.args([
            "--username=postgres",
            "--auth=trust",
            "--no-sync",
        ]))?;
        // Without fsync, because the data is removed at the end anyway.
        let options = ["--fsync=off", "--listen_addresses=", "-k"];
        let process =
            command(&dir, "postgres")?.args(options).arg(dir.path()).stderr(stderr).spawn()?;
        let server = Self { process, dir };
        retry(|| server.query("SELECT"))
            .with_context(|| fs::read_to_string(log).unwrap_or_default())?;
        Ok(server)
    }

    /// The address of the database.
    pub fn url(&self) -> String {
        format!("host='{}' user=postgres", self.dir.path().display())
    }

    /// Executes SQL, and returns the result as text.
    pub fn query(&self, sql: &str) -> Result<String> {
        let options = ["--no-psqlrc", "--tuples-only", "--command", sql, &self.url()];
        output(command(&self.dir, "psql")?.args(options))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Try `pg_ctl stop` first, because SIGKILL would leak the server's shared memory.
        if let Ok(mut pg_ctl) = command(&self.dir, "pg_ctl") {
            let _ = output(pg_ctl.args(["stop", "--mode=immediate"]));
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Builds a command that runs a PostgreSQL program as the owner of `dir`. The program doesn't
/// inherit environment variables such as `PGPORT`.
fn command(dir: &TempDir, program: &str) -> Result<Command> {
    let programs = programs::find().context("PostgreSQL is missing: apt install postgresql")?;
    let mut command = Command::new(programs.join(program));
    command.current_dir(dir.path()).env_clear().envs([("PGDATA", "data"), ("LC_ALL", "C")]);
    if dir.path().metadata()?.uid() == NOBODY {
        command.uid(NOBODY).gid(NOBODY);
    }
    Ok(command)
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().into())
}
