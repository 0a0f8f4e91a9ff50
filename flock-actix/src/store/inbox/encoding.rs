//! Texts for the bytes of a row that aren't UTF-8.
//!
//! SQLite takes any bytes as a text, and so does PostgreSQL with the encoding `SQL_ASCII`. Such a column
//! becomes a text that no call accepts, so that only its own row fails, also after an export and an import.
#![cfg_attr(
    not(any(test, feature = "postgres", feature = "sqlite-system")),
    expect(dead_code, reason = "only SQL has such rows")
)]

use std::fmt::Write as _;

use crate::store::inbox::InboxRow;

/// Begins a method or arguments. No name and no JSON begins like this.
const PREFIX: &str = "\t(not UTF-8) ";

/// Precedes a byte of a bird's name, in hexadecimal. No name may have it, and it sorts after the rest of ASCII.
const ESCAPE: char = '\x7f';

/// Converts the column `bird`. The names keep their order well enough for the inbox's reader, which pages through the
/// birds by name.
pub(in crate::store) fn bird(bytes: &[u8]) -> String {
    let mut name = String::new();
    for chunk in bytes.utf8_chunks() {
        name.push_str(&chunk.valid().replace(ESCAPE, "\x7f7f"));
        chunk.invalid().iter().for_each(|byte| _ = write!(name, "{ESCAPE}{byte:02x}"));
    }
    within(1024, name)
}

/// The reverse of [`bird`].
pub(in crate::store) fn bytes_of_bird(name: &str) -> Vec<u8> {
    let mut parts = name.split(ESCAPE);
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(2)) {
        bytes.extend(u8::from_str_radix(digits, 16));
        bytes.extend(rest.bytes());
    }
    bytes
}

pub(in crate::store) fn method(bytes: &[u8]) -> String {
    within(255, text(bytes))
}

pub(in crate::store) fn args(bytes: &[u8]) -> String {
    within(65_536, text(bytes))
}

fn text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| format!("{PREFIX}{}", bytes.escape_ascii()), String::from)
}

/// Cuts a text to the size of its column. Escapes make a text longer, and an import refuses one that is too long.
fn within(limit: usize, mut text: String) -> String {
    text.truncate(text.floor_char_boundary(limit));
    text
}

impl InboxRow {
    /// Fails with advice if a column wasn't UTF-8.
    pub(crate) fn check_encoding(&self) -> Result<(), String> {
        let columns = [
            ("bird", str::from_utf8(&bytes_of_bird(&self.bird)).is_err()),
            ("method", self.method.starts_with(PREFIX)),
            ("args", self.args.starts_with(PREFIX)),
        ];
        columns.iter().find(|(_, is_wrong)| *is_wrong).map_or(Ok(()), |(column, _)| {
            Err(format!("the column {column} isn't UTF-8. Drop the row, and insert it as UTF-8"))
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::store::inbox::encoding::*;

    #[test]
    fn a_name_comes_back_as_its_bytes() {
        for bytes in [&b"caf\xe9-1"[..], "café".as_bytes(), b"\x7fe9", b"\xff\x7f\xc3", b""] {
            assert_eq!(bytes_of_bird(&bird(bytes)), bytes);
        }
    }

    #[test]
    fn a_text_fits_its_column() {
        assert_eq!(bird(&[0xe9; 1024]).len(), 1024);
        assert_eq!(method(&[0xe9; 255]).len(), 255);
        assert_eq!(args(&vec![0xe9; 65_536]).len(), 65_536);
    }
}
