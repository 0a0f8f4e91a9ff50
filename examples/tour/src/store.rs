//! Chooses the SQLite file in which Flock keeps the tickers.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use flock_actix::Builder;
use flock_actix::store::StoreSource;

use crate::old_files::{OldFile, OldFiles};
use crate::ticker::Ticker;

/// The files that hold the tickers' positions.
#[derive(Debug)]
pub struct Files {
    /// Flock's store.
    pub store: PathBuf,
    /// The files of earlier versions, which are only read.
    pub old: Vec<OldFile>,
}

impl Files {
    /// The files for `--store PATH`. If `path` is the file of an earlier version, the store lies
    /// beside it.
    ///
    /// The old file isn't converted in place. So there is no conversion that a kill could interrupt, or that nests must take turns at.
    pub fn at(path: &Path) -> anyhow::Result<Self> {
        // Follow symbolic links, so that all nests arrive at the same store.
        let path = path.canonicalize().or_else(|_| std::path::absolute(path));
        let path = path.context("cannot find the store")?;
        let mut beside = path.clone();
        beside.as_mut_os_string().push(".flock");
        let old = OldFile::open(&path)?;
        // The store stays where it is after its old file has been removed or emptied.
        let has_content = path.metadata().is_ok_and(|file| file.len() > 0);
        let is_beside = old.is_some() || (!has_content && beside.exists());
        Ok(Self { store: if is_beside { beside } else { path }, old: Vec::from_iter(old) })
    }

    /// The files without `--store`. They are the same for all nests on one machine.
    pub fn by_default() -> anyhow::Result<Self> {
        let folder = std::env::temp_dir();
        // These are the defaults of versions 0.1.0 and 0.1.1.
        let mut files = Self::at(&folder.join("flock-tickers.db"))?;
        files.old.extend(OldFile::open(&folder.join("flock-tickers.txt"))?);
        Ok(files)
    }

    /// Lets a nest run tickers on these files.
    pub fn host_tickers(self, nest: Builder) -> Builder {
        nest.store(StoreSource::sqlite(self.store))
            .species::<Ticker>()
            .data(OldFiles::new(self.old))
    }
}
