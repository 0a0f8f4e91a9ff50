//! Finds PostgreSQL's programs.

use std::path::PathBuf;
use std::{env, fs};

/// The directory that contains `initdb`. Debian doesn't put this directory on the `PATH`.
pub(super) fn find() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = versions.map(|version| version.path().join("bin"));
    let path = env::var_os("PATH").unwrap_or_default();
    debian.chain(env::split_paths(&path)).find(|dir| dir.join("initdb").is_file())
}
