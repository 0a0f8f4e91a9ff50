//! Splits a text into rows and cells, by the rules of CSV and in a fixed amount of memory.

use std::io::{self, BufRead};

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

pub(super) const MAX_ROW: usize = 128 << 10;

const MAX_CELLS: usize = 2048;

pub(super) struct Rows<R> {
    input: R,
    reader: Reader,
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RowError {
    #[error("has an unclosed quote, or more than {} KiB or {MAX_CELLS} columns", MAX_ROW >> 10)]
    TooLong,
    #[error("isn't UTF-8; save the list as \"CSV UTF-8\"")]
    NotUtf8,
    #[error("can't be read: {0}")]
    Io(#[from] io::Error),
}

impl<R: BufRead> Rows<R> {
    pub(super) fn new(input: R, separator: u8, has_quotes: bool) -> Self {
        let reader = ReaderBuilder::new().delimiter(separator).quoting(has_quotes).build();
        Self { input, reader, bytes: vec![0; MAX_ROW], ends: vec![0; MAX_CELLS] }
    }

    /// Returns the cells of the next row that isn't an empty line, without the spaces around them.
    pub(super) fn next(&mut self) -> Result<Option<Vec<&str>>, RowError> {
        let mut length = 0;
        let mut cells = 0;
        loop {
            let input = self.input.fill_buf()?;
            let (result, read, written, ended) =
                self.reader.read_record(input, &mut self.bytes[length..], &mut self.ends[cells..]);
            self.input.consume(read);
            length += written;
            cells += ended;
            match result {
                ReadRecordResult::InputEmpty => {}
                ReadRecordResult::Record => break,
                ReadRecordResult::End => return Ok(None),
                ReadRecordResult::OutputFull | ReadRecordResult::OutputEndsFull => {
                    return Err(RowError::TooLong);
                }
            }
        }
        let mut start = 0;
        let cell = |&end: &usize| text_of(&self.bytes[std::mem::replace(&mut start, end)..end]);
        self.ends[..cells].iter().map(cell).collect::<Result<_, _>>().map(Some)
    }
}

/// A replacement character shows where a decoder has met damaged text.
fn text_of(cell: &[u8]) -> Result<&str, RowError> {
    let text = str::from_utf8(cell).ok().filter(|text| !text.contains(char::REPLACEMENT_CHARACTER));
    text.map(str::trim).ok_or(RowError::NotUtf8)
}
