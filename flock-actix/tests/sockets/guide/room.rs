use std::collections::BTreeSet;

use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};
use ts_rs::TS; // only for TypeScript

#[derive(Hatch)]
pub struct Room {
    state: Stored<State>,
    #[hatch(log = "lines")]
    lines: StoredLog<Line>,
    feed: Feed<Self>,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    title: String,
    banned: BTreeSet<String>,
}

#[derive(Serialize, Deserialize, TS)]
pub struct Line {
    pub from: String,
    pub to: Option<String>, // set for a whisper
    pub text: String,
}

impl Publishes for Room {
    type Event = String; // a new title
    type Presence = ();
}

#[species("room", id = u64)]
impl Room {
    /// The snapshot. An `Err` refuses the user.
    #[message(type = Enter)]
    pub fn enter(&self, user: String) -> Result<String, String> {
        let State { title, banned } = &*self.state.read();
        if banned.contains(&user) { Err("you are banned".into()) } else { Ok(title.clone()) }
    }

    pub fn say(&mut self, line: Line) -> Result<(), String> {
        self.enter(line.from.clone())?;
        self.lines.push(line); // sockets get it once it is on disk
        Ok(())
    }

    pub fn rename(&mut self, user: String, title: String) -> Result<(), String> {
        self.enter(user)?;
        self.feed.publish(&title);
        self.state.write().title = title;
        Ok(())
    }

    pub fn ban(&mut self, user: String) {
        self.state.write().banned.insert(user);
        self.feed.recheck_followers(); // closes that user's sockets
    }
}
