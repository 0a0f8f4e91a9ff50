//! `CounterBird`: a bird that counts its calls, and keeps its count when it moves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use actix::{
    Actor, ActorFutureExt as _, Context, Handler, Message, MessageResult, WrapFuture as _,
};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::{Bird, Hatching};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Adds one to the count.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Count")]
pub struct One;

/// Waits this long, then adds one to the count.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Count")]
pub struct Late(pub Duration);

/// Blocks the bird's thread forever.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub struct Block;

/// Replaces the bird's stored bytes.
#[derive(Clone, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub struct Learn(pub ByteBuf);

/// Returns the bird's stored bytes.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "ByteBuf")]
pub struct Recall;

/// The answer to a call that adds one to the count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Number of calls that the bird has counted, in all instances together.
    pub count: u64,
    /// The fencing token that the bird had when it started counting from zero. A change in this
    /// value means that the bird lost its count.
    pub begun: u64,
    /// The nest that runs the bird.
    pub nest: String,
}

/// Identifies an instance of a bird: its nest's name and its initial fencing token.
type LifeKey = (String, u64);

/// A bird that counts its calls.
#[derive(Debug)]
pub struct CounterBird {
    life: LifeKey,
    /// The number of calls that each instance has counted. The counts are kept separate so that
    /// merging two instances after a partition never counts a call twice.
    counted: BTreeMap<LifeKey, u64>,
    begun: u64,
    /// Bytes that make the state as large as a test wants.
    ballast: ByteBuf,
}

impl CounterBird {
    fn count_one(&mut self) -> Count {
        *self.counted.entry(self.life.clone()).or_default() += 1;
        Count { count: self.counted.values().sum(), begun: self.begun, nest: self.life.0.clone() }
    }
}

impl Actor for CounterBird {
    type Context = Context<Self>;
}

impl Bird for CounterBird {
    /// Number of extra bytes in the state.
    type Args = usize;

    async fn hatch(ballast: usize, bird: &Hatching) -> anyhow::Result<Self> {
        let life = hatched(bird);
        let begun = life.1;
        Ok(Self { life, counted: BTreeMap::new(), begun, ballast: vec![7; ballast].into() })
    }
}

impl Migrate for CounterBird {
    type Snapshot = (BTreeMap<LifeKey, u64>, u64, ByteBuf);

    fn snapshot(&mut self) -> Self::Snapshot {
        (self.counted.clone(), self.begun, std::mem::take(&mut self.ballast))
    }

    fn restore(
        _: usize,
        snapshot: Result<Self::Snapshot, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        let (counted, begun, ballast) = snapshot?;
        Ok(Self { life: hatched(bird), counted, begun, ballast })
    }

    fn merge(&mut self, (counted, ..): Self::Snapshot) {
        for (life, count) in counted {
            let known = self.counted.entry(life).or_default();
            *known = count.max(*known);
        }
    }
}

flock_actix::bird!(CounterBird as "tally", migrates { One, Late, Block, Learn, Recall });

impl Handler<One> for CounterBird {
    type Result = MessageResult<One>;

    fn handle(&mut self, One: One, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.count_one())
    }
}

impl Handler<Late> for CounterBird {
    type Result = actix::ResponseActFuture<Self, Count>;

    fn handle(&mut self, Late(time): Late, _: &mut Context<Self>) -> Self::Result {
        BEGUN.fetch_add(1, Ordering::Release);
        let late = tokio::time::sleep(time).into_actor(self);
        Box::pin(late.map(|(), counter_bird, _| counter_bird.count_one()))
    }
}

impl Handler<Block> for CounterBird {
    type Result = ();

    fn handle(&mut self, _: Block, _: &mut Context<Self>) {
        BEGUN.fetch_add(1, Ordering::Release);
        loop {
            std::thread::park();
        }
    }
}

impl Handler<Learn> for CounterBird {
    type Result = ();

    fn handle(&mut self, Learn(what): Learn, _: &mut Context<Self>) {
        self.ballast = what;
    }
}

impl Handler<Recall> for CounterBird {
    type Result = MessageResult<Recall>;

    fn handle(&mut self, _: Recall, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.ballast.clone())
    }
}

static BEGUN: AtomicU64 = AtomicU64::new(0);

/// Number of `Late` and `Block` calls that birds in this process have started to handle.
pub fn begun() -> u64 {
    BEGUN.load(Ordering::Acquire)
}

static HATCHED: AtomicU64 = AtomicU64::new(0);
static LAST: AtomicU64 = AtomicU64::new(0);

fn hatched(bird: &Hatching) -> LifeKey {
    HATCHED.fetch_add(1, Ordering::Relaxed);
    LAST.fetch_max(now_us(), Ordering::Relaxed);
    (bird.nest().to_string(), bird.fence().now().0)
}

/// Returns how many `CounterBird`s have hatched in this process, and the time of the last hatch (in
/// microseconds since 1970).
pub fn hatchings() -> (u64, u64) {
    (HATCHED.load(Ordering::Relaxed), LAST.load(Ordering::Relaxed))
}

/// The machine's clock, which all processes share, in microseconds since 1970.
pub fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}
