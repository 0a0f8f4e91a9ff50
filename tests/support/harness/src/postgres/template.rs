//! Creates data directories. `initdb` costs more than most tests, so a process runs it once, and
//! its later servers get copies.

use std::fs::{self, File};
use std::io::Seek as _;
use std::sync::{Mutex, PoisonError};

use anyhow::Result;

use crate::postgres::{Postgres, output};

/// An archive of a new data directory. The file has no name, so it goes with the process.
static ARCHIVE: Mutex<Option<File>> = Mutex::new(None);

pub(super) fn create_data(server: &Postgres) -> Result<()> {
    let mut tar = server.command("tar")?;
    tar.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    // The lock also guards the file's position, which `tar` shares.
    let mut archive = ARCHIVE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(archive) = &mut *archive {
        archive.rewind()?;
        output(tar.args(["-xf", "-"]).stdin(archive.try_clone()?))?;
    } else {
        let options = ["--username=postgres", "--auth=trust", "--no-sync", "--encoding=UTF8"];
        output(server.postgres_command("initdb")?.args(options))?;
        let path = server.dir.path().join("data.tar");
        output(tar.arg("-cf").arg(&path).arg("data"))?;
        *archive = Some(File::open(&path)?);
        fs::remove_file(path)?;
    }
    Ok(())
}
