//! A session stays registered with a server that hands out ids, and is never registered twice.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching};
use flock_actix::in_memory::Migrate;
use flock_actix::recipient::{monitor, register};
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Builder, Flock, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::*;
use crate::lobby::split;
use crate::recipients::actors::{Line, Publish, line};

/// How many further calls of `Connect` are handled, but answered too late.
#[derive(Clone, Default)]
struct LateAnswers(Arc<AtomicU64>);

#[derive(Migrate)]
struct Server {
    #[serde(with = "flock_actix::recipient")]
    sessions: BTreeMap<u64, Recipient<Line>>,
    last_id: u64,
    #[migrate(data)]
    late: LateAnswers,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Connect(#[serde(with = "flock_actix::recipient")] Recipient<Line>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Disconnect(u64);

/// Calls each session with this number. Answers with their ids and answers.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<(u64, Option<u64>)>")]
struct Ask(u64);

bird!(Server as "server", migrates, rehatches { Connect, Disconnect, Publish, Ask });

impl Bird for Server {
    type Args = ();
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let late = bird.data::<LateAnswers>()?.clone();
        Ok(Self { sessions: BTreeMap::new(), last_id: 0, late })
    }
}

impl Actor for Server {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        monitor(ctx, |server| {
            server.sessions.iter().map(|(&id, to)| (to.clone(), Disconnect(id))).collect()
        });
    }
}

impl Handler<Connect> for Server {
    type Result = ResponseFuture<u64>;
    fn handle(&mut self, Connect(session): Connect, _: &mut Context<Self>) -> Self::Result {
        self.last_id += 1;
        self.sessions.insert(self.last_id, session);
        let is_late = self.late.0.try_update(Relaxed, Relaxed, |n| n.checked_sub(1)).is_ok();
        let id = self.last_id;
        Box::pin(async move {
            sleep(Duration::from_secs(if is_late { 6 } else { 0 })).await;
            id
        })
    }
}

impl Handler<Disconnect> for Server {
    type Result = ();
    fn handle(&mut self, Disconnect(id): Disconnect, _: &mut Context<Self>) {
        self.sessions.remove(&id);
    }
}

impl Handler<Publish> for Server {
    type Result = ();
    fn handle(&mut self, Publish(numbers): Publish, _: &mut Context<Self>) {
        for number in numbers {
            self.sessions.retain(|_, session| session.try_send(line(number)).is_ok());
        }
    }
}

impl Handler<Ask> for Server {
    type Result = ResponseFuture<Vec<(u64, Option<u64>)>>;
    fn handle(&mut self, Ask(number): Ask, _: &mut Context<Self>) -> Self::Result {
        let ask = |(&id, session): (_, &Recipient<Line>)| {
            let answer = session.send(line(number));
            async move { (id, answer.await.ok()) }
        };
        Box::pin(futures_util::future::join_all(Vec::from_iter(self.sessions.iter().map(ask))))
    }
}

#[derive(Default)]
struct Seen {
    ids: Vec<u64>,
    lines: Vec<u64>,
}

struct Session {
    server: BirdRef<Server>,
    seen: Arc<Mutex<Seen>>,
    registration: SpawnHandle,
}

impl Actor for Session {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let on_id = |session: &mut Self, id| session.seen.lock().unwrap().ids.push(id);
        self.registration = register(ctx, &self.server, |_, me| Connect(me), on_id);
    }
}

impl Handler<Line> for Session {
    type Result = u64;
    fn handle(&mut self, Line(number, _): Line, _: &mut Context<Self>) -> u64 {
        self.seen.lock().unwrap().lines.push(number);
        number + 1
    }
}

/// Cancels the registration.
impl Handler<Retire> for Session {
    type Result = ();
    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.cancel_future(self.registration);
    }
}

fn session(nest: &Flock, server: &str) -> (Addr<Session>, Arc<Mutex<Seen>>) {
    let (server, seen) = (nest.bird(server).unwrap(), Arc::<Mutex<Seen>>::default());
    (Session { server, seen: seen.clone(), registration: SpawnHandle::default() }.start(), seen)
}

fn servers(late: u64) -> impl Fn(Builder) -> Builder + Clone + Send + Sync {
    let late = LateAnswers(Arc::new(late.into()));
    move |nest| nest.species::<Server>().data(late.clone())
}

/// Long enough for the sessions to notice any fault, and to register again.
const SETTLED: Duration = Duration::from_secs(20);

/// Checks that the server has exactly these sessions, under their latest ids, and that each hears a line once.
async fn check(nest: &Flock, server: &str, sessions: &[&Arc<Mutex<Seen>>]) {
    sleep(SETTLED).await;
    sessions.iter().for_each(|seen| seen.lock().unwrap().lines.clear());
    let answers = nest.bird::<Server>(server).unwrap().send(Ask(7)).await.unwrap();
    let latest = |seen: &&Arc<Mutex<Seen>>| (*seen.lock().unwrap().ids.last().unwrap(), Some(8));
    let mut expected = Vec::from_iter(sessions.iter().map(latest));
    expected.sort_unstable();
    assert_eq!(answers, expected);
    sessions.iter().for_each(|seen| assert_eq!(seen.lock().unwrap().lines, [7]));
}

#[simulated::test(virtual_only)]
async fn a_session_is_registered_once_through_a_deploy_a_heal_and_a_kill() {
    let build = servers(0);
    let mut flock = TestFlock::with(3, build.clone()).await;
    let (name, _) = start_on::<Server>(&flock, 2, || ()).await;
    let [(_, first), (_, second)] = [0, 1].map(|nest| session(flock.nest(nest), &name));
    check(flock.nest(0), &name, &[&first, &second]).await;

    flock.deploy(2, build).await;
    check(flock.nest(0), &name, &[&first, &second]).await;
    assert_eq!(first.lock().unwrap().ids.len(), 1, "a move is no loss");

    let (_, third) = session(flock.nest(2), &name);
    split(&flock).await;
    check(flock.nest(0), &name, &[&first, &second]).await;
    flock.heal();
    check(flock.nest(0), &name, &[&first, &second, &third]).await;

    flock.kill(2).await;
    check(flock.nest(0), &name, &[&first, &second]).await;
}

#[simulated::test(virtual_only)]
async fn a_registration_whose_answer_is_lost_doubles_nothing() {
    for nest in 0..2 {
        let flock = TestFlock::with(2, servers(2)).await;
        let (name, _) = start_on::<Server>(&flock, 0, || ()).await;
        let (_, seen) = session(flock.nest(nest), &name);
        check(flock.nest(0), &name, &[&seen]).await;
        assert_eq!(seen.lock().unwrap().ids, [3]);
    }
}

#[simulated::test(virtual_only)]
async fn the_pauses_between_failed_registrations_grow() {
    let flock = TestFlock::with(1, servers(8)).await;
    let (name, _) = start_on::<Server>(&flock, 0, || ()).await;
    let (_session, seen) = session(flock.nest(0), &name);
    // The eight calls that time out take 40 s, and the pauses after them from 37 s to 75 s.
    sleep(Duration::from_secs(70)).await;
    assert!(seen.lock().unwrap().ids.is_empty());
    sleep(Duration::from_secs(50)).await;
    assert_eq!(seen.lock().unwrap().ids, [9]);
}

#[simulated::test(virtual_only)]
async fn a_session_waits_for_its_server_with_a_warning_and_can_cancel() {
    let log = Warnings::install();
    let flock = TestFlock::with(2, servers(0)).await;
    let (address, seen) = session(flock.nest(0), "late");
    sleep(SETTLED).await;
    let warnings = log.lines_of_this_thread();
    assert!(
        warnings.iter().any(|line| line.contains("couldn't register with late")),
        "{warnings:?}"
    );
    flock.nest(1).start::<Server>("late", ()).await.unwrap();
    check(flock.nest(0), "late", &[&seen]).await;
    address.send(Retire).await.unwrap();
    check(flock.nest(0), "late", &[]).await;
}

#[simulated::test(virtual_only)]
async fn a_burst_beyond_its_mailbox_evicts_no_session_on_the_servers_own_nest() {
    let flock = servers(0)(Flock::builder("one")).local().await.unwrap();
    let server = flock.start::<Server>("server", ()).await.unwrap();
    let (_, seen) = session(&flock, "server");
    sleep(SETTLED).await;
    server.send(Publish(0..100)).await.unwrap();
    sleep(SETTLED).await;
    assert_eq!(seen.lock().unwrap().lines, Vec::from_iter(0..100));
}
