//! Limits for the whole flock, fairness between keys, and jobs that are put off.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, FailureKind, Job};
use flock_actix::nests::StartError;
use flock_actix::turmoil::is_simulated;
use flock_actix::{Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::bench::{Bench, HOUR, SOON, eventually};
use crate::jobs::assistant::{Act, Assistant, AssistantCalls as _, HANG, MINUTE, Policy, SUCCEED};

#[simulated::test]
async fn three_nests_use_the_limits_of_the_flock_and_of_each_key_and_exceed_none() {
    let bench = Bench::with_assistants(3).await;
    for id in 0..60 {
        let tenant = ["a", "a", "a", "b", "c", "d"][id as usize % 6];
        bench.request(id, Policy::Limited, tenant, Act::Take(Duration::from_secs(1))).await;
    }
    bench.diary.has("request ends", 60).await;
    assert_eq!([bench.peak(""), bench.peak("a")], [5, 2]);
    assert!(["b", "c", "d"].iter().all(|key| bench.peak(key) <= 2));
}

#[simulated::test]
async fn no_stop_deletion_erasure_or_kill_leaks_a_slot() {
    let mut bench = Bench::with_assistants(3).await;
    for id in 0..5 {
        bench.request(id, Policy::Limited, "a", Act::Hang(1)).await;
        bench.diary.has("request begins", 2.min(id as usize + 1)).await;
    }
    let nest = bench.nest(0);
    nest.stop("assistant-0").await.unwrap();
    bench.diary.has("request begins", 3).await;
    nest.delete("assistant-1").await.unwrap();
    bench.diary.has("request begins", 4).await;
    nest.erase("assistant-2").await.ok();
    nest.erase("assistant-3").await.ok();
    nest.erase("assistant-4").await.ok();
    for id in 10..40 {
        bench
            .request(
                id,
                Policy::Limited,
                &format!("t{}", id % 3),
                Act::Take(Duration::from_secs(1)),
            )
            .await;
    }
    bench.flock.kill(1).await;
    bench.flock.kill(2).await;
    sleep(MINUTE).await;
    let before = bench.starts("").len();
    for id in 50..56 {
        bench
            .request(id, Policy::Limited, ["a", "t0", "t1", "t2", "u", "v"][id as usize % 6], HANG)
            .await;
    }
    sleep(MINUTE).await;
    assert_eq!(bench.starts("").len() - before, 5);
}

#[simulated::test]
async fn no_minute_has_more_attempts_than_the_rates_allow_and_a_test_can_pass_that_time() {
    let bench = Bench::with_assistants(2).await;
    for id in 0..40 {
        bench.request(id, Policy::Paced, ["a", "a", "b", "c", "d"][id as usize % 5], SUCCEED).await;
    }
    bench.flock.advance(5 * MINUTE).await;
    // On a real thread, a job reads the clock a little after its attempt has begun.
    let window = if is_simulated() { MINUTE } else { MINUTE - Duration::from_secs(1) };
    for (tenant, rate, all) in [("", 10, 40), ("a", 4, 16)] {
        let starts = bench.starts(tenant);
        assert_eq!(starts.len(), all);
        assert!(
            starts
                .windows(rate + 1)
                .all(|window_starts| window_starts[rate] - window_starts[0] >= window),
            "{starts:?}"
        );
    }
}

#[simulated::test]
async fn a_bird_whose_jobs_hang_leaves_slots_for_the_others() {
    let bench = Bench::with_assistants(1).await;
    for _ in 0..64 {
        bench.request(1, Policy::Plain, "", HANG).await;
    }
    for _ in 0..64 {
        bench.request(2, Policy::Plain, "", SUCCEED).await;
    }
    bench.diary.has("request ends assistant-2", 64).await;
    assert_eq!(bench.peak("assistant-1"), 48);
}

/// Other keys take all slots, so the jobs of `large` and then that of `small` wait in the store. After a
/// restart, their birds sleep.
async fn behind_a_backlog(others: Act, reminds_after: Option<Duration>) -> Bench {
    let mut bench = Bench::with_assistants(1).await;
    for id in 0..4 {
        bench.request(id, Policy::Narrow, "", others).await;
    }
    for id in 4..=600 {
        if let Some(after) = reminds_after {
            bench.assistant(id).remind(after).await.unwrap().unwrap();
        }
        let (tenant, act) = if id < 600 { ("large", HANG) } else { ("small", SUCCEED) };
        bench.request(id, Policy::Narrow, tenant, act).await;
    }
    assert_eq!(bench.starts("").len(), 4);
    bench.flock.restart_all().await;
    bench
}

#[simulated::test]
async fn one_keys_sleeping_backlog_hides_no_other_key_and_stays_asleep() {
    for reminds_after in [None, Some(HOUR)] {
        let bench = behind_a_backlog(Act::Hang(1), reminds_after).await;
        sleep(Duration::from_secs(10)).await;
        assert_eq!((bench.starts("large").len(), bench.starts("small").len()), (3, 1));
        assert!(bench.flock.nests().next().unwrap().count().await < 200);
    }
}

#[simulated::test]
async fn a_backlog_sleeps_also_on_a_nest_whose_birds_stay_awake() {
    let bench = Bench::with(1, |nest| nest.species::<Assistant>().stay_awake()).await;
    bench.request(0, Policy::Plain, "b", SUCCEED).await;
    for id in 1..=200 {
        bench.request(id, Policy::Paced, "a", SUCCEED).await;
    }
    sleep(Duration::from_secs(140)).await;
    assert!(bench.nest(0).counters().await.idle_ends > 100);
    assert!(bench.nest(0).alive("assistant-0").await.unwrap());
}

#[simulated::test]
async fn the_reminders_of_sleeping_birds_that_wait_with_a_key_fire_in_time() {
    let bench = behind_a_backlog(HANG, Some(MINUTE)).await;
    sleep(MINUTE + Duration::from_secs(2)).await;
    if !is_simulated() {
        // A busy machine needs longer for so many hatches.
        bench.diary.has("reminded", 597).await;
    }
    assert_eq!(bench.diary.lines("reminded").len(), 597);
}

#[simulated::test]
async fn a_job_that_is_put_off_uses_no_attempt_and_casts_no_doubt_until_it_is_too_old() {
    let bench = Bench::with_assistants(1).await;
    bench.request(1, Policy::Once, "a", Act::NotNow(30)).await;
    bench.request(2, Policy::Once, "b", Act::NotNow(u32::MAX)).await;
    bench.flock.advance(HOUR / 4).await;
    assert!(bench.problems().lines().all(|line| line.contains("Once don't succeed")));
    bench.flock.advance(HOUR).await;
    assert_eq!(bench.assistant(1).results().await.unwrap(), [(31, Ok(()))]);
    let pauses: Vec<_> = bench.starts("a").windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(
        pauses.iter().all(|pause| (MINUTE..MINUTE * 5 / 4).contains(pause))
            && pauses[1] != pauses[2],
        "{pauses:?}"
    );
    let failure = bench.assistant(2).results().await.unwrap().remove(0).1.unwrap_err();
    assert_eq!((failure.kind, failure.may_have_run), (FailureKind::OutOfAttempts, false));
    assert!(failure.why.contains("for more than 3600s in all: 429"), "{failure}");
}

#[simulated::test]
async fn a_job_can_put_off_its_key_on_all_nests_and_no_other_key() {
    let bench = Bench::with_assistants(3).await;
    bench.request(0, Policy::Plain, "a", Act::NotNowForKey).await;
    bench.flock.advance(Duration::ZERO).await;
    for id in 1..=20 {
        bench.request(id, Policy::Plain, ["a", "b"][id as usize % 2], SUCCEED).await;
    }
    bench.flock.advance(MINUTE * 9 / 10).await;
    assert_eq!([bench.starts("a").len(), bench.starts("b").len()], [1, 10]);
    bench.flock.advance(MINUTE).await;
    assert_eq!(bench.starts("a").len(), 12);
}

#[simulated::test]
async fn a_short_idle_time_leaves_no_slot_unused() {
    let takes = Duration::from_secs(35);
    let bench =
        Bench::with(3, |nest| nest.species::<Assistant>().idle_after::<Assistant>(SOON)).await;
    for id in 0..6 {
        bench.request(id, Policy::Limited, "a", Act::Take(takes)).await;
    }
    bench.diary.has("request begins", 3).await;
    bench.diary.has("request begins", 6).await;
    let gaps: Vec<_> =
        bench.starts("a").windows(3).map(|three| three[2] - three[0] - takes).collect();
    assert!(gaps.iter().all(|gap| *gap < Duration::from_secs(2)), "{gaps:?}");
    bench.all_asleep().await;
}

/// A build in which the type has no limits.
#[derive(Serialize, Deserialize)]
struct Limited;

impl Job for Limited {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
struct Unlimited {
    _state: Stored<()>,
}

#[species("unlimited", id = u64, jobs(Limited))]
impl Unlimited {}

#[simulated::test]
async fn health_names_a_nest_whose_build_lacks_the_limits() {
    let nests = Arc::new(AtomicUsize::new(0));
    let bench = Bench::with(2, move |nest| match nests.fetch_add(1, Ordering::Relaxed) {
        0 => nest.species::<Assistant>(),
        _ => nest.species::<Unlimited>(),
    })
    .await;
    bench.request(1, Policy::Limited, "a", SUCCEED).await;
    bench.diary.has("request ends", 1).await;
    eventually(async || {
        bench.problems().contains("the nest nest-1 ignores the limits of the jobs Limited")
    })
    .await;
}

#[actix::test]
async fn two_types_of_one_name_are_refused_if_one_has_limits() {
    let started =
        Flock::builder("names").species::<Assistant>().species::<Unlimited>().local().await;
    assert!(matches!(started, Err(StartError::DuplicateJob("Limited"))), "{started:?}");
}
