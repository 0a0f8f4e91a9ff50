//! The path of the SQLite file, and the files beside it.
//!
//! Nothing here opens a database file that exists. Closing any descriptor of it would release all of
//! SQLite's locks in this process: <https://sqlite.org/howtocorrupt.html>, section 2.2.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::{fmt, path};

use crate::store::StoreError;

#[derive(Clone, Debug)]
pub(super) struct Location {
    /// Absolute, so that a later change of the working directory doesn't matter.
    path: PathBuf,
    pub(super) must_exist: bool,
}

impl Location {
    /// Takes what follows `sqlite:` in the URL. The errors don't repeat it, because it may be a
    /// mistyped URL of another database, with a password.
    pub(super) fn parse(url: &str) -> Result<Self, StoreError> {
        let url = url.strip_prefix("//").unwrap_or(url);
        let (path, options) = url.split_once('?').unwrap_or((url, ""));
        let first = path.split('/').next().unwrap_or_default();
        let mistake = if path.is_empty() {
            "has no path"
        } else if path == ":memory:" || path.starts_with("file:") {
            "must name a plain file. For tests, `TestFlock` has a store in memory"
        } else if path.contains("://") || (first.contains(':') && first.contains('@')) {
            "names a server or a user instead of a file"
        } else if path.starts_with(char::is_whitespace) {
            "has a space before its path"
        } else if !matches!(options, "" | "mode=rwc" | "mode=rw") {
            "takes no options after `?` but `mode=rw` and `mode=rwc`"
        } else if let Some(typo) = find_typo(path).filter(|_| !Path::new(path).exists()) {
            typo
        } else {
            return Ok(Self { must_exist: options == "mode=rw", ..Self::of(path.as_ref())? });
        };
        let text = format!("the SQLite URL {mistake}. Write it like `sqlite:data/flock.db`");
        Err(StoreError::misconfigured(text))
    }

    pub(super) fn of(path: &Path) -> Result<Self, StoreError> {
        let path = path::absolute(path).map_err(|why| io_failure("find the folder", &why))?;
        Ok(Self { path, must_exist: false })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens the file whose lock the writers of all nests take in turn.
    pub(super) fn open_lock(&self) -> Result<File, StoreError> {
        if fs::metadata(&self.path).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(StoreError::misconfigured(
                "this is a directory or a device. Name a file, such as `flock.db` in a directory",
            ));
        }
        if self.path.file_name().is_none()
            || self.path.to_string_lossy().ends_with(path::is_separator)
        {
            return Err(StoreError::misconfigured("the path names a folder. Add a file's name"));
        }
        if self.must_exist && matches!(self.path.try_exists(), Ok(false)) {
            return Err(StoreError::misconfigured(
                "it doesn't exist. Correct the path, or remove `?mode=rw` to create an empty store",
            ));
        }
        open_or_create(&self.beside("-lock"), 0o660).map_err(|why| match why.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => StoreError::misconfigured(
                "its folder doesn't exist. Create it, or correct the path",
            ),
            _ => io_failure("open the lock file beside it", &why),
        })
    }

    /// Creates the file unless it exists. SQLite would let everybody read it, but gives the log the
    /// mode of this file.
    pub(super) fn create(&self) -> Result<(), StoreError> {
        if matches!(self.path.try_exists(), Ok(false)) {
            open_or_create(&self.path, 0o640).map_err(|why| io_failure("create it", &why))?;
        }
        Ok(())
    }

    pub(super) fn log_bytes(&self) -> u64 {
        fs::metadata(self.beside("-wal")).map_or(0, |log| log.len())
    }

    /// Records which files the paths of the database and its log lead to now.
    pub(super) fn identify(&self) -> Result<FileIdentity, StoreError> {
        let identify = |path: PathBuf| match file_id(&path) {
            Ok(id) => Ok((path, id)),
            Err(why) => Err(io_failure("look at the file and its log", &why)),
        };
        Ok(FileIdentity(vec![identify(self.path.clone())?, identify(self.beside("-wal"))?]))
    }

    /// Follows symbolic links, as SQLite does, so that all nests arrive at the same file.
    fn beside(&self, suffix: &str) -> PathBuf {
        let mut path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        path.as_mut_os_string().push(suffix);
        path
    }
}

/// Finds the remains of a settings file's syntax in a path, such as a comment or a quote. They would become part of a
/// new file's name.
fn find_typo(path: &str) -> Option<&'static str> {
    const QUOTES: [char; 7] = ['"', '\'', '`', '“', '”', '‘', '’'];
    // A typo in a folder's name does no harm, because Flock creates no folder.
    let name = path.rsplit('/').next().unwrap_or_default();
    if name.starts_with('#') || name.contains(" #") {
        Some("has a comment after its path. Put that on a line of its own")
    } else if name.contains('$') || name.contains("{{") {
        Some("refers to a variable that wasn't replaced")
    } else if name.starts_with(QUOTES) || name.ends_with(QUOTES) {
        Some("has a stray quote")
    } else if name.contains(';') || name.ends_with([',', ' ']) {
        Some("has a semicolon, a comma or a space after its path")
    } else if name.contains(['\u{200b}', '\u{200e}', '\u{200f}', '\u{feff}']) {
        Some("has an invisible character")
    } else {
        None
    }
}

fn open_or_create(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    options.create(true).append(true).read(true).open(path)
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the SQLite file {}", self.path.display())
    }
}

/// The files that a connection has open.
#[derive(Debug, Default)]
pub(super) struct FileIdentity(Vec<(PathBuf, (u64, u64))>);

impl FileIdentity {
    /// Fails if a file was deleted or replaced. SQLite would go on writing to the old one, which
    /// vanishes when the process ends.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        for (path, id) in &self.0 {
            match file_id(path) {
                Ok(now) if now == *id => {}
                Err(why) if why.kind() != ErrorKind::NotFound => {
                    return Err(io_failure("look at the file and its log", &why));
                }
                _ => {
                    return Err(StoreError::misconfigured(
                        "the file or its log (`-wal`) was deleted, moved or replaced while in \
                         use. Stop all nests, put the right files in place, and start them again",
                    ));
                }
            }
        }
        Ok(())
    }
}

#[cfg(unix)]
fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    use std::os::unix::fs::MetadataExt as _;
    fs::metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Windows doesn't let anybody delete or replace a file that SQLite has open.
#[cfg(not(unix))]
fn file_id(_: &Path) -> io::Result<(u64, u64)> {
    Ok((0, 0))
}

pub(super) fn io_failure(action: &str, why: &io::Error) -> StoreError {
    let text = format!("cannot {action}: {why}");
    match why.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => StoreError::misconfigured(
            format!("{text}. The file and its folder must not be read-only for this user"),
        ),
        ErrorKind::InvalidFilename | ErrorKind::InvalidInput | ErrorKind::Unsupported => {
            StoreError::misconfigured(format!("{text}. Choose another path on a local disk"))
        }
        _ => StoreError::unavailable(text),
    }
}
