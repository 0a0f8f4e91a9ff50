//! A bird that keeps recipients, and a plain actor that notes what it gets.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching};
use flock_actix::in_memory::Migrate;
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::common::waiting::eventually;
use crate::common::*;

/// A number, and padding. The answer is the number plus one.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Line(pub(crate) u64, pub(crate) String);

pub(crate) const fn line(number: u64) -> Line {
    Line(number, String::new())
}

/// Makes a listener take no message until the sender is dropped.
#[derive(Message)]
#[rtype(result = "()")]
struct Pause(oneshot::Receiver<()>);

pub(crate) struct Listener(Arc<Mutex<Vec<u64>>>);

impl Actor for Listener {
    type Context = Context<Self>;
}

impl Handler<Line> for Listener {
    type Result = u64;
    fn handle(&mut self, Line(number, _): Line, _: &mut Context<Self>) -> u64 {
        self.0.lock().unwrap().push(number);
        number + 1
    }
}

impl Handler<Add> for Listener {
    type Result = u64;
    fn handle(&mut self, Add(number): Add, ctx: &mut Context<Self>) -> u64 {
        self.handle(line(number), ctx)
    }
}

impl Handler<Pause> for Listener {
    type Result = ();
    fn handle(&mut self, Pause(resume): Pause, ctx: &mut Context<Self>) {
        ctx.wait(async { _ = resume.await }.into_actor(self));
    }
}

impl Handler<Retire> for Listener {
    type Result = ();
    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// A running [`Listener`].
pub(crate) struct Session {
    pub(crate) address: Addr<Listener>,
    heard: Arc<Mutex<Vec<u64>>>,
}

impl Session {
    pub(crate) fn start() -> Self {
        let heard = Arc::<Mutex<_>>::default();
        Self { address: Listener(heard.clone()).start(), heard }
    }

    pub(crate) fn recipient(&self) -> Recipient<Line> {
        self.address.clone().recipient()
    }

    pub(crate) fn heard(&self) -> Vec<u64> {
        self.heard.lock().unwrap().clone()
    }

    /// Waits for the last of these numbers, and checks that exactly these have come, in order.
    pub(crate) async fn hears(&self, numbers: Range<u64>) {
        eventually(async || self.heard().contains(&(numbers.end - 1))).await;
        assert_eq!(self.heard(), Vec::from_iter(numbers));
    }

    pub(crate) fn pause(&self) -> oneshot::Sender<()> {
        let (paused, resume) = oneshot::channel();
        self.address.do_send(Pause(resume));
        paused
    }
}

#[derive(Clone, Default, MessageResponse, Serialize, Deserialize, Migrate)]
pub(crate) struct Hub {
    #[serde(with = "flock_actix::recipient")]
    pub(crate) rooms: BTreeMap<String, HashSet<Recipient<Line>>>,
    #[serde(with = "flock_actix::recipient")]
    pub(crate) adder: Option<Recipient<Add>>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "bool")]
pub(crate) struct Subscribe(#[serde(with = "flock_actix::recipient")] pub(crate) Recipient<Line>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "bool")]
pub(crate) struct Unsubscribe(#[serde(with = "flock_actix::recipient")] pub(crate) Recipient<Line>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct SetAdder(#[serde(with = "flock_actix::recipient")] pub(crate) Recipient<Add>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Publish(pub(crate) Range<u64>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Hub")]
pub(crate) struct Show;

bird!(Hub as "hub", migrates { Subscribe, Unsubscribe, SetAdder, Publish, Show });

impl Actor for Hub {
    type Context = Context<Self>;
}

impl Bird for Hub {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::default())
    }
}

impl Handler<Subscribe> for Hub {
    type Result = bool;
    fn handle(&mut self, Subscribe(session): Subscribe, _: &mut Context<Self>) -> bool {
        self.rooms.entry("main".into()).or_default().insert(session)
    }
}

impl Handler<Unsubscribe> for Hub {
    type Result = bool;
    fn handle(&mut self, Unsubscribe(session): Unsubscribe, _: &mut Context<Self>) -> bool {
        self.rooms.values_mut().any(|room| room.remove(&session))
    }
}

impl Handler<SetAdder> for Hub {
    type Result = ();
    fn handle(&mut self, SetAdder(adder): SetAdder, _: &mut Context<Self>) {
        self.adder = Some(adder);
    }
}

impl Handler<Publish> for Hub {
    type Result = ();
    fn handle(&mut self, Publish(numbers): Publish, _: &mut Context<Self>) {
        for number in numbers {
            self.rooms.values().flatten().for_each(|session| session.do_send(line(number)));
        }
    }
}

impl Handler<Show> for Hub {
    type Result = Self;
    fn handle(&mut self, _: Show, _: &mut Context<Self>) -> Self {
        self.clone()
    }
}

/// Three nests. A session of nest 0 has subscribed to a hub on nest 1.
pub(crate) struct Scene {
    pub(crate) flock: TestFlock,
    pub(crate) session: Session,
    name: String,
}

impl Scene {
    pub(crate) async fn new() -> Self {
        Self::on(TestFlock::with(3, |nest| nest.species::<Hub>()).await).await
    }

    pub(crate) async fn with_inbox_bytes(most: usize) -> Self {
        Self::on(TestFlock::with(3, move |nest| nest.species::<Hub>().inbox_bytes(most)).await)
            .await
    }

    async fn on(flock: TestFlock) -> Self {
        let (name, _) = start_on::<Hub>(&flock, 1, || ()).await;
        let scene = Self { flock, session: Session::start(), name };
        assert_eq!(scene.hub(0).send(Subscribe(scene.session.recipient())).await, Ok(true));
        scene
    }

    pub(crate) fn hub(&self, nest: usize) -> BirdRef<Hub> {
        self.flock.nest(nest).bird(&self.name).unwrap()
    }

    /// The hub's recipients, as this nest decodes them.
    pub(crate) async fn subscribers(&self, nest: usize) -> Vec<Recipient<Line>> {
        let hub = self.hub(nest).send(Show).deadline(PATIENCE).await.unwrap();
        hub.rooms.into_values().flatten().collect()
    }

    /// The session's recipient on this nest, after it has answered the number 0.
    pub(crate) async fn proxy(&self, nest: usize) -> Recipient<Line> {
        let proxy = self.subscribers(nest).await.remove(0);
        assert_eq!(in_time(proxy.send(line(0))).await, Ok(1));
        proxy
    }
}
