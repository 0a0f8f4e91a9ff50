//! The file of version 0.1.1: a header with the format's version, then one line for each ticker.
//!
//! ```text
//! flock ticker positions format 1
//! 00000000000000000007    "robin"
//! ```
//!
//! A line holds a position, then the ticker's name as a JSON string. The file may also have been saved
//! by an editor, or made from an SQLite file by a shell, so encodings, line ends and white space vary.

use std::path::Path;

use anyhow::bail;

use super::Positions;

const MAGIC: [&str; 4] = ["flock", "ticker", "positions", "format"];
const VERSION: &str = "1";

/// `start` holds the file's first bytes. They are checked first, as another file may be huge.
pub(super) fn read(path: &Path, start: &[u8]) -> anyhow::Result<Positions> {
    check_header(&mut lines(&decode(start)))?;
    parse(&decode(&std::fs::read(path)?))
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

fn parse(text: &str) -> anyhow::Result<Positions> {
    let (mut lines, mut positions) = (lines(text), Positions::new());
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
