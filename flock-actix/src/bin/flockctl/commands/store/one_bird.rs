//! Finds one bird in an export, for `restore`.

use std::path::Path;

use data_encoding::BASE64;
use flock_actix::store::transfer::{Item, Piece};
use flock_actix::store::{LOG_KEYS, Status};
use serde_json::{Value, json};

use crate::commands::store::import::Tally;
use crate::commands::store::input::Input;
use crate::commands::store::named;
use crate::failure::{Code, Result};
use crate::output::Output;

/// No bird has more bytes in its maps.
const MAX_BYTES: usize = 96 << 20;

/// Returns the bird as the API takes it, and the keys of its receipts. Reads the whole file, since a part
/// of it may lack entries.
pub(in crate::commands) fn bird_in_export(
    output: &Output,
    file: &Path,
    flock: &str,
    name: &str,
) -> Result<(Value, Vec<String>)> {
    let mut input = Input::open(named(file))?;
    let header = input.header()?;
    if !header.flocks.contains_key(flock) {
        return Err(Code::NotFound
            .because(format!("the export lacks the flock {flock}: it has {}", header.summary())));
    }
    let (bar, mut tally) = (output.progress("reading", header.total()), Tally::default());
    let (mut bird, mut entries, mut bytes) = (None, Vec::new(), 0);
    let mut receipts = Vec::new();
    while let Some(line) = input.row()? {
        tally.add(&header, &line).map_err(|why| input.fault(why))?;
        bar.inc(1);
        match line.item {
            _ if line.flock != flock => {}
            Item::Bird(row) if row.name.as_str() == name && row.status != Status::Deleted => {
                bird = Some(row)
            }
            Item::Entry(Piece { name: owner, key, value })
                if owner.as_str() == name && !key.starts_with(LOG_KEYS) =>
            {
                bytes += key.len() + value.len();
                if bytes > MAX_BYTES {
                    return Err(input.fault("the bird has more entries than any bird can"));
                }
                entries.push([key, value].map(|bytes| BASE64.encode(&bytes)));
            }
            Item::Receipt(Piece { name: owner, key, .. }, _) if owner.as_str() == name => {
                receipts.push(BASE64.encode(&key));
            }
            _ => {}
        }
    }
    tally.check_end(&header).map_err(|why| input.fault(why).hint("the file is incomplete"))?;
    let row =
        bird.ok_or_else(|| Code::NotFound.because(format!("the export has no bird {name}")))?;
    let bird = json!({
        "species": row.species, "is_stopped": row.status == Status::Stopped,
        "record": BASE64.encode(&row.record), "entries": entries,
    });
    Ok((bird, receipts))
}
