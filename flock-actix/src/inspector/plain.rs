//! The rows of a store as JSON that other tools read, for `flockctl`. `docs/reference/exports.md` specifies it.

use std::time::SystemTime;

use serde_json::{Value, json};

use crate::codec;
use crate::codec::as_json::whole;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::Record;
use crate::durable::format::time::span;
use crate::durable::jobs::stored::type_name;
use crate::durable::logs::stored::position_of;
use crate::durable::retry::compact;
use crate::store::transfer::{Item, Piece};
use crate::store::{Row, Status};

/// The last second of the year 9999, in microseconds since 1970.
const LAST_TIME: i64 = 253_402_300_799_000_000;

/// Returns one object for each thing that the row holds. Receipts and views have none.
///
/// # Errors
/// The row is damaged, or from a later version of Flock.
pub fn plain_json(item: &Item) -> Result<Vec<Value>, String> {
    match item {
        Item::Bird(row) if row.record.is_empty() && row.status == Status::Deleted => Ok(Vec::new()),
        Item::Bird(row) => of_bird(row).map_err(|why| format!("{}: {why}", row.name)),
        Item::Entry(piece) => {
            of_entry(piece).map(|it| vec![it]).map_err(|why| format!("{}: {why}", piece.name))
        }
        Item::InboxRow(row) => Ok(vec![json!({
            "type": "inbox_row", "bird": row.bird, "method": row.method, "args": row.args,
            "inserted_at": time(row.inserted_at), "error": row.failure().map(|it| &it.error),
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
            "state": state.map(|it| whole(&it.value)).transpose()?, "version": state.map(|it| it.version),
        }));
    }
    for it in record.reminders.all() {
        all.push(json!({
            "type": "reminder", "bird": name, "name": it.name, "due": time(it.due),
            "every_seconds": it.every.map(|micros| span(micros).as_secs_f64()), "cron": it.cron,
            "message": it.value.as_ref().map(|it| compact(&it.message)),
            "value": it.value.as_ref().filter(|it| !it.bytes.is_empty()).map(|it| whole(&it.bytes)).transpose()?,
        }));
    }
    for it in record.jobs.iter().flat_map(|it| &it.list) {
        all.push(json!({
            "type": "job", "bird": name, "name": it.name, "job": type_name(&it.message), "key": it.key,
            "input": whole(&it.input)?, "started_at": time(it.started_at), "attempts": it.number(), "error": it.error_text(),
        }));
    }
    if let Some(outbox) = &record.outbox {
        for (to, it) in
            outbox.receivers().flat_map(|to| outbox.messages_to(to).map(move |it| (to, it)))
        {
            all.push(json!({
                "type": "message", "bird": name, "to": to, "message": compact(&it.name), "value": whole(&it.body)?,
                "sent_at": time(it.sent_at),
            }));
        }
    }
    Ok(all)
}

fn of_entry(Piece { name, key, value }: &Piece) -> Result<Value, String> {
    let (space, key) = KeySpace::split(key);
    let version = codec::split_version(value).0;
    let value = whole(value)?;
    Ok(match space.is_log() {
        true => json!({
            "type": "item", "bird": name, "log": space.name(), "position": position_of(&key), "value": value,
            "version": version,
        }),
        false => json!({
            "type": "entry", "bird": name, "map": space.name(), "key": whole(&key)?, "value": value, "version": version,
        }),
    })
}

fn time(micros: i64) -> String {
    humantime::format_rfc3339_micros(SystemTime::UNIX_EPOCH + span(micros.clamp(0, LAST_TIME)))
        .to_string()
}
