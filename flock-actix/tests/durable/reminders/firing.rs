//! Reminders commit with the state, and take effect once.

use std::time::{Duration, UNIX_EPOCH};

use actix::{ActorFutureExt as _, Context, Handler, ResponseActFuture, WrapFuture as _};
use flock_actix::reminders::{Reminder, Schedule, When};
use flock_actix::testing::TestClock;
use flock_actix::watching::Event;
use flock_actix::{Hatch, Stored, species};

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;
use crate::till::*;

async fn has_no_reminder(bench: &Bench, name: &str) {
    eventually(async || bench.store.row(name).await.is_some_and(|row| row.wake_at.is_none())).await;
}

#[simulated::test]
async fn reminders_wake_sleeping_birds_after_a_restart_of_all_and_each_takes_effect_once() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let mut bench = Bench::with(3, move |nest| nest.clock(&shared).idle_after::<List>(SOON)).await;
    for id in 0..300 {
        run(&bench.list(0, id), [Remind(1, HOUR), Remind(2, HOUR), Remind(3, 3 * HOUR)])
            .await
            .unwrap();
    }
    bench.all_asleep().await;
    bench.flock.restart_all().await;
    assert_eq!(bench.diary.lines("fired"), [""; 0]);
    clock.set_ahead(2 * HOUR);
    bench.diary.has("fired", 600).await;
    for id in 0..300 {
        assert_eq!(read(&bench.list(1, id)).await, [1, 2]);
    }
}

#[simulated::test]
async fn a_firing_is_removed_in_the_commit_of_its_changes() {
    let mut bench = Bench::new(1).await;
    run(&bench.list(0, 1), [Remind(1, Duration::from_millis(500))]).await.unwrap();
    has_no_reminder(&bench, "list-1").await;
    assert_eq!(bench.store.memory.commits(), 2);
    bench.flock.restart_all().await;
    assert_eq!(read(&bench.list(0, 1)).await, [1]);
}

#[simulated::test]
async fn a_firing_whose_commit_dies_with_its_nest_fires_again() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let mut bench = Bench::with(1, move |nest| nest.clock(&shared)).await;
    run(&bench.list(0, 1), [Remind(1, HOUR)]).await.unwrap();
    bench.store.set(Commits::Fail);
    clock.set_ahead(2 * HOUR);
    bench.diary.has("fired", 1).await;
    bench.flock.restart_all().await;
    bench.store.set(Commits::Pass);
    has_no_reminder(&bench, "list-1").await;
    assert_eq!(bench.diary.lines("fired").len(), 2);
    assert_eq!(read(&bench.list(0, 1)).await, [1]);
}

#[simulated::test]
async fn a_reminder_whose_handler_panics_backs_off_grounds_no_bird_and_changes_the_state_once() {
    let bench = Bench::with(1, |nest| nest.restarts(0, PATIENCE)).await;
    run(&bench.list(0, 1), [Remind(13, Duration::ZERO)]).await.unwrap();
    bench.diary.has("fired", 3).await;
    has_no_reminder(&bench, "list-1").await;
    assert_eq!(read(&bench.list(0, 1)).await, [13]);
    // The reminder, a pause after each panic, and the change together with the removal.
    assert_eq!(bench.store.memory.commits(), 4);
}

#[simulated::test]
async fn a_handler_that_returns_an_error_is_tried_again_after_a_sleep_without_a_crash() {
    let bench = Bench::with(1, |nest| nest.idle_after::<List>(SOON).restarts(0, PATIENCE)).await;
    let mut events = bench.nest(0).events();
    let job = Job { number: 7, succeeds_at: 3 };
    run(&bench.list(0, 1), [RemindWith(Duration::ZERO, job)]).await.unwrap();
    until(
        &mut events,
        |event| matches!(event, Event::ReminderFailed { why, .. } if why.contains("paper")),
    )
    .await;
    has_no_reminder(&bench, "list-1").await;
    assert_eq!(bench.diary.lines("attempt"), ["attempt 1", "attempt 2", "attempt 3"]);
    assert_eq!(read(&bench.list(0, 1)).await, [7]);
    // The reminder, two errors, and the last turn together with the removal.
    assert!(bench.store.memory.commits() <= 4, "{}", bench.store.memory.commits());
}

#[simulated::test]
async fn a_periodic_reminder_repeats_until_it_is_cancelled() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    run(&list, [RemindEvery(1, Duration::from_millis(100))]).await.unwrap();
    bench.diary.has("fired", 3).await;
    let last = run(&list, [Cancel(1), Remind(2, Duration::from_millis(300))]).await.unwrap();
    has_no_reminder(&bench, "list-1").await;
    assert_eq!(read(&list).await, [last, vec![2]].concat());
}

#[simulated::test]
async fn stopping_a_sleeping_bird_cancels_its_reminders() {
    let bench = Bench::sleepy(2).await;
    run(&bench.list(0, 1), [Remind(1, HOUR)]).await.unwrap();
    bench.all_asleep().await;
    bench.nest(1).stop("list-1").await.unwrap();
    assert_eq!(bench.store.row("list-1").await.unwrap().wake_at, None);
    assert_eq!(bench.list(0, 1).send(RemindByHandle(2, HOUR)).await, Ok(vec![2]));
}

#[simulated::test]
async fn the_handle_of_birds_in_memory_stores_the_reminders_of_a_durable_bird() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let mut bench = Bench::with(1, move |nest| nest.clock(&shared)).await;
    assert_eq!(bench.list(0, 1).send(RemindByHandle(1, HOUR)).await, Ok(vec![1]));
    bench.flock.restart_all().await;
    clock.set_ahead(2 * HOUR);
    bench.diary.has("fired 1", 1).await;
}

#[simulated::test]
async fn a_wake_up_that_comes_too_late_does_not_start_a_deleted_bird_on_demand() {
    let bench = Bench::new(1).await;
    run(&bench.list(0, 1), [Remind(666, Duration::from_millis(300))]).await.unwrap();
    // While the deletion waits, the row is due, and the nest keeps sending wake-ups.
    bench.store.set(Commits::Wait);
    bench.diary.has("fired", 1).await;
    eventually(async || {
        bench.nest(0).metrics().await.contains("queue=\"inbox\"} 1\n")
            || bench.store.row("list-1").await.is_some_and(|row| row.wake_at.is_none())
    })
    .await;
    bench.store.set(Commits::Pass);
    bench.all_asleep().await;
    read(&bench.list(0, 2)).await;
    assert_eq!(bench.diary.lines("hatch"), ["hatch 1 Start", "hatch 2 Start"]);
}

#[simulated::test]
async fn a_reminder_from_a_late_turn_fires_again_after_its_handler_has_panicked() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    for step in [Push(1), Push(2), Remind(13, Duration::ZERO)] {
        run(&list, [step]).await.unwrap();
    }
    bench.diary.has("fired", 3).await;
    assert_eq!(read(&list).await, [1, 2, 13]);
}

async fn sleepy_tills() -> (Bench, TestClock) {
    let clock = TestClock::default();
    let shared = clock.clone();
    (Bench::with(1, move |nest| nest.clock(&shared).idle_after::<Till>(SOON)).await, clock)
}

#[simulated::test]
async fn hatch_does_not_replace_the_reminder_that_has_woken_the_bird() {
    for id in [HOURLY, ONCE] {
        let (bench, clock) = sleepy_tills().await;
        ring(&bench.till(0, id), Ring::Count).await.unwrap();
        for round in 1..=2 {
            bench.all_asleep().await;
            clock.set_ahead((HOUR + HOUR / 4) * round);
            bench.diary.has("fired", round as usize).await;
        }
        bench.all_asleep().await;
        assert_eq!(bench.diary.lines("fired").len(), 2);
    }
}

#[simulated::test]
async fn hatch_does_not_postpone_the_periodic_reminder_of_a_bird_that_wakes_often() {
    let (bench, clock) = sleepy_tills().await;
    let mut dues = Vec::new();
    for quarter in 0..3 {
        clock.set_ahead(HOUR / 4 * quarter);
        ring(&bench.till(0, HOURLY), Ring::Count).await.unwrap();
        bench.all_asleep().await;
        dues.push(bench.store.row(&format!("till-{HOURLY}")).await.unwrap().wake_at.unwrap());
    }
    assert_eq!(dues, [dues[0]; 3]);
    assert_eq!(bench.store.memory.commits(), 1);
}

#[simulated::test]
async fn a_periodic_reminder_that_hatch_sets_through_the_handle_fires_between_sleeps() {
    let (bench, _) = sleepy_tills().await;
    ring(&bench.till(0, BY_HANDLE), Ring::Count).await.unwrap();
    bench.diary.has("fired", 3).await;
}

#[simulated::test]
async fn a_handler_that_writes_before_its_await_gets_a_warning_and_each_loss_is_reported() {
    let bench = Bench::with(1, |nest| nest.drain_timeout(SOON)).await;
    let mut events = bench.nest(0).events();
    for id in 1..=2 {
        ring(&bench.till(0, id), Ring::Charge).await.unwrap();
        has_no_reminder(&bench, &format!("till-{id}")).await;
    }
    until_told(&mut events, "charge of till-1 changes the state before an await").await;
    ring(&bench.till(0, 1), Ring::Panic).await.unwrap_err();
    until_told(&mut events, "charge of till-1 was cut off").await;
    let _ = bench.nest(0).leave().await;
    until_told(&mut events, "charge of till-2 was cut off").await;
}

#[simulated::test]
async fn a_handler_is_reported_as_cut_off_if_its_last_turn_is_refused_but_not_if_it_is_stored() {
    let bench = Bench::new(1).await;
    let mut events = bench.nest(0).events();
    ring(&bench.till(0, 1), Ring::Charge).await.unwrap();
    has_no_reminder(&bench, "till-1").await;
    bench.store.overwrite(bench.store.row("till-1").await.unwrap()).await;
    bench.diary.note("go on");
    until_told(&mut events, "charge of till-1 was cut off").await;

    ring(&bench.till(0, 2), Ring::Charge).await.unwrap();
    eventually(async || ring(&bench.till(0, 2), Ring::Count).await == Ok(1)).await;
    ring(&bench.till(0, 2), Ring::Panic).await.unwrap_err();
    until(&mut events, |event| {
        assert!(!event.to_string().contains("charge of"), "{event}");
        matches!(event, Event::Crashed { .. })
    })
    .await;
}

#[test]
fn a_time_of_another_crate_means_the_same_moment_in_any_zone() {
    fn schedule(time: impl When + Into<Schedule>) -> Schedule {
        time.into()
    }

    // A time before 1970 is simply due.
    for (micros, expected) in [(1_800_000_000_123_456, 1_800_000_000_123_456), (-1, 0)] {
        let chrono = chrono::DateTime::from_timestamp_micros(micros).unwrap();
        let nanos = i128::from(micros) * 1000;
        let jiff = jiff::Timestamp::from_nanosecond(nanos).unwrap();
        let time = time::OffsetDateTime::from_unix_timestamp_nanos(nanos).unwrap();
        let schedules = [
            schedule(chrono),
            schedule(chrono.with_timezone(&chrono::FixedOffset::east_opt(3600).unwrap())),
            schedule(jiff),
            schedule(jiff.in_tz("Asia/Tokyo").unwrap()),
            schedule(time.to_utc()),
            schedule(time.to_offset(time::UtcOffset::from_whole_seconds(-7200).unwrap())),
        ];
        assert_eq!(schedules, [Schedule::at(UNIX_EPOCH + Duration::from_micros(expected)); 6]);
    }
}

/// Its reminder's handler sets the system clock ahead, and writes a second later.
#[derive(Hatch)]
struct Bell {
    rings: Stored<u32>,
    #[hatch(data)]
    clock: TestClock,
}

#[species("bell", id = u8, handlers(Reminder))]
impl Bell {
    fn wind(&mut self) {
        self.rings.remind("ring", Duration::ZERO).unwrap();
    }

    fn rings(&self) -> u32 {
        *self.rings.read()
    }
}

impl Handler<Reminder> for Bell {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) -> Self::Result {
        self.clock.set_ahead(HOUR);
        let pause = tokio::time::sleep(Duration::from_secs(1)).into_actor(self);
        Box::pin(pause.map(|(), bell, _| *bell.rings.write() += 1))
    }
}

#[simulated::test]
async fn a_clock_that_is_set_ahead_during_a_handler_does_not_repeat_its_reminder() {
    let clock = TestClock::default();
    let bench =
        Bench::with(1, move |nest| nest.clock(&clock).data(clock.clone()).species::<Bell>()).await;
    let bell = bench.nest(0).by_id::<Bell>(1).unwrap();
    bell.wind().await.unwrap();
    has_no_reminder(&bench, "bell-1").await;
    assert_eq!(bell.rings().await, Ok(1));
}
