//! States that are far larger than a message may be.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::in_memory::{Checkpoints, Migrate, Standby};
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::common::{PATIENCE, start_on, until};

const MIB: usize = 1 << 20;

/// When each book was told that it ends.
#[derive(Clone, Default)]
struct Ends(Arc<Mutex<Vec<Instant>>>);

#[derive(Migrate)]
struct Book {
    text: String,
    #[migrate(data)]
    ends: Ends,
}

#[derive(Migrate)]
#[migrate(standby = Standby::WHEN_ASKED)]
struct Diary {
    text: String,
    #[migrate(flock)]
    checkpoints: Checkpoints,
}

/// Appends this many bytes, and answers with the total.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "usize")]
struct Write(usize);

bird!(Book as "book" { Write });
bird!(Diary as "diary" { Write });

impl Actor for Book {
    type Context = Context<Self>;
}

impl Actor for Diary {
    type Context = Context<Self>;
}

impl Bird for Book {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { text: String::new(), ends: bird.data::<Ends>()?.clone() })
    }

    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {
        self.ends.0.lock().unwrap().push(Instant::now());
    }
}

impl Bird for Diary {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { text: String::new(), checkpoints: bird.checkpoints() })
    }
}

impl Handler<Write> for Book {
    type Result = usize;

    fn handle(&mut self, Write(bytes): Write, _: &mut Context<Self>) -> usize {
        self.text += &"x".repeat(bytes);
        self.text.len()
    }
}

impl Handler<Write> for Diary {
    type Result = ResponseFuture<usize>;

    fn handle(&mut self, Write(bytes): Write, _: &mut Context<Self>) -> Self::Result {
        self.text += &"x".repeat(bytes);
        let (total, checkpoint) =
            (self.text.len(), (bytes > 0).then(|| self.checkpoints.checkpoint()));
        Box::pin(async move {
            if let Some(checkpoint) = checkpoint {
                checkpoint.await.unwrap();
            }
            total
        })
    }
}

async fn library(leave_timeout: Duration) -> (TestFlock, Ends) {
    let ends = Ends::default();
    let data = ends.clone();
    let flock = TestFlock::with(2, move |nest| {
        nest.species::<Book>().species::<Diary>().data(data.clone()).leave_timeout(leave_timeout)
    });
    (flock.await, ends)
}

/// Starts a book of this size on nest 1, and returns a reference for nest 0.
async fn book(flock: &TestFlock, bytes: usize) -> BirdRef<Book> {
    let (name, book) = start_on::<Book>(flock, 1, || ()).await;
    book.send(Write(bytes)).await.unwrap();
    flock.nest(0).bird(&name).unwrap()
}

#[simulated::test(virtual_only)]
async fn a_state_of_64_mib_moves_and_holds_up_no_other_bird() {
    let (flock, _) = library(PATIENCE).await;
    let (large, small) = (book(&flock, 64 * MIB).await, book(&flock, 1).await);
    let mut events = flock.nest(1).events();
    let other_calls = async {
        let moved = |event: &Event| match event {
            Event::Moved { bird, .. } => Some(bird.clone()),
            _ => None,
        };
        assert_eq!(&until(&mut events, moved).await, small.name());
        assert_eq!(small.send(Write(0)).await, Ok(1));
        flock.nest(0).start::<Book>("new", ()).await.unwrap();
        assert!(!flock.nest(0).local_birds().await.contains(large.name()));
    };
    let (departure, ()) = tokio::join!(flock.nest(1).leave(), other_calls);
    assert_eq!(departure.unwrap().left_behind, []);
    assert_eq!(large.send(Write(0)).await, Ok(64 * MIB));
    assert_eq!(flock.nest(0).health().problems, []);
}

#[simulated::test]
async fn large_states_move_to_a_nest_that_joins() {
    let (mut flock, _) = library(PATIENCE).await;
    let mut books = Vec::new();
    for _ in 0..10 {
        books.push(book(&flock, 1_500_000).await);
    }
    let new = flock.start_nest("nest-2").await;
    flock.eventually(PATIENCE, || async { !flock.nest(new).local_birds().await.is_empty() }).await;
    for book in books {
        assert_eq!(book.send(Write(0)).deadline(PATIENCE).await, Ok(1_500_000));
    }
}

#[simulated::test(virtual_only)]
async fn large_birds_answer_until_it_is_their_turn_to_move() {
    let (flock, ends) = library(PATIENCE).await;
    let books = [book(&flock, 33 * MIB).await, book(&flock, 33 * MIB).await];
    // The nest measures them meanwhile.
    sleep(Duration::from_secs(11)).await;
    ends.0.lock().unwrap().clear();
    flock.nest(1).leave().await.unwrap();
    let ends = ends.0.lock().unwrap().clone();
    assert!(ends[1] - ends[0] > Duration::from_millis(20), "{ends:?}");
    for book in books {
        assert_eq!(book.send(Write(0)).await, Ok(33 * MIB));
    }
}

#[simulated::test(virtual_only)]
async fn a_large_standby_checkpoint_outlasts_its_nest() {
    let (mut flock, _) = library(PATIENCE).await;
    let (name, diary) = start_on::<Diary>(&flock, 1, || ()).await;
    diary.send(Write(20 * MIB)).await.unwrap();
    flock.kill(1).await;
    flock.agree().await;
    let diary = flock.nest(0).bird::<Diary>(&name).unwrap();
    assert_eq!(diary.send(Write(0)).deadline(PATIENCE).await, Ok(20 * MIB));
}

#[simulated::test(virtual_only)]
async fn a_leave_reports_a_state_that_it_had_no_time_to_send() {
    let (flock, _) = library(Duration::from_secs(1)).await;
    let large = book(&flock, 20 * MIB).await;
    let small = book(&flock, 1).await;
    let (mut events, mut moves) = (flock.nest(1).events(), flock.nest(1).events());
    let cut = async {
        until(&mut moves, |event| matches!(event, Event::Moved { .. }).then_some(())).await;
        flock.partition(&[0], &[1]);
    };
    let (departure, ()) = tokio::join!(flock.nest(1).leave(), cut);
    let left_behind = departure.unwrap().left_behind;
    assert!(left_behind.contains(large.name()) && !left_behind.contains(small.name()));
    let lost = |event: &Event| matches!(event, Event::StateLost { .. }).then(|| event.to_string());
    let text = until(&mut events, lost).await;
    assert!(text.contains(large.name().as_str()) && text.contains("leave_timeout"), "{text}");
}
