//! Birds and functions that these tests share.
#![allow(dead_code, reason = "each test file uses its own part of it")]

pub(crate) mod caller;
pub(crate) mod log;
pub(crate) mod waiting;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::LazyLock;
use std::task::{Context as TaskContext, Poll, Waker};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::in_memory::FenceHandle;
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Events};
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use self::log::Log;
pub(crate) use self::waiting::wait_until;

/// A timeout that is long enough even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// A time that is longer than any test. As a timeout, it turns a wait into a hang that the test sees.
pub(crate) const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Add(pub(crate) u64);

/// Asks a bird about its current instance.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Life, ()>")]
pub(crate) struct Tell;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Life {
    pub(crate) name: String,
    pub(crate) nest: String,
    pub(crate) why: String,
    pub(crate) attempt: u32,
    pub(crate) fence: u64,
}

/// Makes the bird panic.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Boom;

/// Makes the bird stop itself.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Retire;

/// A message that the bird never answers.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Ponder;

pub(crate) struct Counter {
    pub(crate) total: u64,
    life: Life,
    fence: FenceHandle,
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Bird for Counter {
    type Args = u64;

    async fn hatch(start: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let life = Life {
            name: bird.name().to_string(),
            nest: bird.nest().to_string(),
            why: format!("{:?}", bird.why()),
            attempt: bird.attempt(),
            fence: 0,
        };
        Ok(Self { total: start, life, fence: bird.fence() })
    }
}

bird!(Counter as "counter" { Add, Tell, Boom, Retire, Ponder });

impl Handler<Add> for Counter {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

impl Handler<Tell> for Counter {
    type Result = Result<Life, ()>;

    fn handle(&mut self, _: Tell, _: &mut Context<Self>) -> Result<Life, ()> {
        Ok(Life { fence: self.fence.now().0, ..self.life.clone() })
    }
}

impl Handler<Boom> for Counter {
    type Result = ();

    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        self.total = 666;
        panic!("boom")
    }
}

impl Handler<Retire> for Counter {
    type Result = ();

    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

impl Handler<Ponder> for Counter {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Ponder, _: &mut Context<Self>) -> Self::Result {
        Box::pin(std::future::pending().into_actor(self))
    }
}

/// A second species for tests. [`counters`] registers it on every nest, along with `Counter`.
pub(crate) struct Parrot(String);

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "String")]
pub(crate) struct Say(pub(crate) String);

impl Actor for Parrot {
    type Context = Context<Self>;
}

impl Bird for Parrot {
    type Args = String;

    async fn hatch(word: String, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(word))
    }
}

bird!(Parrot as "parrot" { Say });

impl Handler<Say> for Parrot {
    type Result = String;

    fn handle(&mut self, Say(what): Say, _: &mut Context<Self>) -> String {
        format!("{}: {what}", self.0)
    }
}

pub(crate) async fn counters(nests: usize) -> TestFlock {
    TestFlock::with(nests, |nest| nest.species::<Counter>().species::<Parrot>()).await
}

pub(crate) fn counter(nest: &Flock, name: &str) -> BirdRef<Counter> {
    nest.bird(name).expect("a name")
}

/// Starts birds with these names, and checks that each of them is new.
pub(crate) async fn start_all(nest: &Flock, names: &[String]) {
    for name in names {
        nest.start::<Counter>(name, 0).await.expect("it starts");
    }
}

pub(crate) fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{prefix}-{n}")).collect()
}

/// Starts a bird on the nest with this index. Tries names until it finds one that this nest owns.
pub(crate) async fn start_on<B: Bird>(
    flock: &TestFlock,
    nest: usize,
    args: impl Fn() -> B::Args,
) -> (String, BirdRef<B>) {
    let home = flock.nest(nest).name();
    for n in 0..1000 {
        let name = format!("on-{home}-{n}");
        let Ok(bird) = flock.nest(nest).start::<B>(&name, args()).await else { continue };
        if owner(flock.nest(nest), &name).await.as_deref() == Some(home) {
            return (name, bird);
        }
        flock.nest(nest).stop(&name).await.expect("it stops");
    }
    panic!("{home} owns nothing");
}

/// The nest that owns a bird's name. `None` if there is no such bird.
pub(crate) async fn owner(nest: &Flock, name: &str) -> Option<String> {
    let whereabouts = nest.whereis(name).await.expect("a name")?;
    whereabouts.nest.map(|nest| nest.to_string())
}

/// Asks each nest which birds it runs, and returns the nest of each bird. Panics if a bird runs on
/// two nests.
pub(crate) async fn homes(flock: &TestFlock) -> BTreeMap<String, String> {
    let mut homes = BTreeMap::new();
    for nest in flock.nests() {
        for bird in nest.local_birds().await {
            let before = homes.insert(bird.to_string(), nest.name().to_owned());
            assert_eq!(before, None, "{bird} runs on {}, too", nest.name());
        }
    }
    homes
}

/// Reads events until `wanted` returns `Some`.
pub(crate) async fn until<T>(
    events: &mut Events,
    mut wanted: impl FnMut(&Event) -> Option<T>,
) -> T {
    let mut seen = Vec::new();
    let search = async {
        loop {
            let event = events.recv().await.expect("the nest lives");
            match wanted(&event) {
                Some(found) => return found,
                None => seen.push(event.to_string()),
            }
        }
    };
    match tokio::time::timeout(PATIENCE, search).await {
        Ok(found) => found,
        Err(_) => panic!("there were only these events: {seen:#?}"),
    }
}

pub(crate) fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut TaskContext::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

/// The warnings and errors that this process logs.
pub(crate) struct Warnings;

impl Warnings {
    /// Installs the global subscriber at the first call. The tests of a process share it.
    pub(crate) fn install() -> Log {
        static LOG: LazyLock<Log> =
            LazyLock::new(|| Log::of(|line| *line.level() <= tracing::Level::WARN).installed());
        LOG.clone()
    }
}

/// A nest that founds a flock at once, without waiting for other nests.
pub(crate) fn lone(flock: &str) -> Builder {
    Flock::builder(flock).form_after(Duration::ZERO).species::<Counter>()
}

pub(crate) fn seed(nest: &Flock) -> String {
    nest.address().expect("an address").to_string()
}

/// An address at which nothing listens, and which no other test gets.
pub(crate) fn free_address() -> SocketAddr {
    thread_local!(static NEXT_PORT: Cell<u16> = const { Cell::new(7400) });
    if !flock_actix::turmoil::is_simulated() {
        return harness::reserve_address();
    }
    ([127, 0, 0, 1], NEXT_PORT.replace(NEXT_PORT.get() + 1)).into()
}

/// The reason, if the event is a refusal.
pub(crate) fn why(event: &Event) -> Option<String> {
    match event {
        Event::Refused { why, .. } => Some(why.clone()),
        _ => None,
    }
}

/// Awaits a future, and panics if it takes longer than [`PATIENCE`].
pub(crate) async fn in_time<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it ends before the timeout")
}

pub(crate) async fn outcome<T>(task: tokio::task::JoinHandle<T>) -> T {
    in_time(task).await.expect("no panic")
}

/// Starts a nest, and waits until it has joined.
pub(crate) async fn up(nest: Builder) -> Flock {
    in_time(nest.join()).await.expect("up")
}
