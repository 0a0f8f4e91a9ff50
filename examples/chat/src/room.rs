//! A room: a durable bird that keeps its lines in a log, asks the assistant, and publishes what happens.
//!
//! Up to version 0.1.3, a room kept its last 100 lines in its state. It moves them into its log when it next
//! hatches, and until then `/history` finds none.

use std::collections::{HashMap, VecDeque};
use std::time::UNIX_EPOCH;

use flock_actix::birds::{Hatching, OnDemand};
use flock_actix::jobs::{Done, JobProgress};
use flock_actix::logs::StoredLog;
use flock_actix::nests::NestName;
use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};

use super::assistant::Answer;

const KEPT_LINES: u64 = 100_000;
const MAX_TEXT_CHARS: usize = 1000;
const MAX_ID_BYTES: usize = 32;
const MAX_ROOM_BYTES: usize = 32;
const MAX_OPEN_QUESTIONS: usize = 3;

#[derive(Hatch)]
pub(crate) struct Room {
    /// Starts the jobs. Its value is the history of version 0.1.3 and older, until `hatch` has moved that.
    state: Stored<VecDeque<Line>>,
    #[hatch(log = "lines")]
    lines: StoredLog<Line>,
    /// The text so far of each running answer, by the key of its job. It isn't stored.
    #[hatch(default)]
    drafts: HashMap<String, String>,
    feed: Feed<Self>,
    nest: NestName,
    clock: Clock,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Line {
    /// The browser chooses it. An answer has the key of its job, which is too long for a browser's id.
    id: String,
    author: String,
    text: String,
    /// Milliseconds since 1970.
    at: u64,
    /// Tells the assistant from a person who has taken its name.
    #[serde(default)]
    is_answer: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Snapshot {
    /// The id and the text so far of each unfinished answer.
    drafts: Vec<(String, String)>,
    /// The nest that runs the room.
    nest: String,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Event {
    /// Sets the whole text of an unfinished answer.
    Draft { id: String, text: String },
    /// Appends to that text.
    Token { id: String, text: String },
}

impl Publishes for Room {
    type Event = Event;
    /// The nest to which the person is connected.
    type Presence = String;
}

impl OnDemand for Room {
    fn args(name: &str) -> Option<()> {
        let room = name.strip_prefix("room/")?;
        let is_plain = room.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        (is_plain && (1..=MAX_ROOM_BYTES).contains(&room.len())).then_some(())
    }
}

#[species("room")]
impl Room {
    /// Moves the lines of an old store into the log. Both changes commit together.
    async fn hatch(args: (), bird: &Hatching) -> anyhow::Result<Self> {
        let mut room = Self::fill(args, bird)?;
        if !room.state.read().is_empty() {
            for line in room.state.write().drain(..) {
                room.lines.push(line);
            }
        }
        Ok(room)
    }

    /// Returns the snapshot with which a follower starts.
    #[message(type = Enter)]
    pub(crate) fn enter(&self) -> Snapshot {
        let drafts = self.state.jobs().into_iter().map(|job| {
            // After a move or a crash, the checkpoint stands in until the next attempt reports.
            let checkpoint = || self.state.job_checkpoint(&job.name).ok()?;
            let text = self.drafts.get(&job.key).cloned().or_else(checkpoint);
            (job.key, text.unwrap_or_default())
        });
        Snapshot { drafts: drafts.collect(), nest: self.nest.to_string() }
    }

    /// Adds a line. The key of the socket's command makes a repeat harmless.
    pub(crate) fn say(
        &mut self,
        id: String,
        author: String,
        text: String,
    ) -> Result<(), MethodError> {
        if text.trim().is_empty() || text.chars().count() > MAX_TEXT_CHARS {
            return Err(format!("A message has 1 to {MAX_TEXT_CHARS} characters.").into());
        }
        if id.len() > MAX_ID_BYTES {
            return Err(format!("An id has at most {MAX_ID_BYTES} bytes.").into());
        }
        let question = text.strip_prefix("@assistant ").map(str::to_owned);
        let position = self.add(Line { id, author, text, at: self.now(), is_answer: false });
        match question {
            Some(question) => self.ask(position, question), // an error undoes the line, too
            None => Ok(()),
        }
    }

    fn progressed(&mut self, progress: JobProgress<Answer, String>) {
        let JobProgress { key: id, value: text, is_first, .. } = progress;
        if is_first {
            // Each attempt takes all followers back to the text from which it goes on.
            self.drafts.insert(id.clone(), text.clone());
            self.feed.publish(&Event::Draft { id, text });
        } else {
            self.drafts.entry(id.clone()).or_default().push_str(&text);
            self.feed.publish(&Event::Token { id, text });
        }
    }

    fn answered(&mut self, done: Done<Answer>) {
        self.drafts.remove(&done.key);
        let text = done.result.unwrap_or_else(|_| "I can't answer now. Please ask again.".into());
        let author = "Assistant".into();
        self.add(Line { id: done.key, author, text, at: self.now(), is_answer: true });
    }
}

impl Room {
    /// Returns the line's position.
    fn add(&mut self, line: Line) -> u64 {
        let position = self.lines.push(line);
        self.lines.trim_before((position + 1).saturating_sub(KEPT_LINES));
        position
    }

    fn ask(&mut self, position: u64, question: String) -> Result<(), MethodError> {
        if self.state.jobs().len() >= MAX_OPEN_QUESTIONS {
            return Err("The assistant is busy. Ask again when it has answered.".into());
        }
        // Each job has its own name, because `job_checkpoint` finds a job by that.
        let id = self.state.run(&format!("answer-{position}"), Answer { question })?;
        self.feed.publish(&Event::Draft { id, text: String::new() });
        Ok(())
    }

    fn now(&self) -> u64 {
        self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
    }
}
