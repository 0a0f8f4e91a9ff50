//! The birds of these tests. Each counts, and publishes every new count.

use std::collections::BTreeMap;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::feeds::{Feed, PresenceChange, Publishes};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// A count, and some ballast.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counted(pub(crate) u64, pub(crate) ByteBuf);

/// Counts this many times, with this many bytes of ballast. Answers with the count.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Add(pub(crate) u64, pub(crate) usize);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Count;

/// Answers with the count as of the handler, once the count has grown.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct CountLate;

/// Answers with this many bytes.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "ByteBuf")]
pub(crate) struct Ballast(pub(crate) usize);

/// Makes the bird take no message for a second.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Pause;

/// Counts once, and then panics or stops.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) enum AddAnd {
    Panic,
    Stop,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Seen")]
pub(crate) struct Look;

/// What a bird knows about its followers.
#[derive(Debug, Serialize, Deserialize, MessageResponse)]
pub(crate) struct Seen {
    pub(crate) followers: usize,
    pub(crate) present: BTreeMap<String, String>,
    /// The changes that were reported to this instance.
    pub(crate) changes: Vec<String>,
}

/// Writes a change as in `+ada=red`, `-bob`.
pub(crate) fn words(change: &PresenceChange<String>) -> Vec<String> {
    let joined = change.joined.iter().map(|(name, value)| format!("+{name}={value}"));
    joined.chain(change.left.iter().map(|name| format!("-{name}"))).collect()
}

/// Keeps its count in memory. It takes the count along when it moves, and adds that of a rival.
pub(crate) struct Board {
    count: tokio::sync::watch::Sender<u64>,
    changes: Vec<String>,
    feed: Feed<Self>,
}

bird!(Board as "board", migrates { Add, Count, CountLate, Ballast, AddAnd, Look, Pause });

impl Board {
    fn new(count: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let count = tokio::sync::watch::Sender::new(count);
        Ok(Self { count, changes: Vec::new(), feed: bird.feed()? })
    }

    fn count(&self) -> u64 {
        *self.count.borrow()
    }

    fn add(&mut self, ballast: usize) {
        self.count.send_modify(|count| *count += 1);
        self.feed.publish(&Counted(self.count(), ByteBuf::from(vec![0; ballast])));
    }
}

impl Actor for Board {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.feed.report_presence(ctx.address().recipient());
    }
}

impl Bird for Board {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Self::new(0, bird)
    }

    /// Lets the bird end when it is idle, although it migrates.
    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

impl Migrate for Board {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.count()
    }

    fn restore(_: u64, count: Result<u64, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        Self::new(count?, bird)
    }

    fn merge(&mut self, other: u64) {
        self.count.send_modify(|count| *count += other);
    }
}

impl ById for Board {
    const PREFIX: &str = "board-";
}

impl Publishes for Board {
    type Event = Counted;
    type Presence = String;
}

impl Handler<PresenceChange<String>> for Board {
    type Result = ();

    fn handle(&mut self, change: PresenceChange<String>, _: &mut Context<Self>) {
        self.changes.extend(words(&change));
    }
}

impl Handler<Look> for Board {
    type Result = Seen;

    fn handle(&mut self, _: Look, _: &mut Context<Self>) -> Seen {
        let (followers, present) = (self.feed.followers(), self.feed.present());
        Seen { followers, present, changes: self.changes.clone() }
    }
}

impl Handler<CountLate> for Board {
    type Result = ResponseFuture<u64>;

    fn handle(&mut self, _: CountLate, _: &mut Context<Self>) -> Self::Result {
        let (count, mut counts) = (self.count(), self.count.subscribe());
        Box::pin(async move { counts.changed().await.map_or(0, |()| count) })
    }
}

impl Handler<Pause> for Board {
    type Result = ();

    fn handle(&mut self, _: Pause, ctx: &mut Context<Self>) {
        ctx.wait(fut::wrap_future(tokio::time::sleep(std::time::Duration::from_secs(1))));
    }
}

impl Handler<Ballast> for Board {
    type Result = MessageResult<Ballast>;

    fn handle(&mut self, Ballast(bytes): Ballast, _: &mut Context<Self>) -> Self::Result {
        MessageResult(ByteBuf::from(vec![0; bytes]))
    }
}

/// Is durable, and allows three followers.
pub(crate) struct Ledger {
    count: Stored<u64>,
    feed: Feed<Self>,
}

bird!(Ledger as "ledger", durable { Add, Count, AddAnd });

impl Ledger {
    fn count(&self) -> u64 {
        *self.count.read()
    }

    fn add(&mut self, ballast: usize) {
        // Publishes before it writes, so that the event must wait for a change that is yet to come.
        self.feed.publish(&Counted(self.count() + 1, ByteBuf::from(vec![0; ballast])));
        *self.count.write() += 1;
    }
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Bird for Ledger {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { count: bird.state()?, feed: bird.feed()? })
    }
}

impl ById for Ledger {
    const PREFIX: &str = "ledger-";
}

impl Publishes for Ledger {
    type Event = Counted;
    type Presence = String;
    const MAX_FOLLOWERS: usize = 3;
}

macro_rules! counts {
    ($($bird:ty),*) => {$(
        impl Handler<Add> for $bird {
            type Result = u64;

            fn handle(&mut self, Add(times, ballast): Add, _: &mut Context<Self>) -> u64 {
                (0..times).for_each(|_| self.add(ballast));
                self.count()
            }
        }

        impl Handler<Count> for $bird {
            type Result = u64;

            fn handle(&mut self, _: Count, _: &mut Context<Self>) -> u64 {
                self.count()
            }
        }

        impl Handler<AddAnd> for $bird {
            type Result = ();

            fn handle(&mut self, then: AddAnd, ctx: &mut Context<Self>) {
                self.add(0);
                match then {
                    AddAnd::Panic => panic!("as ordered"),
                    AddAnd::Stop => ctx.stop(),
                }
            }
        }
    )*};
}

counts!(Board, Ledger);
