//! A PostgreSQL server in a temporary directory. It listens on a Unix socket there, and on request
//! on a port of the loopback address.
//!
//! - `pooler`: PgBouncer.
//! - `programs`: finds PostgreSQL's programs.
//! - `template`: creates data directories.

mod pooler;
mod programs;
mod template;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};

pub use self::pooler::Pooler;
use crate::{TempDir, reserve_address, retry};

/// The user id and group id of `nobody`. PostgreSQL refuses to run as root, so if we are root, we
/// start it as this user.
const NOBODY: u32 = 65534;

/// A server whose user `postgres` needs no password. Dropping the value ends the server, and removes
/// its data.
#[derive(Debug)]
pub struct Postgres {
    process: Option<Child>,
    port: u16,
    pooler: Option<Pooler>,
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

    /// Starts a server, and waits until it answers. It doesn't sync, so its data survives
    /// [`kill`](Self::kill), but its speed says nothing.
    pub fn start() -> Result<Self> {
        Self::start_with("")
    }

    /// Like [`start`](Self::start). If `FLOCK_TESTS_PGBOUNCER` is set, its [`url`](Self::url) leads through a [`Pooler`].
    pub fn start_for_nests() -> Result<Self> {
        let mut server = Self::start()?;
        if std::env::var_os("FLOCK_TESTS_PGBOUNCER").is_some() {
            server.pooler = Some(Pooler::start(&server, "*", 4)?);
        }
        Ok(server)
    }

    /// Starts a server with these further lines in `postgresql.conf`, such as `fsync = on`.
    pub fn start_with(settings: &str) -> Result<Self> {
        let mut server = Self::without_data()?;
        template::create_data(&server)?;
        // With `mmap`, a killed server leaves nothing in /dev/shm.
        server
            .configure("fsync = off\nlisten_addresses = ''\ndynamic_shared_memory_type = mmap")?;
        // The default from version 14 on.
        server.configure("password_encryption = scram-sha-256")?;
        server.configure(settings)?;
        server.restart()?;
        Ok(server)
    }

    /// Starts a server that has this one's data, and replicates it asynchronously. The query
    /// `SELECT pg_promote()` makes it a primary.
    pub fn start_standby(&self) -> Result<Self> {
        let mut standby = Self::without_data()?;
        let options = ["--pgdata=data", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"];
        let mut copy = standby.postgres_command("pg_basebackup")?;
        output(copy.args(options).args(["--dbname", &self.url()]))?;
        standby.restart()?;
        Ok(standby)
    }

    fn without_data() -> Result<Self> {
        let server = Self { process: None, port: 5432, pooler: None, dir: TempDir::new()? };
        if server.dir.path().metadata()?.uid() == 0 {
            chown(server.dir.path(), Some(NOBODY), Some(NOBODY))?;
        }
        Ok(server)
    }

    /// The URL of the database `postgres`, by the Unix socket or through the pooler.
    pub fn url(&self) -> String {
        self.pooler.as_ref().map_or_else(|| self.direct_url(), Pooler::url)
    }

    fn direct_url(&self) -> String {
        let folder = self.dir.path().display().to_string().replace('/', "%2F").replace(' ', "%20");
        format!("postgres://postgres@{folder}:{}/postgres", self.port)
    }

    /// Restarts the server on a free port of 127.0.0.1, and returns that port. This changes the
    /// [`url`](Self::url).
    pub fn listen(&mut self) -> Result<u16> {
        self.configure("listen_addresses = '127.0.0.1'")?;
        // PostgreSQL can't bind port 0 itself.
        self.port = reserve_address().port();
        self.restart()?;
        Ok(self.port)
    }

    /// Executes SQL, and returns the result as text.
    pub fn query(&self, sql: &str) -> Result<String> {
        let options = ["--no-psqlrc", "--tuples-only", "--command", sql, &self.direct_url()];
        output(self.postgres_command("psql")?.args(options))
    }

    /// Adds lines to `postgresql.conf`. They take effect at the next [`restart`](Self::restart).
    pub fn configure(&self, settings: &str) -> Result<()> {
        let path = self.dir.path().join("data/postgresql.conf");
        Ok(writeln!(File::options().append(true).open(path)?, "{settings}")?)
    }

    /// Writes a file in the server's data directory, for the server's user only.
    pub fn write_file(&self, name: &str, content: impl AsRef<[u8]>) -> Result<PathBuf> {
        let (path, owner) = (self.dir.path().join("data").join(name), self.dir.path().metadata()?);
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(&path)?.write_all(content.as_ref())?;
        chown(&path, Some(owner.uid()), Some(owner.gid()))?;
        Ok(path)
    }

    /// Stops all of the server's processes, as `kill -STOP` does.
    pub fn freeze(&self) -> Result<()> {
        self.signal("STOP")
    }

    /// Lets a frozen server go on.
    pub fn thaw(&self) -> Result<()> {
        self.signal("CONT")
    }

    /// Ends all of the server's processes, as `kill -9` does.
    pub fn kill(&mut self) -> Result<()> {
        self.signal("KILL")?;
        if let Some(mut process) = self.process.take() {
            process.wait()?;
        }
        Ok(())
    }

    /// Kills the server if it runs, starts it on the same data and URL, and waits until it answers.
    pub fn restart(&mut self) -> Result<()> {
        self.kill()?;
        let log = self.dir.path().join("log");
        retry(|| {
            // A new server refuses to start until the last process of the old one has ended.
            if self.process.as_mut().is_none_or(|process| !matches!(process.try_wait(), Ok(None))) {
                let mut command = self.postgres_command("postgres")?;
                command.args(["-p", &self.port.to_string(), "-k"]).arg(self.dir.path());
                self.process = Some(command.stderr(File::create(&log)?).spawn()?);
            }
            // Reading the server's status costs far less than a refused query.
            let status = fs::read_to_string(self.dir.path().join("data/postmaster.pid"))?;
            ensure!(status.trim_end().ends_with("ready"), "the server isn't ready");
            self.query("SELECT").map(drop)
        })
        .with_context(|| self.log().unwrap_or_default())
    }

    /// What the server has logged since its last start.
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.dir.path().join("log"))?).into())
    }

    /// Builds a command that runs a program as the server's user. The program doesn't inherit
    /// environment variables such as `PGPORT`.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        let mut command = Command::new(program);
        command
            .current_dir(self.dir.path())
            .env_clear()
            .envs([("PGDATA", "data"), ("LC_ALL", "C")]);
        if self.dir.path().metadata()?.uid() == NOBODY {
            command.uid(NOBODY).gid(NOBODY);
        }
        Ok(command)
    }

    /// Like [`command`](Self::command), for one of PostgreSQL's programs, such as `pg_dump`.
    pub fn postgres_command(&self, program: &str) -> Result<Command> {
        let programs = programs::find().context("PostgreSQL is missing: apt install postgresql")?;
        self.command(programs.join(program))
    }

    /// Each child of the server has a process group of its own, so they are signalled one by one.
    /// Meanwhile the server is stopped, so that it starts no child, and no child's id is reused.
    fn signal(&self, signal: &str) -> Result<()> {
        let Some(process) = &self.process else { return Ok(()) };
        let script = r#"kill -STOP "$1" && kill "-$0" $(pgrep -P "$1") "$1""#;
        output(Command::new("sh").args(["-c", script, signal, &process.id().to_string()])).map(drop)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Only a server that ends by itself frees its shared memory, and that of a killed one.
        let was_killed = self.process.is_none() && self.dir.path().join("log").exists();
        let _ = if was_killed { self.restart() } else { self.thaw() };
        if let Ok(mut pg_ctl) = self.postgres_command("pg_ctl") {
            let _ = output(pg_ctl.args(["stop", "--mode=immediate"]));
        }
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().into())
}
