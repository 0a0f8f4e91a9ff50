//! The bird of these tests, and its socket.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::web::{Command, HttpError, HttpResult, Socket};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Hatch)]
pub(crate) struct Desk {
    state: Stored<State>,
    #[hatch(log = "notes")]
    notes: StoredLog<Note>,
    feed: Feed<Self>,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    /// The events of `add`, in the order in which they have taken effect.
    added: Vec<String>,
    banned: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Note {
    pub(crate) text: String,
    pub(crate) to: Option<String>,
}

impl Publishes for Desk {
    type Event = String;
    type Presence = ();
}

#[species("desk", id = u64)]
impl Desk {
    #[message(type = Enter)]
    pub(crate) fn enter(&self, user: String) -> Result<Vec<String>, String> {
        let state = self.state.read();
        if state.banned.contains(&user) { Err("banned".into()) } else { Ok(state.added.clone()) }
    }

    pub(crate) fn add(&mut self, text: String) -> usize {
        self.feed.publish(&text);
        self.state.write().added.push(text);
        self.state.read().added.len()
    }

    /// Publishes an event, and stores nothing.
    pub(crate) fn shout(&self, text: String) {
        self.feed.publish(&text);
    }

    pub(crate) fn whisper(&self, to: String, text: String) {
        self.feed.publish_to(&to, &text);
    }

    pub(crate) fn hint_and_add(&mut self, hint: String, text: String) {
        self.add(text);
        self.feed.publish_transient(&hint);
    }

    pub(crate) fn write(&mut self, notes: Vec<Note>) {
        notes.into_iter().for_each(|note| _ = self.notes.push(note));
    }

    pub(crate) fn write_and_fail(&mut self, text: String) -> Result<(), String> {
        self.notes.push(Note { text, to: None });
        Err("undone".into())
    }

    pub(crate) fn trim(&mut self, before: u64) {
        self.notes.trim_before(before);
    }

    pub(crate) fn ban(&mut self, user: String) {
        self.state.write().banned.insert(user);
        self.feed.recheck_followers();
    }

    pub(crate) fn ban_and_hint(&mut self, user: String, hint: String) {
        self.ban(user);
        self.feed.publish_transient(&hint);
    }

    /// Its event is replaced by a snapshot.
    pub(crate) fn add_and_recheck(&mut self, text: String) {
        self.add(text);
        self.feed.recheck_followers();
    }

    pub(crate) fn delete(&mut self) {
        self.state.delete();
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Order {
    Add(String),
    AddAndRecheck(String),
    /// Adds the first text, waits a second, and adds the other.
    AddTwice(String, String),
    Write(String),
    WriteTo {
        to: String,
        text: String,
    },
    Ban(String),
    Echo(Value),
    Fail(u16),
    Panic,
}

#[derive(Serialize, Deserialize)]
struct Cursor {
    x: i32,
}

pub(crate) fn socket(desk: &BirdRef<Desk>, user: &str) -> Socket<Desk> {
    let follower = desk.follow(Enter { user: user.into() }).present_as(user, ());
    follower.socket(user).commands(obey).signals::<Cursor>()
}

pub(crate) fn socket_with_log(desk: &BirdRef<Desk>, user: &str) -> Socket<Desk> {
    socket(desk, user)
        .log("notes", |note: &Note, user| note.to.as_ref().is_none_or(|to| to == user))
}

async fn obey(Command { bird, body, key, .. }: Command<Desk, Order>) -> HttpResult<Value> {
    Ok(match body {
        Order::Add(text) => json!(bird.add(text).once(key).await?),
        Order::AddAndRecheck(text) => json!(bird.add_and_recheck(text).once(key).await?),
        Order::AddTwice(first, second) => {
            bird.add(first).once(&key).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            json!(bird.add(second).await?)
        }
        Order::Write(text) => json!(bird.write(vec![Note { text, to: None }]).once(key).await?),
        Order::WriteTo { to, text } => {
            json!(bird.write(vec![Note { text, to: Some(to) }]).once(key).await?)
        }
        Order::Ban(user) => json!(bird.ban(user).once(key).await?),
        Order::Echo(value) => {
            key.not_needed();
            value
        }
        Order::Fail(status) => return Err(HttpError::new(status, "as ordered")),
        Order::Panic => panic!("a secret"),
    })
}
