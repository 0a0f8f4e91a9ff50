//! A room: a durable bird that keeps the last lines, and publishes each new one.

use std::collections::VecDeque;
use std::time::{SystemTime, UNIX_EPOCH};

use actix::prelude::*;
use flock_actix::{Bird, Feed, Hatching, OnDemand, Publishes, Stored, bird};
use serde::{Deserialize, Serialize};

/// Each commit writes all lines. At their largest, they take 420 KB of the 1 MiB that a state has.
const KEPT_LINES: usize = 100;
const MAX_TEXT_CHARS: usize = 1000;
const MAX_ID_BYTES: usize = 32;
const MAX_ROOM_BYTES: usize = 32;

pub(crate) struct Room {
    lines: Stored<VecDeque<Line>>,
    feed: Feed<Self>,
    nest: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Line {
    id: String,
    author: String,
    text: String,
    /// Milliseconds since 1970.
    at: u64,
}

/// Adds a line. This is safe to repeat, as long as the room still keeps the line with this `id`.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(crate) struct Say {
    pub(crate) id: String,
    pub(crate) author: String,
    pub(crate) text: String,
}

/// Asks for the snapshot with which a follower starts.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Snapshot")]
pub(crate) struct History;

#[derive(Serialize, Deserialize, MessageResponse)]
pub(crate) struct Snapshot {
    lines: VecDeque<Line>,
    /// The nest that runs the room.
    nest: String,
}

bird!(Room as "room", durable { Say, History });

impl Actor for Room {
    type Context = Context<Self>;
}

impl Publishes for Room {
    type Event = Line;
    /// The nest to which the person is connected.
    type Presence = String;
}

impl OnDemand for Room {
    fn args(name: &str) -> Option<()> {
        let room = name.strip_prefix("room/")?;
        let is_plain = room.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        (is_plain && (1..=MAX_ROOM_BYTES).contains(&room.len())).then_some(())
    }
}

impl Bird for Room {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { lines: bird.state()?, feed: bird.feed()?, nest: bird.nest().to_string() })
    }
}

impl Handler<History> for Room {
    type Result = Snapshot;

    fn handle(&mut self, _: History, _: &mut Context<Self>) -> Snapshot {
        Snapshot { lines: self.lines.read().clone(), nest: self.nest.clone() }
    }
}

impl Handler<Say> for Room {
    type Result = Result<(), String>;

    fn handle(&mut self, Say { id, author, text }: Say, _: &mut Context<Self>) -> Self::Result {
        if text.trim().is_empty() || text.chars().count() > MAX_TEXT_CHARS {
            return Err(format!("A message has 1 to {MAX_TEXT_CHARS} characters."));
        }
        if id.len() > MAX_ID_BYTES {
            return Err(format!("An id has at most {MAX_ID_BYTES} bytes."));
        }
        if self.lines.read().iter().any(|line| line.id == id) {
            return Ok(());
        }
        let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let line = Line { id, author, text, at: at.as_millis() as u64 };
        self.feed.publish(&line); // goes out once the line is on disk
        let mut lines = self.lines.write();
        lines.push_back(line);
        if lines.len() > KEPT_LINES {
            lines.pop_front();
        }
        Ok(())
    }
}
