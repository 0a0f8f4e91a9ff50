//! An ending bird handles the messages that it has sent to itself, or its nest reports them.

mod batches;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Events};
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::*;

struct Worker {
    steps: u64,
    saved: Arc<AtomicU64>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Way {
    Address,
    Notify,
    Alternating,
}

/// Takes 100 ms, and then sends the next if any is left.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Step {
    way: Way,
    left: u64,
}

/// Sends a step this many times, and returns how many are done.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Begin(Step, u64);

const READ: Begin = Begin(Step { way: Way::Notify, left: 0 }, 0);

bird!(Worker as "worker", migrates { Begin });

impl Step {
    fn send(self, ctx: &mut Context<Worker>) {
        match (self.way, self.left % 2) {
            (Way::Address, _) | (Way::Alternating, 0) => ctx.address().do_send(self),
            _ => ctx.notify(self),
        }
    }
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Bird for Worker {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Self::restore((), Ok(0), bird)
    }

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.saved.store(self.steps, SeqCst);
        Box::pin(async { Ok(()) })
    }
}

impl Migrate for Worker {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.steps
    }

    fn restore((): (), steps: Result<u64, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { steps: steps?, saved: bird.data::<Arc<AtomicU64>>()?.clone() })
    }
}

impl Handler<Begin> for Worker {
    type Result = u64;
    fn handle(&mut self, Begin(step, times): Begin, ctx: &mut Context<Self>) -> u64 {
        (0..times).for_each(|_| step.send(ctx));
        self.steps
    }
}

impl Handler<Step> for Worker {
    type Result = ();
    fn handle(&mut self, step: Step, ctx: &mut Context<Self>) {
        // The end of an alternating chain doesn't wait, so it advances once in each poll.
        if !matches!(step.way, Way::Alternating) || step.left > 20 {
            ctx.wait(sleep(Duration::from_millis(100)).into_actor(self));
        }
        self.steps += 1;
        if let Some(left) = step.left.checked_sub(1) {
            Step { left, ..step }.send(ctx);
        }
    }
}

/// Starts the work on nest 0, and returns the bird as the last nest sees it, and the steps that it saves.
async fn working(nests: usize, work: Begin) -> (TestFlock, BirdRef<Worker>, Arc<AtomicU64>) {
    let saved = Arc::<AtomicU64>::default();
    let shared = saved.clone();
    let flock =
        TestFlock::with(nests, move |nest| nest.species::<Worker>().data(shared.clone())).await;
    let (name, _) = start_on::<Worker>(&flock, 0, || ()).await;
    let bird = flock.nest(nests - 1).bird::<Worker>(&name).unwrap();
    bird.send(work).await.unwrap();
    (flock, bird, saved)
}

/// Reads the events of a nest that has left.
async fn reports(mut events: Events) -> Vec<String> {
    let mut reports = Vec::new();
    while let Some(event) = events.recv().await {
        if let Event::CallsInterrupted { calls, .. } = event {
            reports.push(calls);
        }
    }
    reports
}

#[simulated::test(virtual_only)]
async fn a_move_a_stop_and_the_last_leave_wait_for_a_birds_own_messages() {
    for (way, left, times) in
        [(Way::Address, 0, 40), (Way::Notify, 0, 40), (Way::Alternating, 39, 1)]
    {
        for (nests, stops) in [(2, false), (1, true), (1, false)] {
            let (flock, bird, saved) = working(nests, Begin(Step { way, left }, times)).await;
            let events = flock.nest(0).events();
            if stops {
                flock.nest(0).stop(bird.name().as_str()).await.unwrap();
            }
            flock.nest(0).leave().await.unwrap();
            assert_eq!((saved.load(SeqCst), reports(events).await), (40, vec![]));
        }
    }
}

#[simulated::test(virtual_only)]
async fn messages_beyond_the_wait_of_a_move_are_counted_and_the_state_moves() {
    let (flock, bird, _) = working(2, Begin(Step { way: Way::Address, left: 0 }, 1000)).await;
    let events = flock.nest(0).events();
    flock.nest(0).leave().await.unwrap();
    let steps = bird.send(READ).await.unwrap();
    assert!((145..160).contains(&steps), "{steps}");
    assert_eq!(
        reports(events).await.pop(),
        Some(format!("{} × a message to its `Addr`", 1000 - steps))
    );
}

#[simulated::test(virtual_only)]
async fn a_bird_that_notifies_itself_for_ever_answers_until_it_moves_with_its_state() {
    let (flock, bird, _) = working(2, Begin(Step { way: Way::Notify, left: u64::MAX }, 1)).await;
    let events = flock.nest(0).events();
    let calls = async {
        for _ in 0..14 {
            sleep(Duration::from_millis(500)).await;
            bird.send(READ).deadline(Duration::from_secs(2)).await.unwrap();
        }
    };
    let (left, ()) = tokio::join!(flock.nest(0).leave(), calls);
    assert!(left.unwrap().left_behind.is_empty());
    assert!((145..160).contains(&bird.send(READ).await.unwrap()));
    assert_eq!(reports(events).await, ["any messages of `ctx.notify` that are left"]);
}
