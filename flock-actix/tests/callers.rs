//! Calls from the application's runtimes: which thread reads the answers, and that a runtime that
//! blocks or ends loses no message.

mod router;

use std::collections::BTreeMap;
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use crate::common::*;
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Deserializer, Serialize};
use tokio::runtime::{Builder, Runtime};

use self::router::Encoded;

/// Counts the messages of each sender for as long as they arrive in order.
#[derive(Default)]
struct Tally(BTreeMap<u32, u32>);

bird!(Tally as "tally" { Numbered, Count, Encoded });

impl Actor for Tally {
    type Context = Context<Self>;
}

impl Bird for Tally {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::default())
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Numbered {
    sender: u32,
    number: u32,
}

impl Handler<Numbered> for Tally {
    type Result = ();
    fn handle(&mut self, Numbered { sender, number }: Numbered, _: &mut Context<Self>) {
        let count = self.0.entry(sender).or_default();
        *count += u32::from(number == *count);
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Counted")]
struct Count(u32);

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct Counted {
    in_order: u32,
    #[serde(skip)]
    decoded_on: ThreadId,
}

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self { in_order: u32::deserialize(from)?, decoded_on: thread::current().id() })
    }
}

impl Handler<Count> for Tally {
    type Result = MessageResult<Count>;
    fn handle(&mut self, Count(sender): Count, _: &mut Context<Self>) -> Self::Result {
        let in_order = self.0.get(&sender).copied().unwrap_or_default();
        MessageResult(Counted { in_order, decoded_on: thread::current().id() })
    }
}

/// Two nests, and a reference on the first to a bird on the second.
fn remote_tally() -> (TestFlock, BirdRef<Tally>) {
    let start = async {
        let flock = TestFlock::with(2, |nest| nest.species::<Tally>()).await;
        let (name, _) = start_on::<Tally>(&flock, 1, || ()).await;
        let tally = flock.nest(0).bird(&name).expect("a name");
        (flock, tally)
    };
    // On a thread of its own, so that the test's thread has made no call yet.
    thread::scope(|scope| scope.spawn(|| one_thread().block_on(start)).join().expect("no panic"))
}

fn one_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

async fn count(tally: &BirdRef<Tally>, sender: u32) -> Counted {
    tally.send(Count(sender)).deadline(PATIENCE).await.expect("an answer")
}

fn cast(tally: &BirdRef<Tally>, sender: u32, numbers: std::ops::Range<u32>) {
    numbers.for_each(|number| tally.do_send(Numbered { sender, number }));
}

/// Calls until the calling thread reads an answer itself.
async fn borrow_the_link(tally: &BirdRef<Tally>) {
    let begun = Instant::now();
    while count(tally, 0).await.decoded_on != thread::current().id() {
        assert!(begun.elapsed() < PATIENCE, "another thread reads all answers");
    }
}

/// Waits for a future without letting the thread's runtime run.
fn block_for<T>(mut future: impl Future<Output = T> + Unpin) -> T {
    let begun = Instant::now();
    loop {
        assert!(begun.elapsed() < PATIENCE, "the future isn't ready after {PATIENCE:?}");
        match at_once(&mut future) {
            Some(output) => return output,
            None => thread::sleep(Duration::from_millis(1)),
        }
    }
}

#[test]
fn a_busy_caller_reads_its_own_answers() {
    let (_flock, tally) = remote_tally();
    let on_many_threads = tally.clone();
    System::new().block_on(async move {
        actix::spawn(async move { borrow_the_link(&tally).await }).await.expect("no panic");
    });
    let runtime = Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let task = runtime.spawn(async move { borrow_the_link(&on_many_threads).await });
    runtime.block_on(task).expect("no panic");
}

#[test]
fn a_caller_that_blocks_its_runtime_still_gets_answers_and_borrows_the_link_again() {
    let (_flock, tally) = remote_tally();
    one_thread().block_on(async {
        for round in 1..=3 {
            borrow_the_link(&tally).await;
            cast(&tally, round, 0..100);
            let counted = block_for(tally.send(Count(round))).expect("an answer");
            assert_eq!(counted.in_order, 100);
            assert_ne!(counted.decoded_on, thread::current().id());
        }
    });
}

#[test]
fn the_deadline_of_a_call_holds_while_its_runtime_is_blocked() {
    let (flock, tally) = remote_tally();
    one_thread().block_on(async {
        borrow_the_link(&tally).await;
        flock.nest(1).cut(["nest-0"]);
        let call = tally.send(Count(0)).deadline(Duration::from_millis(1));
        assert_eq!(block_for(call).err(), Some(CallError::TimedOut));
    });
}

#[test]
fn the_messages_of_a_thread_keep_their_order_while_it_enters_leaves_and_ends_runtimes() {
    let (_flock, tally) = remote_tally();
    let runtime = one_thread();
    runtime.block_on(async {
        borrow_the_link(&tally).await;
        cast(&tally, 1, 0..100);
    });
    cast(&tally, 1, 100..200);
    drop(runtime);
    cast(&tally, 1, 200..300);
    one_thread().block_on(async { cast(&tally, 1, 300..400) });
    assert_eq!(block_for(tally.send(Count(1))).expect("an answer").in_order, 400);
}

#[test]
fn the_messages_of_a_task_keep_their_order_while_it_moves_between_threads() {
    const ROUNDS: u32 = 500;
    let (_flock, tally) = remote_tally();
    let runtime = Builder::new_multi_thread().worker_threads(4).enable_all().build();
    let runtime = runtime.expect("a runtime");
    let send = |sender| {
        let tally = tally.clone();
        runtime.spawn(async move {
            for number in 0..ROUNDS {
                tally.do_send(Numbered { sender, number });
                // Hands the thread's other tasks to another thread.
                tokio::task::block_in_place(thread::yield_now);
                tokio::task::yield_now().await;
            }
            count(&tally, sender).await.in_order
        })
    };
    // All messages together fit into the bird's inbox.
    for task in [1, 2].map(send) {
        assert_eq!(runtime.block_on(task).expect("no panic"), ROUNDS);
    }
}

#[test]
fn a_runtime_without_drivers_can_call() {
    let (_flock, tally) = remote_tally();
    Builder::new_current_thread().build().expect("a runtime").block_on(async {
        for number in 0..1000 {
            tally.do_send(Numbered { sender: 1, number });
            assert_eq!(count(&tally, 1).await.in_order, number + 1);
        }
    });
}
