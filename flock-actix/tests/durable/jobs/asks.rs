//! Calls to other birds as jobs.

use std::time::Duration;

use flock_actix::jobs::{
    Ask, Attempt, AttemptError, Done, FailureKind, Job, JobFailure, JobPolicy,
};
use flock_actix::store::{Store, Write};
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Builder, Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::bench::{Bench, Commits, Diary, HOUR, SOON, eventually};

#[derive(Hatch)]
struct Show {
    seats: Stored<u32>,
    #[hatch(data)]
    diary: Diary,
}

#[species("show")]
impl Show {
    #[message(type = Hold)]
    fn hold(&mut self, seats: u32) -> Result<u32, String> {
        self.diary.note(format!("hold {seats}"));
        assert!(seats != 13, "a bug for one message");
        assert!(self.diary.lines("broken").is_empty(), "a bug in the show");
        *self.seats.write() += seats;
        Some(*self.seats.read()).filter(|seats| *seats <= 10).ok_or("sold out".into())
    }

    fn seats(&self) -> u32 {
        *self.seats.read()
    }
}

type Answer = Result<Result<u32, String>, JobFailure>;

/// A job that makes a keyed call of its own.
#[derive(Serialize, Deserialize)]
struct Book(u32);

impl Job for Book {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().backoff(SOON, SOON);

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let show = attempt.flock().bird::<Show>("hamlet")?;
        show.hold(self.0).once(attempt.key()).await?.map_err(AttemptError::permanent)?;
        Ok(())
    }
}

#[derive(Hatch)]
struct Fan {
    answers: Stored<Vec<Answer>>,
    flock: Flock,
}

#[species("fan", id = u64)]
impl Fan {
    fn book(&mut self, show: String, seats: u32) -> Result<(), MethodError> {
        self.answers.ask("hold", self.flock.bird::<Show>(&show)?.hold(seats))?;
        Ok(())
    }

    fn insist(&mut self, seats: u32) -> Result<(), MethodError> {
        self.answers.ask_until_answered("hold", self.flock.bird::<Show>("hamlet")?.hold(seats))?;
        Ok(())
    }

    fn give_up(&mut self) -> bool {
        self.answers.cancel_job("hold")
    }

    fn held(&mut self, done: Done<Ask<Show, Hold>>) {
        self.answers.write().push(done.result);
    }

    fn book_by_job(&mut self, seats: u32) -> Result<(), MethodError> {
        self.answers.run("book", Book(seats))?;
        Ok(())
    }

    fn booked(&mut self, _: Done<Book>) {}

    fn answers(&self) -> Vec<Answer> {
        self.answers.read().clone()
    }
}

async fn theatre(more: fn(Builder) -> Builder) -> (TestFlock, Diary) {
    let diary = Diary::default();
    let shared = diary.clone();
    let describe =
        move |nest: Builder| more(nest.species::<Show>().species::<Fan>().data(shared.clone()));
    let flock = TestFlock::with(2, describe).await;
    flock.nest(0).start::<Show>("hamlet", ()).await.unwrap();
    (flock, diary)
}

async fn answer(fan: &BirdRef<Fan>, number: usize) -> Answer {
    eventually(async || fan.answers().await.is_ok_and(|answers| answers.len() > number)).await;
    fan.answers().await.unwrap().swap_remove(number)
}

#[simulated::test]
async fn an_ask_takes_effect_once_and_brings_the_answer_or_says_that_there_is_no_such_bird() {
    let (flock, _) = theatre(|nest| nest).await;
    flock.deliver_twice(true);
    let fan = flock.nest(1).by_id::<Fan>(1).unwrap();
    let expected = [(4, Ok(4)), (7, Err("sold out".to_owned())), (6, Ok(10))];
    for (number, (seats, expected)) in expected.into_iter().enumerate() {
        fan.book("hamlet".into(), seats).await.unwrap().unwrap();
        assert_eq!(answer(&fan, number).await, Ok(expected));
    }
    fan.book("macbeth".into(), 1).await.unwrap().unwrap();
    let failure = answer(&fan, 3).await.unwrap_err();
    assert_eq!((failure.kind, failure.may_have_run), (FailureKind::Permanent, false));
}

#[simulated::test]
async fn an_ask_whose_key_may_have_expired_is_not_repeated() {
    let (flock, diary) = theatre(|nest| nest.keep_keys_for(HOUR / 1800)).await;
    diary.note("broken");
    let fan = flock.nest(1).by_id::<Fan>(1).unwrap();
    fan.book("hamlet".into(), 1).await.unwrap().unwrap();
    flock.advance(HOUR).await;
    let failure = answer(&fan, 0).await.unwrap_err();
    assert!(failure.may_have_run && failure.why.contains("may have forgotten"), "{failure}");
}

#[simulated::test]
async fn an_ask_that_never_gives_up_goes_on_for_hours_and_is_parked_once_its_key_may_have_expired()
{
    let (flock, diary) = theatre(|nest| nest.keep_keys_for(6 * HOUR)).await;
    diary.note("broken");
    let fan = flock.nest(1).by_id::<Fan>(1).unwrap();
    fan.insist(1).await.unwrap().unwrap();
    flock.advance(4 * HOUR).await;
    let attempts = diary.lines("hold").len();
    flock.advance(24 * HOUR).await;
    assert_eq!(diary.lines("hold").len(), attempts);
    let problems =
        || flock.nests().map(|nest| format!("{:?}", nest.health().problems)).collect::<String>();
    eventually(async || problems().contains("may have forgotten")).await;
    assert!(fan.give_up().await.unwrap());
    assert!(answer(&fan, 0).await.unwrap_err().may_have_run);
}

#[simulated::test]
async fn the_repeats_of_an_ask_or_of_a_job_do_not_ground_a_bird_that_panics_for_them() {
    let (flock, diary) = theatre(|nest| nest).await;
    let fan = flock.nest(1).by_id::<Fan>(1).unwrap();
    let show = flock.nest(0).bird::<Show>("hamlet").unwrap();
    fan.book("hamlet".into(), 13).await.unwrap().unwrap();
    diary.has("hold 13", 20).await;
    assert_eq!(show.hold(1).once("a").await, Ok(Ok(1)));
    fan.book_by_job(13).await.unwrap().unwrap();
    diary.has("hold 13", 50).await;
    assert_eq!(show.hold(1).once("b").await, Ok(Ok(2)));
}

#[simulated::test]
async fn an_ask_is_repeated_if_the_store_has_lost_its_effect_before_its_answer_was_committed() {
    let describe = |nest: Builder| nest.species::<Show>().species::<Fan>();
    let bench = Bench::with(1, describe).await;
    let show = bench.nest(0).start::<Show>("hamlet", ()).await.unwrap();
    let fan = bench.nest(0).by_id::<Fan>(1).unwrap();
    let older = bench.store.row("hamlet").await.unwrap();
    *bench.store.locked.lock().unwrap() = Some("hamlet");
    fan.book("hamlet".into(), 4).await.unwrap().unwrap();
    bench.diary.has("hold 4", 1).await;
    *bench.store.locked.lock().unwrap() = Some("fan-1");
    eventually(async || bench.problems().contains("fan-1 has waited longest")).await;

    bench.store.set(Commits::Fail);
    let mut undo = Write::new(bench.store.row("hamlet").await.map(|row| row.stamp), older);
    undo.changes = bench.store.last.lock().unwrap()[0].changes.clone();
    undo.changes.receipts.values_mut().for_each(|receipt| receipt.life = Duration::ZERO);
    assert_eq!(bench.store.memory.commit("test", &[undo]).await, Ok(vec![true]));
    eventually(async || bench.problems().contains("the store has lost commits")).await;
    bench.store.set(Commits::Pass);
    *bench.store.locked.lock().unwrap() = None;
    assert_eq!(answer(&fan, 0).await, Ok(Ok(4)));
    assert_eq!(show.seats().await, Ok(4));
}

#[simulated::test]
async fn the_wait_for_its_first_attempt_does_not_make_an_ask_too_old() {
    let bench = Bench::with(1, |nest| nest.species::<Show>().species::<Fan>()).await;
    bench.nest(0).start::<Show>("hamlet", ()).await.unwrap();
    let fan = bench.nest(0).by_id::<Fan>(1).unwrap();
    bench.store.set_paused("Ask<Show, Hold>", true).await;
    fan.book("hamlet".into(), 13).await.unwrap().unwrap();
    bench.flock.advance(13 * HOUR).await;
    assert_eq!(bench.diary.lines("hold").len(), 0);
    bench.store.set_paused("Ask<Show, Hold>", false).await;
    bench.flock.advance(2 * HOUR).await;
    assert_eq!(answer(&fan, 0).await.unwrap_err().kind, FailureKind::OutOfAttempts);
}
