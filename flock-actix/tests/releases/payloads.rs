//! Each kind of payload carries each kind of addition, in a deploy and in a rollback. None is lost in silence.

use std::fmt::Debug;
use std::time::Duration;

use actix::Actor;
use flock_actix::calls::Chirp;
use flock_actix::feeds::Follow;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact;
use flock_actix::{BirdRef, Builder, Flock};

use crate::additions::new::ShelfCalls as _;
use crate::additions::old::ShelfCalls as _;
use crate::additions::{self, Addition, Seen, new, old};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Whole,
    /// The value was used without its addition, and health names that, or `losses` has an item.
    Reported,
    /// The value wasn't used: its call has failed, or its work waits.
    Refused,
    Silent,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// Nests of the new build are up, or come back soon.
    Deploy,
    Rollback,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Payload {
    Call,
    Cast,
    CallInTransaction,
    CallToBirdInGroup,
    BroadcastToBird,
    CallOneActor,
    BroadcastToActor,
    Answer,
    AnswerOfTransaction,
    AnswerOfActor,
    Event,
    Snapshot,
    Arguments,
    Job,
    Reminder,
    State,
    Entry,
    Row,
}

fn expected(payload: Payload, phase: Phase, addition: &Addition) -> Outcome {
    use Payload::*;
    let partly = if addition.is_readable { Outcome::Reported } else { Outcome::Refused };
    match (payload, phase) {
        (BroadcastToActor | Answer | AnswerOfTransaction | AnswerOfActor | Event, _) => partly,
        (_, Phase::Deploy) => Outcome::Whole,
        // The old build writes its catch-all variant.
        (Snapshot | State | Entry | Row, _) if matches!(addition.name, "Gold" | "Silver") => {
            Outcome::Reported
        }
        (Snapshot | State | Entry | Row, _) => Outcome::Whole,
        _ => partly,
    }
}

/// Nest 0 always has the old build. The two others begin with the new one. The ring places all birds on one nest.
struct World {
    flock: TestFlock,
    seen: Seen,
    phase: Phase,
    ids: Vec<u32>,
    /// All that health has said so far.
    problems: String,
}

impl World {
    async fn start(phase: Phase, prefix: &str, home: usize) -> Self {
        let seen = Seen::default();
        let flock = TestFlock::with(3, old_build(&seen)).await;
        let nest = flock.nest(home).clone();
        let is_at_home = |id: &u32| {
            nest.nest_for::<old::Shelf>(&format!("{prefix}-{id}"), &[]).unwrap().as_str()
                == nest.name()
        };
        let ids = (0..).filter(is_at_home).take(additions::all().len()).collect();
        let mut world = Self { flock, seen, phase, ids, problems: String::new() };
        world.deploy().await;
        world
    }

    async fn deploy(&mut self) {
        self.note_problems();
        for nest in [1, 2] {
            let seen = self.seen.clone();
            let build = move |nest: Builder| {
                nest.species::<new::Shelf>().species::<new::Room>().data(seen.clone())
            };
            self.flock.deploy(nest, build).await;
        }
    }

    async fn roll_back(&mut self) {
        for nest in [1, 2] {
            self.flock.deploy(nest, old_build(&self.seen)).await;
        }
    }

    async fn enter_phase(&mut self) {
        if self.phase == Phase::Rollback {
            self.roll_back().await;
        }
    }

    fn cells(&self) -> Vec<(u32, Addition)> {
        self.ids.iter().copied().zip(additions::all()).collect()
    }

    /// Sends what the new build would, also after the rollback.
    fn sender(&self) -> Flock {
        self.flock.nest(1).clone()
    }

    fn shelf(&self, id: u32) -> BirdRef<new::Shelf> {
        self.sender().by_id(id).unwrap()
    }

    fn old_shelf(&self, id: u32) -> BirdRef<old::Shelf> {
        self.flock.nest(0).by_id(id).unwrap()
    }

    fn note_problems(&mut self) {
        self.problems.extend(
            self.flock
                .nests()
                .flat_map(|nest| nest.health().problems)
                .map(|problem| problem.to_string()),
        );
    }

    fn judge(&mut self, addition: &Addition, got: Option<String>) -> Outcome {
        self.note_problems();
        match got {
            Some(got) if got == format!("{:?}", addition.value) => Outcome::Whole,
            Some(_) if self.problems.contains(&format!("`{}`", addition.name)) => Outcome::Reported,
            Some(_) => Outcome::Silent,
            None => Outcome::Refused,
        }
    }

    fn judge_answer<T: Debug, E>(&mut self, addition: &Addition, answer: Result<T, E>) -> Outcome {
        self.judge(addition, answer.ok().map(|value| format!("{value:?}")))
    }

    /// Judges what a handler has got. If none has, and the sender doesn't know that, health must tell.
    fn judge_seen(&mut self, addition: &Addition, has_failed: bool) -> Outcome {
        let got = self.seen.0.lock().unwrap().pop();
        match self.judge(addition, got) {
            Outcome::Refused if !has_failed && !self.problems.contains(addition.name) => {
                Outcome::Silent
            }
            outcome => outcome,
        }
    }
}

fn old_build(seen: &Seen) -> impl Fn(Builder) -> Builder + Send + Sync + 'static {
    let seen = seen.clone();
    move |nest| nest.species::<old::Shelf>().species::<old::Room>().data(seen.clone())
}

async fn messages(world: &mut World, payload: Payload) -> Vec<Outcome> {
    world.enter_phase().await;
    let workers = "workers";
    let worker = old::Worker(old::Value::Plain, world.seen.clone()).start();
    world.flock.nest(0).group::<old::Swap>(workers).unwrap().join(worker.recipient()).unwrap();
    if payload == Payload::CallOneActor && world.phase == Phase::Deploy {
        let worker = new::Worker(new::Value::Plain, world.seen.clone()).start();
        world.flock.nest(2).group::<new::Swap>(workers).unwrap().join(worker.recipient()).unwrap();
    }
    let mut outcomes = Vec::new();
    for (id, addition) in world.cells() {
        let (shelf, value, room) = (world.shelf(id), addition.value.clone(), format!("room-{id}"));
        let is_for_room = matches!(payload, Payload::CallToBirdInGroup | Payload::BroadcastToBird);
        if is_for_room {
            world.flock.nest(0).start::<old::Room>(&room, old::Value::Plain).await.unwrap();
        }
        let group =
            world.sender().group::<new::Swap>(if is_for_room { &room } else { workers }).unwrap();
        let has_failed = match payload {
            Payload::Call => shelf.take(value).await.is_err(),
            Payload::CallInTransaction => {
                let transaction = shelf.transaction("take", "a", &());
                transaction
                    .run(async |tx| {
                        tx.call(shelf.take(value.clone())).await;
                        Ok::<_, ()>(())
                    })
                    .await
                    .is_err()
            }
            Payload::CallToBirdInGroup | Payload::CallOneActor => {
                group.call_one(new::Swap(Some(value))).await.is_err()
            }
            Payload::Cast => {
                shelf.do_send(new::Take { value });
                false
            }
            _ => {
                group.broadcast(new::Swap(Some(value)));
                false
            }
        };
        tokio::time::sleep(Duration::from_secs(1)).await;
        outcomes.push(world.judge_seen(&addition, has_failed));
    }
    outcomes
}

/// The new build answers, and an old nest reads that. After the rollback, it gets the stored answer.
async fn answers(world: &mut World, payload: Payload) -> Vec<Outcome> {
    let mut followers = Vec::new();
    for (id, Addition { value, .. }) in world.cells() {
        let shelf = world.shelf(id);
        shelf.keep(value.clone()).await.unwrap();
        match payload {
            Payload::Answer => drop(shelf.state().once("a").await.unwrap()),
            Payload::AnswerOfTransaction => {
                let transaction = shelf.transaction("read", "a", &());
                transaction
                    .run(async |tx| Ok::<_, ()>(tx.call(shelf.state()).await))
                    .await
                    .unwrap()
                    .unwrap();
            }
            Payload::Event => {
                followers.insert(0, world.old_shelf(id).follow(old::Touch {}).await.unwrap());
                assert!(matches!(followers[0].next().await, Some(Follow::Start { .. })));
                shelf.publish(value.clone()).await.unwrap();
            }
            _ => {}
        }
        // The old build can hatch the bird again.
        shelf.keep(new::Value::Plain).await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    world.enter_phase().await;
    let mut outcomes = Vec::new();
    for (id, addition) in world.cells() {
        let shelf = world.old_shelf(id);
        let answer = match payload {
            Payload::Answer => shelf.state().once("a").await.ok(),
            Payload::AnswerOfTransaction => {
                let transaction = shelf.transaction("read", "a", &());
                transaction
                    .run(async |tx| Ok::<_, ()>(tx.call(shelf.state()).await))
                    .await
                    .ok()
                    .map(Result::unwrap)
            }
            Payload::Event => match followers.pop().unwrap().next().await {
                Some(Follow::Event(event)) => Some(old::Value::clone(&event)),
                _ => None,
            },
            _ => {
                let worker = new::Worker(addition.value.clone(), world.seen.clone()).start();
                world
                    .sender()
                    .group::<new::Swap>(addition.name)
                    .unwrap()
                    .join(worker.recipient())
                    .unwrap();
                world
                    .flock
                    .nest(0)
                    .group(addition.name)
                    .unwrap()
                    .call_one(old::Swap(None))
                    .await
                    .ok()
            }
        };
        outcomes.push(world.judge_answer(&addition, answer.ok_or(())));
    }
    outcomes
}

/// The birds move to nests of the new build, after a rollback by way of the old one.
async fn snapshots(world: &mut World) -> Vec<Outcome> {
    let mut losses = Vec::new();
    for (id, Addition { value, .. }) in world.cells() {
        let room = world
            .sender()
            .start::<new::Room>(&format!("room-{id}"), new::Value::Plain)
            .await
            .unwrap();
        room.send(new::Swap(Some(value))).await.unwrap();
        losses.push(world.flock.nest(0).losses(room.name().as_str()).unwrap());
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    if world.phase == Phase::Rollback {
        world.roll_back().await;
        for (id, addition) in world.cells() {
            let room = world.flock.nest(0).bird::<old::Room>(&format!("room-{id}")).unwrap();
            assert_eq!(room.send(Chirp).await.is_ok(), addition.is_readable, "{}", addition.name);
        }
    }
    world.deploy().await;
    let mut outcomes = Vec::new();
    for ((id, addition), mut losses) in world.cells().into_iter().zip(losses) {
        let room = world.sender().bird::<new::Room>(&format!("room-{id}")).unwrap();
        let answer = room.send(new::Swap(None)).await;
        let outcome = world.judge_answer(&addition, answer);
        // The stream can't tell what became of a bird that had no instance for a while.
        let is_told = addition.is_readable
            && tokio::time::timeout(Duration::from_secs(1), losses.next()).await.is_ok();
        outcomes.push(if is_told { Outcome::Reported } else { outcome });
    }
    outcomes
}

async fn arguments(world: &mut World) -> Vec<Outcome> {
    world.enter_phase().await;
    let mut outcomes = Vec::new();
    for (id, addition) in world.cells() {
        let answer = match world
            .sender()
            .start::<new::Room>(&format!("room-{id}"), addition.value.clone())
            .await
        {
            Ok(room) => room.send(new::Swap(None)).await.ok(),
            Err(_) => None,
        };
        outcomes.push(world.judge_answer(&addition, answer.ok_or(())));
    }
    outcomes
}

/// The work becomes due while no nest has the new build.
async fn work(world: &mut World, payload: Payload) -> Vec<Outcome> {
    for (id, Addition { value, .. }) in world.cells() {
        match payload {
            Payload::Job => world.shelf(id).charge(value).await.unwrap(),
            _ => world.shelf(id).plan(value).await.unwrap(),
        }
    }
    world.roll_back().await;
    world.flock.advance(Duration::from_secs(90)).await;
    if world.phase == Phase::Deploy {
        world.deploy().await;
    }
    world.flock.advance(Duration::from_secs(420)).await;
    let mut seen = world.seen.0.lock().unwrap().clone();
    let mut outcomes = Vec::new();
    for (_, addition) in world.cells() {
        let partly =
            serde_json::from_value::<old::Value>(serde_json::to_value(&addition.value).unwrap());
        let forms =
            [Some(format!("{:?}", addition.value)), partly.ok().map(|value| format!("{value:?}"))];
        let got = seen.extract_if(.., |got| forms.contains(&Some(got.clone()))).next();
        outcomes.push(world.judge(&addition, got));
    }
    assert_eq!(seen, [""; 0], "some work has run twice");
    outcomes
}

/// The old build writes the value, and the new one reads it after the next deploy. The rows are all written anew,
/// because some of the additions are visible in the column's type. One inside `tag` alone wouldn't be.
async fn stored(world: &mut World, payload: Payload) -> Vec<Outcome> {
    for (id, Addition { value, .. }) in world.cells() {
        match payload {
            Payload::Entry => world.shelf(id).enter(value).await.unwrap(),
            _ => world.shelf(id).keep(value).await.unwrap(),
        }
    }
    world.enter_phase().await;
    for (id, addition) in world.cells() {
        let may_run = addition.is_readable || world.phase == Phase::Deploy;
        assert_eq!(world.old_shelf(id).touch().await.is_ok(), may_run, "{}", addition.name);
    }
    world.deploy().await;
    let mut rows = Vec::new();
    if payload == Payload::Row {
        let seen = world.seen.clone();
        world
            .flock
            .deploy(0, move |nest| {
                nest.species::<new::Shelf>().species::<new::Room>().data(seen.clone())
            })
            .await;
        world.flock.advance(Duration::from_secs(900)).await;
        world.sender().view::<new::StateRow>().filled().await.unwrap();
        rows = world.sender().view::<new::StateRow>().all().await.unwrap();
    }
    let mut outcomes = Vec::new();
    for (id, addition) in world.cells() {
        let shelf = world.shelf(id);
        let value = match payload {
            Payload::State => shelf.state().once("a").await,
            Payload::Entry => shelf.entry().once("a").await,
            _ => Ok(rows.iter().find(|row| row.id == id).unwrap().value.clone()),
        };
        outcomes.push(world.judge_answer(&addition, value));
    }
    outcomes
}

async fn cross(payload: Payload) {
    use Payload::*;
    let mut wrong = Vec::new();
    for phase in [Phase::Deploy, Phase::Rollback] {
        let is_room = matches!(payload, CallToBirdInGroup | BroadcastToBird | Snapshot | Arguments);
        // A bird that has once asked for the new build stays there, whatever its snapshot has.
        let home = usize::from(payload == Snapshot);
        let world = &mut World::start(phase, if is_room { "room" } else { "shelf" }, home).await;
        let outcomes = match payload {
            Call | Cast | CallInTransaction | CallToBirdInGroup | BroadcastToBird
            | CallOneActor | BroadcastToActor => messages(world, payload).await,
            Answer | AnswerOfTransaction | AnswerOfActor | Event => answers(world, payload).await,
            Snapshot => snapshots(world).await,
            Arguments => arguments(world).await,
            Job | Reminder => work(world, payload).await,
            State | Entry | Row => stored(world, payload).await,
        };
        assert_eq!(outcomes.len(), additions::all().len());
        for (addition, outcome) in additions::all().iter().zip(outcomes) {
            let expected = expected(payload, phase, addition);
            wrong.extend(
                (outcome != expected).then(|| {
                    format!("{phase:?}, {}: {outcome:?}, not {expected:?}", addition.name)
                }),
            );
        }
    }
    assert_eq!(wrong, [""; 0]);
}

macro_rules! cross {
    ($($test:ident: $payload:ident,)*) => {$(
        #[simulated::test]
        async fn $test() {
            cross(Payload::$payload).await;
        }
    )*};
}

cross! {
    a_call: Call,
    a_cast: Cast,
    a_call_in_a_transaction: CallInTransaction,
    a_call_to_a_bird_in_a_group: CallToBirdInGroup,
    a_broadcast_to_a_bird: BroadcastToBird,
    a_call_to_one_actor: CallOneActor,
    a_broadcast_to_an_actor: BroadcastToActor,
    an_answer: Answer,
    the_answer_of_a_transaction: AnswerOfTransaction,
    the_answer_of_an_actor: AnswerOfActor,
    an_event: Event,
    a_snapshot: Snapshot,
    the_arguments_of_a_bird: Arguments,
    a_job: Job,
    a_reminder: Reminder,
    a_state: State,
    an_entry: Entry,
    a_row: Row,
}

#[simulated::test]
async fn an_old_nest_can_leave_out_the_rows_that_it_cannot_read() {
    let mut world = World::start(Phase::Deploy, "shelf", 0).await;
    world.shelf(1).keep(new::Value::Variant).await.unwrap();
    world.shelf(2).keep(new::Value::Plain).await.unwrap();
    let table = world.flock.nest(0).view::<old::StateRow>();
    let error = table.clone().page(10).await.map(drop).unwrap_err().to_string();
    assert!(error.contains("finish the deploy"), "{error}");
    let page = table.partial().page(10).await.unwrap();
    assert_eq!((Vec::from_iter(page.rows.iter().map(|row| row.id)), page.missing), (vec![2], 1));
    world.note_problems();
    assert!(world.problems.contains("a row of the view shelves"), "{}", world.problems);
}
