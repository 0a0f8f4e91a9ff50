//! The birds of these tests, and the faults that they can have.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_proto::SpeciesId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::Notify;
use tokio::task::yield_now;

use crate::base::runtime::lock;
use crate::bird;
use crate::birds::{Gone, HatchWhy};
use crate::cluster::delivery::species::SpeciesTable;
use crate::engine::bird::{Bird, Hatching};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::supervision::bird_supervisor::{Launchers, species};
use crate::in_memory::FenceHandle;
use crate::tests::nested_calls::Runner;
use crate::tests::rehatching::Cache;

pub(super) fn all_species() -> (SpeciesTable, Launchers) {
    fn add<B: Bird>((table, launchers): &mut (SpeciesTable, Launchers)) {
        table.insert(SpeciesId::of(B::SPECIES), species::<B>());
        launchers.add::<B>();
    }
    let mut all = Default::default();
    for add in [add::<Probe>, add::<Shy>, add::<QuickHatch>, add::<Runner>, add::<Cache>] {
        add(&mut all);
    }
    all
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Fault {
    #[default]
    None,
    HatchError,
    HatchGone,
    HatchPanic,
    HatchForEver,
    StartedPanic,
    StoppedPanic,
    DropPanic,
    ArgsPanic,
    StoppingPanic,
    Stubborn,
}

/// Which fault to inject into a bird. `lives` is how many instances get the fault, starting with
/// the first.
#[derive(Debug, Default, Serialize)]
pub(super) struct Plan {
    pub(super) fault: Fault,
    pub(super) lives: usize,
}

impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Plain {
            fault: Fault,
            lives: usize,
        }
        let Plain { fault, lives } = Plain::deserialize(deserializer)?;
        assert_ne!(fault, Fault::ArgsPanic, "arguments that panic");
        Ok(Self { fault, lives })
    }
}

pub(super) fn plan(fault: Fault, lives: usize) -> Plan {
    Plan { fault, lives }
}

/// What happened to each bird, by name, across instances and threads.
static HISTORY: Mutex<BTreeMap<String, Vec<String>>> = Mutex::new(BTreeMap::new());

pub(super) fn history(name: &str) -> Vec<String> {
    lock(&HISTORY).get(name).cloned().unwrap_or_default()
}

fn note(name: &str, what: impl Into<String>) -> usize {
    let mut history = lock(&HISTORY);
    let entries = history.entry(name.into()).or_default();
    entries.push(what.into());
    entries.len()
}

/// Named signals. A handler or a hatch waits for one until the test sends it.
static SIGNALS: Mutex<BTreeMap<String, Arc<Notify>>> = Mutex::new(BTreeMap::new());

pub(super) fn signal(name: &str) -> Arc<Notify> {
    lock(&SIGNALS).entry(name.into()).or_default().clone()
}

pub(super) struct Probe {
    name: String,
    total: u64,
    fault: Fault,
    fence: Option<FenceHandle>,
}

impl Actor for Probe {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Context<Self>) {
        assert_ne!(self.fault, Fault::StartedPanic, "started");
    }

    fn stopping(&mut self, _: &mut Context<Self>) -> Running {
        assert_ne!(self.fault, Fault::StoppingPanic, "stopping");
        if self.fault == Fault::Stubborn { Running::Continue } else { Running::Stop }
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        note(&self.name, "stopped");
        assert_ne!(self.fault, Fault::StoppedPanic, "stopped");
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        assert_ne!(self.fault, Fault::DropPanic, "dropped");
    }
}

impl Bird for Probe {
    type Args = Plan;

    async fn hatch(plan: Plan, bird: &Hatching) -> anyhow::Result<Self> {
        let name = bird.name().as_str().to_owned();
        let lives = note(&name, format!("{:?} {}", bird.why(), bird.attempt()));
        let faulty = lives <= plan.lives;
        let fault = if faulty { plan.fault } else { Fault::None };
        match fault {
            Fault::HatchError => anyhow::bail!("no luck"),
            Fault::HatchGone => {
                return Err(anyhow::Error::from(Gone).context("no row of this name"));
            }
            Fault::HatchPanic => panic!("hatch"),
            Fault::HatchForEver => std::future::pending().await,
            _ => {}
        }
        assert_eq!(bird.attempt() > 1, bird.why() == HatchWhy::Crash);
        yield_now().await;
        Ok(Self { name, total: 0, fault, fence: Some(bird.fence()) })
    }
}

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Add(pub(super) u64);
/// Makes the bird answer once the test sends the named signal. The handler waits in a plain future, not in an actor
/// future.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Later(pub(super) String);
/// Adds 1 once the test sends the named signal. The handler waits in an actor future, so the bird handles other
/// messages meanwhile.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct ActLater(pub(super) String);
/// Adds 1 once the test sends the named signal. The bird handles no other message meanwhile.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Atomic(pub(super) String);
/// A message that causes a panic: in its handler, or in a future that the handler spawns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) enum Boom {
    Handler,
    CtxSpawn,
}
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct ActBoom;
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct AtomicBoom;
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Stop;
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Option<u64>")]
pub(super) struct ReadFence;
/// Makes the bird append this number to its log in `HISTORY`.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Note(pub(super) u64);
/// Makes the bird send `Add(1)` to the given `BirdRef`. The answer is that same `BirdRef`.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "BirdRef<Probe>")]
pub(super) struct Echo(pub(super) BirdRef<Probe>);

impl<A: Actor> actix::dev::MessageResponse<A, Echo> for BirdRef<Probe> {
    fn handle(self, _: &mut A::Context, tx: Option<actix::dev::OneshotSender<Self>>) {
        if let Some(tx) = tx {
            let _ = tx.send(self);
        }
    }
}

/// A fault injected into a message or an answer. It triggers when the value is encoded, decoded or
/// dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    None,
    Write,
    WritePanic,
    Read,
    ReadPanic,
    DropPanic,
}

impl Serialize for Flaw {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Write => Err(serde::ser::Error::custom("unwritable")),
            Self::WritePanic => panic!("unwritable"),
            other => serializer.serialize_u8(*other as u8),
        }
    }
}

impl<'de> Deserialize<'de> for Flaw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u8::deserialize(deserializer)?;
        if number == Self::Read as u8 {
            return Err(serde::de::Error::custom("unreadable"));
        }
        assert_ne!(number, Self::ReadPanic as u8, "unreadable");
        Ok(Self::None)
    }
}

/// A message with an injected fault. The second field selects another fault, which the handler
/// injects into the answer.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Flaw, ()>")]
pub(super) struct Flawed(pub(super) Flaw, pub(super) u8);

impl Drop for Flawed {
    fn drop(&mut self) {
        assert_ne!(self.0, Flaw::DropPanic, "dropped");
    }
}

// The core of these tests is a fake, and can't tell a bird whether it has a rival.
bird!(Probe as "probe", keeps_instance {
    Add, Later, ActLater, Atomic, Boom, ActBoom, AtomicBoom, Stop, ReadFence, Note, Echo, Flawed,
});

impl Handler<Add> for Probe {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

impl Handler<Later> for Probe {
    type Result = ResponseFuture<u64>;
    fn handle(&mut self, Later(key): Later, _: &mut Context<Self>) -> Self::Result {
        let total = self.total;
        note(&self.name, format!("begun {key}"));
        Box::pin(async move {
            signal(&key).notified().await;
            total
        })
    }
}

impl Handler<ActLater> for Probe {
    type Result = ResponseActFuture<Self, u64>;
    fn handle(&mut self, ActLater(key): ActLater, _: &mut Context<Self>) -> Self::Result {
        note(&self.name, format!("begun {key}"));
        let wait = async move { signal(&key).notified().await };
        Box::pin(wait.into_actor(self).map(|(), me, _| {
            me.total += 1;
            me.total
        }))
    }
}

impl Handler<Atomic> for Probe {
    type Result = AtomicResponse<Self, u64>;
    fn handle(&mut self, Atomic(key): Atomic, ctx: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(<Self as Handler<ActLater>>::handle(self, ActLater(key), ctx))
    }
}

impl Handler<Boom> for Probe {
    type Result = u64;
    fn handle(&mut self, boom: Boom, ctx: &mut Context<Self>) -> u64 {
        self.total = 999;
        assert_ne!(boom, Boom::Handler, "boom");
        ctx.spawn(async {}.into_actor(self).map(|(), _, _| panic!("boom later")));
        self.total
    }
}

impl Handler<ActBoom> for Probe {
    type Result = ResponseActFuture<Self, u64>;
    fn handle(&mut self, _: ActBoom, _: &mut Context<Self>) -> Self::Result {
        Box::pin(yield_now().into_actor(self).map(|(), _, _| panic!("boom")))
    }
}

impl Handler<AtomicBoom> for Probe {
    type Result = AtomicResponse<Self, u64>;
    fn handle(&mut self, _: AtomicBoom, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(yield_now().into_actor(self).map(|(), _, _| panic!("boom"))))
    }
}

impl Handler<Stop> for Probe {
    type Result = ();
    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

impl Handler<ReadFence> for Probe {
    type Result = Option<u64>;
    fn handle(&mut self, _: ReadFence, _: &mut Context<Self>) -> Option<u64> {
        self.fence.as_ref().map(|fence| fence.now().0)
    }
}

impl Handler<Note> for Probe {
    type Result = ();
    fn handle(&mut self, Note(number): Note, _: &mut Context<Self>) {
        note(&self.name, number.to_string());
    }
}

impl Handler<Echo> for Probe {
    type Result = BirdRef<Self>;
    fn handle(&mut self, Echo(bird): Echo, _: &mut Context<Self>) -> BirdRef<Self> {
        bird.do_send(Add(1));
        bird
    }
}

impl Handler<Flawed> for Probe {
    type Result = Result<Flaw, ()>;
    fn handle(&mut self, flawed: Flawed, _: &mut Context<Self>) -> Result<Flaw, ()> {
        Ok([Flaw::None, Flaw::Write, Flaw::WritePanic, Flaw::Read, Flaw::ReadPanic]
            [usize::from(flawed.1)])
    }
}

/// A bird whose `hatch` completes on the first poll, as most do. The `hatch` of [`Probe`] needs a
/// second poll.
pub(super) struct QuickHatch(OnStarted);

/// What a [`QuickHatch`] does in `started()`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum OnStarted {
    #[default]
    None,
    Stops,
    Panics,
}

impl Actor for QuickHatch {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        assert_ne!(self.0, OnStarted::Panics, "started");
        if self.0 == OnStarted::Stops {
            ctx.stop();
        }
    }
}

impl Bird for QuickHatch {
    type Args = OnStarted;

    async fn hatch(on_started: OnStarted, bird: &Hatching) -> anyhow::Result<Self> {
        note(bird.name().as_str(), format!("{:?} {}", bird.why(), bird.attempt()));
        Ok(Self(on_started))
    }
}

bird!(QuickHatch as "prompt" { Add, Stop });

impl Handler<Add> for QuickHatch {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        n
    }
}

impl Handler<Stop> for QuickHatch {
    type Result = ();
    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// A bird whose `hatch` waits until the test sends the signal named in the bird's arguments.
pub(super) struct Shy;

impl Actor for Shy {
    type Context = Context<Self>;
}

impl Bird for Shy {
    type Args = String;
    async fn hatch(key: String, _: &Hatching) -> anyhow::Result<Self> {
        tokio::time::timeout(Duration::from_secs(20), signal(&key).notified()).await?;
        Ok(Self)
    }
}

bird!(Shy { Add });

impl Handler<Add> for Shy {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        n
    }
}

impl Probe {
    /// Creates an actor that runs without a flock.
    pub(super) fn plain(name: &str) -> Self {
        Self { name: name.into(), total: 0, fault: Fault::None, fence: None }
    }
}
