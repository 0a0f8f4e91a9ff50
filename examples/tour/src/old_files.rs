//! Reads the files in which earlier versions of `nest` kept the tickers' positions. Never writes
//! to them.
//!
//! The store is then `FILE.flock`, beside the old file. Without `--store`, `nest` reads the default files of both
//! versions. A ticker takes the greater of its two positions. Keep the old file until each of its tickers has been
//! started once; `--store FILE` stays the same after that.
//!
//! - `sqlite`: the file of version 0.1.0.
//! - `text`: the file of version 0.1.1.

mod sqlite;
mod text;

use std::collections::HashMap;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

const SQLITE_MAGIC: &[u8] = b"SQLite format 3\0";

/// The position of each ticker, by its name.
type Positions = HashMap<String, u64>;

/// All old files of a nest. Usually there is none.
#[derive(Debug)]
pub struct OldFiles(Vec<OldFile>);

impl OldFiles {
    /// Shares these files between the tickers of a nest.
    pub const fn new(files: Vec<OldFile>) -> Self {
        Self(files)
    }

    /// The greatest position that the files have for a ticker; 0 if they have none.
    pub fn position(&self, ticker: &str) -> u64 {
        self.0.iter().filter_map(|file| file.positions.get(ticker).copied()).max().unwrap_or(0)
    }
}

/// One file of an earlier version.
#[derive(Debug)]
pub struct OldFile {
    /// Where the file is.
    pub path: PathBuf,
    positions: Positions,
}

impl OldFile {
    /// Reads all positions of a file.
    ///
    /// Returns `None` if the file is missing, empty, or another SQLite database. Flock decides
    /// whether that can be its store. Any other file is an error.
    pub fn open(path: &Path) -> anyhow::Result<Option<Self>> {
        let positions =
            read(path).with_context(|| format!("cannot read the store {}", path.display()))?;
        Ok(positions.map(|positions| Self { path: path.into(), positions }))
    }
}

fn read(path: &Path) -> anyhow::Result<Option<Positions>> {
    match path.metadata() {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        found => ensure!(found?.is_file(), "it is a folder or a device. Name a file"),
    }
    let mut start = Vec::new();
    // This closes the file before SQLite opens it. Closing it later would release SQLite's locks.
    File::open(path)?.take(256).read_to_end(&mut start)?;
    if start.is_empty() {
        Ok(None)
    } else if start.starts_with(SQLITE_MAGIC) {
        sqlite::read(path)
    } else {
        text::read(path, &start).map(Some)
    }
}
