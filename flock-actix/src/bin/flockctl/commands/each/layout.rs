//! Finds out from the beginning of a list how its rows are written, and which of their cells count.

use crate::commands::each::rows::{NO_SEPARATOR, Rows};
use crate::failure::{Code, Failure, Result};

const SEPARATORS: [u8; 4] = *b",;\t|";

/// What psql prints around a result, mostly for the commands in a `.psqlrc`.
const MESSAGES: [&str; 9] = [
    "Timing is ",
    "Time: ",
    "Pager ",
    "Null display is ",
    "Expanded display is ",
    "Output format is ",
    "Border style is ",
    "Line style is ",
    "Field separator is ",
];

/// The headers of the columns that a run needs.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) name: Option<&'a str>,
    /// The bird's own JSON, and the values that it must have.
    pub(super) json: [Option<&'a str>; 2],
}

pub(super) struct Layout {
    pub(super) style: Style,
    pub(super) separator: u8,
    /// Empty if the list has no header.
    pub(super) header: Vec<String>,
    pub(super) name_at: usize,
    pub(super) json_at: [Option<usize>; 2],
    /// Whether a space comes before each name.
    pub(super) is_indented: bool,
}

#[derive(PartialEq, Eq)]
pub(super) enum Style {
    /// Only a CSV file has this header.
    Csv,
    /// CSV, or psql's unaligned format, in which a quote is a part of its cell.
    CsvOrUnaligned,
    /// A table with this rule below its header. Nothing is quoted, and spaces fill the cells.
    Aligned(String),
    /// What `psql --tuples-only` writes of such a table with one column.
    AlignedRows,
}

impl Layout {
    pub(super) fn of(head: &str, wanted: Wanted<'_>) -> Result<Self> {
        let mut lines = head.split(['\r', '\n']).filter(|line| !line.is_empty());
        let is_blank =
            |line: &str| line.chars().all(|sign| sign.is_whitespace() || ",;|".contains(sign));
        let first = lines.find(|line| !is_blank(line) && !is_decoration(line)).unwrap_or_default();
        let rule = lines.next().filter(|line| is_rule(line));
        let name = wanted.name.unwrap_or("bird");
        let separators: &[u8] = if rule.is_some() { b"|" } else { &SEPARATORS };
        for &separator in separators {
            let header = split(first, separator, rule.is_none());
            let is_only_column = rule.is_some() && header.len() == 1;
            let Some(name_at) = find(&header, name)?.or(is_only_column.then_some(0)) else {
                continue;
            };
            let [json, expected] = wanted.json.map(|name| {
                name.map(|name| find(&header, name)?.ok_or_else(|| lacks(name, first))).transpose()
            });
            let style = match rule {
                Some(rule) => Style::Aligned(rule.into()),
                None if first.contains('"') || (header.len() > 1 && separator != b'|') => {
                    Style::Csv
                }
                None => Style::CsvOrUnaligned,
            };
            return Ok(Self {
                style,
                separator: if is_only_column { NO_SEPARATOR } else { separator },
                is_indented: header[name_at].starts_with(' '),
                name_at,
                json_at: [json?, expected?],
                header,
            });
        }
        let has_columns =
            SEPARATORS.iter().any(|&separator| split(first, separator, true).len() > 1);
        let needs_header = wanted.name.is_some() || wanted.json != [None, None];
        if !first.is_empty() && (has_columns || needs_header) {
            return Err(lacks(name, first));
        }
        let is_indented = first.starts_with(' ');
        Ok(Self {
            style: if is_indented { Style::AlignedRows } else { Style::CsvOrUnaligned },
            separator: if is_indented { NO_SEPARATOR } else { b',' },
            header: Vec::new(),
            name_at: 0,
            json_at: [None, None],
            is_indented,
        })
    }

    pub(super) const fn has_quotes(&self) -> bool {
        matches!(self.style, Style::Csv | Style::CsvOrUnaligned)
    }

    pub(super) fn columns(&self) -> usize {
        self.header.len().max(1)
    }

    /// Whether the spaces after a name may only fill its cell. psql doesn't fill the last of a row.
    pub(super) fn pads_names(&self) -> bool {
        matches!(self.style, Style::Aligned(_))
            && (self.name_at + 1 < self.columns() || !self.is_indented)
    }

    /// Splits an aligned row where the rule has its crossings, because a cell may have a `|`, too. Only in ASCII is it
    /// certain how wide psql takes each character to be.
    pub(super) fn split_by_rule<'a>(&self, line: &'a str) -> Option<Vec<&'a str>> {
        let Style::Aligned(rule) = &self.style else { return None };
        let mut rest = Some(line).filter(|line| line.is_ascii())?;
        let mut cells = Vec::new();
        for dashes in rule.split('+').take(self.columns() - 1) {
            let (cell, after) = rest.split_at_checked(dashes.len())?;
            cells.push(cell);
            rest = after.strip_prefix('|')?;
        }
        cells.push(rest);
        Some(cells)
    }
}

/// The position of a column. Fails if there are several, as after a join of two tables.
fn find(header: &[String], column: &str) -> Result<Option<usize>> {
    let mut found = (0..header.len()).filter(|at| header[*at].trim().eq_ignore_ascii_case(column));
    let first = found.next();
    if found.next().is_some() {
        let why = format!("the list has several columns {column:?}");
        return Err(Code::Usage.because(why).hint("remove or rename all but one of them"));
    }
    Ok(first)
}

fn split(line: &str, separator: u8, has_quotes: bool) -> Vec<String> {
    let mut rows = Rows::new(line.as_bytes(), separator, has_quotes);
    let cells = rows.next().ok().flatten().map(|row| row.cells).unwrap_or_default();
    cells.into_iter().map(String::from).collect()
}

/// Whether this looks like psql's rule, footer or message, or the line in which Excel names its separator.
pub(super) fn is_decoration(line: &str) -> bool {
    let is_message = MESSAGES.iter().any(|start| line.starts_with(start));
    let names_separator = line.strip_prefix("sep=").is_some_and(|rest| rest.len() <= 1);
    is_message || names_separator || is_rule(line) || rows_in_footer(line).is_some()
}

/// The number in a line such as `(2 rows)`, in any language.
pub(super) fn rows_in_footer(line: &str) -> Option<u64> {
    line.strip_prefix('(')?.strip_suffix(')')?.split_once(' ')?.0.parse().ok()
}

pub(super) fn is_rule(line: &str) -> bool {
    line.contains("---") && !line.starts_with(' ') && line.chars().all(|sign| "-+| ".contains(sign))
}

fn lacks(column: &str, first_line: &str) -> Failure {
    let why = format!("the list has no column {column:?}; its first line is {first_line:?}");
    let hint = "begin the list with a header, as `psql --csv` does. Name the column of the birds `bird`, or pass \
                its header as --column";
    Code::Usage.because(why).hint(hint)
}
