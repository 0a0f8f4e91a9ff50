//! Time that passes while attempts hang.

use std::time::{Duration, SystemTime};

use flock_actix::birds::Clock;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::reminders::Reminder;
use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::bench::{Diary, HOUR, SOON};

const MINUTE: Duration = Duration::from_secs(60);

/// Hangs until the diary has `go`.
#[derive(Serialize, Deserialize)]
struct Charge;

impl Job for Charge {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().timeout(HOUR).attempts(1).at_once(2);

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let diary = attempt.data::<Diary>()?;
        diary.note("charge");
        while diary.lines("go").is_empty() {
            tokio::time::sleep(SOON).await;
        }
        Ok(())
    }
}

/// Takes some real time.
#[derive(Serialize, Deserialize)]
struct Mail;

impl Job for Mail {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        tokio::time::sleep(SOON).await;
        Ok(())
    }
}

/// Notes what has happened, and when.
#[derive(Hatch)]
struct Order {
    lines: Stored<Vec<(String, SystemTime)>>,
    clock: Clock,
}

#[species("order", id = u64)]
impl Order {
    pub(crate) fn pay(&mut self, deadline: Option<SystemTime>) -> Result<(), MethodError> {
        self.lines.run("charge", Charge)?;
        if let Some(deadline) = deadline {
            self.lines.remind("deadline", deadline)?;
        }
        Ok(())
    }

    fn give_up(&mut self, _: Reminder) {
        self.lines.cancel_job("charge");
    }

    fn charged(&mut self, done: Done<Charge>) -> Result<(), MethodError> {
        let line = done.result.map_or_else(|error| error.why, |()| "paid".into());
        self.lines.write().push((line, self.clock.now()));
        self.lines.run("mail", Mail)?;
        Ok(())
    }

    fn mailed(&mut self, _: Done<Mail>) {
        self.lines.write().push(("mailed".into(), self.clock.now()));
    }

    pub(crate) fn history(&self) -> Vec<(String, SystemTime)> {
        self.lines.read().clone()
    }
}

struct Shop {
    flock: TestFlock,
    diary: Diary,
    opened: SystemTime,
}

impl Shop {
    async fn new(nests: usize) -> Self {
        let diary = Diary::default();
        let data = diary.clone();
        let flock =
            TestFlock::with(nests, move |nest| nest.species::<Order>().data(data.clone())).await;
        Self { opened: flock.nest(0).clock().now(), flock, diary }
    }

    async fn pay(&self, id: u64, deadline: Option<SystemTime>) {
        self.flock.nest(0).by_id::<Order>(id).unwrap().pay(deadline).await.unwrap().unwrap();
    }

    /// Each line of an order, with the whole minutes since the shop has opened.
    async fn history(&self, id: u64) -> Vec<String> {
        let lines = self.flock.nest(0).by_id::<Order>(id).unwrap().history().await.unwrap();
        let minutes = |at: SystemTime| at.duration_since(self.opened).unwrap().as_secs() / 60;
        lines.into_iter().map(|(line, at)| format!("{}: {line}", minutes(at))).collect()
    }
}

#[simulated::test]
async fn a_deadline_cancels_an_attempt_that_hangs_and_other_jobs_are_waited_for() {
    let shop = Shop::new(3).await;
    shop.pay(1, Some(shop.opened + 10 * MINUTE)).await;
    shop.flock.advance_while_hanging::<Charge>(5 * MINUTE).await;
    assert_eq!(shop.diary.lines("charge").len(), 1);
    assert_eq!(shop.history(1).await, [""; 0]);

    shop.flock.advance_while_hanging::<Charge>(2 * HOUR).await;
    assert_eq!(shop.history(1).await, ["10: the bird has cancelled it", "10: mailed"]);
}

#[simulated::test]
async fn hanging_attempts_time_out_by_the_time_of_the_test_and_free_their_slots() {
    let shop = Shop::new(1).await;
    for id in 0..3 {
        shop.pay(id, None).await;
    }
    let advanced = shop.flock.advance_while_hanging::<Charge>(5 * HOUR).await;
    assert_eq!(advanced.overdue, [""; 0]);
    for (id, minutes) in [(0, 60), (1, 60), (2, 120)] {
        assert_eq!(shop.history(id).await[0], format!("{minutes}: it took longer than 3600s"));
    }
}

#[simulated::test]
async fn an_attempt_that_has_hung_can_still_succeed() {
    let shop = Shop::new(1).await;
    shop.pay(1, None).await;
    shop.flock.advance_while_hanging::<Charge>(30 * MINUTE).await;
    shop.diary.note("go");
    shop.flock.advance(2 * HOUR).await;
    assert_eq!(shop.history(1).await, ["30: paid", "30: mailed"]);
}

#[simulated::test]
#[should_panic = "use `advance_while_hanging`"]
async fn a_plain_advance_waits_for_an_attempt_that_hangs() {
    let mut shop = Shop::new(1).await;
    shop.pay(1, None).await;
    shop.flock.settle_within(Duration::from_secs(1));
    shop.flock.advance(MINUTE).await;
}
