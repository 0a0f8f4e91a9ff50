//! Tests how a bird's code can affect its nest's threads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::*;
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;
use flock_actix::{Bird, BirdRef, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

/// A bird that blocks or stops threads on request, either directly or through an actix service.
struct Meddler;

impl Actor for Meddler {
    type Context = Context<Self>;
}

impl Bird for Meddler {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

/// What the bird does with its thread.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
enum Do {
    Nothing,
    /// Blocks the thread until [`BLOCKED`] is `false`.
    Block,
    /// Blocks the thread like `Block`, but not in a message handler.
    BlockLater,
    /// Blocks the thread from inside an actix service.
    BlockService,
    StopSystem,
    StopArbiter,
    StartArbiter,
}

static BLOCKED: AtomicBool = AtomicBool::new(false);

/// Held by each test that uses [`BLOCKED`], so that no test releases another one's thread.
static BLOCKING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn block() {
    while BLOCKED.load(Ordering::SeqCst) {
        std::thread::sleep(Duration::from_millis(5));
    }
}

bird!(Meddler as "meddler" { Do, Where, Dropped });

impl Handler<Do> for Meddler {
    type Result = ();
    fn handle(&mut self, what: Do, ctx: &mut Context<Self>) {
        match what {
            Do::Nothing => {}
            Do::Block => block(),
            Do::BlockLater => _ = ctx.run_later(Duration::ZERO, |_, _| block()),
            Do::BlockService => Service::from_registry().do_send(Block),
            Do::StopSystem => System::current().stop(),
            Do::StopArbiter => _ = Arbiter::current().stop(),
            Do::StartArbiter => _ = Arbiter::new().spawn_fn(|| {}),
        }
    }
}

/// Asks which threads run the bird, a spawned task, the `System`'s arbiter and an actix service.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
struct Where;

impl Handler<Where> for Meddler {
    type Result = ResponseFuture<Vec<String>>;
    fn handle(&mut self, _: Where, _: &mut Context<Self>) -> Self::Result {
        Box::pin(async {
            let task = actix::spawn(async { thread() }).await.expect("it runs");
            let (tell, told) = tokio::sync::oneshot::channel();
            System::current().arbiter().spawn_fn(move || _ = tell.send(thread()));
            let of_system = told.await.expect("it runs");
            let service = Service::from_registry().send(WhichThread).await.expect("it runs");
            vec![thread(), task, of_system, service]
        })
    }
}

fn thread() -> String {
    format!("{:?}", std::thread::current().id())
}

#[derive(Default)]
struct Service;

impl Actor for Service {
    type Context = Context<Self>;
}

impl Supervised for Service {}
impl SystemService for Service {}

#[derive(Message)]
#[rtype(result = "()")]
struct Block;

impl Handler<Block> for Service {
    type Result = ();
    fn handle(&mut self, _: Block, _: &mut Context<Self>) {
        block();
    }
}

#[derive(Message)]
#[rtype(result = "String")]
struct WhichThread;

impl Handler<WhichThread> for Service {
    type Result = String;
    fn handle(&mut self, _: WhichThread, _: &mut Context<Self>) -> String {
        thread()
    }
}

#[tokio::test]
async fn tasks_and_actors_of_birds_run_only_on_workers() {
    let flock = Flock::builder("zoo").species::<Meddler>().workers(2).local().await.expect("up");
    let mut workers = Vec::new();
    for arbiter in flock.arbiters() {
        let (tell, told) = tokio::sync::oneshot::channel();
        arbiter.spawn_fn(move || _ = tell.send(thread()));
        workers.push(told.await.expect("it runs"));
    }
    assert_eq!(workers.len(), 2);
    for name in names("meddler", 8) {
        let bird = flock.start::<Meddler>(&name, ()).await.expect("it starts");
        let threads = bird.send(Where).await.expect("an answer");
        assert!(
            threads.iter().all(|thread| workers.contains(thread)),
            "{threads:?} of {workers:?}"
        );
        assert_eq!(threads[0], threads[1], "a bird's task runs on the bird's thread");
        assert_eq!(bird.send(Do::StartArbiter).await, Ok(()));
    }
}

/// A message that records on which thread it is dropped.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Dropped;

static DROPPED_ON: Mutex<Vec<String>> = Mutex::new(Vec::new());

impl Drop for Dropped {
    fn drop(&mut self) {
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        DROPPED_ON.lock().expect("the lock isn't poisoned").push(thread);
    }
}

impl Handler<Dropped> for Meddler {
    type Result = ();
    fn handle(&mut self, _: Dropped, _: &mut Context<Self>) {}
}

#[tokio::test]
#[ignore = "blocks a thread for many seconds"]
async fn calls_that_fail_are_not_dropped_on_the_control_thread() {
    let _turn = BLOCKING.lock().await;
    let flock = Flock::builder("zoo").species::<Meddler>().local().await.expect("up");
    let nobody = flock.bird::<Meddler>("nobody").expect("a name");
    assert_eq!(nobody.send(Dropped).await, Err(CallError::NoSuchBird));
    let robin = flock.start::<Meddler>("robin", ()).await.expect("it starts");
    BLOCKED.store(true, Ordering::SeqCst);
    robin.do_send(Do::Block);
    let late = robin.send(Dropped).deadline(Duration::from_millis(1)).await;
    assert_eq!(late, Err(CallError::TimedOut));
    BLOCKED.store(false, Ordering::SeqCst);
    assert_eq!(robin.send(Do::Nothing).deadline(PATIENCE).await, Ok(()));
    let threads = DROPPED_ON.lock().expect("the lock isn't poisoned").clone();
    assert_eq!(threads.len(), 2, "{threads:?}");
    assert!(!threads.contains(&"flock zoo".to_owned()), "{threads:?}");
}

#[tokio::test]
async fn a_service_that_blocks_its_thread_blocks_neither_membership_nor_requests() {
    let _turn = BLOCKING.lock().await;
    let flock = TestFlock::with(2, |nest| nest.species::<Meddler>().workers(1)).await;
    let (_, bird) = start_on::<Meddler>(&flock, 0, || ()).await;
    let mut events = flock.nest(1).events();
    BLOCKED.store(true, Ordering::SeqCst);
    assert_eq!(bird.send(Do::BlockService).await, Ok(()));
    // This loop outlasts the failure detector's timeout.
    for _ in 0..90 {
        let asked = tokio::time::timeout(PATIENCE, flock.nest(0).nests()).await;
        assert_eq!(asked.map(|nests| nests.len()), Ok(2), "the control thread answers");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    BLOCKED.store(false, Ordering::SeqCst);
    assert_eq!(bird.send(Do::Nothing).deadline(PATIENCE).await, Ok(()));
    flock.nest(1).start::<Meddler>("last", ()).await.expect("it starts");
    let down = until(&mut events, |event| match event {
        Event::NestDown(nest) => Some(Some(nest.clone())),
        Event::Started(bird) if bird.as_str() == "last" => Some(None),
        _ => None,
    });
    assert_eq!(down.await, None, "a nest whose service blocks is alive");
}

#[tokio::test]
async fn a_nest_is_shut_down_if_a_bird_stops_the_system() {
    let log = Warnings::install();
    let cases = [(Do::StopSystem, 2), (Do::StopArbiter, 1), (Do::StopArbiter, 7)];
    for (n, (what, workers)) in cases.into_iter().enumerate() {
        let flock =
            TestFlock::with(2, move |nest| nest.species::<Meddler>().workers(workers)).await;
        let (_, bird) = start_on::<Meddler>(&flock, 0, || ()).await;
        let mut events = flock.nest(1).events();
        bird.do_send(what);
        until(&mut events, |event| matches!(event, Event::NestDown(_)).then_some(())).await;
        // The other nest takes over the bird.
        let there: BirdRef<Meddler> = flock.nest(1).bird(bird.name().as_str()).expect("a name");
        assert_eq!(there.send(Do::Nothing).deadline(PATIENCE).await, Ok(()));
        let started = flock.nest(0).start::<Meddler>("another", ()).await;
        assert_eq!(started.map(|_| ()), Err(RequestError::Closed));
        assert_eq!(bird.send(Do::Nothing).await, Err(CallError::Leaving));
        assert_eq!(flock.nest(0).leave().await, Err(RequestError::Closed));
        let ended = tokio::time::timeout(PATIENCE, flock.nest(0).run_until_signal()).await;
        assert_eq!(ended, Ok(Err(RequestError::Closed)), "waiting for a signal ends with the nest");
        let said =
            log.lines().iter().filter(|line| line.contains("this nest is shut down")).count();
        assert_eq!(said, n + 1, "{:#?}", log.lines());
    }
}

#[tokio::test]
#[ignore = "blocks a thread for many seconds"]
async fn a_warning_names_the_code_that_blocks_a_thread() {
    let _turn = BLOCKING.lock().await;
    let log = Warnings::install();
    // Other tests of this process block threads, too.
    let lines =
        || log.lines().into_iter().filter(|line| line.contains("aviary")).collect::<Vec<_>>();
    let flock =
        Flock::builder("zoo").name("aviary").species::<Meddler>().local().await.expect("up");
    let robin = flock.start::<Meddler>("robin", ()).await.expect("it starts");
    let wren = flock.start::<Meddler>("wren", ()).await.expect("it starts");
    for (what, named) in [
        (Do::Block, "bird robin of species meddler, which handles Do, has blocked its thread"),
        (
            Do::BlockLater,
            "bird robin of species meddler, in code that handles no call, has blocked",
        ),
        (Do::BlockService, "an actor, a service or a task that is no bird has blocked its thread"),
    ] {
        BLOCKED.store(true, Ordering::SeqCst);
        robin.do_send(what);
        // Twenty calls are blocked. They must not cause twenty warnings.
        let calls: Vec<_> =
            (0..20).map(|_| wren.send(Do::Nothing).deadline(PATIENCE).at_once()).collect();
        let warnings = || lines().iter().filter(|line| line.contains(named)).count();
        let warned = tokio::time::timeout(PATIENCE, async {
            while warnings() < 2 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        assert!(warned.await.is_ok(), "{named}: {:#?}", lines());
        BLOCKED.store(false, Ordering::SeqCst);
        for call in calls {
            assert_eq!(call.await, Ok(()));
        }
        // This call is answered only when the thread runs again.
        assert_eq!(wren.send(Do::Nothing).deadline(PATIENCE).await, Ok(()));
        let others = lines().iter().filter(|line| line.contains("has blocked")).count();
        assert!(warnings() <= 3, "{:#?}", lines());
        assert!(others <= 9, "no other code is named: {:#?}", lines());
    }
}
