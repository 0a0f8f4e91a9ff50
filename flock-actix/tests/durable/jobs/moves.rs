//! Jobs through moves, leaves, kills, stops, deletions and other builds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, FailureKind, Job};
use flock_actix::{Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use crate::bench::{Bench, HOUR, SOON, eventually, is_held, until_told};
use crate::buyer::{Act, Buyer, BuyerCalls, Kind, Op, job};
use crate::jobs::results::failure;

async fn buyers_on<const N: usize>(bench: &Bench, nest: &str) -> [u64; N] {
    bench.flock.agree().await;
    let home = |id: &u64| bench.nest(0).nest_for::<Buyer>(&format!("buyer-{id}"), &[]).unwrap();
    let ids: Vec<_> = (0..).filter(|id| home(id).as_str() == nest).take(N).collect();
    ids.try_into().unwrap()
}

#[simulated::test]
async fn a_long_job_outlasts_a_join_while_its_bird_answers_and_the_next_job_runs_after_the_move() {
    let mut bench = Bench::with_buyers(1, |nest| nest.drain_timeout(SOON)).await;
    let next = || job(Kind::Once, "next", [Act::Wait]);
    for id in 0..16 {
        bench.tell(id, [job(Kind::Once, "long", [Act::Wait]).then(next())]).await;
    }
    bench.diary.has("run long", 16).await;
    bench.flock.start_nest("nest-1").await;
    let [moving] = buyers_on(&bench, "nest-1").await;
    // Many times as long as a move waits for calls.
    for _ in 0..5 {
        assert!(is_held(&mut Box::pin(bench.diary.has("end", 1))).await);
        let from_new_nest = bench.nest(1).by_id::<Buyer>(moving).unwrap();
        assert_eq!(from_new_nest.home().await.unwrap(), "nest-0");
    }
    bench.diary.note("go long");
    bench.diary.has("run next", 16).await;
    assert_eq!(bench.buyer(moving).home().await.unwrap(), "nest-1");
    bench.diary.note("go next");
    for id in 0..16 {
        assert!(bench.taken::<2>(id).await.iter().all(|done| done.result.is_ok()));
    }
    assert_eq!(bench.runs(""), 32);
}

/// A buyer whose move to the second nest waits for its job `long`.
async fn behind_a_long_job() -> (Bench, u64) {
    let mut bench = Bench::with_buyers(1, |nest| nest).await;
    for id in 0..16 {
        bench.tell(id, [job(Kind::Usual, "long", [Act::Wait])]).await;
    }
    bench.diary.has("run long", 16).await;
    bench.flock.start_nest("nest-1").await;
    let [moving] = buyers_on(&bench, "nest-1").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    (bench, moving)
}

#[simulated::test]
async fn short_jobs_go_on_while_a_move_waits_for_a_long_one_also_after_the_new_nest_has_died() {
    let (mut bench, moving) = behind_a_long_job().await;
    bench.tell(moving, [job(Kind::Once, "mail", [Act::Succeed])]).await;
    bench.diary.has("offer mail", 1).await;
    bench.flock.kill(1).await;
    bench.flock.agree().await;
    bench.tell(moving, [job(Kind::Once, "mail", [Act::Succeed])]).await;
    bench.diary.has("offer mail", 2).await;
    assert_eq!(bench.diary.lines("end long"), [""; 0]);
}

#[simulated::test]
async fn a_chain_of_long_jobs_does_not_delay_a_move_for_ever_and_its_wait_is_shown() {
    let (bench, moving) = behind_a_long_job().await;
    bench.tell(moving, [job(Kind::Usual, "second", [Act::Wait])]).await;
    bench.diary.has("run second", 1).await;
    bench.diary.note("go long");
    bench.diary.has("offer long", 16).await;
    bench.tell(moving, [job(Kind::Usual, "third", [Act::Wait])]).await;
    bench.tell(moving, [job(Kind::Once, "mail", [Act::Succeed])]).await;
    bench.diary.has("offer mail", 1).await;
    let words = format!("the job third of buyer-{moving} has waited");
    eventually(async || bench.problems().contains(&words)).await;
    assert!(bench.problems().contains("for its bird to move"), "{}", bench.problems());
    bench.diary.note("go second");
    bench.diary.has("run third", 1).await;
    assert_eq!(bench.buyer(moving).home().await.unwrap(), "nest-1");
}

#[simulated::test]
async fn orderly_restarts_use_up_no_attempts() {
    let mut bench = Bench::with_buyers(1, |nest| nest.leave_timeout(Duration::from_secs(2))).await;
    bench.tell(1, [job(Kind::Usual, "long", [Act::Wait])]).await;
    for restarts in 1..=6 {
        bench.diary.has("run long", restarts).await;
        bench.nest(0).leave().await.unwrap();
        bench.flock.restart_all().await;
    }
    bench.diary.note("go long");
    let [long] = bench.taken(1).await;
    assert_eq!((long.result, long.attempts), (Ok("long".into()), 7));
}

#[simulated::test]
async fn the_next_bird_runs_the_job_of_a_stopped_one_even_if_it_only_reads_and_falls_asleep() {
    let bench = Bench::with_buyers(1, |nest| nest.idle_after::<Buyer>(SOON)).await;
    let later = Act::RetryAfter(Duration::from_secs(10));
    bench.tell(1, [job(Kind::Usual, "a", [later, Act::Succeed])]).await;
    eventually(async || bench.buyer(1).errors().await.unwrap()[0].is_some()).await;
    bench.nest(0).stop("buyer-1").await.unwrap();
    bench.all_asleep().await;
    assert_eq!(bench.buyer(1).results().await.unwrap(), []);
    bench.diary.has("offer a", 1).await;
}

#[simulated::test]
async fn a_leave_gives_jobs_its_time_and_the_rest_begin_again_at_once() {
    let bench = Bench::with_buyers(2, |nest| nest.leave_timeout(Duration::from_secs(6))).await;
    let [short, long, last] = buyers_on(&bench, "nest-1").await;
    bench.tell(short, [job(Kind::Once, "short", [Act::Wait])]).await;
    bench.tell(long, [job(Kind::Usual, "long", [Act::Wait, Act::Succeed])]).await;
    bench.tell(last, [job(Kind::Once, "last", [Act::Wait])]).await;
    bench.diary.has("run", 3).await;
    let mut leave = Box::pin(bench.nest(1).leave());
    assert!(is_held(&mut leave).await);
    bench.diary.note("go short");
    assert_eq!(leave.await.unwrap().left_behind, []);
    let ([short], [long], [last]) =
        (bench.taken(short).await, bench.taken(long).await, bench.taken(last).await);
    // The policy's pause would be at least half an hour.
    assert_eq!((short.result, long.result), (Ok("short".into()), Ok("long".into())));
    assert_eq!((failure(&last), bench.runs("last")), ((FailureKind::OutOfAttempts, true, 1), 1));
}

#[simulated::test]
async fn the_last_nest_lets_its_jobs_finish_before_it_leaves() {
    let mut bench = Bench::with_buyers(1, |nest| nest).await;
    let next = job(Kind::Once, "next", [Act::Succeed]);
    bench.tell(1, [job(Kind::Once, "a", [Act::Wait]).then(next)]).await;
    bench.diary.has("run a", 1).await;
    let mut leave = Box::pin(bench.nest(0).leave());
    assert!(is_held(&mut leave).await);
    bench.diary.note("go a");
    leave.await.unwrap();
    assert_eq!(bench.runs("next"), 0);
    bench.flock.restart_all().await;
    bench.diary.has("run next", 1).await;
    assert!(bench.taken::<2>(1).await.iter().all(|done| done.result.is_ok()));
}

#[simulated::test]
async fn after_the_death_of_all_nests_a_job_goes_on_uncalled_unless_it_has_no_attempt_left() {
    let mut bench = Bench::with_buyers(2, |nest| nest).await;
    bench.tell(1, [job(Kind::Narrow, "again", [Act::Wait, Act::Succeed])]).await;
    bench.tell(2, [job(Kind::Once, "once", [Act::Wait])]).await;
    bench.diary.has("run", 2).await;
    bench.flock.restart_all().await;
    bench.diary.has("offer", 2).await;
    let ([again], [once]) = (bench.taken(1).await, bench.taken(2).await);
    let runs = [1, 2].map(|number| format!("run again {number} {}", again.key));
    assert_eq!(bench.diary.lines("run again"), runs);
    assert_eq!((failure(&once), bench.runs("once")), ((FailureKind::OutOfAttempts, true, 1), 1));
}

#[simulated::test]
async fn a_method_can_end_its_bird_only_when_its_jobs_have_ended_or_are_cancelled() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    for (id, end) in [(1, Op::Stop), (2, Op::Delete)] {
        let ops = vec![job(Kind::Usual, "lost", [Act::Succeed]), end.clone()];
        let refused = bench.buyer(id).apply(ops).await;
        assert!(matches!(refused, Err(CallError::NotEncodable(why)) if why.contains("cancel_job")));
        bench.tell(id, [job(Kind::Usual, "last", [Act::Succeed]).then(end.clone())]).await;
        bench.all_asleep().await;
        bench.tell(id, [job(Kind::Usual, "cancelled", [Act::Wait])]).await;
        let refused = bench.buyer(id).apply(vec![end.clone()]).await;
        assert!(matches!(refused, Err(CallError::NotEncodable(_))), "{refused:?}");
        assert!(refused.unwrap_err().to_string().contains("change was refused"));
        bench.tell(id, [Op::Cancel("cancelled".into()), end]).await;
        bench.all_asleep().await;
        assert_eq!(bench.store.row(&format!("buyer-{id}")).await.unwrap().wake_at, None);
    }
    assert_eq!((bench.runs("lost"), bench.runs("last")), (0, 2));
}

#[simulated::test]
async fn a_stop_keeps_a_job_for_the_next_bird_a_deletion_erases_it_and_both_say_so() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    let mut events = bench.nest(0).events();
    for id in 1..=3 {
        bench.tell(id, [job(Kind::Usual, "a", [Act::Wait, Act::Succeed])]).await;
    }
    bench.diary.has("run a", 3).await;
    bench.nest(0).stop("buyer-1").await.unwrap();
    until_told(&mut events, "buyer-1 was stopped, so its job a").await;
    bench.tell(2, [Op::StopLater]).await;
    until_told(&mut events, "buyer-2 was stopped, so its job a").await;
    bench.nest(0).delete("buyer-3").await.unwrap();
    until_told(&mut events, "was erased with buyer-3").await;
    bench.diary.has("end a", 3).await;
    bench.flock.advance(2 * HOUR).await;
    assert_eq!(bench.runs("a"), 3);
    for id in 1..=3 {
        eventually(async || bench.buyer(id).results().await.is_ok()).await;
    }
    bench.flock.advance(2 * HOUR).await;
    let ([first], [second], []) =
        (bench.taken(1).await, bench.taken(2).await, bench.taken(3).await);
    assert_eq!((first.attempts, second.attempts, bench.runs("a")), (2, 2, 5));
}

/// The species `buyer` in another build. It has renamed one type of job, changed another, and lacks the
/// rest.
#[derive(Hatch)]
struct OtherBuyer(Stored<Vec<crate::buyer::Taken>>);

#[derive(Serialize, Deserialize)]
struct Renamed {
    label: String,
}

#[derive(Serialize, Deserialize)]
struct Changed {
    cents: u64,
}

impl Job for Renamed {
    type Output = String;

    async fn run(self, _: Attempt) -> Result<String, AttemptError> {
        Ok(format!("renamed {}", self.label))
    }
}

impl Job for Changed {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[species("buyer", id = u64)]
impl OtherBuyer {
    #[message(alias = "Done<Narrow>")]
    fn renamed(&mut self, Done { key, attempts, result, .. }: Done<Renamed>) {
        self.0.write().push(crate::buyer::Taken { key, attempts, result });
    }

    #[message(name = "Done<Usual>")]
    fn changed(&mut self, _: Done<Changed>) {}

    pub(crate) fn errors(&self) -> Vec<Option<String>> {
        self.0.jobs().into_iter().map(|job| job.error).collect()
    }
}

#[simulated::test]
async fn a_build_that_can_not_run_a_job_keeps_it_and_says_why_and_a_renamed_type_goes_on() {
    let is_other = Arc::new(AtomicBool::new(false));
    let chosen = is_other.clone();
    let mut bench = Bench::with(1, move |nest| {
        if chosen.load(Ordering::SeqCst) {
            nest.species::<OtherBuyer>()
        } else {
            nest.species::<Buyer>()
        }
    })
    .await;
    let fails_once = |kind, label| job(kind, label, [Act::RetryAfter(HOUR), Act::Succeed]);
    bench.tell(1, [fails_once(Kind::Narrow, "a"), fails_once(Kind::Usual, "b")]).await;
    bench.tell(1, [fails_once(Kind::Single, "c")]).await;
    bench.flock.advance(Duration::ZERO).await;
    is_other.store(true, Ordering::SeqCst);
    bench.flock.restart_all().await;
    bench.flock.advance(2 * HOUR).await;
    let other = bench.nest(0).by_id::<OtherBuyer>(1).unwrap();
    let errors: Vec<_> =
        OtherBuyerCalls::errors(&other).await.unwrap().into_iter().flatten().collect();
    assert!(errors[0].contains("can't read the job") && errors[0].contains("cents"), "{errors:?}");
    assert!(errors[1].contains(r#"#[message(alias = "Done<Single>")]"#), "{errors:?}");
    is_other.store(false, Ordering::SeqCst);
    bench.flock.restart_all().await;
    bench.flock.advance(HOUR).await;
    let mut results = bench.taken::<3>(1).await.map(|done| (done.result.unwrap(), done.attempts));
    results.sort();
    assert_eq!(results, [("b".into(), 2), ("c".into(), 2), ("renamed a".to_owned(), 2)]);
}

#[simulated::test]
async fn a_sleeping_bird_that_waits_for_a_slot_of_an_unknown_type_is_found() {
    let is_other = Arc::new(AtomicBool::new(false));
    let chosen = is_other.clone();
    let mut bench = Bench::with(1, move |nest| {
        if chosen.load(Ordering::SeqCst) {
            nest.species::<OtherBuyer>()
        } else {
            nest.species::<Buyer>()
        }
    })
    .await;
    bench.tell(1, [job(Kind::Single, "runs", [Act::Wait])]).await;
    bench.tell(2, [job(Kind::Single, "waits", [Act::Succeed])]).await;
    is_other.store(true, Ordering::SeqCst);
    bench.flock.restart_all().await;
    until_told(&mut bench.nest(0).events(), "the job waits of buyer-2 failed").await;
}
