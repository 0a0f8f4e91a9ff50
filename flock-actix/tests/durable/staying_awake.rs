//! Birds that stay awake until memory is short.
//!
//! - `limits`: which of them sleep. `deploys`: nests that join, leave and die.

mod deploys;
mod limits;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::Poll;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Awake, ById, Ending, KeepAwake};
use flock_actix::reminders::Reminder;
use flock_actix::store::{Store as _, Write};
use flock_actix::testing::TestClock;
use flock_actix::{Bird, Builder, Flock, Hatching, Stored, bird};
use futures_util::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::bench::*;
use crate::birds::{List, Step};

/// Longer than the default idle time, which may end a quarter late.
const IDLE_TIME: Duration = Duration::from_secs(80);

/// How often the tasks of all owls were polled.
#[derive(Clone, Default)]
struct Polls(Arc<AtomicUsize>);

struct Owl {
    id: u64,
    visits: Stored<u64>,
    diary: Diary,
    polls: Polls,
    awake: Awake,
    guard: Option<KeepAwake>,
    saves_in: Duration,
    visits_at_end: bool,
}

/// Is answered with the number of visits.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
enum Hoot {
    Look,
    Visit,
    Remind,
    KeepAwake,
    SaveSlowly,
    VisitAtEnd,
}

bird!(Owl as "owl", durable { Hoot, Reminder });

impl ById for Owl {
    const PREFIX: &str = "owl-";
}

impl Actor for Owl {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let polls = self.polls.clone();
        ctx.spawn(fut::wrap_future(std::future::poll_fn(move |_| {
            polls.0.fetch_add(1, SeqCst);
            Poll::<()>::Pending
        })));
    }
}

impl Bird for Owl {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let diary = bird.data::<Diary>()?.clone();
        diary.note(format!("hatch {:?} {id}", bird.why()));
        let polls = bird.data::<Polls>().cloned().unwrap_or_default();
        Ok(Self {
            id,
            visits: bird.state()?,
            diary,
            polls,
            awake: bird.awake(),
            guard: None,
            saves_in: Duration::ZERO,
            visits_at_end: false,
        })
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        self.diary.note(format!("idle {}", self.id));
        let time = self.saves_in;
        Box::pin(async move {
            sleep(time).await;
            Ok(())
        })
    }

    fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.diary.note(format!("end {why:?} {}", self.id));
        if self.visits_at_end {
            *self.visits.write() += 1;
        }
        Box::pin(async { Ok(()) })
    }
}

impl Handler<Hoot> for Owl {
    type Result = u64;

    fn handle(&mut self, hoot: Hoot, _: &mut Context<Self>) -> u64 {
        match hoot {
            Hoot::Look => {}
            Hoot::Visit => *self.visits.write() += 1,
            Hoot::Remind => self.visits.remind("later", HOUR).unwrap(),
            Hoot::KeepAwake => _ = self.guard.replace(self.awake.keep()),
            Hoot::VisitAtEnd => self.visits_at_end = true,
            Hoot::SaveSlowly => self.saves_in = Duration::from_secs(2),
        }
        *self.visits.read()
    }
}

impl Handler<Reminder> for Owl {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {}
}

fn owls(nest: Builder) -> Builder {
    nest.species::<Owl>().stay_awake()
}

/// Returns the sum of the answers.
async fn hoot(nest: &Flock, ids: Range<u64>, hoot: Hoot) -> u64 {
    let call = |id| async move {
        nest.by_id::<Owl>(id).unwrap().send(hoot).deadline(PATIENCE).await.unwrap()
    };
    stream::iter(ids).map(call).buffer_unordered(8).collect::<Vec<_>>().await.iter().sum()
}

fn rows_read(bench: &Bench) -> usize {
    let names = std::mem::take(&mut *bench.store.loaded.lock().unwrap());
    names.iter().filter(|name| name.as_str().starts_with("owl-")).count()
}

#[simulated::test]
async fn only_birds_with_the_default_idle_time_stay_and_only_on_a_nest_that_says_so() {
    let with = Bench::with(1, |nest| owls(nest).idle_after::<List>(SOON)).await;
    let without = Bench::with(1, |nest| nest.species::<Owl>()).await;
    for bench in [&with, &without] {
        hoot(bench.nest(0), 0..3, Hoot::Visit).await;
        push(&bench.list(0, 1), 1).await.unwrap();
        bench.nest(0).start::<Owl>("owl-7", 7).await.unwrap();
    }
    sleep(IDLE_TIME).await;
    assert_eq!([with.nest(0).count().await, without.nest(0).count().await], [3, 0]);
    with.store.memory.set_away(true);
    assert_eq!(hoot(with.nest(0), 0..3, Hoot::Look).await, 3);
}

#[simulated::test]
async fn idle_birds_are_never_polled_and_their_number_does_not_add_to_the_reads() {
    let polls = Polls::default();
    let shared = polls.clone();
    let bench = Bench::with(1, move |nest| owls(nest).data(shared.clone())).await;
    hoot(bench.nest(0), 0..600, Hoot::Look).await;
    hoot(bench.nest(0), 0..1, Hoot::Remind).await;
    sleep(Duration::from_secs(1)).await;
    let before = polls.0.load(SeqCst);
    rows_read(&bench);
    sleep(IDLE_TIME).await;
    assert_eq!(polls.0.load(SeqCst), before);
    assert!(rows_read(&bench) < 10 * 256);

    hoot(bench.nest(0), 0..600, Hoot::Look).await;
    // A real thread also yields by time, and may count a poll only after its answer has arrived here.
    if flock_actix::turmoil::is_simulated() {
        assert_eq!(polls.0.load(SeqCst), before + 600, "a read takes one poll");
    }
    assert!(rows_read(&bench) < 300, "the birds answer from memory");
}

#[simulated::test]
async fn the_reminder_of_an_idle_bird_follows_a_clock_that_is_set_forward() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let bench = Bench::with(1, move |nest| nest.stay_awake().clock(&shared)).await;
    run(&bench.list(0, 1), [Step::Remind(1, HOUR)]).await.unwrap();
    clock.set_ahead(2 * HOUR);
    bench.diary.has("fired 1", 1).await;
}

#[simulated::test]
async fn a_restore_or_an_unknown_rival_is_noticed_by_a_nest_that_only_reads() {
    for is_rival in [false, true] {
        let mut bench = Bench::with(1, owls).await;
        hoot(bench.nest(0), 299..300, Hoot::Visit).await;
        let older = bench.store.row("owl-299").await.unwrap();
        hoot(bench.nest(0), 299..300, Hoot::Visit).await;
        bench.flock.restart_all().await;
        // A new nest is in doubt at first, and then checks each row anyway.
        eventually(async || {
            rows_read(&bench);
            hoot(bench.nest(0), 0..1, Hoot::Look).await;
            rows_read(&bench) == 0
        })
        .await;
        // The last of these is beyond the first spot check.
        assert_eq!(hoot(bench.nest(0), 0..300, Hoot::Look).await, 2);
        if is_rival {
            bench.store.overwrite(older).await;
        } else {
            let seen = bench.store.row("owl-299").await.map(|row| row.stamp);
            bench.store.memory.commit("test", &[Write::new(seen, older)]).await.unwrap();
        }
        sleep(Duration::from_secs(22)).await;
        hoot(bench.nest(0), 0..299, Hoot::Look).await;
        sleep(Duration::from_secs(22)).await;
        rows_read(&bench);
        hoot(bench.nest(0), 0..299, Hoot::Look).await;
        assert!(rows_read(&bench) < 299, "the others check their rows only once");
        assert_eq!(hoot(bench.nest(0), 299..300, Hoot::Look).await, 1);
    }
}

#[simulated::test]
async fn the_loss_of_a_commit_is_reported_however_long_the_nest_has_been_quiet() {
    let bench = Bench::with(1, owls).await;
    hoot(bench.nest(0), 0..1, Hoot::Visit).await;
    let older = bench.store.row("owl-0").await.unwrap();
    hoot(bench.nest(0), 0..1, Hoot::Visit).await;
    sleep(Duration::from_secs(305)).await;
    let seen = bench.store.row("owl-0").await.map(|row| row.stamp);
    bench.store.memory.commit("test", &[Write::new(seen, older)]).await.unwrap();
    eventually(async || bench.problems().contains("the store has lost commits")).await;
    assert_eq!(hoot(bench.nest(0), 0..1, Hoot::Look).await, 1);
}
