#![allow(dead_code, reason = "only the types of the fields matter")]

use super::room::Line;
use super::socket::{Cursor, Edit};
use ts_rs::TS;

#[derive(TS)]
pub struct RoomTypes {
    pub snapshot: String, // without the `Result`
    pub event: String,
    pub presence: (),
    pub item: Line,
    pub signal: Cursor,
    pub command: Edit,
    pub answer: (),
}

pub fn export(folder: &std::path::Path) -> Result<(), ts_rs::ExportError> {
    let config = ts_rs::Config::new().with_large_int("number | bigint");
    RoomTypes::export_all(&config.with_out_dir(folder))
}
