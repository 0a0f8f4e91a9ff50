//! A room: a durable bird that keeps the last lines, and publishes each new one.

use std::collections::VecDeque;
use std::time::UNIX_EPOCH;

use flock_actix::{Clock, Feed, Hatch, NestName, OnDemand, Publishes, Stored, species};
use serde::{Deserialize, Serialize};

/// Each commit writes all lines. At their largest, they take 420 KB of the 1 MiB that a state has.
const KEPT_LINES: usize = 100;
const MAX_TEXT_CHARS: usize = 1000;
const MAX_ID_BYTES: usize = 32;
const MAX_ROOM_BYTES: usize = 32;

#[derive(Hatch)]
pub(crate) struct Room {
    lines: Stored<VecDeque<Line>>,
    feed: Feed<Self>,
    nest: NestName,
    clock: Clock,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Line {
    id: String,
    author: String,
    text: String,
    /// Milliseconds since 1970.
    at: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Snapshot {
    lines: VecDeque<Line>,
    /// The nest that runs the room.
    nest: String,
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

#[species("room")]
impl Room {
    /// Returns the snapshot with which a follower starts.
    #[message(type = History)]
    pub(crate) fn history(&self) -> Snapshot {
        Snapshot { lines: self.lines.read().clone(), nest: self.nest.to_string() }
    }

    /// Adds a line. This is safe to repeat, as long as the room still keeps the line with this `id`.
    pub(crate) fn say(&mut self, id: String, author: String, text: String) -> Result<(), String> {
        if text.trim().is_empty() || text.chars().count() > MAX_TEXT_CHARS {
            return Err(format!("A message has 1 to {MAX_TEXT_CHARS} characters."));
        }
        if id.len() > MAX_ID_BYTES {
            return Err(format!("An id has at most {MAX_ID_BYTES} bytes."));
        }
        if self.lines.read().iter().any(|line| line.id == id) {
            return Ok(());
        }
        let at = self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default();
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
