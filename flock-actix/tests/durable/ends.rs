//! Durable birds that move while they have work in progress, and what their hooks write.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Ending};
use flock_actix::reminders::Reminder;
use flock_actix::watching::Event;
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

/// Stores its reminders' ends and its own. A reminder's handler lasts until the bird is to end.
struct Log {
    lines: Stored<Vec<String>>,
    diary: Diary,
}

/// Reads the lines. `true` also sets a reminder that is due at once.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
struct Read(bool);

bird!(Log as "log", durable { Read, Reminder });

impl ById for Log {
    const PREFIX: &str = "log-";
}

impl Actor for Log {
    type Context = Context<Self>;
}

impl Bird for Log {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { lines: bird.state()?, diary: bird.data::<Diary>()?.clone() })
    }

    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {
        self.diary.note("will end");
    }

    fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.lines.write().push(format!("{why:?}"));
        let committed = self.lines.committed();
        Box::pin(async { Ok(committed.await?) })
    }
}

impl Handler<Read> for Log {
    type Result = Vec<String>;

    fn handle(&mut self, Read(reminds): Read, _: &mut Context<Self>) -> Vec<String> {
        if reminds {
            self.lines.remind("now", Duration::ZERO).unwrap();
        }
        self.lines.read().clone()
    }
}

impl Handler<Reminder> for Log {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) -> Self::Result {
        self.diary.note("reminded");
        let diary = self.diary.clone();
        let wait = async move { diary.has("go on", 1).await };
        Box::pin(wait.into_actor(self).map(|(), log, _| log.lines.write().push("reminder".into())))
    }
}

#[simulated::test]
async fn a_durable_bird_commits_other_calls_while_its_move_waits_for_a_long_poll() {
    let mut bench = Bench::with(1, |nest| nest.drain_timeout(HOUR)).await;
    let polls = (0..20).map(|id| bench.list(0, id).send(LongPoll()).deadline(HOUR).at_once());
    let polls: Vec<_> = polls.collect();
    bench.diary.has("polls", 20).await;
    let mut events = bench.nest(0).events();
    bench.flock.start_nest("nest-1").await;
    until(&mut events, |event| matches!(event, Event::MoveWaits { .. })).await;
    for (id, poll) in (0..).zip(polls) {
        assert_eq!(push(&bench.list(1, id), 1).await, Ok(vec![1]));
        assert_eq!(run(&bench.list(1, id), [Push(2), Announce]).await, Ok(vec![1, 2]));
        assert_eq!(poll.await, Ok(vec![1, 2]));
    }
    bench.nest(0).leave().await.unwrap();
    for id in 0..20 {
        assert_eq!(read(&bench.list(1, id)).await, [1, 2]);
    }
}

#[simulated::test]
async fn a_stored_reminder_whose_handler_ends_during_a_move_runs_once_and_before_the_hook() {
    let mut bench = Bench::with(1, |nest| nest.species::<Log>().drain_timeout(HOUR)).await;
    for id in 0..100 {
        bench.nest(0).by_id::<Log>(id).unwrap().send(Read(true)).await.unwrap();
    }
    bench.diary.has("reminded", 100).await;
    bench.flock.start_nest("nest-1").await;
    bench.flock.agree().await;
    let go_on = async {
        bench.diary.has("will end", 100).await;
        bench.diary.note("go on");
    };
    tokio::join!(bench.nest(0).leave(), go_on).0.unwrap();
    for id in 0..100 {
        let lines = bench.nest(1).by_id::<Log>(id).unwrap().send(Read(false)).await;
        assert_eq!(lines.unwrap(), ["reminder", "Move"]);
        assert_eq!(bench.store.row(&format!("log-{id}")).await.unwrap().wake_at, None);
    }
    assert_eq!(bench.diary.lines("reminded").len(), 100);
}

#[simulated::test]
async fn a_durable_bird_that_writes_in_its_hook_still_goes_to_sleep() {
    let bench = Bench::with(1, |nest| nest.species::<Log>().idle_after::<Log>(SOON)).await;
    let log = bench.nest(0).by_id::<Log>(1).unwrap();
    log.send(Read(false)).await.unwrap();
    bench.all_asleep().await;
    assert_eq!(log.send(Read(false)).await.unwrap(), ["Idle"]);
}
