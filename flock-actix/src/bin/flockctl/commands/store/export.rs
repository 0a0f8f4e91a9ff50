//! `store export`: writes one snapshot of a store.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use flock_actix::__private::damage;
use flock_actix::store::transfer::{Item, Session, Table};
use serde_json::json;

use crate::arguments::Export;
use crate::commands::store::checksums::Checksums;
use crate::commands::store::lines::{Header, Line, MAX_HEADER};
use crate::commands::store::{named, plain};
use crate::environment;
use crate::failure::{Code, Failure, Result};
use crate::output::{Output, json_line};

pub(super) async fn run(output: &Output, wanted: Export) -> Result {
    let session = Session::for_reading(&environment::store(wanted.store)?).await?;
    session.warnings().iter().for_each(|warning| output.note(format!("warning: {warning}")));
    let header = header(&session, wanted.flock).await?;
    for flock in header.flocks.keys() {
        if session.has_nests(flock).await? {
            output.note(format!(
                "nests of {flock} are running: the export lacks what they change now"
            ));
        }
    }
    let summary = format!("exported {}", header.summary());
    let write_to = async |to: &mut dyn Write| {
        if wanted.plain {
            plain::write(output, &session, &header, to).await
        } else {
            write(output, &session, &header, to).await
        }
    };
    let Some(path) = named(&wanted.file) else {
        write_to(&mut io::stdout().lock()).await?;
        output.note(summary);
        return Ok(());
    };
    let partial = PartialFile::create(path)?;
    write_to(&mut &partial.file).await?;
    partial.complete().map_err(cant_write)?;
    output.result(&json!({ "done": true, "flocks": header.flocks }), summary)
}

async fn header(session: &Session, only: Option<String>) -> Result<Header> {
    let mut flocks = session.flocks().await?;
    let names = flocks.keys().cloned().collect::<Vec<_>>().join(", ");
    flocks.retain(|name, _| only.as_ref().is_none_or(|only| only == name));
    match (flocks.is_empty(), names.is_empty()) {
        (false, _) => Ok(Header::new(flocks)),
        (true, true) => Err(Code::NotFound.because("the store has no birds").hint("check its URL")),
        (true, false) => {
            let failure = Code::NotFound.because("the store has no birds of this flock");
            Err(failure.hint(format!("its flocks are: {names}")))
        }
    }
}

async fn write(output: &Output, session: &Session, header: &Header, to: impl Write) -> Result {
    let mut to = BufWriter::new(to);
    let (mut checksums, mut damaged, mut first_damage) = (Checksums::default(), 0_u64, None);
    let first = checksums.append_to(json_line(header));
    if first.len() >= MAX_HEADER {
        return Err(Code::Refused
            .because("the store has too many flocks")
            .hint("export each with --flock"));
    }
    writeln!(to, "{first}").map_err(cant_write)?;
    let write_item = |flock: &str, item: Item| {
        if let Some(why) = damage(&item) {
            damaged += 1;
            first_damage.get_or_insert(why);
        }
        let line = checksums.append_to(json_line(&Line::new(flock, item)));
        writeln!(to, "{line}").map_err(cant_write)
    };
    each_item(output, session, header, &Table::ALL, write_item).await?;
    if let Some(why) = first_damage {
        output.note(format!(
            "warning: {why} ({damaged} in all), so an import needs --accept-damaged"
        ));
    }
    to.flush().map_err(cant_write)
}

/// Visits the rows of these tables, and checks that all are from one snapshot.
pub(super) async fn each_item(
    output: &Output,
    session: &Session,
    header: &Header,
    tables: &[Table],
    mut visit: impl FnMut(&str, Item) -> Result,
) -> Result {
    let rows =
        header.flocks.values().flat_map(|counts| tables.iter().map(|table| counts.of(*table)));
    let bar = output.progress("exporting", rows.sum());
    for (flock, counts) in &header.flocks {
        // A store of the first format lacks two of the tables, which count as empty.
        for table in tables.iter().copied().filter(|table| counts.of(*table) > 0) {
            let mut page = session.read(flock, table, None).await?;
            while let Some(last) = page.last().cloned() {
                // Checked before the page is written, so that the reader of a pipe never gets all lines of an
                // inconsistent export.
                session.check_snapshot()?;
                bar.inc(page.len() as u64);
                page.into_iter().try_for_each(|item| visit(flock, item))?;
                page = session.read(flock, table, Some(&last)).await?;
            }
        }
    }
    Ok(session.check_snapshot()?)
}

pub(super) fn cant_write(error: io::Error) -> Failure {
    Code::Refused.because(format!("can't write the export: {error}"))
}

/// A file that gets its name only when it is complete. Only its owner can read it.
struct PartialFile {
    file: File,
    partial: PathBuf,
    path: PathBuf,
}

impl PartialFile {
    fn create(path: &Path) -> Result<Self> {
        let partial = path.with_added_extension("partial");
        if let Some(taken) =
            [path, &partial].into_iter().find(|path| path.symlink_metadata().is_ok())
        {
            let failure = Code::Refused.because(format!("{} exists", taken.display()));
            return Err(failure.hint("remove it, or choose another name"));
        }
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial);
        Ok(Self { file: file.map_err(cant_write)?, partial, path: path.into() })
    }

    fn complete(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.partial, &self.path)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.partial);
    }
}
