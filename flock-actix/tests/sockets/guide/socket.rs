use super::room::{Enter, Line, Room, RoomCalls};

use flock_actix::BirdRef;
use flock_actix::web::{Command, HttpError, HttpResult, Socket};
use serde::{Deserialize, Serialize};
use ts_rs::TS;

pub fn socket(room: &BirdRef<Room>, user: &str) -> Socket<Room> {
    room.follow(Enter { user: user.into() })
        .present_as(user, ())
        .socket(user)
        .commands(edit)
        .signals::<Cursor>()
        .log("lines", |line: &Line, user| {
            line.from == user || line.to.as_ref().is_none_or(|to| to == user)
        })
}

#[derive(Serialize, Deserialize, TS)]
pub struct Cursor {
    x: f32,
    y: f32,
}

#[derive(Deserialize, TS)]
#[serde(rename_all = "snake_case")]
pub enum Edit {
    Say { to: Option<String>, text: String },
    Rename(String),
}

async fn edit(Command { bird: room, user, body, .. }: Command<Room, Edit>) -> HttpResult<()> {
    let outcome = match body {
        Edit::Say { to, text } => room.say(Line { from: user, to, text }).await?,
        Edit::Rename(title) => room.rename(user, title).await?,
    };
    outcome.map_err(|why| HttpError::new(403, why))
}
