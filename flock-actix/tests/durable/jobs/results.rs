//! Jobs: when they run, what their policies do, and how their results arrive.

use std::time::{Duration, SystemTime};

use flock_actix::calls::CallError;
use flock_actix::jobs::{FailureKind, JobFailure};

use crate::bench::{Bench, Commits, HOUR, eventually, is_held, until_told};
use crate::buyer::{Act, BuyerCalls, Kind, Op, Taken, job};

async fn bench() -> Bench {
    Bench::with_buyers(1, |nest| nest).await
}

pub(crate) fn failure(taken: &Taken) -> (FailureKind, bool, u32) {
    let JobFailure { kind, may_have_run, .. } = taken.result.clone().unwrap_err();
    (kind, may_have_run, taken.attempts)
}

fn why(taken: &Taken) -> String {
    taken.result.clone().unwrap_err().why
}

#[simulated::test]
async fn a_job_runs_only_after_its_commit_and_never_if_its_turn_is_undone() {
    let bench = bench().await;
    let undone = vec![job(Kind::Usual, "undone", [Act::Succeed]), Op::Fail];
    assert!(bench.buyer(1).apply(undone).await.unwrap().is_err());
    bench.store.set(Commits::Wait);
    let mut call = Box::pin(bench.tell(1, [job(Kind::Usual, "kept", [Act::Succeed])]));
    assert!(is_held(&mut call).await);
    bench.store.holds().await;
    assert!(is_held(&mut Box::pin(bench.diary.has("run", 1))).await);
    bench.store.set(Commits::Pass);
    call.await;
    let [taken] = bench.taken(1).await;
    assert_eq!(bench.diary.lines("run"), [format!("run kept 1 {}", taken.key)]);
    assert_eq!(taken.result, Ok("kept".into()));
}

#[simulated::test]
async fn a_step_that_succeeds_costs_one_commit_and_leaves_the_row_in_its_old_format() {
    let bench = bench().await;
    let step = |label| job(Kind::Usual, label, [Act::Succeed]);
    bench.tell(1, [step("a").then(step("b").then(step("c")))]).await;
    let taken: [Taken; 3] = bench.taken(1).await;
    assert_eq!(taken.map(|done| done.result.unwrap()), ["a", "b", "c"]);
    assert_eq!(bench.metric("flock_store_rows_total{operation=\"written\"}").await, 4.0);
    let row = bench.store.row("buyer-1").await.unwrap();
    assert_eq!((row.record[0], row.wake_at), (1, None));
}

#[simulated::test]
async fn a_result_whose_turn_fails_or_panics_is_kept_and_its_job_does_not_run_again() {
    let mut bench = bench().await;
    bench.tell(1, [job(Kind::Usual, "fails", [Act::Succeed]).then(Op::FailForNow)]).await;
    bench.tell(2, [job(Kind::Usual, "panics", [Act::Succeed]).then(Op::PanicForNow)]).await;
    // More panics than the restart limit allows.
    bench.flock.advance(Duration::from_secs(70)).await;
    assert_eq!(bench.diary.lines("offer panics").len(), 7);
    for id in [1, 2] {
        assert_eq!(bench.buyer(id).results().await.unwrap(), []);
        let errors = bench.buyer(id).errors().await.unwrap();
        assert!(
            errors[0].as_ref().unwrap().contains("the method that takes its result has failed")
        );
    }
    bench.flock.restart_all().await;
    bench.diary.note("mended");
    bench.flock.advance(HOUR).await;
    for (id, label) in [(1, "fails"), (2, "panics")] {
        let [taken] = bench.taken(id).await;
        assert_eq!((taken.result, bench.runs(label)), (Ok(label.into()), 1));
    }
}

#[simulated::test]
async fn a_failing_job_keeps_its_key_backs_off_and_gives_up_with_the_last_error() {
    let bench = bench().await;
    let mut events = bench.nest(0).events();
    bench.tell(1, [job(Kind::Usual, "a", [Act::Panic, Act::Fail])]).await;
    until_told(&mut events, "will be tried again: panicked: a bug in the job").await;
    bench.flock.advance(HOUR / 2 - Duration::from_secs(120)).await;
    assert_eq!(bench.runs("a"), 1);
    bench.flock.advance(HOUR / 2 + Duration::from_secs(120)).await;
    assert_eq!(bench.runs("a"), 2);
    bench.flock.advance(10 * HOUR).await;
    let [taken] = bench.taken(1).await;
    assert_eq!(failure(&taken), (FailureKind::OutOfAttempts, true, 5));
    assert_eq!(why(&taken), "the provider is down: refused");
    let runs: Vec<_> = (1..=5).map(|number| format!("run a {number} {}", taken.key)).collect();
    assert_eq!(bench.diary.lines("run"), runs);
    until_told(&mut events, "the job a of buyer-1 has given up").await;
}

#[simulated::test]
async fn an_error_can_be_final_or_name_its_time() {
    let bench = bench().await;
    bench.tell(1, [job(Kind::Usual, "a", [Act::RetryAfter(48 * HOUR), Act::Refuse])]).await;
    bench.flock.advance(47 * HOUR).await;
    assert_eq!(bench.runs("a"), 1);
    bench.flock.advance(2 * HOUR).await;
    let [taken] = bench.taken(1).await;
    assert_eq!(failure(&taken), (FailureKind::Permanent, false, 2));
}

#[actix::test]
async fn a_unix_time_as_the_pause_counts_as_that_time() {
    let bench = bench().await;
    let in_two_days = SystemTime::UNIX_EPOCH.elapsed().unwrap() + 48 * HOUR;
    bench.tell(1, [job(Kind::Usual, "a", [Act::RetryAfter(in_two_days), Act::Refuse])]).await;
    bench.flock.advance(47 * HOUR).await;
    assert_eq!(bench.runs("a"), 1);
    bench.flock.advance(2 * HOUR).await;
    assert_eq!(bench.runs("a"), 2);
}

#[actix::test]
async fn a_job_that_blocks_its_thread_holds_up_no_bird_and_still_times_out() {
    let bench = Bench::with_buyers(1, |nest| nest.workers(1)).await;
    bench.tell(1, [job(Kind::Hasty, "a", [Act::Block, Act::Wait])]).await;
    let [taken] = bench.taken(1).await;
    bench.diary.note("go a");
    assert_eq!(failure(&taken), (FailureKind::OutOfAttempts, true, 2));
    assert_eq!(why(&taken), "it took longer than 50ms");
}

#[simulated::test]
async fn what_exceeds_a_limit_is_refused_with_the_cause() {
    let bench = bench().await;
    let refusal = async |ops| bench.buyer(1).apply(ops).await.unwrap().unwrap_err().to_string();
    let many = |count, acts| vec![Op::Run(Kind::Usual, "a".into(), acts, Vec::new()); count];
    assert!(refusal(many(65, vec![Act::Succeed])).await.contains("64 jobs"));
    assert!(refusal(many(20, vec![Act::Succeed; 7000])).await.contains("1 MiB"));
    assert!(refusal(many(1, vec![Act::Succeed; 9000])).await.contains("limit of 64 KiB"));
    assert!(refusal(vec![job(Kind::Usual, "", [Act::Succeed])]).await.contains("name is invalid"));
    bench.tell(1, [job(Kind::Usual, "large", [Act::Bloat])]).await;
    let [taken] = bench.taken(1).await;
    assert_eq!((failure(&taken), bench.runs("")), ((FailureKind::Permanent, true, 1), 1));
    assert!(why(&taken).contains("its output can't be stored"));
}

#[simulated::test]
async fn a_cancelled_job_ends_with_a_result_that_says_whether_it_may_have_run() {
    let bench = bench().await;
    let cancel = |name: &str| Op::Cancel(name.into());
    bench.tell(1, [job(Kind::Usual, "never", [Act::Succeed]), cancel("never")]).await;
    bench.tell(2, [job(Kind::Usual, "pauses", [Act::Fail])]).await;
    bench.tell(3, [job(Kind::Usual, "runs", [Act::Wait])]).await;
    eventually(async || bench.buyer(2).errors().await.unwrap()[0].is_some()).await;
    bench.diary.has("run runs", 1).await;
    assert!(bench.buyer(3).apply(vec![cancel("runs"), Op::Fail]).await.unwrap().is_err());
    bench.store.set(Commits::Wait);
    let mut call = Box::pin(bench.tell(3, [cancel("runs")]));
    assert!(is_held(&mut call).await && bench.diary.lines("end runs").is_empty());
    bench.store.set(Commits::Pass);
    call.await;
    bench.tell(2, [cancel("pauses")]).await;
    for (id, attempts) in [(1, 0), (2, 1), (3, 1)] {
        let [taken] = bench.taken(id).await;
        assert_eq!(failure(&taken), (FailureKind::Cancelled, attempts > 0, attempts));
    }
    bench.diary.has("end runs", 1).await;
    assert_eq!(bench.runs("never"), 0);
}

#[simulated::test]
async fn a_crash_of_the_bird_and_a_refused_commit_neither_cut_a_job_off_nor_repeat_it() {
    let bench = bench().await;
    bench.tell(1, [job(Kind::Once, "a", [Act::Wait])]).await;
    bench.diary.has("run a", 1).await;
    assert_eq!(bench.buyer(1).apply(vec![Op::PanicForNow]).await, Err(CallError::Crashed));
    assert_eq!(bench.buyer(1).errors().await.unwrap(), [None]);
    bench.store.overwrite(bench.store.row("buyer-1").await.unwrap()).await;
    bench.diary.note("go a");
    let [taken] = bench.taken(1).await;
    assert_eq!((taken.result, bench.runs("a")), (Ok("a".into()), 1));
    assert_eq!(bench.diary.lines("offer a").len(), 2);
}
