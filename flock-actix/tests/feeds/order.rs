//! A snapshot and the events after it fit together.

use std::sync::Arc;
use std::time::Duration;

use flock_actix::calls::Chirp;
use flock_actix::feeds::Follow;
use flock_actix::testing::TestFlock;

use crate::bench::{bird_on, catch_up, eventually, flock, metric, next, soon};
use crate::birds::{Add, Board, Count, CountLate, Look};

#[simulated::test]
async fn followers_that_begin_amid_events_see_no_gap_and_no_duplicate() {
    let flock = flock(3).await;
    let (board, mut followers) = (bird_on::<Board>(&flock, 0), Vec::new());
    for n in 0..60 {
        let adding = [(); 2].map(|()| board[1].send(Add(25, 0)).at_once());
        followers.push(soon(board[n % 3].follow(Count)).await.unwrap());
        for added in adding {
            added.await.unwrap();
        }
    }
    for follower in &mut followers {
        assert_eq!(catch_up(follower, None, 3000).await, 1);
    }
    assert_eq!(
        metric(flock.nest(0), r#"flock_feed_events_total{outcome="published"}"#).await,
        3000
    );
    assert_eq!(metric(flock.nest(1), r#"flock_followers{state="following"}"#).await, 20);
    assert_eq!(metric(flock.nest(1), "flock_feed_snapshots_total").await, 20);
    assert_eq!(metric(flock.nest(1), "flock_feed_queue_bytes").await, 0);
}

#[simulated::test]
async fn the_events_of_the_snapshots_own_handler_are_not_repeated() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut follower = soon(board[1].follow(Add(2, 0))).await.unwrap();
    board[0].send(Add(1, 0)).await.unwrap();
    assert_eq!([next(&mut follower).await, next(&mut follower).await], ["start 2", "3"]);
}

#[simulated::test]
async fn events_wait_for_a_snapshot_that_comes_late() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let following = board[1].follow(CountLate).into_future();
    eventually(async || board[0].send(Look).await.unwrap().followers == 1).await;
    board[0].send(Add(1, 0)).await.unwrap();
    let mut follower = soon(following).await.unwrap();
    assert_eq!([next(&mut follower).await, next(&mut follower).await], ["start 0", "1"]);
}

#[simulated::test]
async fn the_followers_on_a_nest_share_one_event() {
    let flock = flock(2).await;
    let (board, mut events) = (bird_on::<Board>(&flock, 0), Vec::new());
    let followers = [soon(board[1].follow(Count)).await, soon(board[1].follow(Count)).await];
    board[0].send(Add(1, 0)).await.unwrap();
    for mut follower in followers.map(Result::unwrap) {
        next(&mut follower).await;
        let Some(Follow::Event(event)) = soon(follower.next()).await else { panic!("no event") };
        events.push(event);
    }
    assert!(Arc::ptr_eq(&events[0], &events[1]));
}

#[simulated::test]
async fn a_bird_stays_awake_until_its_last_follower_is_dropped() {
    let idle = Duration::from_millis(40);
    let flock =
        TestFlock::with(2, move |nest| nest.species::<Board>().idle_after::<Board>(idle)).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut follower = soon(board[1].follow(Count)).await.unwrap();
    let awake =
        async || [flock.nest(0).local_birds().await, flock.nest(1).local_birds().await].concat();
    // Other birds come and go meanwhile.
    for other in (10_000..10_003).map(|id| flock.nest(0).by_id::<Board>(id).unwrap()) {
        other.send(Chirp).await.unwrap();
        eventually(async || !awake().await.contains(other.name())).await;
    }
    board[0].send(Add(1, 0)).await.unwrap();
    assert_eq!([next(&mut follower).await, next(&mut follower).await], ["start 0", "1"]);
    drop(follower);
    eventually(async || awake().await.is_empty()).await;
}
