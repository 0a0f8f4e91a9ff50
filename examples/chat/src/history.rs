//! Serves the older lines of a room, in pages.

use actix_web::{get, web};
use flock_actix::Flock;
use flock_actix::logs::{LogPage, LogReader};
use flock_actix::web::HttpResult;
use serde::Deserialize;

use crate::room::{Line, Room};

const PAGE_LINES: usize = 50;

#[derive(Deserialize)]
struct Wanted {
    room: String,
    /// A position in the room's log.
    before: u64,
}

/// Reads from the store, so the room has no work with it.
#[get("/history")]
pub(crate) async fn older(
    flock: web::Data<Flock>,
    wanted: web::Query<Wanted>,
) -> HttpResult<web::Json<LogPage<Line>>> {
    let room = flock.bird::<Room>(&format!("room/{}", wanted.room))?;
    Ok(web::Json(LogReader::new(&room, "lines").before(wanted.before, PAGE_LINES).await?))
}
