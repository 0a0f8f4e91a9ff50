//! The rows of a store as JSON that other tools read, for `flockctl`. `docs/internals/exports.md` specifies it.

use serde_json::{Value, json};

use crate::base::codec;
use crate::base::codec::as_json::whole;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::Record;
use crate::durable::format::time::rfc3339;
use crate::durable::jobs::operators as jobs;
use crate::durable::logs::operators::position_of;
use crate::durable::outbox::operators as outbox;
use crate::durable::reminders::operators as reminders;
use crate::store::transfer::{Item, Piece};
use crate::store::{Row, Status};

/// Returns one object for each thing that the row holds. Receipts and views have none.
///
/// # Errors
/// The row is damaged, or from a later version of Flock.
pub fn plain_json(item: &Item) -> Result<Vec<Value>, String> {
    match item {
        Item::Bird(row) if row.record.is_empty() && row.status == Status::Deleted => Ok(Vec::new()),
        Item::Bird(row) => of_bird(row).map_err(|why| format!("{}: {why}", row.name)),
        Item::Entry(piece) => {
            of_entry(piece).map(|entry| vec![entry]).map_err(|why| format!("{}: {why}", piece.name))
        }
        Item::InboxRow(row) => Ok(vec![json!({
            "type": "inbox_row", "bird": row.bird, "method": row.method, "args": row.args,
            "inserted_at": rfc3339(row.inserted_at), "error": row.failure().map(|failure| &failure.error),
        })]),
        Item::Receipt(..) | Item::View(_) | Item::ViewRow(_) | Item::ViewGap(_) => Ok(Vec::new()),
    }
}

fn of_bird(Row { name, species, status, record, .. }: &Row) -> Result<Vec<Value>, String> {
    let record = Record::decode(record)?;
    let mut all = Vec::new();
    if *status != Status::Deleted {
        let state = record.state.as_ref();
        all.push(json!({
            "type": "bird", "bird": name, "species": species, "stopped": *status == Status::Stopped,
            "args": (!record.args.is_empty()).then(|| whole(&record.args)).transpose()?,
            "state": state.map(|state| whole(&state.value)).transpose()?, "version": state.map(|state| state.version),
        }));
    }
    reminders::export(name, &record, &mut all)?;
    jobs::export(name, &record, &mut all)?;
    outbox::export(name, &record, &mut all)?;
    Ok(all)
}

fn of_entry(Piece { name, key, value }: &Piece) -> Result<Value, String> {
    let (space, key) = KeySpace::split(key);
    let version = codec::split_version(value).0;
    let value = whole(value)?;
    Ok(if space.is_log() {
        json!({
            "type": "item", "bird": name, "log": space.name(), "position": position_of(&key), "value": value,
            "version": version,
        })
    } else {
        json!({
            "type": "entry", "bird": name, "map": space.name(), "key": whole(&key)?, "value": value, "version": version,
        })
    })
}
