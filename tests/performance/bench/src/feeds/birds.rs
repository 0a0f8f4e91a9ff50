//! The bird that is followed, and its events.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

#[derive(Serialize, Deserialize)]
pub(super) struct Event {
    /// Counts the events of one publisher, from 1.
    pub(super) number: u64,
    /// The result of [`now`] just before the event was published.
    pub(super) published: Duration,
    payload: ByteBuf,
}

impl Event {
    pub(super) fn new(number: u64) -> Self {
        Self { number, payload: payload(), published: now() }
    }
}

pub(super) fn payload() -> ByteBuf {
    ByteBuf::from([7; 64])
}

/// A clock that all processes on this machine share.
pub(super) fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

pub(super) struct Speaker {
    feed: Feed<Self>,
    published: u64,
}

/// Publishes this many events.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Publish(pub(super) u64);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "ByteBuf")]
pub(super) struct Echo(pub(super) ByteBuf);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Snapshot")]
pub(super) struct Look;

#[derive(Clone, Copy, Serialize, Deserialize, MessageResponse)]
pub(super) struct Snapshot {
    /// The process that runs the bird.
    pub(super) pid: u32,
    pub(super) published: u64,
}

bird!(Speaker as "speaker" { Publish, Echo, Look });

impl Actor for Speaker {
    type Context = Context<Self>;
}

impl Bird for Speaker {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { feed: bird.feed()?, published: 0 })
    }
}

impl ById for Speaker {
    const PREFIX: &str = "speaker-";
}

impl Publishes for Speaker {
    type Event = Event;
    type Presence = u32;
}

impl Handler<Publish> for Speaker {
    type Result = ();

    fn handle(&mut self, Publish(events): Publish, _: &mut Context<Self>) {
        for _ in 0..events {
            self.published += 1;
            self.feed.publish(&Event::new(self.published));
        }
    }
}

impl Handler<Echo> for Speaker {
    type Result = MessageResult<Echo>;

    fn handle(&mut self, Echo(bytes): Echo, _: &mut Context<Self>) -> Self::Result {
        MessageResult(bytes)
    }
}

impl Handler<Look> for Speaker {
    type Result = Snapshot;

    fn handle(&mut self, _: Look, _: &mut Context<Self>) -> Snapshot {
        Snapshot { pid: std::process::id(), published: self.published }
    }
}
