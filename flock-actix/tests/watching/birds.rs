//! Species that start on demand: durable or not, with reminders, and with a label.

use std::time::{Duration, SystemTime};

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::common::{Add, Ponder};

/// Sets a reminder of this name for tomorrow.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Plan(pub(crate) String);

/// Is answered after this time.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Nap(pub(crate) Duration);

/// The id of the [`Clerk`] that can't hatch.
pub(crate) const UNLUCKY: u8 = 13;

pub(crate) struct Room(Stored<u64>);

/// A build of [`Room`] that can't read the stored state.
pub(crate) struct ChangedRoom(#[expect(dead_code, reason = "it never hatches")] Stored<Vec<bool>>);

pub(crate) struct Clerk(Reminders);

/// Needs the label `gpu`.
pub(crate) struct Render;

bird!(Room as "room", durable { Add, Plan, Reminder });
bird!(ChangedRoom as "room", durable { Add });
bird!(Clerk as "clerk" { Plan, Reminder, Nap, Ponder });
bird!(Render as "render" { Add });

macro_rules! on_demand {
    ($($bird:ident $prefix:literal),*) => {$(
        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl ById for $bird {
            const PREFIX: &str = $prefix;
        }
    )*};
}

on_demand!(Room "room-", ChangedRoom "room-", Clerk "clerk-", Render "render-");

fn tomorrow() -> SystemTime {
    SystemTime::now() + Duration::from_secs(86_400)
}

impl Bird for Room {
    type Args = u8;

    async fn hatch(_: u8, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl Handler<Add> for Room {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        *self.0.write() += n;
        *self.0.read()
    }
}

impl Handler<Plan> for Room {
    type Result = ();

    fn handle(&mut self, Plan(name): Plan, _: &mut Context<Self>) {
        self.0.remind(&name, tomorrow()).unwrap();
    }
}

impl Handler<Reminder> for Room {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {}
}

impl Bird for ChangedRoom {
    type Args = u8;

    async fn hatch(_: u8, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl Handler<Add> for ChangedRoom {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        0
    }
}

impl Bird for Clerk {
    type Args = u8;

    async fn hatch(id: u8, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id != UNLUCKY, "the database is away");
        Ok(Self(bird.reminders()))
    }
}

impl Handler<Plan> for Clerk {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Plan(name): Plan, _: &mut Context<Self>) -> Self::Result {
        let set = self.0.remind(name, tomorrow());
        Box::pin(async { set.await.unwrap() })
    }
}

impl Handler<Reminder> for Clerk {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {}
}

impl Handler<Nap> for Clerk {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Nap(time): Nap, _: &mut Context<Self>) -> Self::Result {
        Box::pin(tokio::time::sleep(time))
    }
}

impl Handler<Ponder> for Clerk {
    type Result = ();

    /// Takes no further message, without blocking the thread.
    fn handle(&mut self, _: Ponder, ctx: &mut Context<Self>) {
        ctx.wait(std::future::pending().into_actor(self));
    }
}

impl Bird for Render {
    type Args = u8;
    const NEST_LABELS: &[&str] = &["gpu"];

    async fn hatch(_: u8, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Handler<Add> for Render {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        n
    }
}
