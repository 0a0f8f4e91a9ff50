//! A supervised actor restarts when it stops itself, and ends when Flock ends it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::calls::CallError;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;
use flock_actix::{Bird, BirdRef, Hatch, Hatching, Stored, bird, species};
use tokio::time::sleep;

use crate::common::*;

#[derive(Clone, Copy, Default)]
enum Connection {
    #[default]
    Stays,
    Closes,
    Fails,
    FailsAtOnce,
}

#[derive(Default)]
struct World {
    connection: Connection,
    hooks: Vec<&'static str>,
    first_address: Option<Addr<Client>>,
}

#[derive(Clone, Default)]
struct Peer(Arc<Mutex<World>>);

impl Peer {
    fn set(&self, connection: Connection) {
        self.0.lock().unwrap().connection = connection;
    }

    fn note(&self, hook: &'static str) {
        self.0.lock().unwrap().hooks.push(hook);
    }

    fn count(&self, hook: &str) -> usize {
        self.0.lock().unwrap().hooks.iter().filter(|seen| **seen == hook).count()
    }

    async fn fail(&self, bird: &BirdRef<Client>, how: Connection) {
        self.set(how);
        bird.send(Retire).await.unwrap();
        wait_until("it keeps restarting", async || self.count("restarting") >= 5).await;
    }
}

struct Client {
    peer: Peer,
    total: u64,
    timer: Option<SpawnHandle>,
}

bird!(Client as "client", supervised, migrates { Add, Retire, Ponder, Boom });

impl Bird for Client {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Self::restore((), Ok(0), bird)
    }

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.peer.note("before_end");
        Box::pin(async { Ok(()) })
    }
}

impl Migrate for Client {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.total
    }

    fn restore((): (), total: Result<u64, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { peer: bird.data::<Peer>()?.clone(), total: total?, timer: None })
    }
}

impl Actor for Client {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.peer.note("started");
        // After a restart, this old handle is that of Flock's own future.
        if let Some(old) = self.timer.replace(ctx.run_later(HOUR, |_, _| {})) {
            ctx.cancel_future(old);
        }
        let mut world = self.peer.0.lock().unwrap();
        world.first_address.get_or_insert_with(|| ctx.address());
        let moment = sleep(Duration::from_millis(5));
        match world.connection {
            Connection::Stays => {}
            Connection::Closes => _ = ctx.add_stream(futures_util::stream::once(moment)),
            Connection::Fails => ctx.wait(moment.into_actor(self).map(|(), _, ctx| ctx.stop())),
            Connection::FailsAtOnce => ctx.stop(),
        }
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.peer.note("stopped");
    }
}

impl Supervised for Client {
    fn restarting(&mut self, ctx: &mut Context<Self>) {
        self.peer.note("restarting");
        ctx.notify(Add(0));
    }
}

impl StreamHandler<()> for Client {
    fn handle(&mut self, (): (), _: &mut Context<Self>) {}
}

impl Handler<Add> for Client {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

impl Handler<Retire> for Client {
    type Result = ();
    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

impl Handler<Ponder> for Client {
    type Result = ResponseActFuture<Self, ()>;
    fn handle(&mut self, _: Ponder, _: &mut Context<Self>) -> Self::Result {
        Box::pin(std::future::pending().into_actor(self))
    }
}

impl Handler<Boom> for Client {
    type Result = ();
    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom")
    }
}

/// Returns a client on nest 0 with the total 7, as nest 1 sees it.
async fn client(idle_after: Duration) -> (TestFlock, Peer, BirdRef<Client>) {
    let peer = Peer::default();
    let shared = peer.clone();
    let flock = TestFlock::with(2, move |nest| {
        nest.species::<Client>().idle_after::<Client>(idle_after).data(shared.clone())
    })
    .await;
    let (name, _) = start_on::<Client>(&flock, 0, || ()).await;
    *peer.0.lock().unwrap() = World::default();
    let bird = flock.nest(1).bird::<Client>(&name).unwrap();
    assert_eq!(bird.send(Add(7)).await, Ok(7));
    (flock, peer, bird)
}

#[simulated::test]
async fn a_supervised_actor_keeps_its_value_its_address_and_its_messages() {
    let (_flock, peer, bird) = client(HOUR).await;
    let open = bird.send(Ponder).at_once();
    bird.do_send(Retire);
    assert_eq!(bird.send(Add(1)).await, Ok(8));
    assert_eq!(open.await, Err(CallError::Interrupted));
    assert_eq!(peer.0.lock().unwrap().hooks, ["stopped", "restarting", "started"]);
    bird.send(Retire).await.unwrap();
    let address = peer.0.lock().unwrap().first_address.clone().unwrap();
    assert_eq!(address.send(Add(1)).await, Ok(9));

    let open = bird.send(Ponder).at_once();
    bird.do_send(Boom);
    assert_eq!(open.await, Err(CallError::Crashed));
    assert_eq!(bird.send(Add(0)).await, Ok(0), "a panic is still a crash");
}

#[simulated::test(virtual_only)]
async fn a_long_outage_causes_no_spin_and_costs_neither_the_bird_nor_a_cast() {
    let log = Warnings::install();
    for how in [Connection::Closes, Connection::Fails, Connection::FailsAtOnce] {
        let (_flock, peer, bird) = client(HOUR).await;
        peer.fail(&bird, how).await;
        bird.do_send(Add(1));
        sleep(Duration::from_secs(40)).await;
        assert!((9..30).contains(&peer.count("started")), "{}", peer.count("started"));
        peer.set(Connection::Stays);
        assert_eq!(bird.send(Add(0)).deadline(PATIENCE).await, Ok(8));
    }
    assert!(log.lines_of_this_thread().iter().any(|line| line.contains("keeps stopping itself")));
}

#[simulated::test]
async fn a_stop_ends_a_supervised_bird_while_it_runs_or_pauses() {
    for pauses in [false, true] {
        let (flock, peer, bird) = client(HOUR).await;
        if pauses {
            peer.fail(&bird, Connection::Fails).await;
        }
        flock.nest(1).stop(bird.name().as_str()).await.unwrap();
        assert!(peer.0.lock().unwrap().hooks.ends_with(&["before_end", "stopped"]));
        assert!(flock.nest(0).local_birds().await.is_empty());
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_whose_peer_is_down_moves_with_its_state_or_reports_the_loss() {
    for (how, total) in
        [(Connection::Closes, 7), (Connection::Fails, 7), (Connection::FailsAtOnce, 0)]
    {
        let (flock, peer, bird) = client(HOUR).await;
        let mut events = flock.nest(0).events();
        peer.fail(&bird, how).await;
        flock.nest(0).leave().await.unwrap();
        peer.set(Connection::Stays);
        assert_eq!(flock.nest(1).alive(bird.name().as_str()).await, Ok(true));
        assert_eq!(bird.send(Add(0)).deadline(PATIENCE).await, Ok(total));
        if total == 0 {
            until(&mut events, |event| matches!(event, Event::StateLost { .. }).then_some(()))
                .await;
        }
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_that_keeps_restarting_saves_and_ends_when_it_is_idle() {
    for how in [Connection::Closes, Connection::Fails] {
        let (flock, peer, bird) = client(Duration::from_secs(2)).await;
        let has_ended = async || flock.nest(0).local_birds().await.is_empty();
        // The first idle end shows the nest that the species saves.
        wait_until("it ends", has_ended).await;
        bird.send(Add(0)).await.unwrap();
        peer.fail(&bird, how).await;
        wait_until("it ends again", has_ended).await;
        assert_eq!(peer.count("before_end"), 2);
    }
}

#[simulated::test(virtual_only)]
async fn a_migrating_bird_that_keeps_restarting_stays_awake_unless_it_is_known_to_save() {
    let (_flock, peer, bird) = client(Duration::from_secs(2)).await;
    peer.fail(&bird, Connection::Fails).await;
    sleep(Duration::from_secs(60)).await;
    peer.set(Connection::Stays);
    assert_eq!(bird.send(Add(0)).deadline(PATIENCE).await, Ok(7));
}

#[derive(Hatch)]
struct Cursor(Stored<u64>);

#[species("cursor", args = (), supervised)]
impl Cursor {
    pub(crate) fn advance_and_stop(&mut self, ctx: &mut Context<Self>) -> u64 {
        ctx.stop();
        *self.0.write() += 1;
        *self.0.read()
    }
}

impl Supervised for Cursor {
    fn restarting(&mut self, _: &mut Context<Self>) {
        let position = *self.0.read();
        *self.0.write() = position.next_multiple_of(10);
    }
}

#[simulated::test]
async fn a_durable_bird_commits_across_restarts_and_can_be_moved_and_deleted() {
    let flock = TestFlock::with(2, |nest| nest.species::<Cursor>()).await;
    let (name, _) = start_on::<Cursor>(&flock, 0, || ()).await;
    let bird = flock.nest(1).bird::<Cursor>(&name).unwrap();
    for position in [1, 11, 21, 31] {
        assert_eq!(bird.advance_and_stop().await, Ok(position));
    }
    flock.nest(0).leave().await.unwrap();
    assert_eq!(bird.advance_and_stop().await, Ok(41));
    flock.nest(1).delete(&name).await.unwrap();
    assert_eq!(bird.advance_and_stop().await, Err(CallError::NoSuchBird));
}

#[derive(Hatch)]
struct Quitter(#[hatch(default)] u8);

#[species("quitter", id = u8, in_memory)]
impl Quitter {
    pub(crate) fn quit(&mut self, ctx: &mut Context<Self>) -> u8 {
        ctx.stop();
        self.0 += 1;
        self.0
    }
}

impl Supervised for Quitter {}

#[simulated::test]
async fn the_trait_alone_makes_an_actor_restart() {
    let flock = TestFlock::with(1, |nest| nest.species::<Quitter>()).await;
    for count in 1..=3 {
        assert_eq!(flock.nest(0).by_id::<Quitter>(1).unwrap().quit().await, Ok(count));
    }
}
