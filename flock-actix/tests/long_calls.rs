//! Birds that move while they have calls or reminders in progress.

use std::time::Duration;

use actix::prelude::*;
use actix_rt::task::JoinHandle;
use flock_actix::birds::Ending;
use flock_actix::calls::CallError;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::nests::Departure;
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::testing::TestFlock;
use flock_actix::turmoil;
use flock_actix::watching::{Event, Events};
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::common::{HOUR, PATIENCE, outcome, until};
use crate::journal::Journal;

struct Board {
    total: u64,
    nest: String,
    journal: Journal,
    reminders: Reminders,
    pollers: Vec<oneshot::Sender<()>>,
}

macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident $fields:tt;)*) => {$(
        $(#[$doc])*
        #[derive(Message, Serialize, Deserialize)]
        #[rtype(result = "(u64, String)")]
        struct $name $fields;
    )*};
}

messages! {
    /// Adds 1. Like all these messages, it is answered with the total and the nest.
    Post();
    /// Waits at this gate, and then adds 1.
    Wait(String);
    /// Waits at the gate "atomic", and lets the bird do nothing else.
    Atomic();
    /// Waits for `will_end`.
    Poll();
    /// Sets a reminder. Its handler waits at the gate "reminder".
    RemindIn(Duration);
    /// Its total is the number of the bird's reminders.
    CountReminders();
}

bird!(Board as "board", migrates { Post, Wait, Atomic, Poll, RemindIn, CountReminders, Reminder });

impl Actor for Board {
    type Context = Context<Self>;
}

impl Bird for Board {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Self::restore((), Ok(0), bird)
    }

    fn will_end(&mut self, why: Ending, _: &mut Context<Self>) {
        self.journal.note(format!("will_end {why:?}"));
        self.pollers.clear();
    }

    fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.journal.note(format!("life on {} ends: {why:?}", self.nest));
        Box::pin(async { Ok(()) })
    }
}

impl Migrate for Board {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.total
    }

    fn restore((): (), total: Result<u64, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        let (journal, nest) = (bird.data::<Journal>()?.clone(), bird.nest().to_string());
        journal.note(format!("life on {nest} begins"));
        Ok(Self { total: total?, nest, journal, reminders: bird.reminders(), pollers: Vec::new() })
    }
}

type Answer = (u64, String);

impl Board {
    fn add(&mut self) -> Answer {
        self.total += 1;
        (self.total, self.nest.clone())
    }

    fn after(&self, wait: impl Future<Output = ()> + 'static) -> ResponseActFuture<Self, Answer> {
        Box::pin(wait.into_actor(self).map(|(), board, _| board.add()))
    }
}

impl Handler<Post> for Board {
    type Result = MessageResult<Post>;

    fn handle(&mut self, _: Post, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.add())
    }
}

impl Handler<Wait> for Board {
    type Result = ResponseActFuture<Self, Answer>;

    fn handle(&mut self, Wait(gate): Wait, _: &mut Context<Self>) -> Self::Result {
        self.journal.note(format!("waits at {gate}"));
        self.after(self.journal.pass(&gate))
    }
}

impl Handler<Atomic> for Board {
    type Result = AtomicResponse<Self, Answer>;

    fn handle(&mut self, _: Atomic, _: &mut Context<Self>) -> Self::Result {
        self.journal.note("waits at atomic");
        AtomicResponse::new(self.after(self.journal.pass("atomic")))
    }
}

impl Handler<Poll> for Board {
    type Result = ResponseActFuture<Self, Answer>;

    fn handle(&mut self, _: Poll, _: &mut Context<Self>) -> Self::Result {
        let (poller, dropped) = oneshot::channel();
        self.pollers.push(poller);
        self.journal.note("polls");
        self.after(async { _ = dropped.await })
    }
}

impl Handler<RemindIn> for Board {
    type Result = ResponseActFuture<Self, Answer>;

    fn handle(&mut self, RemindIn(time): RemindIn, _: &mut Context<Self>) -> Self::Result {
        let set = self.reminders.remind("soon", turmoil::now() + time);
        self.after(async { set.await.expect("the reminder is set") })
    }
}

impl Handler<CountReminders> for Board {
    type Result = ResponseFuture<Answer>;

    fn handle(&mut self, _: CountReminders, _: &mut Context<Self>) -> Self::Result {
        let (reminders, nest) = (self.reminders.clone(), self.nest.clone());
        Box::pin(async move { (reminders.list().await.expect("a list").len() as u64, nest) })
    }
}

impl Handler<Reminder> for Board {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) -> Self::Result {
        self.journal.note("reminded");
        Box::pin(self.journal.pass("reminder"))
    }
}

/// Two nests. All boards begin on nest 0, and are called from nest 1.
struct Scene {
    flock: TestFlock,
    journal: Journal,
    events: Events,
    boards: Vec<BirdRef<Board>>,
}

impl Scene {
    async fn new(boards: usize, drain_timeout: Duration) -> Self {
        let journal = Journal::default();
        let shared = journal.clone();
        let flock = TestFlock::with(2, move |nest| {
            let nest = nest.species::<Board>().data(shared.clone());
            nest.drain_timeout(drain_timeout).leave_timeout(10 * HOUR)
        });
        let flock = flock.await;
        let is_on_0 = |name: &String| {
            flock.nest(1).nest_for::<Board>(name, &[]).is_ok_and(|home| home.as_str() == "nest-0")
        };
        let names = (0..).map(|n| format!("board-{n}")).filter(is_on_0).take(boards);
        let starts: Vec<_> = names.map(|name| (name, ())).collect();
        let boards = flock.nest(1).start_many::<Board>(starts).await.into_result();
        Self { events: flock.nest(0).events(), boards: boards.expect("all start"), flock, journal }
    }

    /// Begins a call that lasts until the test opens this gate.
    async fn open_call(&self, gate: &str) -> JoinHandle<Result<Answer, CallError>> {
        self.journal.close(gate);
        let call = actix::spawn(self.boards[0].send(Wait(gate.into())).deadline(HOUR).at_once());
        self.journal.has(&format!("waits at {gate}"), 1).await;
        call
    }

    async fn post(&self) -> Result<Answer, CallError> {
        self.boards[0].send(Post()).deadline(PATIENCE).await
    }

    /// Begins the leave of nest 0. The returned future checks that it succeeds.
    fn leave(&self) -> impl Future<Output = ()> + use<> {
        let nest = self.flock.nest(0).clone();
        let leave = actix::spawn(async move { nest.leave().await });
        async { assert_eq!(outcome(leave).await, Ok(Departure::default())) }
    }

    /// Returns the calls that the move waits for.
    async fn move_waits(&mut self) -> String {
        let calls = |event: &Event| match event {
            Event::MoveWaits { calls, .. } => Some(calls.clone()),
            _ => None,
        };
        until(&mut self.events, calls).await
    }

    async fn all_reminders_are_over(&self) {
        for board in &self.boards {
            let is_over = || async { board.send(CountReminders()).await == on(1, 0) };
            self.flock.eventually(PATIENCE, is_over).await;
        }
    }
}

fn on(nest: usize, total: u64) -> Result<Answer, CallError> {
    Ok((total, format!("nest-{nest}")))
}

#[simulated::test]
async fn a_bird_answers_other_calls_while_its_move_waits_for_a_long_one() {
    let mut scene = Scene::new(1, HOUR).await;
    let long = scene.open_call("long").await;
    let left = scene.leave();
    assert_eq!(scene.move_waits().await, "1 × Wait");
    assert_eq!(scene.post().await, on(0, 1));
    let same_message = scene.boards[0].send(Wait("an open gate".into())).deadline(PATIENCE);
    assert_eq!(same_message.await, on(0, 2));

    scene.journal.open("long");
    assert_eq!(outcome(long).await, on(0, 3));
    left.await;
    assert_eq!(scene.post().await, on(1, 4), "the state has all changes");
    assert_eq!(
        scene.journal.lines("life"),
        ["life on nest-0 begins", "life on nest-0 ends: Move", "life on nest-1 begins"]
    );
}

#[simulated::test]
async fn calls_that_begin_while_a_move_waits_are_answered_but_cannot_prolong_it_for_ever() {
    let mut scene = Scene::new(1, HOUR).await;
    let first = scene.open_call("first").await;
    let left = scene.leave();
    scene.move_waits().await;
    let second = scene.open_call("second").await;
    scene.journal.open("first");
    assert_eq!(outcome(first).await, on(0, 1));
    assert_eq!((scene.post().await, scene.post().await), (on(0, 2), on(0, 3)));

    let board = &scene.boards[0];
    let third = actix::spawn(board.send(Wait("third".into())).deadline(HOUR).at_once());
    assert_eq!(scene.post().await, on(0, 4), "a quick call overtakes a slow one");
    board.do_send(Wait("cast".into()));
    let behind = board.send(Post()).deadline(Duration::from_millis(300)).await;
    assert_eq!(behind, Err(CallError::TimedOut), "nothing overtakes a cast");

    scene.journal.open("second");
    assert_eq!(outcome(second).await, on(0, 5));
    assert!(outcome(third).await.is_ok_and(|(_, nest)| nest == "nest-1"));
    left.await;
    scene.journal.has("waits at cast", 1).await;
}

#[simulated::test]
async fn a_bird_learns_of_its_move_and_can_answer_its_long_polls() {
    let scene = Scene::new(1, HOUR).await;
    let poll = actix::spawn(scene.boards[0].send(Poll()).deadline(HOUR).at_once());
    scene.journal.has("polls", 1).await;
    scene.leave().await;
    assert_eq!(outcome(poll).await, on(0, 1));
    assert_eq!(scene.journal.lines("will_end"), ["will_end Move"]);
}

#[simulated::test]
async fn a_call_that_outlasts_the_drain_timeout_is_interrupted_and_named() {
    let mut scene = Scene::new(1, Duration::from_millis(600)).await;
    let endless = scene.open_call("endless").await;
    let left = scene.leave();
    let calls = |event: &Event| match event {
        Event::CallsInterrupted { calls, .. } => Some(calls.clone()),
        _ => None,
    };
    assert_eq!(until(&mut scene.events, calls).await, "1 × Wait");
    assert_eq!(outcome(endless).await, Err(CallError::Interrupted));
    left.await;
}

#[simulated::test]
async fn a_bird_that_is_stopped_while_its_move_waits_takes_no_further_call() {
    let mut scene = Scene::new(1, HOUR).await;
    let long = scene.open_call("long").await;
    scene.flock.nest(0).set_weight(0).await.expect("the weight is set");
    scene.move_waits().await;
    let board = &scene.boards[0];
    let stop = actix::spawn(scene.flock.nest(1).stop(board.name().as_str()).into_future());
    let is_unanswered =
        || async { board.send(Post()).deadline(Duration::from_secs(1)).await.is_err() };
    scene.flock.eventually(PATIENCE, is_unanswered).await;
    scene.journal.open("long");
    assert!(outcome(long).await.is_ok());
    assert_eq!(outcome(stop).await, Ok(()));
    assert_eq!(scene.journal.lines("life"), ["life on nest-0 begins", "life on nest-0 ends: Stop"]);
}

#[simulated::test]
async fn the_birds_of_a_leaving_nest_do_not_wait_for_each_others_long_calls() {
    let scene = Scene::new(300, HOUR).await;
    scene.journal.close("long");
    let call = |board: &BirdRef<Board>| board.send(Wait("long".into())).deadline(HOUR).at_once();
    let calls: Vec<_> = scene.boards.iter().map(call).collect();
    scene.journal.has("waits", 300).await;
    let left = scene.leave();
    scene.journal.has("will_end", 300).await;
    scene.journal.open("long");
    for call in calls {
        assert_eq!(call.await, on(0, 1));
    }
    left.await;
}

#[simulated::test]
async fn a_reminder_whose_handler_ends_during_a_move_runs_once() {
    let scene = Scene::new(200, HOUR).await;
    scene.journal.close("reminder");
    for board in &scene.boards {
        board.send(RemindIn(Duration::ZERO)).await.expect("it is set");
    }
    scene.journal.has("reminded", 200).await;
    let left = scene.leave();
    scene.journal.has("will_end", 200).await;
    scene.journal.open("reminder");
    left.await;
    scene.all_reminders_are_over().await;
    assert_eq!(scene.journal.count("reminded"), 200);
}

#[simulated::test]
async fn a_reminder_that_waits_in_the_inbox_of_a_moving_bird_runs_once() {
    let mut scene = Scene::new(2, HOUR).await;
    let soon = Duration::from_millis(500);
    scene.journal.close("atomic");
    scene.boards[0].send(RemindIn(soon)).await.expect("it is set");
    scene.boards[0].do_send(Atomic());
    // The other board's reminder is due later, so it shows that the first one was fired.
    scene.boards[1].send(RemindIn(soon)).await.expect("it is set");
    scene.journal.has("waits at atomic", 1).await;
    scene.journal.has("reminded", 1).await;
    let left = scene.leave();
    scene.move_waits().await;
    scene.journal.open("atomic");
    left.await;
    scene.all_reminders_are_over().await;
    assert_eq!(scene.journal.count("reminded"), 2);
}
