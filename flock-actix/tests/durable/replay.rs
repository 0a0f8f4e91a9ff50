//! A test in virtual time takes the same course on any machine, and can't hang.

use std::time::{Duration, SystemTime};

use flock_actix::turmoil::{self, Run, simulate};

use crate::bench::*;
use crate::buyer::{Act, Kind, job};
use crate::clerk::{Op, tell};

/// What the test has seen, each with its time.
type Course = Vec<(SystemTime, String)>;

/// Uses calls, outboxes, jobs, metrics and `advance`, through a partition, a leave and a restart. The thread
/// stalls for `stall` again and again, as on an overloaded machine.
async fn eventful_day(stall: Duration) -> Course {
    tokio::spawn(async move {
        loop {
            std::thread::sleep(stall);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
    let mut course = Course::new();
    let mut note = |what: String| course.push((turmoil::now(), what));
    let mut bench = Bench::with_buyers(2, |nest| nest).await;
    for id in 0..12 {
        tell(&bench.clerk(0, id), [Op::Send(id + 1, vec![Op::Push(id)])]).await;
        let label = format!("job-{id}");
        bench.tell(id, [job(Kind::Usual, &label, [Act::Fail, Act::Succeed])]).await;
    }
    note(format!("{:?}", bench.flock.advance(3 * HOUR).await));
    bench.partition().await;
    for nest in [0, 1] {
        note(format!("{:?}", push(&bench.list(nest, 1), nest as u64).await));
    }
    bench.flock.heal();
    bench.flock.agree().await;
    bench.flock.restart_all().await;
    for id in 20..32 {
        bench.tell(id, [job(Kind::Usual, "endless", [Act::Wait])]).await;
    }
    note(bench.metric("flock_store_errors_total{operation=\"commit\"}").await.to_string());
    note(format!("{:?}", bench.nest(1).leave().await));
    note(format!("{:?}", bench.nest(0).health()));
    note(format!("{:?}", bench.store.row("list-1").await));
    note(bench.diary.lines("").join("\n"));
    course
}

fn day(seed: u64, stall: Duration) -> Run<Course> {
    simulate(seed, eventful_day(stall))
}

#[test]
fn a_seed_gives_the_same_traffic_and_times_on_an_idle_and_a_stalling_machine() {
    let idle = day(1, Duration::ZERO);
    let stalling = std::thread::spawn(|| day(1, Duration::from_millis(5)));
    assert_eq!(idle, stalling.join().unwrap());
    assert_ne!(idle.traffic.digest, day(2, Duration::ZERO).traffic.digest);
}

#[test]
fn time_passes_while_calls_keep_the_thread_busy() {
    let calls = simulate(1, async {
        let bench = Bench::new(1).await;
        let end = turmoil::now() + Duration::from_millis(50);
        let mut calls = 0;
        while turmoil::now() < end && calls < 10_000 {
            read(&bench.list(0, 1)).await;
            calls += 1;
        }
        calls
    });
    assert!((50..10_000).contains(&calls.output), "{calls:?}");
}

#[test]
#[should_panic = "the test still runs after 600s of virtual time"]
fn a_test_that_hangs_fails() {
    simulate(1, std::future::pending::<()>());
}
