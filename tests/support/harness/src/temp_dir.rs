//! A temporary directory.

use std::fs::{self, DirBuilder};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const MEMORY: &str = "/dev/shm";

/// A container has only 64 MiB there by default, and a write-ahead log can outgrow that.
const ROOM_KIB: u64 = 1 << 20;

/// A directory that only its owner can enter. Dropping the value removes the directory.
#[derive(Debug)]
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates a directory with a random name.
    pub fn new() -> io::Result<Self> {
        Self::below(&std::env::temp_dir())
    }

    /// Like [`new`](Self::new), but in memory if the system has room there.
    ///
    /// It is for a test's SQLite file. Beside a build, one sync of a disk can take longer than a
    /// call's deadline. The file survives killed processes in memory, too, but its speed says nothing.
    pub fn in_memory() -> io::Result<Self> {
        let has_room = free_kib(MEMORY).is_some_and(|free| free >= ROOM_KIB);
        if has_room { Self::below(MEMORY.as_ref()).or_else(|_| Self::new()) } else { Self::new() }
    }

    fn below(parent: &Path) -> io::Result<Self> {
        let path = parent.join(format!("flock-{:x}", RandomState::new().hash_one(0)));
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn free_kib(folder: &str) -> Option<u64> {
    let table = Command::new("df").args(["-Pk", folder]).output().ok()?.stdout;
    String::from_utf8(table).ok()?.lines().nth(1)?.split_whitespace().nth(3)?.parse().ok()
}
