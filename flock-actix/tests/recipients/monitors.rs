//! An actor is told when its recipients end.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching};
use flock_actix::in_memory::Migrate;
use flock_actix::recipient::monitor;
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Flock, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::waiting::eventually;
use crate::common::*;
use crate::recipients::actors::{Line, Session};

#[derive(Clone, Default, Serialize, Deserialize, Migrate)]
struct Server {
    #[serde(with = "flock_actix::recipient")]
    sessions: BTreeMap<u64, Recipient<Line>>,
    /// The id of each `Disconnect` so far.
    ended: Vec<u64>,
    #[serde(skip)]
    lists: Rc<Cell<usize>>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Connect(u64, #[serde(with = "flock_actix::recipient")] Recipient<Line>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Disconnect(u64);

/// `Disconnect` leaves the session with this id in the map.
const KEPT: u64 = 99;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u64>")]
struct Ended;

bird!(Server as "server", migrates { Connect, Disconnect, Ended });

impl Bird for Server {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::default())
    }

    /// Lets the bird end when it is idle, although it migrates.
    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

impl Actor for Server {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        monitor(ctx, |server| {
            server.lists.update(|lists| lists + 1);
            server.sessions.iter().map(|(&id, to)| (to.clone(), Disconnect(id))).collect()
        });
    }
}

impl Handler<Connect> for Server {
    type Result = ();
    fn handle(&mut self, Connect(id, session): Connect, _: &mut Context<Self>) {
        self.sessions.insert(id, session);
    }
}

impl Handler<Disconnect> for Server {
    type Result = ();
    fn handle(&mut self, Disconnect(id): Disconnect, _: &mut Context<Self>) {
        self.ended.push(id);
        self.sessions.retain(|&other, _| other != id || id == KEPT);
    }
}

impl Handler<Ended> for Server {
    type Result = Vec<u64>;
    fn handle(&mut self, _: Ended, _: &mut Context<Self>) -> Vec<u64> {
        self.ended.clone()
    }
}

/// The promised delay, with a margin for the news from another nest.
const TOLD: Duration = Duration::from_millis(1500);

async fn connect(nest: &Flock, server: &str, id: u64) -> Session {
    let session = Session::start();
    let server = nest.bird::<Server>(server).unwrap();
    server.send(Connect(id, session.recipient())).await.unwrap();
    session
}

/// Asks only after the delay, because the question itself makes the monitor look again.
async fn ended(server: &BirdRef<Server>, after: Duration) -> Vec<u64> {
    sleep(after).await;
    server.send(Ended).deadline(PATIENCE).await.unwrap()
}

#[simulated::test(virtual_only)]
async fn an_idle_bird_is_told_of_a_stop_on_any_nest_of_a_leave_and_of_a_kill() {
    let mut flock = TestFlock::with(4, |nest| nest.species::<Server>()).await;
    let (name, server) = start_on::<Server>(&flock, 0, || ()).await;
    let mut sessions = Vec::new();
    for nest in 0..4 {
        sessions.push(connect(flock.nest(nest), &name, nest as u64).await);
    }
    for (nest, session) in sessions.iter().enumerate() {
        sleep(TOLD).await;
        let delay = match nest {
            2 => flock.nest(2).leave().await.map(|_| TOLD).unwrap(),
            3 => {
                flock.kill(3).await;
                TOLD * 5
            }
            _ => {
                session.address.do_send(Retire);
                TOLD / 10
            }
        };
        assert_eq!(ended(&server, delay).await, Vec::from_iter(0..=nest as u64));
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_is_told_once_of_each_end_before_during_and_after_its_move() {
    let flock = TestFlock::with(3, |nest| nest.species::<Server>()).await;
    let (name, _) = start_on::<Server>(&flock, 2, || ()).await;
    let server = flock.nest(0).bird::<Server>(&name).unwrap();
    let mut sessions = Vec::new();
    for id in 0..60 {
        sessions.push(connect(flock.nest(id % 2), &name, id as u64).await);
    }
    let _ends_with_its_nest = connect(flock.nest(2), &name, 60).await;
    let stop_all = async {
        for session in &sessions {
            session.address.do_send(Retire);
            sleep(Duration::from_millis(50)).await;
        }
    };
    let leave = async {
        sleep(TOLD).await;
        flock.nest(2).leave().await.unwrap();
    };
    tokio::join!(stop_all, leave);
    let mut ids = ended(&server, TOLD).await;
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(0..=60));
}

#[simulated::test(virtual_only)]
async fn a_partition_ends_no_recipient_and_a_forgotten_one_sends_nothing() {
    let flock = TestFlock::with(2, |nest| nest.species::<Server>()).await;
    let (name, server) = start_on::<Server>(&flock, 0, || ()).await;
    let forgotten = connect(flock.nest(0), &name, 1).await;
    let _far = connect(flock.nest(1), &name, 2).await;
    sleep(TOLD).await;
    server.send(Disconnect(1)).await.unwrap();
    forgotten.address.do_send(Retire);
    flock.partition(&[0], &[1]);
    assert_eq!(ended(&server, Duration::from_secs(100)).await, [1]);
}

#[simulated::test(virtual_only)]
async fn a_recipient_that_stays_listed_causes_each_of_its_messages_once() {
    let server = Server::default().start();
    let session = Session::start();
    session.address.do_send(Retire);
    eventually(async || !session.address.connected()).await;
    for id in [KEPT, 1, 2] {
        server.send(Connect(id, session.recipient())).await.unwrap();
        sleep(TOLD * 2).await;
    }
    assert_eq!(server.send(Ended).await.unwrap(), [KEPT, 1, 2]);
}

#[simulated::test(virtual_only)]
async fn an_idle_actor_lists_its_recipients_once_a_minute_and_learns_of_the_end_of_any() {
    let lists = Rc::<Cell<usize>>::default();
    let sessions = Vec::from_iter((0..2500).map(|_| Session::start()));
    let all = (100..).zip(sessions.iter().map(Session::recipient)).collect();
    let server = Server { sessions: all, ended: Vec::new(), lists: lists.clone() }.start();
    sleep(Duration::from_secs(150)).await;
    assert_eq!(lists.get(), 3);
    for index in [2499, 0, 1000] {
        sessions[index].address.do_send(Retire);
        sleep(Duration::from_millis(200)).await;
        assert_eq!(server.send(Ended).await.unwrap().last(), Some(&(100 + index as u64)));
    }
}

#[simulated::test(virtual_only)]
async fn a_monitor_keeps_no_bird_awake_and_is_no_work_that_a_move_cuts_off() {
    let log = Warnings::install();
    let flock = TestFlock::with(2, |nest| {
        nest.species::<Server>().idle_after::<Server>(Duration::from_secs(30))
    })
    .await;
    let (name, _) = start_on::<Server>(&flock, 1, || ()).await;
    let _session = connect(flock.nest(0), &name, 1).await;
    flock.nest(1).leave().await.unwrap();
    sleep(Duration::from_secs(40)).await;
    assert_eq!(flock.nest(0).local_birds().await, []);
    assert_eq!(log.lines_of_this_thread(), [""; 0]);
}
