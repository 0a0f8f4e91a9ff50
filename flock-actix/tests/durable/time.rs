//! `TestFlock::advance` and the clock of birds.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::turmoil::is_simulated;
use flock_actix::{BirdRef, Builder};

use crate::bench::{HOUR, PATIENCE, SOON, eventually};
use crate::timers::{Act, DAY, FRAGILE, Log, Rooster, Timer};

const SECOND: Duration = Duration::from_secs(1);

struct Timers {
    flock: TestFlock,
    log: Log,
    /// A day after the start of the test.
    tomorrow: SystemTime,
}

impl Timers {
    async fn new(nests: usize) -> Self {
        Self::with(nests, |nest| nest).await
    }

    async fn with(nests: usize, more: impl Fn(Builder) -> Builder + Send + Sync + 'static) -> Self {
        let log = Log::default();
        let shared = log.clone();
        let flock = TestFlock::with(nests, move |nest| {
            let nest = nest.species::<Timer>().species::<Rooster>().revive_after(Duration::ZERO);
            more(nest.data(shared.clone()))
        });
        let flock = flock.await;
        Self { tomorrow: flock.nest(0).clock().now() + DAY, flock, log }
    }

    fn timer(&self, id: u64) -> BirdRef<Timer> {
        self.flock.nest(0).by_id(id).unwrap()
    }

    async fn tell(&self, id: u64, act: Act) {
        self.timer(id).send(act).deadline(PATIENCE).await.unwrap();
    }

    async fn plan(&self, id: u64, act: Act) {
        self.tell(id, Act::At(self.tomorrow, act.into())).await;
    }

    async fn ground(&self, id: u64) {
        let crash = async || self.timer(id).send(Act::Panic).await;
        eventually(async || matches!(crash().await, Err(CallError::Grounded { .. }))).await;
    }

    /// Advances, and expects that nothing is overdue.
    async fn pass(&self, span: Duration) {
        assert_eq!(self.flock.advance(span).await.overdue, [""; 0]);
    }

    fn days(&self, count: u32) -> Vec<SystemTime> {
        (0..count).map(|day| self.tomorrow + day * DAY).collect()
    }
}

#[simulated::test]
async fn a_year_of_daily_reminders_fires_365_times_at_their_due_times() {
    let timers = Timers::new(3).await;
    timers.tell(1, Act::Daily(timers.tomorrow)).await;
    timers.pass(365 * DAY).await;
    assert_eq!(timers.log.times("noted"), timers.days(365));
}

#[simulated::test]
async fn sleeping_birds_with_and_without_a_store_wake_in_the_order_of_their_times() {
    let sleepy = |nest: Builder| nest.idle_after::<Timer>(SOON).idle_after::<Rooster>(SOON);
    let timers = Timers::with(3, sleepy).await;
    timers.flock.nest(0).start::<Rooster>("rooster", timers.tomorrow).await.unwrap();
    for id in 1..=6 {
        timers.tell(id.into(), Act::Daily(timers.tomorrow - id * HOUR)).await;
    }
    timers.flock.one_life_each(0, PATIENCE).await;
    timers.pass(10 * DAY).await;
    assert_eq!(timers.log.times("crowed"), timers.days(10));
    let hours = |day| (1..=6).rev().map(move |hours| day - hours * HOUR);
    assert_eq!(
        timers.log.times("noted"),
        Vec::from_iter(timers.days(10).into_iter().flat_map(hours))
    );
}

#[simulated::test]
async fn more_birds_than_fit_a_page_are_due_at_once() {
    let timers = Timers::new(1).await;
    for id in 0..300 {
        timers.plan(id, Act::Note).await;
    }
    timers.pass(2 * DAY).await;
    assert_eq!(timers.log.times("noted"), [timers.tomorrow; 300]);
}

async fn messages_lead_to_reminders(timers: Timers) {
    let chain = (2..8).fold(Act::Again(DAY), |act, to| Act::Send(to, act.into()));
    timers.plan(1, Act::Both(chain.into(), Act::Delete.into())).await;
    timers.pass(20 * DAY).await;
    assert_eq!(timers.log.times("noted"), timers.days(20));
}

#[simulated::test]
async fn a_step_waits_for_messages_and_the_reminders_that_they_set_in_a_slow_store() {
    let timers = Timers::new(3).await;
    timers.flock.store().set_delay(Duration::from_millis(3));
    timers.flock.store().lose_answers(3);
    messages_lead_to_reminders(timers).await;
}

#[actix::test]
async fn time_moves_on_sqlite() {
    let folder = harness::TempDir::new().unwrap();
    let url = format!("sqlite:{}", folder.path().join("time.db").display());
    messages_lead_to_reminders(Timers::with(3, move |nest| nest.store(url.as_str())).await).await;
}

#[simulated::test]
async fn a_step_waits_for_casts() {
    let timers = Timers::new(3).await;
    timers.plan(100, Act::Cast(60)).await;
    timers.pass(2 * DAY).await;
    assert_eq!(timers.log.times("noted"), [timers.tomorrow]);
}

#[simulated::test]
async fn a_step_waits_for_a_handler_that_awaits() {
    let timers = Timers::new(1).await;
    timers.plan(1, Act::Wait(SECOND / 4)).await;
    timers.pass(2 * DAY).await;
    assert_eq!(timers.log.times("noted"), [timers.tomorrow]);
}

#[simulated::test]
async fn a_reminder_that_fails_is_tried_again_after_its_pauses() {
    let timers = Timers::new(1).await;
    timers.plan(1, Act::Fail(4)).await;
    timers.pass(2 * DAY).await;
    assert_eq!(
        timers.log.times("noted"),
        [0, 1, 3, 7, 15].map(|seconds| timers.tomorrow + seconds * SECOND)
    );
}

#[simulated::test]
async fn the_time_runs_on_through_new_nests_kills_and_restarts() {
    let mut timers = Timers::new(2).await;
    timers.tell(1, Act::Daily(timers.tomorrow)).await;
    for name in 0..8 {
        timers.flock.nest(0).start::<Rooster>(&format!("r{name}"), timers.tomorrow).await.unwrap();
    }
    timers.pass(2 * DAY).await;
    timers.flock.start_nest("nest-2").await;
    timers.pass(2 * DAY).await;
    timers.flock.kill(1).await;
    timers.pass(2 * DAY).await;
    let crows = timers.days(6).into_iter().flat_map(|day| [day; 8]);
    assert_eq!(timers.log.times("crowed"), Vec::from_iter(crows));
    timers.flock.restart_all().await;
    timers.pass(2 * DAY).await;
    assert_eq!(timers.log.times("noted"), timers.days(8));

    let soon = timers.flock.nest(2).clock().now() + SOON;
    assert!(soon > timers.tomorrow + 7 * DAY);
    timers.tell(2, Act::At(soon, Act::Note.into())).await;
    eventually(async || timers.log.times("noted").len() == 9).await;
}

#[simulated::test]
async fn a_key_expires_after_a_day() {
    let timers = Timers::new(1).await;
    for (hours, runs) in [(0, 1), (23, 1), (1, 2), (23, 2)] {
        timers.pass(hours * HOUR).await;
        timers.timer(1).send(Act::Note).once("key").await.unwrap();
        assert_eq!(timers.log.times("noted").len(), runs);
    }
}

#[simulated::test]
async fn an_expired_receipt_is_not_taken_for_a_lost_commit() {
    let timers = Timers::new(1).await;
    for _ in 0..2 {
        timers.tell(1, Act::Send(2, Act::Note.into())).await;
        timers.pass(40 * DAY).await;
        assert_eq!(timers.flock.store().receipt_count(), 0);
    }
    assert_eq!(timers.log.times("noted").len(), 2);
    assert!(timers.flock.nest(0).metrics().await.contains("flock_store_rollbacks_total 0"));
}

#[simulated::test]
async fn a_grounded_bird_is_skipped_and_a_message_to_it_returns_after_deliver_within() {
    let timers = Timers::with(2, |nest| nest.deliver_within(5 * HOUR)).await;
    timers.plan(1, Act::Send(2, Act::Note.into())).await;
    timers.plan(2, Act::Note).await;
    timers.ground(2).await;
    let overdue = timers.flock.advance(30 * DAY).await.overdue.join("\n");
    assert!(overdue.contains("\"once\" of timer-2") && overdue.contains("grounded"), "{overdue}");
    assert_eq!(*timers.log.lines.lock().unwrap(), [("returned", timers.tomorrow + 5 * HOUR)]);
}

#[simulated::test]
async fn a_message_to_a_bird_that_cannot_hatch_returns_after_an_hour() {
    let timers = Timers::new(1).await;
    timers.log.is_broken.store(true, Ordering::SeqCst);
    timers.plan(1, Act::Send(FRAGILE, Act::Note.into())).await;
    timers.pass(2 * DAY).await;
    assert_eq!(timers.log.times("returned"), [timers.tomorrow + HOUR]);
}

#[simulated::test]
async fn a_message_that_never_gives_up_waits_visibly_until_it_arrives_or_is_parked() {
    let timers = Timers::new(2).await;
    for to in [2, 3] {
        timers.tell(to, Act::Wait(SOON)).await;
        timers.ground(to).await;
        timers.tell(1, Act::Deliver(to, Act::Note.into())).await;
    }
    assert_eq!(timers.flock.advance(14 * DAY).await.overdue.len(), 2);
    timers.flock.nest(0).revive("timer-2").await.unwrap();
    let overdue = timers.flock.advance(365 * DAY).await.overdue;
    assert_eq!(overdue, ["a message from timer-1 to timer-3: it is parked"]);
    assert_eq!(timers.log.times("noted").len(), 1);
}

/// The message with which `advance` panics.
async fn failure(mut timers: Timers, span: Duration) -> String {
    // Busy nests take far longer than a real second for a virtual one.
    timers.flock.settle_within(if is_simulated() { SECOND / 10 } else { 2 * SECOND });
    let outcome = actix_rt::spawn(async move { timers.pass(span).await }).await;
    *outcome.unwrap_err().into_panic().downcast().unwrap()
}

#[simulated::test]
async fn a_flock_that_cannot_settle_panics_with_the_cause() {
    let cases = [
        (Act::Note, true, "the test store is away"),
        (Act::Wait(HOUR), false, "the reminder handler of timer-1"),
        (Act::Again(Duration::ZERO), false, "of timer-1"),
        (Act::Fail(u32::MAX), false, "timer-1 is due next"),
    ];
    for (act, is_away, words) in cases {
        // A machine that stalls for two seconds causes another panic first.
        let mut message = String::new();
        for _ in 0..3 {
            let timers = Timers::new(1).await;
            timers.plan(1, act.clone()).await;
            timers.flock.store().set_away(is_away);
            message = failure(timers, 30_000 * DAY).await;
            if message.contains(words) {
                break;
            }
        }
        assert!(message.contains(words), "{message}");
    }
}

#[simulated::test]
#[should_panic = "100 years in all"]
async fn the_time_has_an_end() {
    TestFlock::new(1).await.advance(Duration::MAX).await;
}
