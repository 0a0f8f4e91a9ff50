//! Followers get a new snapshot by themselves, unless their bird was stopped.

use flock_actix::BirdRef;
use flock_actix::birds::{ById, Hears};
use flock_actix::calls::CallError;
use flock_actix::feeds::Publishes;
use flock_actix::testing::TestFlock;

use crate::bench::{Follower, bird_on, catch_up, eventually, flock, metric, next, soon};
use crate::birds::{Add, AddAnd, Board, Count, Counted, Ledger};

/// Returns a follower for each reference, which has read its first snapshot.
async fn follow_all<B>(birds: &[BirdRef<B>]) -> Vec<Follower>
where
    B: Publishes<Event = Counted, Presence = String> + Hears<Count>,
{
    let mut followers = Vec::new();
    for bird in birds {
        let mut follower = soon(bird.follow(Count)).await.unwrap();
        assert!(next(&mut follower).await.starts_with("start"));
        followers.push(follower);
    }
    followers
}

async fn all_read(followers: &mut [Follower], items: &[&str]) {
    for follower in followers {
        for item in items {
            assert_eq!(next(follower).await, *item);
        }
    }
}

#[simulated::test]
async fn followers_get_a_new_snapshot_after_a_crash() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut followers = follow_all(&board).await;
    assert_eq!(board[1].send(AddAnd::Panic).await, Err(CallError::Crashed));
    all_read(&mut followers, &["1", "start 0"]).await;
    board[1].send(Add(1, 0)).await.unwrap();
    all_read(&mut followers, &["1"]).await;
}

#[simulated::test]
async fn followers_go_on_through_a_rolling_restart() {
    let mut flock = flock(3).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let (mut follower, mut count) = (soon(ledger[2].follow(Count)).await.unwrap(), 0);
    for old in 0..2 {
        let nest = flock.nest(old).clone();
        let leaving = tokio::spawn(async move { nest.leave().await });
        while !leaving.is_finished() {
            count = ledger[2].send(Add(1, 0)).await.unwrap();
        }
        flock.kill(old).await;
        flock.start_nest(&format!("new-{old}")).await;
    }
    assert_eq!(ledger[2].send(Add(1, 0)).await, Ok(count + 1));
    assert!(catch_up(&mut follower, None, count + 1).await > 1);
}

#[simulated::test]
async fn followers_get_a_new_snapshot_after_a_kill_and_those_of_the_killed_nest_end() {
    let mut flock = flock(3).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let mut followers = follow_all(&ledger).await;
    ledger[1].send(Add(1, 0)).await.unwrap();
    all_read(&mut followers, &["1"]).await;
    flock.kill(0).await;
    all_read(&mut followers[..1], &["Call(Leaving)"]).await;
    all_read(&mut followers[1..], &["start 1"]).await;
    ledger[1].send(Add(1, 0)).await.unwrap();
    all_read(&mut followers[1..], &["2"]).await;
}

#[simulated::test]
async fn both_sides_of_a_partition_get_the_merged_state_after_the_heal() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut followers = follow_all(&board).await;
    flock.partition(&[0], &[1]);
    all_read(&mut followers[1..], &["start 0"]).await;
    eventually(async || flock.nest(0).nests().await.len() == 1).await;
    assert_eq!((board[0].send(Add(1, 0)).await, board[1].send(Add(2, 0)).await), (Ok(1), Ok(2)));
    flock.heal();
    for follower in &mut followers {
        assert!(catch_up(follower, Some(0), 3).await > 0);
    }
}

#[simulated::test]
async fn followers_of_a_durable_bird_that_gets_no_call_see_what_its_rival_has_written() {
    let flock = flock(2).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let mut followers = follow_all(&ledger[..1]).await;
    flock.partition(&[0], &[1]);
    eventually(async || flock.nest(1).nests().await.len() == 1).await;
    assert_eq!(ledger[1].send(Add(2, 0)).await, Ok(2));
    all_read(&mut followers, &["start 2"]).await;
}

#[simulated::test]
async fn a_batch_that_is_lost_with_its_link_comes_again_through_a_third_nest() {
    let flock = flock(3).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut followers = follow_all(&board[1..2]).await;
    // Lets the next pull reach the bird's nest first, so that its answer is what gets lost.
    eventually(async || metric(flock.nest(1), "flock_pending_calls").await == 1).await;
    board[1].send(Count).await.unwrap();
    flock.partition(&[0], &[1]);
    board[0].send(Add(500, 0)).await.unwrap();
    assert_eq!(catch_up(&mut followers[0], Some(0), 500).await, 0);
}

async fn followers_of_a_stopped_bird_are_told<B>(flock: &TestFlock, by_itself: bool)
where
    B: Publishes<Event = Counted, Presence = String> + ById<Args = u64>,
    B: Hears<Count> + Hears<Add> + Hears<AddAnd>,
{
    let bird = bird_on::<B>(flock, 0);
    let mut followers = follow_all(&bird).await;
    let count = if by_itself {
        let count = bird[1].send(Count).await.unwrap();
        bird[1].send(AddAnd::Stop).await.map(|()| count + 1).unwrap()
    } else {
        let count = bird[1].send(Add(1, 0)).await.unwrap();
        flock.nest(1).stop(bird[1].name().as_str()).await.map(|()| count).unwrap()
    };
    all_read(&mut followers, &[&count.to_string(), "stopped"]).await;
    assert_eq!(soon(followers[1].next()).await, None);
    assert_eq!(metric(flock.nest(1), r#"flock_followers{state="following"}"#).await, 0);
}

#[simulated::test]
async fn followers_of_a_stopped_bird_get_its_last_event_and_do_not_start_it_again() {
    for by_itself in [false, true] {
        followers_of_a_stopped_bird_are_told::<Board>(&flock(2).await, by_itself).await;
        followers_of_a_stopped_bird_are_told::<Ledger>(&flock(2).await, by_itself).await;
    }
}

#[simulated::test]
async fn followers_of_a_deleted_bird_are_told() {
    let flock = flock(2).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    ledger[0].send(Add(1, 0)).await.unwrap();
    let mut followers = follow_all(&ledger).await;
    flock.nest(1).delete(ledger[1].name().as_str()).await.unwrap();
    all_read(&mut followers, &["stopped"]).await;
}

#[simulated::test]
async fn followers_of_a_grounded_bird_are_told() {
    let window = std::time::Duration::from_secs(60);
    let flock = TestFlock::with(2, move |nest| nest.species::<Board>().restarts(0, window)).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut followers = follow_all(&board).await;
    board[1].send(AddAnd::Panic).await.unwrap_err();
    all_read(&mut followers, &["1"]).await;
    for follower in &mut followers {
        let end = next(follower).await;
        let reason = "panicked: as ordered (handling AddAnd, at flock-actix/tests/feeds/birds.rs:";
        assert!(end.starts_with(&format!(r#"Call(Grounded {{ reason: "{reason}"#)), "{end}");
    }
}
