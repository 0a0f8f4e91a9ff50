//! The store's file: a header with the format's version, then one line for each ticker.
//!
//! ```text
//! flock ticker positions format 1
//! 00000000000000000007    "robin"
//! ```
//!
//! A line holds a position, then the ticker's name as a JSON string. Lines are appended and never
//! move, and a position is overwritten in place. A process holds the file's lock while it reads or
//! writes.
//!
//! A killed process can't damage the file. The kernel releases the process's lock, and the next
//! process removes an unfinished last line. A position is written completely or not at all (see
//! [`ALIGN`]). There is no fsync, so a power cut may lose positions.

use std::collections::HashMap;
use std::fs::{File, TryLockError};
use std::io::{BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

const MAGIC: &str = "flock ticker positions format ";
const VERSION: &str = "1";

/// The number of digits in a stored position: enough for any `u64`.
const DIGITS: usize = 20;

/// Lines are padded to a multiple of this length, so that a position never crosses a page boundary.
/// SIGKILL can interrupt a write at such a boundary, which would leave half a position in the file.
const ALIGN: usize = 32;

/// How long to wait for the file lock. A frozen process could hold it indefinitely.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// An open file, with an index of the lines that this process has read.
pub(super) struct PositionFile {
    file: File,
    offsets: HashMap<String, u64>,
    /// The file offset up to which lines have been indexed in `offsets`.
    end: u64,
}

impl PositionFile {
    /// Opens or creates the file. A file in another format is refused and stays unchanged.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let mut this = Self { file, offsets: HashMap::new(), end: 0 };
        this.lock()?;
        Ok(this)
    }

    /// Takes the lock, and reads the lines that other processes have appended.
    pub(super) fn lock(&mut self) -> anyhow::Result<Locked<'_>> {
        let begun = Instant::now();
        while let Err(e) = self.file.try_lock() {
            if let TryLockError::Error(e) = e {
                return Err(e).context("cannot lock the file");
            }
            ensure!(begun.elapsed() < LOCK_TIMEOUT, "another process keeps the file locked");
            std::thread::sleep(Duration::from_millis(1));
        }
        let locked = Locked(self);
        if locked.0.end == 0 {
            locked.0.check_or_write_header()?;
        }
        locked.0.index_new_lines()?;
        Ok(locked)
    }

    fn check_or_write_header(&mut self) -> anyhow::Result<()> {
        let header = format!("{MAGIC}{VERSION}\n");
        let mut found = Vec::new();
        BufReader::new((&self.file).take(64)).read_until(b'\n', &mut found)?;
        let found = String::from_utf8_lossy(&found);
        if found.is_empty() {
            self.file.write_all_at(header.as_bytes(), 0)?;
        } else if found.starts_with("SQLite format 3\0") {
            bail!(
                "it is an SQLite file, which only version 0.1.0 reads. Choose another file with \
                 --store, or convert this file as examples/tour/README.md describes"
            );
        } else if found != header {
            let version = found.strip_prefix(MAGIC).context("it isn't a file of positions")?;
            bail!("it has format {}, but this program reads format {VERSION}", version.trim());
        }
        self.end = header.len() as u64;
        Ok(())
    }

    fn index_new_lines(&mut self) -> anyhow::Result<()> {
        let mut added = Vec::new();
        self.file.seek(SeekFrom::Start(self.end))?;
        self.file.read_to_end(&mut added)?;
        for line in added.split_inclusive(|byte| *byte == b'\n') {
            if !line.ends_with(b"\n") {
                // Discard the incomplete last line. Its writer died or ran out of disk space, so
                // the save was never acknowledged.
                return Ok(self.file.set_len(self.end)?);
            }
            self.offsets.insert(parse_name(line).with_context(|| damaged(self.end))?, self.end);
            self.end += line.len() as u64;
        }
        Ok(())
    }
}

/// Exclusive access to the file, until this value is dropped.
pub(super) struct Locked<'a>(&'a mut PositionFile);

impl Locked<'_> {
    /// The position of a ticker; 0 if the file has none.
    pub(super) fn load(&self, ticker: &str) -> anyhow::Result<u64> {
        let Some(&offset) = self.0.offsets.get(ticker) else { return Ok(0) };
        let mut digits = [0; DIGITS];
        self.0.file.read_exact_at(&mut digits, offset)?;
        parse_position(&digits).with_context(|| damaged(offset))
    }

    /// Saves a position, unless a greater one is already stored. So an outdated instance of a
    /// ticker can't move the position backwards.
    ///
    /// During a partition, both sides run the ticker and write to this file. The store accepts
    /// writes from both, because the tour wants both sides to answer. To allow only one writer, you
    /// would store the bird's fencing token with the position, and reject writes with a smaller
    /// token.
    pub(super) fn save(&mut self, ticker: &str, position: u64) -> anyhow::Result<()> {
        let digits = format!("{:0DIGITS$}", position.max(self.load(ticker)?));
        let PositionFile { file, offsets, end } = &mut *self.0;
        if let Some(&offset) = offsets.get(ticker) {
            return Ok(file.write_all_at(digits.as_bytes(), offset)?);
        }
        let name = format!(" {}\n", serde_json::to_string(ticker)?);
        let length = DIGITS + name.len();
        let line = digits + &" ".repeat(length.next_multiple_of(ALIGN) - length) + &name;
        file.write_all_at(line.as_bytes(), *end)?;
        offsets.insert(ticker.into(), *end);
        *end += line.len() as u64;
        Ok(())
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        // Ignore errors. If the file stays locked, the other processes time out and report it.
        let _ = self.0.file.unlock();
    }
}

/// Parses the ticker's name from a line. Returns `None` if any part of the line is invalid.
fn parse_name(line: &[u8]) -> Option<String> {
    let (digits, name) = line.split_at_checked(DIGITS)?;
    parse_position(digits)?;
    serde_json::from_slice(name).ok()
}

fn parse_position(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

fn damaged(offset: u64) -> String {
    format!("the line at byte {offset} is damaged")
}
