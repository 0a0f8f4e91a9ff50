//! `store export --plain`: one line of JSON for each bird, entry, item, reminder, job and message.

use std::io::{BufWriter, Write};

use flock_actix::__private::plain_json;
use flock_actix::store::transfer::{Session, Table};

use crate::commands::store::export::cant_write;
use crate::commands::store::lines::Header;
use crate::failure::{Code, Result};
use crate::output::{Output, json_line};

const TABLES: [Table; 3] = [Table::Birds, Table::Entries, Table::Inbox];

const IF_DAMAGED: &str =
    "restore or delete this bird, or use the version of flockctl that has written it";

pub(super) async fn write(
    output: &Output,
    session: &Session,
    header: &Header,
    to: impl Write,
) -> Result {
    let mut to = BufWriter::new(to);
    let total = header.flocks.values().flat_map(|counts| TABLES.map(|it| counts.of(it))).sum();
    let bar = output.progress("exporting", total);
    for (flock, counts) in &header.flocks {
        for table in TABLES.into_iter().filter(|table| counts.of(*table) > 0) {
            let mut page = session.read(flock, table, None).await?;
            while let Some(last) = page.last() {
                session.check_snapshot()?;
                bar.inc(page.len() as u64);
                for item in &page {
                    for mut line in plain_json(item)
                        .map_err(|why| Code::Refused.because(why).hint(IF_DAMAGED))?
                    {
                        line["flock"] = flock.as_str().into();
                        writeln!(to, "{}", json_line(&line)).map_err(cant_write)?;
                    }
                }
                page = session.read(flock, table, Some(last)).await?;
            }
        }
    }
    session.check_snapshot()?;
    to.flush().map_err(cant_write)
}
