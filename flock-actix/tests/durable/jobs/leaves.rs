//! What attempts learn of a leave, and what it says of them.

use std::time::Duration;

use flock_actix::jobs::FailureKind;

use crate::bench::{Bench, eventually};
use crate::buyer::{Act, Kind, Op, job};
use crate::jobs::results::failure;
use crate::log::Log;
use crate::own_process::is_own_process;

async fn bench() -> Bench {
    Bench::with_buyers(1, |nest| nest.leave_timeout(Duration::from_secs(6))).await
}

#[simulated::test]
async fn a_leave_lists_the_attempts_that_it_cuts_off_and_the_next_nest_counts_them() {
    let mut bench = bench().await;
    bench.tell(1, [job(Kind::Usual, "long", [Act::Wait, Act::Succeed])]).await;
    bench.tell(2, [job(Kind::Usual, "short", [Act::FinishForLeave])]).await;
    bench.diary.has("run", 2).await;
    let departure = bench.nest(0).leave().await.unwrap();
    let [cut] = &departure.cut_off[..] else { panic!("{departure:?}") };
    assert_eq!(
        (cut.bird.as_str(), &*cut.job, cut.number, cut.ran_for.as_secs()),
        ("buyer-1", "long", 1, 4)
    );
    assert_eq!(bench.diary.lines("leaving"), ["leaving in 4 s"]);
    bench.flock.restart_all().await;
    let [long] = bench.taken(1).await;
    assert_eq!((&long.key, bench.runs("short")), (&cut.key, 1));
    let metrics = bench.flock.nests().next().unwrap().metrics().await;
    let counts =
        metrics.lines().filter(|line| line.starts_with("flock_job_attempts_cut_off_total"));
    assert_eq!(counts.filter(|line| line.ends_with(" 1")).count(), 1, "{metrics}");
}

#[simulated::test]
async fn an_attempt_that_gives_way_to_a_leave_uses_up_none_but_a_single_one_never_runs_twice() {
    let mut bench = bench().await;
    bench.tell(1, [job(Kind::Usual, "often", [Act::GiveWayToLeave])]).await;
    bench.tell(2, [job(Kind::Once, "once", [Act::GiveWayToLeave])]).await;
    for restarts in 1..=6 {
        eventually(async || bench.runs("often") == restarts && bench.runs("once") == 1).await;
        let cut_off = bench.flock.nests().next().unwrap().leave().await.unwrap().cut_off;
        assert_eq!(cut_off.len(), 1);
        bench.flock.restart_all().await;
    }
    eventually(async || bench.runs("often") == 7).await;
    bench.tell(1, [Op::Cancel("often".into())]).await;
    let [often] = bench.taken(1).await;
    let [once] = bench.taken(2).await;
    assert_eq!(failure(&often), (FailureKind::Cancelled, true, 7));
    assert_eq!((failure(&once), bench.runs("once")), ((FailureKind::OutOfAttempts, true, 1), 1));
}

#[simulated::test]
#[ignore = "starts a process"]
async fn the_log_warns_of_an_attempt_that_is_cut_off() {
    if !is_own_process(&[]) {
        return;
    }
    let log = Log::of(|metadata| *metadata.level() == tracing::Level::WARN).installed();
    let bench = bench().await;
    bench.tell(1, [job(Kind::Usual, "long", [Act::Wait])]).await;
    bench.diary.has("run", 1).await;
    bench.nest(0).leave().await.unwrap();
    log.wait_for("the leave has cut off attempt 1 at the job long of buyer-1").await;
}
