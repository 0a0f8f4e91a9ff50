//! Reads the names of birds from a list, as people, psql and spreadsheets save it.
//!
//! A list has one name on each line, or it is a table whose first line has the header of the names. A wrong guess
//! could delete the wrong birds, and a name can have spaces, quotes and separators anywhere. So if a row has a second
//! reading, the flock is asked whether that is a bird, and the list is then refused.

use std::fmt::Display;
use std::io::{BufReader, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flock_actix::__private::exact_json;
use flock_actix::birds::BirdName;

use crate::commands::each::layout::{self, Layout, Style, Wanted};
use crate::commands::each::rows::{MAX_ROW, Row, Rows};
use crate::failure::{Code, Failure, Result};

/// Takes a name, the bird's own JSON, and the values that it must have.
pub(super) type Add<'a> = dyn FnMut(&str, [Option<&str>; 2]) -> Result + 'a;

/// Asks the flock whether it has a bird.
pub(super) type Exists<'a> = dyn Fn(&str) -> Result<bool> + 'a;

const QUOTE_ALL: &str = "make the list CSV with a header and with quotes around each name, as \
                         `psql -X -c \"COPY (SELECT …) TO STDOUT (FORMAT csv, HEADER, FORCE_QUOTE *)\"` does";

struct List<'a> {
    layout: Layout,
    exists: &'a Exists<'a>,
    /// Of the current row. Empty lines don't count.
    number: u64,
    awaits_header: bool,
    birds: u64,
    has_quoted_cell: bool,
    has_footer: bool,
}

pub(super) fn read(
    input: impl Read,
    wanted: Wanted<'_>,
    exists: &Exists<'_>,
    add: &mut Add<'_>,
) -> Result {
    let mut decoder = DecodeReaderBytesBuilder::new();
    let mut input = decoder.utf8_passthru(true).strip_bom(true).build(input);
    let head = read_head(&mut input)?;
    let layout = Layout::of(&String::from_utf8_lossy(&head), wanted)?;
    let input = BufReader::new(Cursor::new(head).chain(input));
    let mut rows = Rows::new(input, layout.separator, layout.has_quotes());
    let mut list = List {
        awaits_header: !layout.header.is_empty(),
        layout,
        exists,
        number: 1,
        birds: 0,
        has_quoted_cell: false,
        has_footer: false,
    };
    while let Some(row) = rows.next().map_err(|why| list.mistake(why))? {
        if !list.skips(&row)? {
            list.add(row, add)?;
        }
        list.number += 1;
    }
    // psql ends such rows with an empty line.
    if list.layout.style == Style::AlignedRows && !rows.has_empty_line {
        let why = "the list's names begin with a space, which may be a part of them";
        return Err(Code::Usage.because(why).hint(format!("remove the spaces, or {QUOTE_ALL}")));
    }
    Ok(())
}

fn read_head(input: impl Read) -> Result<Vec<u8>> {
    let mut head = Vec::new();
    input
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
    Ok(head)
}

impl List<'_> {
    /// Whether the row is empty, the header, or something that psql or Excel has added.
    fn skips(&mut self, Row { line, cells, .. }: &Row<'_>) -> Result<bool> {
        let Layout { style, header, is_indented, .. } = &self.layout;
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            if self.layout.columns() == 1 {
                self.rule_out(line.strip_prefix(' ').filter(|_| *is_indented).unwrap_or(line))?;
            }
            return Ok(true);
        }
        if self.awaits_header && cells == header {
            self.awaits_header = false;
            return Ok(true);
        }
        if header.is_empty() && (layout::is_rule(line) || line.trim().eq_ignore_ascii_case("bird"))
        {
            let failure =
                self.mistake("looks like a part of a header, but other lines come before it");
            return Err(failure.hint("remove those lines. psql prints none with `-X -q`"));
        }
        // A row with all its cells is no decoration, and neither is an indented one.
        let is_full = cells.len() > 1 && cells.len() == self.layout.columns();
        let is_own_rule = matches!(style, Style::Aligned(rule) if rule == line);
        if !(self.awaits_header || is_own_rule || (layout::is_decoration(line) && !is_full)) {
            return Ok(false);
        }
        if !is_indented && !self.awaits_header {
            let name = cells.get(self.layout.name_at).filter(|_| self.layout.columns() > 1);
            self.rule_out(name.unwrap_or(line))?;
        }
        layout::rows_in_footer(line).map_or(Ok(()), |rows| self.check_footer(rows)).map(|()| true)
    }

    /// Only psql's aligned and unaligned formats have a footer.
    fn check_footer(&mut self, rows: u64) -> Result {
        self.has_footer = true;
        if self.has_quoted_cell {
            return Err(
                self.ambiguous("is psql's footer, so the quotes above may be parts of names")
            );
        }
        if self.birds > rows {
            let birds = self.birds;
            return Err(self.ambiguous(format!(
                "counts {rows} rows, but {birds} come before it; one may be a header, or the rest of a long cell"
            )));
        }
        Ok(())
    }

    fn add(&mut self, Row { line, cells, are_quoted }: Row<'_>, add: &mut Add<'_>) -> Result {
        if self.has_footer {
            return Err(self.mistake(format!("comes after psql's footer: {line:?}")));
        }
        let cells = self.whole_cells(line, cells)?;
        let cell = |index: usize| cells.get(index).copied().unwrap_or_default();
        let is_quoted = are_quoted.get(self.layout.name_at) == Some(&true);
        let name = self.name_in(cell(self.layout.name_at), is_quoted)?;
        let json = self.layout.json_at.map(|index| index.map(|index| cell(index).trim()));
        for json in json.into_iter().flatten() {
            exact_json(json)
                .map_err(|why| self.mistake(format!("has no JSON for {name}: {why}")))?;
        }
        self.birds += 1;
        self.has_quoted_cell |= are_quoted.contains(&true);
        add(name, json)
    }

    /// Fails unless each cell is known to be in its column. A CSV file may leave out its last cells.
    fn whole_cells<'r>(&self, line: &'r str, cells: Vec<&'r str>) -> Result<Vec<&'r str>> {
        let columns = self.layout.columns();
        if self.layout.style == Style::CsvOrUnaligned && line.contains(['\r', '\n']) {
            return Err(self.ambiguous("has a quote that takes in the rows after it"));
        }
        // Only CSV would have put quotes around such a name.
        if columns == 1 && cells.len() > 1 && BirdName::new(line).is_ok() && (self.exists)(line)? {
            return Ok(vec![line]);
        }
        if cells.len() > columns {
            let why = || format!("has more columns than the first: {cells:?}");
            return self.layout.split_by_rule(line).ok_or_else(|| self.ambiguous(why()));
        }
        if cells.len() < columns && self.layout.style != Style::Csv {
            return Err(self.ambiguous(format!("has fewer columns than the first: {cells:?}")));
        }
        Ok(cells)
    }

    fn name_in<'r>(&self, cell: &'r str, is_quoted: bool) -> Result<&'r str> {
        let mut name = match cell.strip_prefix(' ') {
            Some(name) if self.layout.is_indented && !is_quoted => name,
            None if self.layout.is_indented && !self.layout.has_quotes() => {
                return Err(self.ambiguous(format!("isn't indented like the first: {cell:?}")));
            }
            _ => cell,
        };
        if self.layout.pads_names() {
            let padded = name.strip_suffix(' ').filter(|_| self.layout.is_indented).unwrap_or(name);
            name = padded.trim_end_matches(' ');
            (name.len() + 1..=padded.len()).try_for_each(|end| self.rule_out(&padded[..end]))?;
        }
        BirdName::new(name).map_err(|why| self.mistake(format!("has no valid name: {why}")))?;
        if is_quoted && self.layout.style == Style::CsvOrUnaligned {
            self.rule_out(&format!("\"{}\"", name.replace('"', "\"\"")))?;
        }
        if !is_quoted && name != name.trim() && !(self.exists)(name)? {
            let why = format!("has spaces around the name {name:?}, and no bird has that name");
            return Err(self.mistake(why).hint(format!("remove the spaces, or {QUOTE_ALL}")));
        }
        Ok(name)
    }

    /// Fails if this other reading of the row is the name of a bird.
    fn rule_out(&self, name: &str) -> Result {
        if BirdName::new(name).is_ok() && (self.exists)(name)? {
            return Err(self.ambiguous(format!("may or may not mean the bird {name:?}")));
        }
        Ok(())
    }

    fn ambiguous(&self, why: impl Display) -> Failure {
        self.mistake(why).hint(QUOTE_ALL)
    }

    fn mistake(&self, why: impl Display) -> Failure {
        Code::Usage.because(format!("row {} of the list {why}", self.number))
    }
}
