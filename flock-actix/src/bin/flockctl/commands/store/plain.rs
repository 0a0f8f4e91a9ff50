//! `store export --plain`: one line of JSON for each bird, entry, item, reminder, job and message.

use std::io::{BufWriter, Write};

use flock_actix::__private::plain_json;
use flock_actix::store::transfer::{Session, Table};

use crate::commands::store::export::{cant_write, each_item};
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
    let write_item = |flock: &str, item| {
        let damaged = |why| Code::Refused.because(why).hint(IF_DAMAGED);
        for mut line in plain_json(&item).map_err(damaged)? {
            line["flock"] = flock.into();
            writeln!(to, "{}", json_line(&line)).map_err(cant_write)?;
        }
        Ok(())
    };
    each_item(output, session, header, &TABLES, write_item).await?;
    to.flush().map_err(cant_write)
}
