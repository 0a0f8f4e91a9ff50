//! Reads the lines of a file that may be anything, in bounded memory.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flock_actix::store::transfer::Item;
use serde::Deserialize;

use crate::commands::store::checksums::{Checksums, has_checksum};
use crate::commands::store::lines::{FORMAT, Header, Line, MAX_HEADER};
use crate::failure::{Code, Failure, Result};

/// Has room for the largest state and arguments of a bird, and its outbox, in base64.
const MAX_LINE: usize = 128 << 20;

/// The limit for the bytes of a line that aren't characters of base64, such as brackets and commas. Each of them
/// may need a hundred bytes of memory once it is parsed.
const MAX_STRUCTURE: usize = 1 << 20;

/// An error of serde may quote a whole value.
const MAX_CAUSE: usize = 300;

pub(super) struct Input {
    reader: Box<dyn BufRead>,
    /// The number of the last line that was read.
    number: u64,
    /// `None` for format 1.
    checksums: Option<Checksums>,
}

/// A line after the header.
pub(super) struct Parsed {
    pub(super) flock: String,
    pub(super) item: Item,
    pub(super) number: u64,
    pub(super) bytes: usize,
}

/// What the headers of all formats have.
#[derive(Deserialize)]
struct AnyHeader {
    flock_export: u64,
}

impl Input {
    pub(super) fn open(file: Option<&Path>) -> Result<Self> {
        let reader: Box<dyn BufRead> = match file {
            None => Box::new(io::stdin().lock()),
            Some(path) => Box::new(BufReader::new(File::open(path).map_err(|why| {
                // It may be a store's URL in the wrong place, so the error doesn't repeat it.
                let failure = Code::NotFound.because(format!("can't open the export: {why}"));
                failure.hint("name the file, and the store with --store")
            })?)),
        };
        Ok(Self { reader, number: 0, checksums: None })
    }

    pub(super) fn header(&mut self) -> Result<Header> {
        let hint = "name a file that `flockctl store export` has written without `--plain`";
        let text = self.line(MAX_HEADER)?.unwrap_or_default();
        let format = match serde_json::from_str(&text) {
            Ok(AnyHeader { flock_export }) if text.starts_with('{') => flock_export,
            _ => {
                return Err(self
                    .fault("the input doesn't begin with an export's header")
                    .hint(hint));
            }
        };
        if format > u64::from(FORMAT) {
            let text = format!("the export has format {format}, but this build knows {FORMAT}");
            return Err(self.fault(text).hint("use the version of flockctl that wrote it"));
        }
        // Format 1 has no checksums. But if the line has one, check it: the damage may be in the format's number.
        self.checksums = (format != 1 || has_checksum(&text)).then(Checksums::default);
        let header: Header =
            serde_json::from_str(&self.checked(text)?).map_err(|why| self.fault(why))?;
        if format == 1 && header.has_views() {
            return Err(self.fault("format 1 has no views"));
        }
        Ok(header)
    }

    pub(super) fn row(&mut self) -> Result<Option<Parsed>> {
        let Some(text) = self.line(MAX_LINE)? else { return Ok(None) };
        let text = self.checked(text)?;
        let mut structure = text
            .bytes()
            .filter(|byte| !byte.is_ascii_alphanumeric() && !matches!(byte, b'+' | b'/'));
        if text.len() > MAX_STRUCTURE && structure.nth(MAX_STRUCTURE).is_some() {
            return Err(self.fault("it isn't a row of an export"));
        }
        let line: Line = serde_json::from_str(&text).map_err(|why| self.fault(why))?;
        let (flock, item) = line.into_item().map_err(|why| self.fault(why))?;
        Ok(Some(Parsed { flock, item, number: self.number, bytes: text.len() }))
    }

    /// Makes the failure for the last line that was read.
    pub(super) fn fault(&self, why: impl Display) -> Failure {
        let why: String = why.to_string().chars().take(MAX_CAUSE).collect();
        // serde_json sees each line alone, and calls it the first.
        let why = why.replace(" at line 1 column", " at column");
        Code::Refused.because(format!("line {}: {why}", self.number)).hint("export the store again")
    }

    fn checked(&mut self, text: String) -> Result<String> {
        let Some(checksums) = &mut self.checksums else { return Ok(text) };
        checksums.verify_and_strip(text).map_err(|why| self.fault(why))
    }

    /// Returns the next line that isn't empty.
    fn line(&mut self, limit: usize) -> Result<Option<String>> {
        loop {
            let mut bytes = Vec::new();
            self.number += 1;
            let read = self.reader.by_ref().take(limit as u64 + 1).read_until(b'\n', &mut bytes);
            if read.map_err(|why| self.fault(why))? > limit {
                let why = format!("it is longer than {} MiB", limit >> 20);
                return Err(self.fault(why).hint("check that the file is an export"));
            }
            let Ok(text) = str::from_utf8(&bytes) else {
                let hint = "unpack the file if it is compressed, or convert it from UTF-16";
                return Err(self.fault("it isn't UTF-8").hint(hint));
            };
            match text.trim_start_matches('\u{feff}').trim() {
                "" if text.is_empty() => return Ok(None),
                "" => {}
                line => return Ok(Some(line.to_owned())),
            }
        }
    }
}
