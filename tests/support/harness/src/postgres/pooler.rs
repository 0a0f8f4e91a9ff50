//! PgBouncer in transaction mode, in front of a temporary server.

use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};

use crate::postgres::Postgres;
use crate::{reserve_address, retry};

/// Its user `postgres` has the password `right`. Dropping the value ends the process.
#[derive(Debug)]
pub struct Pooler {
    process: Child,
    port: u16,
}

impl Pooler {
    /// Whether PgBouncer is installed.
    pub fn is_installed() -> bool {
        program().is_some()
    }

    /// Starts a pooler with this many connections to one database of the server, or to each for `*`. It resets
    /// a connection after each transaction, so that any use of a session's state fails.
    pub fn start(server: &Postgres, database: &str, connections: usize) -> Result<Self> {
        let port = reserve_address().port();
        let users = server.write_file("users.txt", r#""postgres" "right""#)?;
        let settings = format!(
            "[databases]\n{database} = host='{}' port={}\n[pgbouncer]\n\
             listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = scram-sha-256\nauth_file = {}\npool_mode = transaction\n\
             default_pool_size = {connections}\nserver_reset_query_always = 1\nserver_login_retry = 1\n",
            server.dir.path().display(),
            server.port,
            users.display()
        );
        let mut command = server.command(program().context("PgBouncer is missing")?)?;
        command.arg(server.write_file("pgbouncer.ini", settings)?).stderr(Stdio::null());
        let pooler = Self { process: command.spawn()?, port };
        retry(|| Ok(TcpStream::connect(("127.0.0.1", port))?))?;
        Ok(pooler)
    }

    /// The URL of the database `postgres`.
    pub fn url(&self) -> String {
        self.url_with("right", "postgres")
    }

    /// The URL with another password or database.
    pub fn url_with(&self, password: &str, database: &str) -> String {
        format!("postgres://postgres:{password}@127.0.0.1:{}/{database}", self.port)
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn program() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    folders.map(|folder| folder.join("pgbouncer")).find(|path| path.is_file())
}
