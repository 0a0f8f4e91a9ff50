//! Calls to other birds as jobs.

use flock_actix::jobs::{Ask, Done, FailureKind, JobFailure};
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Builder, Flock, Hatch, MethodError, Stored, species};

use crate::bench::{Diary, HOUR, eventually};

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
        assert!(self.diary.lines("broken").is_empty(), "a bug in the show");
        *self.seats.write() += seats;
        Some(*self.seats.read()).filter(|it| *it <= 10).ok_or("sold out".into())
    }
}

type Answer = Result<Result<u32, String>, JobFailure>;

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

    fn held(&mut self, done: Done<Ask<Show, Hold>>) {
        self.answers.write().push(done.result);
    }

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
    eventually(async || fan.answers().await.unwrap().len() > number).await;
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
