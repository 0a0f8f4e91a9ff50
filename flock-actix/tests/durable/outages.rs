//! A store that is away, is full, or loses its answers.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::nests::StartError;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Problem};

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

fn store_problem(nest: &Flock) -> Option<String> {
    nest.health().problems.into_iter().find_map(|problem| match problem {
        Problem::StoreFails { why } => Some(why),
        _ => None,
    })
}

#[simulated::test]
async fn a_commit_whose_answer_is_lost_is_repeated_and_takes_effect_once() {
    let flock = TestFlock::with(1, |nest| nest.data(Diary::default()).species::<List>()).await;
    let list = flock.nest(0).by_id::<List>(1).unwrap();
    for number in 0..3 {
        flock.store().lose_answers(2);
        assert_eq!(push(&list, number).await, Ok((0..=number).collect()));
    }
    assert_eq!(flock.store().commits(), 9);
}

#[simulated::test]
async fn a_full_disk_delays_a_change_fails_later_calls_with_its_cause_and_mends_itself() {
    let bench = Bench::new(1).await;
    let (list, mut events) = (bench.list(0, 1), bench.nest(0).events());
    push(&list, 1).await.unwrap();
    bench.store.set(Commits::Fail);
    let delayed = list.send(Do(vec![Push(2)])).deadline(PATIENCE).at_once();
    until(
        &mut events,
        |event| matches!(event, Event::StoreFails { why } if why == "the disk is full"),
    )
    .await;
    assert_eq!(store_problem(bench.nest(0)).as_deref(), Some("the disk is full"));
    assert!(bench.nest(0).metrics().await.contains("\nflock_store_up 0\n"));

    // Reads are held at first. Once the bird has stopped reading its inbox, they fail.
    let refusal = Err(CallError::NotStored { reason: "the disk is full".into() });
    eventually(async || {
        list.send(Do(vec![])).deadline(Duration::from_millis(500)).await == refusal
    })
    .await;
    assert_eq!(push(&list, 3).await, refusal);

    bench.store.set(Commits::Pass);
    assert_eq!(delayed.await, Ok(vec![1, 2]));
    until(&mut events, |event| *event == Event::StoreWorks).await;
    assert_eq!(push(&list, 4).await, Ok(vec![1, 2, 4]));
    assert_eq!(store_problem(bench.nest(0)), None);
    assert!(bench.nest(0).metrics().await.contains("\nflock_store_up 1\n"));
}

#[simulated::test]
async fn while_the_store_is_away_no_bird_starts_from_a_default_and_requests_say_why() {
    let bench = Bench::with(2, |nest| nest.idle_after::<List>(SOON).species::<Sparrow>()).await;
    push(&bench.list(0, 1), 1).await.unwrap();
    bench.all_asleep().await;
    bench.store.memory.set_away(true);
    let (here, there) = (bench.list(0, 1), bench.list(1, 1));
    let start = bench.nest(0).start::<Vault>("vault", "ada".into()).deadline(PATIENCE);
    let stop = bench.nest(0).stop("list-1").deadline(PATIENCE);
    let (here, there, start, stop) = tokio::join!(push(&here, 2), push(&there, 3), start, stop);
    let refusal = Err(CallError::NotStored { reason: "the test store is away".into() });
    assert_eq!((&here, &there), (&refusal, &refusal));
    assert!(
        matches!(&start, Err(RequestError::HatchFailed(why)) if why.contains("away")),
        "{start:?}"
    );
    assert!(matches!(stop, Err(RequestError::Store(_))), "{stop:?}");
    bench.nest(0).start::<Sparrow>("sparrow", false).await.expect("it needs no store");
    bench.nest(0).stop("sparrow").await.expect("it needs no store");

    bench.store.memory.set_away(false);
    assert_eq!(push(&bench.list(1, 1), 4).await, Ok(vec![1, 4]));
    eventually(async || bench.flock.nests().all(|nest| store_problem(nest).is_none())).await;
}

#[simulated::test]
async fn a_bird_holds_a_bounded_number_of_answers_while_its_commit_hangs() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    push(&list, 0).await.unwrap();
    bench.store.set(Commits::Wait);
    let send = |n| list.send(Do(vec![Push(n)])).deadline(PATIENCE).wait_when_full();
    let calls: Vec<_> = (1..1500).map(|n| actix::spawn(send(n).into_future())).collect();
    eventually(async || {
        store_problem(bench.nest(0)).is_some_and(|why| why.contains("hasn't answered"))
    })
    .await;
    let handled = bench.diary.lines("Push").len();
    assert!(handled < 1200, "{handled}");
    bench.store.set(Commits::Pass);
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(read(&list).await.len(), 1500);
}

#[simulated::test]
async fn a_nest_leaves_although_its_store_hangs_and_tells_callers_what_is_unknown() {
    let bench = Bench::with(2, |nest| nest.drain_timeout(Duration::from_millis(200))).await;
    let home = bench.nest(0).nest_for::<List>("list-1", &[]).unwrap();
    let leaver = usize::from(home.as_str() == "nest-1");
    let list = bench.list(1 - leaver, 1);
    push(&list, 1).await.unwrap();
    bench.store.set(Commits::LandAndWait);
    let sent = list.send(Do(vec![Push(2)])).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    let unsent = list.send(Do(vec![Push(3)])).deadline(PATIENCE).at_once();
    bench.diary.has("Push(3)", 1).await;
    assert_eq!(bench.nest(leaver).leave().await.unwrap().left_behind, []);
    assert_eq!(sent.await, Err(CallError::OutcomeUnknown));
    assert!(matches!(unsent.await, Err(CallError::NotStored { .. })));
    bench.store.set(Commits::Pass);
    assert_eq!(read(&list).await, [1, 2]);
}

#[simulated::test]
async fn a_species_and_a_nest_that_do_not_match_are_refused_with_the_remedy() {
    let without = Flock::builder("test").species::<List>().local().await.unwrap_err();
    assert!(matches!(without, StartError::NoStore("list")), "{without}");

    let plain = Flock::builder("test").species::<Sparrow>().local().await.unwrap();
    let start = plain.start::<Sparrow>("sparrow", true).await;
    assert!(
        matches!(&start, Err(RequestError::HatchFailed(why)) if why.contains("isn't durable")),
        "{start:?}"
    );
    assert_eq!(plain.delete("sparrow").await, Err(RequestError::NoStore));
}
