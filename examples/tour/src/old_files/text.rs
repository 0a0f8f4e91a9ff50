//! The file of version 0.1.1: a header with the format's version, then one line for each ticker.
//!
//! ```text
//! flock ticker positions format 1
//! 00000000000000000007    "robin"
//! ```
//!
//! A line holds a position, then the ticker's name as a JSON string. A nest of that version holds
//! the file's lock while it writes. The file may also have been saved by an editor, or made from an
//! SQLite file by a shell, so encodings, line ends and white space vary.

use std::collections::HashMap;
use std::fs::{File, TryLockError};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, bail, ensure};

const MAGIC: [&str; 4] = ["flock", "ticker", "positions", "format"];
const VERSION: &str = "1";

/// How long to wait for the file lock. A frozen process could hold it indefinitely.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Two writes within this time may give a file the same modification time.
const CLOCK_STEP: Duration = Duration::from_secs(2);

/// One reading of the file.
#[derive(Debug)]
pub(super) struct TextFile {
    path: PathBuf,
    positions: HashMap<String, u64>,
    read_at: Instant,
    /// The file's modification time, if any later write is sure to change it.
    modified: Option<SystemTime>,
}

impl TextFile {
    /// `start` holds the file's first bytes. They are checked first, as another file may be huge.
    pub(super) fn open(path: &Path, start: &[u8]) -> anyhow::Result<Self> {
        check_header(&mut lines(&decode(start)))?;
        Self::read(path)
    }

    /// The ticker's position as it was at the time `asked`, or later. Tickers that hatch together
    /// share a reading.
    pub(super) fn position(&mut self, ticker: &str, asked: Instant) -> anyhow::Result<u64> {
        if self.read_at <= asked && self.may_have_changed()? {
            *self = Self::read(&self.path)?;
        }
        Ok(self.positions.get(ticker).copied().unwrap_or(0))
    }

    fn may_have_changed(&self) -> anyhow::Result<bool> {
        match self.path.metadata() {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
            found => Ok(self.modified != Some(found?.modified()?)),
        }
    }

    fn read(path: &Path) -> anyhow::Result<Self> {
        let mut file = File::open(path)?;
        lock(&file)?;
        let (read_at, modified) = (Instant::now(), file.metadata()?.modified()?);
        let modified = modified.elapsed().is_ok_and(|age| age > CLOCK_STEP).then_some(modified);
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        drop(file);
        Ok(Self { path: path.into(), positions: parse(&decode(&bytes))?, read_at, modified })
    }
}

fn lock(file: &File) -> anyhow::Result<()> {
    let begun = Instant::now();
    while let Err(e) = file.try_lock_shared() {
        if let TryLockError::Error(e) = e {
            return Err(e).context("cannot lock the file");
        }
        ensure!(begun.elapsed() < LOCK_TIMEOUT, "another process keeps the file locked");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Anything invalid becomes `�`.
fn decode(bytes: &[u8]) -> String {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&rest.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    }
}

/// The lines that aren't blank, with their numbers and their line ends.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let end = if text.contains('\n') { '\n' } else { '\r' };
    (1..).zip(text.split_inclusive(end)).filter(|(_, line)| !line.trim().is_empty())
}

fn check_header<'a>(lines: &mut impl Iterator<Item = (usize, &'a str)>) -> anyhow::Result<()> {
    let words: Vec<_> = lines.next().unwrap_or_default().1.split_whitespace().collect();
    match words.strip_prefix(&MAGIC) {
        Some([VERSION]) => Ok(()),
        Some([version]) => {
            bail!("it has format {version}, but this program reads format {VERSION}")
        }
        _ => bail!(
            "it isn't a file of positions: it is no SQLite database, and its first line isn't \
             \"{} {VERSION}\"",
            MAGIC.join(" ")
        ),
    }
}

fn parse(text: &str) -> anyhow::Result<HashMap<String, u64>> {
    let (mut lines, mut positions) = (lines(text), HashMap::new());
    check_header(&mut lines)?;
    for (number, line) in lines {
        match parse_line(line) {
            Some((name, position)) => {
                let greatest = positions.entry(name).or_insert(position);
                *greatest = position.max(*greatest);
            }
            None if is_unfinished(line) => {}
            None => bail!(
                "line {number} is damaged: {:.80}. Write a position, a space, and a name in \
                 double quotes, and save the file as UTF-8",
                line.trim().escape_default().to_string()
            ),
        }
    }
    Ok(positions)
}

fn parse_line(line: &str) -> Option<(String, u64)> {
    let (position, name) = line.trim().split_once(char::is_whitespace)?;
    // A name in another encoding would be taken for that of another ticker.
    let name = Some(name.trim()).filter(|name| !name.contains(char::REPLACEMENT_CHARACTER))?;
    Some((serde_json::from_str(name).ok()?, position.parse().ok()?))
}

/// Whether this is a last line whose writer died. Its position was never acknowledged.
fn is_unfinished(line: &str) -> bool {
    let name = line.trim_start_matches(|c: char| c.is_ascii_digit());
    !line.ends_with(['\n', '\r']) && serde_json::from_str::<String>(name).is_err_and(|e| e.is_eof())
}
