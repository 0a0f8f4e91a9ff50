//! Connects one browser's WebSocket to a room.

use actix_web::{HttpResponse, get, web};
use flock_actix::birds::OnDemand as _;
use flock_actix::web::{ActixUpgrade, Command, HttpError, HttpResult};
use flock_actix::{BirdRef, Flock};
use serde::Deserialize;

use crate::room::{Enter, Line, Room, RoomCalls};

const MAX_NAME_CHARS: usize = 32;

/// The chat has no login. A real service takes the name from the session.
#[derive(Deserialize)]
pub(crate) struct Visitor {
    room: String,
    name: String,
}

#[derive(Deserialize)]
struct Say {
    id: String,
    text: String,
}

#[get("/live")]
pub(crate) async fn open(
    flock: web::Data<Flock>,
    visitor: web::Query<Visitor>,
    upgrade: ActixUpgrade,
) -> HttpResult<HttpResponse> {
    let follower = visitor.room(&flock)?.follow(Enter {});
    let socket = follower.present_as(&visitor.name, flock.name().into()).socket(&visitor.name);
    Ok(upgrade.serve(socket.commands(say).log("lines", |_: &Line, _| true)))
}

async fn say(Command { bird, user, body, key, .. }: Command<Room, Say>) -> HttpResult<()> {
    let said = bird.say(body.id, user, body.text).once(key).await?;
    said.map_err(|why| HttpError::new(422, why.to_string()))
}

impl Visitor {
    /// Checks both names.
    fn room(&self, flock: &Flock) -> HttpResult<BirdRef<Room>> {
        let is_short = self.name.chars().count() <= MAX_NAME_CHARS;
        if !is_short || self.name.trim().is_empty() || self.name.contains(char::is_control) {
            let why = format!("A name has 1 to {MAX_NAME_CHARS} printable characters.");
            return Err(HttpError::new(400, why));
        }
        let room = format!("room/{}", self.room);
        let why = "A room's name has 1 to 32 lower-case letters, digits and hyphens.";
        Room::args(&room).ok_or(HttpError::new(400, why))?;
        Ok(flock.bird(&room)?)
    }
}
