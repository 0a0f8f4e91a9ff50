//! An idle flock seldom asks its store for due rows, and still wakes its birds on time.

use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_actix::testing::TestClock;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::birds::List;
use crate::birds::Step::Remind;

const SECOND: Duration = Duration::from_secs(1);

/// The promised 250 ms, and the time for a hatch.
const ON_TIME: Duration = Duration::from_millis(300);

async fn polls_within(bench: &Bench, span: Duration) -> usize {
    let before = bench.store.polls.load(Ordering::SeqCst);
    sleep(span).await;
    bench.store.polls.load(Ordering::SeqCst) - before
}

async fn until_idle_polling(bench: &Bench) {
    eventually(async || polls_within(bench, ON_TIME).await == 0).await;
}

async fn assert_next_fires_within(bench: &Bench, span: Duration) {
    let begun = Instant::now();
    bench.diary.has("fired", bench.diary.lines("fired").len() + 1).await;
    assert!(begun.elapsed() <= span, "it took {:?}, and not {span:?}", begun.elapsed());
}

/// Sets reminders during idle polling. Some of the rows are in the share of a nest that doesn't run their bird.
async fn assert_on_time(idle_after: Duration, due_after: Duration) {
    let bench = Bench::with(3, move |nest| nest.idle_after::<List>(idle_after)).await;
    for id in 0..6 {
        until_idle_polling(&bench).await;
        run(&bench.list(0, id), [Remind(1, due_after)]).await.unwrap();
        assert_next_fires_within(&bench, due_after + ON_TIME).await;
    }
}

#[simulated::test(virtual_only)]
async fn an_idle_nest_asks_for_due_rows_less_than_once_a_second() {
    let bench = Bench::sleepy(3).await;
    run(&bench.list(0, 1), [Remind(1, 24 * HOUR)]).await.unwrap();
    until_idle_polling(&bench).await;
    let polls = polls_within(&bench, 20 * SECOND).await;
    assert!(polls < 3 * 20, "{polls}");
}

#[simulated::test(virtual_only)]
async fn a_reminder_that_becomes_due_during_idle_polling_is_on_time() {
    assert_on_time(SOON, 8 * SECOND).await;
}

#[simulated::test(virtual_only)]
async fn a_bird_that_wakes_and_sleeps_in_an_instant_ends_idle_polling_of_all_nests() {
    assert_on_time(Duration::from_millis(2), SECOND / 2).await;
}

#[simulated::test(virtual_only)]
async fn the_reminder_of_a_bird_that_loses_its_nest_during_idle_polling_is_on_time() {
    let mut bench = Bench::with(2, |nest| nest.idle_after::<List>(HOUR)).await;
    let list = bench.list(0, bench.id_on("nest-1").await);
    push(&list, 0).await.unwrap();
    until_idle_polling(&bench).await;
    run(&list, [Remind(1, SECOND / 2)]).await.unwrap();
    bench.flock.kill(1).await;
    assert_next_fires_within(&bench, SECOND / 2 + ON_TIME).await;
}

#[simulated::test(virtual_only)]
async fn a_clock_that_is_set_ahead_ends_idle_polling() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let bench = Bench::with(1, move |nest| nest.clock(&shared).idle_after::<List>(SOON)).await;
    run(&bench.list(0, 1), [Remind(1, HOUR)]).await.unwrap();
    until_idle_polling(&bench).await;
    clock.set_ahead(2 * HOUR);
    assert_next_fires_within(&bench, ON_TIME).await;
}

#[simulated::test(virtual_only)]
async fn a_due_row_that_no_nest_has_written_is_found_within_two_seconds() {
    let bench = Bench::sleepy(1).await;
    run(&bench.list(0, 1), [Remind(1, SECOND)]).await.unwrap();
    let row = bench.store.row("list-1").await.unwrap();
    bench.diary.has("fired", 1).await;
    until_idle_polling(&bench).await;
    bench.store.overwrite(row).await;
    assert_next_fires_within(&bench, 2 * SECOND).await;
}
