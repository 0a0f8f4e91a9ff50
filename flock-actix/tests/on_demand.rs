//! Birds that start on their first call and end when idle.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::nests::StartError;
use flock_actix::watching::Event;

use crate::common::{Add, PATIENCE, Retire, counter, lone, until};
use crate::room::{NEVER, Room, SOON, Work, room, rooms};

#[simulated::test]
async fn a_thousand_first_calls_from_three_nests_start_one_bird() {
    let (flock, store) = rooms(3, NEVER).await;
    let call = |n: usize| room(flock.nest(n % 3), 7).send(Add(1)).deadline(PATIENCE).at_once();
    let mut totals = Vec::new();
    for call in (0..1000).map(call).collect::<Vec<_>>() {
        totals.push(call.await.expect("an answer"));
    }
    totals.sort_unstable();
    assert_eq!(totals, (1..=1000).collect::<Vec<_>>());
    assert_eq!(store.get().hatches, 1);
}

#[simulated::test]
async fn a_refused_name_or_a_failed_first_hatch_leaves_no_record() {
    let (flock, store) = rooms(2, NEVER).await;
    store.get().is_down = true;
    for nest in flock.nests() {
        let call = |name| nest.bird::<Room>(name).expect("a name").send(Add(1));
        assert_eq!(call("wp-admin").await, Err(CallError::NoSuchBird));
        assert_eq!(call("room-404").await, Err(CallError::NoSuchBird));
        assert_eq!(
            call("room-1").await,
            Err(CallError::NotHatched { reason: "the store is down".into() })
        );
        assert!(matches!(call("room-panic").await, Err(CallError::NotHatched { .. })));
        flock.eventually(PATIENCE, || async { nest.count().await == 0 }).await;
    }
    store.get().is_down = false;
    assert_eq!(room(flock.nest(0), 1).send(Add(1)).await, Ok(1));
    // This room ends itself before its first message.
    assert_eq!(room(flock.nest(0), 410).send(Add(1)).await, Err(CallError::NoSuchBird));
}

#[simulated::test]
async fn a_call_after_a_stop_or_an_own_end_starts_a_new_bird() {
    for nests in [1, 3] {
        let (flock, _) = rooms(nests, NEVER).await;
        for round in 0..90 {
            let bird = room(flock.nest(round % nests), 7);
            assert_eq!(bird.send(Add(1)).await, Ok(1), "round {round}");
            if round % 2 == 0 {
                flock.nest(round / 3 % nests).stop("room-7").await.expect("it stops");
            } else {
                bird.send(Retire).await.expect("it ends");
            }
        }
    }
}

#[simulated::test]
async fn calls_from_before_a_stop_do_not_bring_the_bird_back() {
    let (flock, store) = rooms(3, NEVER).await;
    for id in 0..20 {
        room(flock.nest(0), id).send(Add(1)).await.expect("it starts");
        let calls: Vec<_> =
            (0..900).map(|n| room(flock.nest(n % 3), id).send(Add(1)).at_once()).collect();
        flock.nest(1).stop(&format!("room-{id}")).await.expect("it stops");
        for call in calls {
            assert!(matches!(call.await, Ok(2..) | Err(CallError::NoSuchBird)));
        }
    }
    assert_eq!(store.get().hatches, 20);
}

#[simulated::test]
async fn two_births_across_a_partition_merge_without_a_conflict() {
    let (flock, _) = rooms(2, NEVER).await;
    let mut events = flock.nest(0).events();
    flock.partition(&[0], &[1]);
    for nest in flock.nests() {
        flock.eventually(PATIENCE, || async { nest.nests().await.len() == 1 }).await;
        for id in 0..10 {
            assert_eq!(room(nest, id).send(Add(1)).await, Ok(1));
        }
    }
    flock.heal();
    for id in 0..10 {
        flock
            .eventually(PATIENCE, || async { room(flock.nest(0), id).send(Add(0)).await == Ok(2) })
            .await;
    }
    flock.nest(0).stop("room-0").await.expect("it stops");
    let next = |event: &Event| {
        matches!(event, Event::Conflict { .. } | Event::Ended(..)).then(|| event.clone())
    };
    assert!(matches!(until(&mut events, next).await, Event::Ended(..)));
}

#[simulated::test]
async fn calls_that_meet_an_idle_end_are_answered_in_order_by_the_next_instance() {
    let (flock, store) = rooms(1, SOON).await;
    let bird = room(flock.nest(0), 7);
    store.get().is_slow = true;
    assert_eq!(bird.send(Add(1)).await, Ok(1));
    store.until(|state| state.saves_begun == 1).await;
    let calls: Vec<_> = (2..50).map(|total| (total, bird.send(Add(1)).at_once())).collect();
    store.get().is_slow = false;
    for (total, call) in calls {
        assert_eq!(call.await, Ok(total));
    }
    flock.eventually(PATIENCE, || async { flock.nest(0).count().await == 0 }).await;
    assert_eq!(flock.nest(0).counters().await.idle_ends, 2);
}

#[simulated::test]
async fn no_call_is_lost_or_doubled_among_idle_ends_and_moves() {
    let (mut flock, store) = rooms(3, Duration::from_millis(4)).await;
    let client = |id: u32| {
        let bird = room(flock.nest(id as usize % 2), id);
        tokio::spawn(async move {
            for total in 1..=150 {
                assert_eq!(bird.send(Add(1)).deadline(PATIENCE).await, Ok(total), "room {id}");
                tokio::time::sleep(Duration::from_millis(total % 25)).await;
            }
        })
    };
    let clients: Vec<_> = (0..30).map(client).collect();
    flock.start_nest("new").await;
    flock.nest(2).leave().await.expect("it leaves");
    for client in clients {
        client.await.expect("all totals are right");
    }
    assert!(store.get().hatches > 60, "birds have been idle");
}

#[simulated::test]
async fn work_a_guard_or_a_client_keeps_a_bird_awake() {
    let (flock, store) = rooms(2, Duration::from_secs(1)).await;
    let nest = flock.nest(0);
    let work = room(nest, 1).send(Work).deadline(PATIENCE).at_once();
    for id in [2, 3] {
        room(nest, id).send(Add(1)).await.expect("it starts");
    }
    let guards =
        [store.keep_awake(2), room(nest, 3).keep_awake(SOON), room(nest, 4).keep_awake(SOON)];
    for id in [5, 0] {
        room(nest, id).send(Add(1)).await.expect("it starts");
        store.until(|state| state.totals.contains_key(&id)).await;
    }
    assert_eq!(store.get().saves_begun, 2);
    assert_eq!(work.await, Ok(()));
    drop(guards);
    store.until(|state| state.totals.keys().eq(&[0, 1, 2, 3, 5])).await;
}

#[simulated::test]
async fn a_guard_that_is_taken_during_the_save_keeps_the_instance() {
    let (flock, store) = rooms(1, SOON).await;
    let bird = room(flock.nest(0), 7);
    store.get().is_slow = true;
    bird.send(Add(1)).await.expect("it starts");
    store.until(|state| state.saves_begun == 1).await;
    let guard = store.keep_awake(7);
    store.get().is_slow = false;
    assert_eq!(bird.send(Add(1)).await, Ok(2));
    assert_eq!(store.get().hatches, 1);
    drop(guard);
    store.until(|state| state.totals.get(&7) == Some(&2)).await;
}

#[simulated::test]
async fn a_bird_that_cannot_save_stays_awake() {
    let (flock, store) = rooms(1, SOON).await;
    let (bird, mut events) = (room(flock.nest(0), 7), flock.nest(0).events());
    store.get().is_slow = true;
    bird.send(Add(1)).await.expect("it starts");
    store.get().is_down = true;
    store.get().is_slow = false;
    until(&mut events, |event| matches!(event, Event::NotSaved { .. }).then_some(())).await;
    assert_eq!(bird.send(Add(1)).await, Ok(2));
    store.get().is_down = false;
    store.until(|state| state.totals.get(&7) == Some(&2)).await;
}

#[simulated::test]
async fn a_started_bird_sleeps_with_its_arguments() {
    let nest = lone("sleep").idle_after::<crate::common::Counter>(SOON).local().await.expect("up");
    nest.start::<crate::common::Counter>("robin", 40).await.expect("it starts");
    let idle = async {
        while nest.counters().await.idle_ends == 0 {
            tokio::time::sleep(SOON).await
        }
    };
    tokio::time::timeout(PATIENCE, idle).await.expect("it becomes idle");
    assert_eq!(counter(&nest, "robin").send(Add(2)).await, Ok(42));

    let missing = lone("sleep").idle_after::<Room>(SOON).local().await;
    assert!(matches!(missing, Err(StartError::MissingSpecies("room"))));
}
