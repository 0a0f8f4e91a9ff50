//! A method's `Err` isn't final if Flock has refused the method something for a reason that passes.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::from_flock_errors;
use flock_actix::jobs::{Ask, Done};
use flock_actix::prelude::*;
use flock_actix::reminders::{Reminder, Schedule};
use flock_actix::state::Undelivered;
use flock_actix::store::Store as _;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;
use flock_actix::web::HttpError;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::bench::{Diary, HOUR, eventually};
use crate::jobs::mails::Mail;

const MINUTE: Duration = Duration::from_secs(60);

/// Long enough for all work that takes up room to end.
const WHILE: Duration = Duration::from_secs(20 * 60);

/// What takes up room in a bird.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Work {
    Job,
    Message,
    Reminder,
    PeriodicReminder,
}

impl Work {
    const THAT_ENDS: [Self; 3] = [Self::Job, Self::Message, Self::Reminder];

    const fn room(self) -> u32 {
        if matches!(self, Self::Message) { 1024 } else { 64 }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Failure {
    Declined,
    Flock(MethodError),
}
from_flock_errors!(Failure::Flock);

#[derive(Hatch)]
struct Stall {
    begun: Stored<u32>,
    flock: Flock,
    #[hatch(data)]
    diary: Diary,
}

#[species("stall", id = u64)]
impl Stall {
    #[message(type = Begin, inbox)]
    fn begin(&mut self, work: Work, count: u32) -> Result<(), Failure> {
        for _ in 0..count {
            *self.begun.write() += 1;
            let name = self.begun.read().to_string();
            match work {
                Work::Job => drop(self.begun.run(&name, Mail(0))?),
                Work::Message => self.begun.deliver(&self.flock.by_id::<Self>(0)?, Knock {})?,
                Work::Reminder => self.begun.remind(&name, 10 * MINUTE)?,
                Work::PeriodicReminder => {
                    self.begun.remind(&name, Schedule::after(HOUR).every(HOUR))?;
                }
            }
        }
        Ok(())
    }

    fn ignore_refusal(&mut self) {
        assert!(self.begun.run("spare", Mail(0)).is_err());
    }

    fn decline(&self) -> Result<(), Failure> {
        Err(Failure::Declined)
    }

    fn count(&mut self) {
        *self.begun.write() += 1;
    }

    fn begun(&self) -> u32 {
        *self.begun.read()
    }

    /// Fails until the diary has `up`.
    #[message(type = Knock)]
    fn knock(&self) -> Result<(), String> {
        self.diary.lines("up").first().map(drop).ok_or_else(|| "closed".into())
    }

    fn send_to(&mut self, stall: u64, work: Work) -> Result<(), MethodError> {
        Ok(self.begun.send(&self.flock.by_id::<Self>(stall)?, Begin { work, count: 1 })?)
    }

    fn ask_for_job(&mut self, stall: u64) -> Result<(), MethodError> {
        self.begun.ask("ask", self.flock.by_id::<Self>(stall)?.begin(Work::Job, 1))?;
        Ok(())
    }

    fn answered(&mut self, done: Done<Ask<Stall, Begin>>) {
        self.diary.note(format!("answered {:?}", done.result));
    }

    fn returned(&mut self, back: Undelivered<Begin>) {
        self.diary.note(format!("returned: {}", back.why));
    }

    fn mailed(&mut self, _: Done<Mail>) {}

    fn reminded(&mut self, _: Reminder) {}
}

struct Market {
    flock: TestFlock,
    diary: Diary,
}

impl Market {
    async fn new() -> Self {
        let diary = Diary::default();
        let data = diary.clone();
        let flock =
            TestFlock::with(2, move |nest| nest.data(data.clone()).species::<Stall>()).await;
        Self { flock, diary }
    }

    /// Stall 1 has no room for more of this work.
    async fn full_of(work: Work) -> Self {
        let market = Self::new().await;
        assert_eq!(market.stall(0, 1).begin(work, work.room()).await, Ok(Ok(())));
        market
    }

    fn stall(&self, nest: usize, id: u64) -> BirdRef<Stall> {
        self.flock.nest(nest).by_id(id).unwrap()
    }

    async fn make_room(&self) {
        self.diary.note("up");
        self.flock.advance(WHILE).await;
    }
}

#[simulated::test]
async fn a_key_stays_unused_while_its_bird_has_no_room() {
    for work in Work::THAT_ENDS {
        let market = Market::full_of(work).await;
        for nest in 0..2 {
            let refused = market.stall(nest, 1).begin(work, 1).once("key").await;
            assert!(matches!(refused, Err(CallError::TryLater { .. })), "{work:?}: {refused:?}");
            assert_eq!(HttpError::from(refused.unwrap_err()).status(), 503);
        }
        let stall = market.stall(0, 1);
        let without_key = stall.begin(work, 1).await;
        assert!(matches!(without_key, Ok(Err(Failure::Flock(_)))), "{without_key:?}");
        market.make_room().await;
        for _ in 0..2 {
            assert_eq!(stall.begin(work, 1).once("key").await, Ok(Ok(())), "{work:?}");
        }
        assert_eq!(stall.begun().await, Ok(work.room() + 1));
    }
}

#[simulated::test]
async fn a_transaction_leaves_its_key_unused_while_a_bird_has_no_room() {
    for work in Work::THAT_ENDS {
        let market = Market::full_of(work).await;
        let buyer = market.stall(0, 2);
        let stall = market.stall(0, 1);
        // Those with even numbers need room, and the others share their rounds.
        let buy = async |number: u32| {
            let purchase = buyer.transaction("buy", number.to_string(), &()).with(&stall);
            let purchase = purchase.run(async |tx| {
                tx.call(buyer.count()).await;
                tx.call(stall.begin(work, u32::from(number.is_multiple_of(2)))).await
            });
            purchase.await
        };
        for pair in join_all((0..8).map(buy)).await.chunks(2) {
            let is_right = matches!(pair, [Err(CallError::TryLater { .. }), Ok(Ok(()))]);
            assert!(is_right, "{work:?}: {pair:?}");
        }
        assert_eq!((buyer.begun().await, stall.begun().await), (Ok(4), Ok(work.room())));
        market.make_room().await;
        for outcome in join_all((0..8).map(buy)).await {
            assert_eq!(outcome, Ok(Ok(())), "{work:?}");
        }
        assert_eq!((buyer.begun().await, stall.begun().await), (Ok(8), Ok(work.room() + 4)));
    }
}

#[simulated::test]
async fn a_message_waits_until_its_receiver_has_room() {
    for work in Work::THAT_ENDS {
        let market = Market::full_of(work).await;
        market.stall(0, 2).send_to(1, work).await.unwrap().unwrap();
        market.flock.advance(MINUTE).await;
        market.make_room().await;
        assert_eq!(market.diary.lines("returned"), [""; 0], "{work:?}");
        assert_eq!(market.stall(0, 1).begun().await, Ok(work.room() + 1));
    }
}

#[simulated::test]
async fn a_message_returns_if_its_receiver_has_no_room_for_an_hour() {
    let market = Market::full_of(Work::Message).await;
    market.stall(0, 2).send_to(1, Work::Message).await.unwrap().unwrap();
    market.flock.advance(HOUR - MINUTE).await;
    assert_eq!(market.diary.lines("returned"), [""; 0]);
    market.flock.advance(2 * MINUTE).await;
    let [returned] = market.diary.lines("returned").try_into().unwrap();
    assert!(returned.contains("the outbox is full"), "{returned}");
}

#[simulated::test]
async fn a_row_of_the_inbox_is_tried_until_its_bird_has_room() {
    for work in Work::THAT_ENDS {
        let market = Market::full_of(work).await;
        let stall = market.stall(0, 1);
        let row = stall.begin(work, 1).into_inbox_row().unwrap();
        market.flock.store().insert_into_inbox("test", &row.bird, row.method, &row.args).commit();
        let inbox = market.flock.store().inbox().unwrap();
        eventually(async || inbox.failing("test", 1).await.unwrap().len() == 1).await;
        market.make_room().await;
        // `advance` doesn't wait for the inbox, so the row may still be in a pause.
        market.flock.advance(WHILE).await;
        eventually(async || stall.begun().await == Ok(work.room() + 1)).await;
    }
}

#[simulated::test]
async fn an_ask_is_repeated_until_the_other_bird_has_room() {
    let market = Market::full_of(Work::Job).await;
    market.stall(0, 2).ask_for_job(1).await.unwrap().unwrap();
    market.flock.advance(MINUTE).await;
    market.make_room().await;
    assert_eq!(market.diary.lines("answered"), ["answered Ok(Ok(()))"]);
}

#[simulated::test]
async fn an_error_is_final_if_no_room_would_come_by_itself() {
    let market = Market::full_of(Work::PeriodicReminder).await;
    let mut answers = vec![market.stall(0, 1).begin(Work::Reminder, 1).once("key").await];
    for (id, work) in (2..).zip(Work::THAT_ENDS) {
        answers.push(market.stall(0, id).begin(work, work.room() + 1).once("key").await);
    }
    let is_final = |answer| matches!(answer, &Ok(Err(Failure::Flock(_))));
    assert!(answers.iter().all(is_final), "{answers:?}");
}

#[simulated::test]
async fn the_refusal_of_one_method_leaves_the_error_of_the_next_final() {
    let market = Market::full_of(Work::Job).await;
    let stall = market.stall(0, 1);
    stall.ignore_refusal().await.unwrap();
    assert_eq!(stall.decline().once("call").await, Ok(Err(Failure::Declined)));
    let both = stall.transaction("both", "transaction", &()).run(async |tx| {
        tx.call(stall.ignore_refusal()).await;
        tx.call(stall.decline()).await
    });
    assert_eq!(both.await, Ok(Err(Failure::Declined)));
}
