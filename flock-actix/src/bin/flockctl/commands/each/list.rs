//! Reads the names of birds from a list, as people, psql and spreadsheets save it.
//!
//! A list has one name on each line, or it is a table whose first line has the header of the names. That line also
//! shows what separates the columns. Nothing else is guessed, because a wrong guess could delete the wrong birds.

use std::fmt::Display;
use std::io::{BufReader, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flock_actix::__private::exact_json;
use flock_actix::BirdName;

use crate::commands::each::rows::{MAX_ROW, Rows};
use crate::failure::{Code, Failure, Result};

/// Takes a name, and the bird's own JSON.
pub(super) type Add<'a> = dyn FnMut(&str, Option<&str>) -> Result + 'a;

const SEPARATORS: [u8; 4] = *b",;\t|";

/// No name has this control character, so it keeps each line in one piece.
const NO_SEPARATOR: u8 = 0x1f;

struct Layout {
    separator: u8,
    /// Whether psql has drawn the table. It then quotes nothing.
    is_aligned: bool,
    has_header: bool,
    columns: usize,
    name_at: usize,
    json_at: Option<usize>,
}

pub(super) fn read(
    input: impl Read,
    name_column: Option<&str>,
    json_column: Option<&str>,
    add: &mut Add<'_>,
) -> Result {
    let mut decoder = DecodeReaderBytesBuilder::new();
    let mut input = decoder.utf8_passthru(true).strip_bom(true).build(input);
    let mut head = Vec::new();
    input
        .by_ref()
        .take(MAX_ROW as u64)
        .read_to_end(&mut head)
        .map_err(|error| Code::Usage.because(format!("can't read the list: {error}")))?;
    if head.is_empty() {
        let hint = "check that its query or export has worked. A list without names needs a header";
        return Err(Code::Usage.because("the list is empty").hint(hint));
    }
    if head.contains(&0) {
        let why =
            "the list is a workbook or another binary file, or UTF-16 without a byte order mark";
        return Err(Code::Usage.because(why).hint("save it as \"CSV UTF-8\""));
    }
    let layout = Layout::of(&String::from_utf8_lossy(&head), name_column, json_column)?;
    let input = BufReader::new(Cursor::new(head).chain(input));
    let mut rows = Rows::new(input, layout.separator, !layout.is_aligned);
    let mut awaits_header = layout.has_header;
    for number in 1_u64.. {
        let mistake =
            |why: &dyn Display| Code::Usage.because(format!("row {number} of the list {why}"));
        let Some(cells) = rows.next().map_err(|why| mistake(&why))? else { break };
        if !is_decoration(&cells.join(" ")) && !std::mem::take(&mut awaits_header) {
            let (name, json) = layout.pick(&cells).map_err(|why| mistake(&why))?;
            add(name, json)?;
        }
    }
    Ok(())
}

impl Layout {
    fn of(head: &str, name_column: Option<&str>, json_column: Option<&str>) -> Result<Self> {
        let mut lines = head.split(['\r', '\n']).filter(|line| !line.is_empty());
        let first = lines.find(|line| !is_decoration(line)).unwrap_or_default();
        let is_aligned = lines.next().is_some_and(is_rule);
        let wanted = name_column.unwrap_or("bird");
        let separators: &[u8] = if is_aligned { b"|" } else { &SEPARATORS };
        for &separator in separators {
            let header = split(first, separator, is_aligned);
            let find = |name: &str| header.iter().position(|cell| cell.eq_ignore_ascii_case(name));
            let is_only_column = is_aligned && header.len() == 1;
            let Some(name_at) = find(wanted).or(is_only_column.then_some(0)) else { continue };
            let json_at = json_column.map(|name| find(name).ok_or_else(|| lacks(name, first)));
            return Ok(Self {
                separator: if is_only_column { NO_SEPARATOR } else { separator },
                is_aligned,
                has_header: true,
                columns: header.len(),
                name_at,
                json_at: json_at.transpose()?,
            });
        }
        let has_columns =
            SEPARATORS.iter().any(|&separator| split(first, separator, false).len() > 1);
        if !first.is_empty() && (has_columns || name_column.or(json_column).is_some()) {
            return Err(lacks(wanted, first));
        }
        Ok(Self {
            separator: b',',
            is_aligned,
            has_header: false,
            columns: 1,
            name_at: 0,
            json_at: None,
        })
    }

    /// Returns the row's name and JSON, or what is wrong with it.
    fn pick<'a>(
        &self,
        cells: &[&'a str],
    ) -> std::result::Result<(&'a str, Option<&'a str>), String> {
        if cells.iter().skip(self.columns).any(|cell| !cell.is_empty()) {
            return Err(format!(
                "has more columns than the first: {cells:?}; quote a cell that has a separator"
            ));
        }
        let cell = |index: usize| cells.get(index).copied().unwrap_or_default();
        let name = cell(self.name_at);
        BirdName::new(name).map_err(|why| format!("has no valid name: {why}"))?;
        let json = self.json_at.map(cell);
        json.map(exact_json).transpose().map_err(|why| format!("has no JSON for {name}: {why}"))?;
        Ok((name, json))
    }
}

fn split(line: &str, separator: u8, is_aligned: bool) -> Vec<String> {
    let mut rows = Rows::new(line.as_bytes(), separator, !is_aligned);
    rows.next().ok().flatten().unwrap_or_default().into_iter().map(String::from).collect()
}

/// Whether this is an empty row, psql's rule or footer, or the line in which Excel names its separator.
fn is_decoration(line: &str) -> bool {
    let line = line.trim_matches(|sign: char| sign.is_whitespace() || ",;|".contains(sign));
    let footer = line.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')?.split_once(' '));
    let is_footer = footer.is_some_and(|(rows, _)| rows.parse::<u64>().is_ok());
    line.is_empty() || line == "sep=" || is_footer || is_rule(line)
}

fn is_rule(line: &str) -> bool {
    line.contains("---") && line.chars().all(|sign| "-+| ".contains(sign))
}

fn lacks(column: &str, first_line: &str) -> Failure {
    let why = format!("the list has no column {column:?}; its first line is {first_line:?}");
    let hint = "begin the list with a header, as `psql --csv` does. Name the column of the birds `bird`, or pass \
                its header as --column";
    Code::Usage.because(why).hint(hint)
}
