//! The birds of the bench. Each has a count.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::{Bird, ById, Hatching, Reminder, Stored, bird};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

const STATE_BYTES: usize = 1024;

/// No reminder becomes due during a run.
const REMIND_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

/// Adds one to the count, and returns it.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Add;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Get;

#[derive(Serialize, Deserialize)]
pub(super) struct State {
    count: u64,
    filling: ByteBuf,
}

impl State {
    pub(super) const fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

impl Default for State {
    fn default() -> Self {
        let filling = (0..STATE_BYTES).map(|at| (at * at % 251) as u8).collect::<Vec<_>>().into();
        Self { count: 0, filling }
    }
}

/// A durable bird with a state of 1 KiB.
pub(super) struct Durable(Stored<State>);

bird!(Durable as "durable", durable { Add });

impl Actor for Durable {
    type Context = Context<Self>;
}

impl Bird for Durable {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl ById for Durable {
    const PREFIX: &str = "durable-";
}

impl Handler<Add> for Durable {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.0.write().add()
    }
}

/// The same bird without a store.
pub(super) struct Volatile(State);

bird!(Volatile as "volatile" { Add });

impl Actor for Volatile {
    type Context = Context<Self>;
}

impl Bird for Volatile {
    type Args = u64;

    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(State::default()))
    }
}

impl ById for Volatile {
    const PREFIX: &str = "volatile-";
}

impl Handler<Add> for Volatile {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.0.add()
    }
}

/// A durable bird that sets a reminder. Its state is small, so that ten million fit on a disk.
pub(super) struct Sleeper(Stored<u64>);

bird!(Sleeper as "sleeper", durable { Add, Get, Reminder });

impl Actor for Sleeper {
    type Context = Context<Self>;
}

impl Bird for Sleeper {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl ById for Sleeper {
    const PREFIX: &str = "sleeper-";
}

impl Handler<Add> for Sleeper {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.0.remind("reset", REMIND_AFTER).expect("the species hears reminders");
        let mut count = self.0.write();
        *count += 1;
        *count
    }
}

impl Handler<Get> for Sleeper {
    type Result = u64;

    fn handle(&mut self, _: Get, _: &mut Context<Self>) -> u64 {
        *self.0.read()
    }
}

impl Handler<Reminder> for Sleeper {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {
        *self.0.write() = 0;
    }
}
