//! The actors. [`Mirror`] and [`Relay`] also run as plain actix actors, for the baselines.

use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};

use actix::{Actor, Addr, Context, Handler, MessageResult, ResponseFuture};
use anyhow::Context as _;
use flock_actix::birds::ById;
use flock_actix::groups::Group;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::{Bird, BirdRef, Flock, Hatching, bird};
use futures_util::FutureExt as _;

use super::messages::{Arrived, Grow, Note, Pid, Ping, Recipients, StartMembers, StartPlainActor};

/// Holds all messages in flight. With actix's default of 16, the baselines' callers would wait.
const MAILBOX: usize = 1024;

/// The casts that this process has handled.
static NOTES: AtomicU64 = AtomicU64::new(0);

/// Answers calls and counts casts.
#[derive(Debug, Default)]
pub(super) struct Mirror {
    /// `None` in a plain actor.
    flock: Option<Flock>,
}

bird!(Mirror as "mirror" { Ping, Note, Arrived, Pid, StartPlainActor, StartMembers });

impl Actor for Mirror {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
    }
}

impl Bird for Mirror {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { flock: Some(bird.flock()) })
    }
}

impl Handler<Ping> for Mirror {
    type Result = Option<Ping>;

    fn handle(&mut self, ping: Ping, _: &mut Context<Self>) -> Option<Ping> {
        Some(ping)
    }
}

impl Handler<Note> for Mirror {
    type Result = ();

    fn handle(&mut self, Note(load): Note, _: &mut Context<Self>) {
        NOTES.fetch_add(u64::from(black_box(load).is_some()), Ordering::Relaxed);
    }
}

impl Handler<Arrived> for Mirror {
    type Result = u64;

    fn handle(&mut self, _: Arrived, _: &mut Context<Self>) -> u64 {
        NOTES.load(Ordering::Relaxed)
    }
}

impl Handler<Pid> for Mirror {
    type Result = u32;

    fn handle(&mut self, _: Pid, _: &mut Context<Self>) -> u32 {
        std::process::id()
    }
}

impl Handler<StartPlainActor> for Mirror {
    type Result = MessageResult<StartPlainActor>;

    fn handle(&mut self, _: StartPlainActor, _: &mut Context<Self>) -> Self::Result {
        MessageResult(plain_actor())
    }
}

impl Handler<StartMembers> for Mirror {
    type Result = Result<(), String>;

    fn handle(&mut self, StartMembers(size): StartMembers, _: &mut Context<Self>) -> Self::Result {
        self.start_members(size).map_err(|e| format!("{e:#}"))
    }
}

impl Mirror {
    fn start_members(&self, size: u64) -> anyhow::Result<()> {
        let (pings, notes) = groups(self.flock.as_ref().context("the actor isn't a bird")?, size)?;
        for actor in (0..size).map(|_| plain_actor()) {
            pings.join(actor.pings)?;
            notes.join(actor.notes)?;
        }
        Ok(())
    }
}

fn plain_actor() -> Recipients {
    let actor = Mirror::start_default();
    Recipients { pings: actor.clone().recipient(), notes: actor.recipient() }
}

/// The groups that have `size` members.
pub(super) fn groups(flock: &Flock, size: u64) -> anyhow::Result<(Group<Ping>, Group<Note>)> {
    Ok((flock.group(&format!("pings-{size}"))?, flock.group(&format!("notes-{size}"))?))
}

/// Passes each call on to a [`Mirror`].
#[derive(Debug)]
pub(super) enum Relay {
    ToBird(BirdRef<Mirror>),
    ToPlain(Addr<Mirror>),
}

bird!(Relay as "relay" { Ping });

impl Actor for Relay {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
    }
}

impl Bird for Relay {
    type Args = String;

    async fn hatch(mirror: String, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::ToBird(bird.flock().bird(&mirror)?))
    }
}

impl Handler<Ping> for Relay {
    type Result = ResponseFuture<Option<Ping>>;

    fn handle(&mut self, ping: Ping, _: &mut Context<Self>) -> Self::Result {
        match self {
            Self::ToBird(next) => Box::pin(next.send(ping).into_future().map(|it| it.ok()?)),
            Self::ToPlain(next) => Box::pin(next.send(ping).map(|it| it.ok()?)),
        }
    }
}

/// Starts at its first call.
#[derive(Debug)]
pub(super) struct OnDemand;

bird!(OnDemand as "on-demand" {});

impl Actor for OnDemand {
    type Context = Context<Self>;
}

impl ById for OnDemand {
    const PREFIX: &str = "on-demand-";
}

impl Bird for OnDemand {
    type Args = u64;

    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

/// Takes its state along when it moves.
#[derive(Debug)]
pub(super) struct Mover(String);

bird!(Mover as "mover", migrates { Grow });

impl Actor for Mover {
    type Context = Context<Self>;
}

impl Bird for Mover {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(String::new()))
    }
}

impl Migrate for Mover {
    type Snapshot = String;

    fn snapshot(&mut self) -> String {
        self.0.clone()
    }

    fn restore((): (), state: Result<String, SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(state?))
    }
}

impl Handler<Grow> for Mover {
    type Result = MessageResult<Grow>;

    fn handle(&mut self, Grow(bytes): Grow, _: &mut Context<Self>) -> Self::Result {
        self.0.push_str(&"m".repeat(bytes));
        MessageResult((std::process::id(), self.0.len()))
    }
}
