//! Finds PostgreSQL's programs.

use std::path::PathBuf;
use std::{env, fs};

/// The directory that contains `initdb`. Debian doesn't put this directory on the `PATH`.
/// `FLOCK_TESTS_POSTGRES` names the directory of another version.
pub(super) fn find() -> Option<PathBuf> {
    if let Some(chosen) = env::var_os("FLOCK_TESTS_POSTGRES") {
        return Some(chosen.into());
    }
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = versions.map(|version| version.path().join("bin"));
    let path = env::var_os("PATH").unwrap_or_default();
    debian.chain(env::split_paths(&path)).find(|dir| dir.join("initdb").is_file())
}
