//! Slow followers delay nobody, and whatever is too much is refused with its own error.

use actix::prelude::*;
use flock_actix::calls::{CallError, Chirp};
use flock_actix::feeds::{Feed, Follow, FollowError, Publishes};
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Hatching, bird};

use crate::bench::{bird_on, catch_up, eventually, flock, metric, next, soon};
use crate::birds::{Add, AddAnd, Ballast, Board, Count, Ledger, Look, Pause};

const MIB: usize = 1 << 20;

#[simulated::test]
async fn a_slow_follower_gets_a_new_snapshot_and_delays_nobody() {
    let flock = flock(2).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let mut followers = Vec::new();
    // These are as many as the bird allows, which must not keep one from returning.
    for nest in [0, 1, 1] {
        followers.push(soon(ledger[nest].follow(Count)).await.unwrap());
        assert_eq!(next(followers.last_mut().unwrap()).await, "start 0");
    }
    for count in 1..=20 {
        ledger[0].send(Add(1, MIB / 2)).await.unwrap();
        assert_eq!(next(&mut followers[2]).await, count.to_string());
        assert!(metric(flock.nest(1), "flock_feed_queue_bytes").await <= 8 << 20);
    }
    for slow in &mut followers[..2] {
        assert_eq!(next(slow).await, "start 20");
    }
    assert_eq!(metric(flock.nest(1), "flock_feed_lags_total").await, 1);
}

#[simulated::test]
async fn a_nest_that_falls_behind_gets_new_snapshots_and_calls_go_on() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut follower = soon(board[1].follow(Count)).await.unwrap();
    flock.partition(&[0], &[1]);
    board[0].send(Add(30, MIB / 2)).await.unwrap();
    assert_eq!(metric(flock.nest(0), "flock_feed_lags_total").await, 1);
    assert!(metric(flock.nest(0), "flock_feed_queue_bytes").await < 9 << 20);
    assert!(metric(flock.nest(0), r#"flock_link_queue_bytes{kind="data"}"#).await < 1 << 20);
    flock.heal();
    assert_eq!(board[1].send(Count).await, Ok(30));
    assert!(catch_up(&mut follower, None, 30).await > 1);
}

#[simulated::test]
async fn more_followers_than_an_inbox_holds_begin_at_once_without_overloading_it() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    board[1].send(Pause).await.unwrap();
    let requests: Vec<_> = (0..3000).map(|_| board[1].follow(Count).into_future()).collect();
    let mut followers = Vec::new();
    for request in requests {
        followers.push(soon(request).await.unwrap());
    }
    assert_eq!(board[1].send(Look).await.unwrap().followers, 3000);
    assert_eq!(metric(flock.nest(0), "flock_overloaded_total").await, 0);
    drop(followers);
    eventually(async || board[1].send(Look).await.unwrap().followers == 0).await;
}

#[simulated::test]
async fn an_event_that_is_too_large_is_replaced_by_a_snapshot() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut follower = soon(board[1].follow(Count)).await.unwrap();
    assert_eq!(next(&mut follower).await, "start 0");
    board[0].send(Add(1, MIB)).await.unwrap();
    assert_eq!(next(&mut follower).await, "start 1");
    assert_eq!(metric(flock.nest(0), r#"flock_feed_events_total{outcome="refused"}"#).await, 1);
}

#[simulated::test]
async fn a_follower_beyond_the_limit_is_refused_until_another_has_ended() {
    let flock = flock(2).await;
    let (ledger, mut followers) = (bird_on::<Ledger>(&flock, 0), Vec::new());
    for nest in [0, 1, 1] {
        followers.push(soon(ledger[nest].follow(Count)).await.unwrap());
    }
    let refused = soon(ledger[0].follow(Count)).await.unwrap_err();
    assert_eq!(refused, FollowError::TooManyFollowers { most: 3 });
    followers.pop();
    eventually(async || ledger[0].follow(Count).await.is_ok()).await;
}

#[simulated::test]
async fn snapshots_and_presences_that_are_too_large_are_refused() {
    let flock = flock(2).await;
    let board = &bird_on::<Board>(&flock, 0)[1];
    let refused = soon(board.follow(Ballast(4 * MIB))).await.unwrap_err();
    assert!(matches!(refused, FollowError::Call(CallError::NotEncodable(_))), "{refused}");
    for (name, value) in [(0, 1), (256, 1), (1, 1025)] {
        let follow = board.follow(Count).present_as(&"n".repeat(name), "v".repeat(value));
        assert!(matches!(soon(follow).await, Err(FollowError::BadPresence(_))));
    }
    assert_eq!(board.send(Look).await.unwrap().followers, 0);
    let follow = |n| board.follow(Count).present_as(&format!("{n:0255}"), "v".repeat(1000));
    let requests: Vec<_> = (0..3400).map(|n| follow(n).into_future()).collect();
    let mut outcomes = Vec::new();
    for request in requests {
        outcomes.push(soon(request).await);
    }
    let refusals: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).collect();
    assert!((100..120).contains(&refusals.len()), "{} were refused", refusals.len());
    assert!(refusals.iter().all(|error| **error == FollowError::TooManyPresent));
}

/// Asks for as many feeds as its argument says.
struct Odd(#[expect(dead_code, reason = "it only keeps the feeds")] Vec<Feed<Self>>);

bird!(Odd as "odd" {});

impl Actor for Odd {
    type Context = Context<Self>;
}

impl Bird for Odd {
    type Args = usize;

    async fn hatch(feeds: usize, bird: &Hatching) -> anyhow::Result<Self> {
        assert!(bird.feed::<Board>().is_err(), "it got the feed of another species");
        (0..feeds).map(|_| bird.feed()).collect::<Result<_, _>>().map(Self)
    }
}

impl Publishes for Odd {
    type Event = ();
    type Presence = ();
}

#[simulated::test]
async fn only_a_bird_with_one_feed_can_be_followed() {
    let flock = TestFlock::with(1, |nest| nest.species::<Odd>().species::<Board>()).await;
    let nest = flock.nest(0);
    let none = nest.start::<Odd>("none", 0).await.unwrap();
    assert_eq!(soon(none.follow(Chirp)).await.unwrap_err(), FollowError::NoFeed);
    let two = nest.start::<Odd>("two", 2).await;
    assert!(matches!(&two, Err(RequestError::HatchFailed(why)) if why.contains("one feed")));
    let missing = soon(nest.bird::<Odd>("two").unwrap().follow(Chirp)).await;
    assert_eq!(missing.unwrap_err(), CallError::NoSuchBird.into());
    let other = soon(nest.bird::<Board>("none").unwrap().follow(Count)).await;
    assert!(matches!(other, Err(FollowError::Call(CallError::WrongSpecies { .. }))));
}

#[simulated::test]
async fn only_so_many_followers_recover_at_a_time_and_all_do_in_the_end() {
    let flock = flock(1).await;
    let (nest, mut followers) = (flock.nest(0), Vec::new());
    let ledgers: Vec<_> = (0..2100).map(|id| nest.by_id::<Ledger>(id).unwrap()).collect();
    for ledger in &ledgers {
        followers.push(soon(ledger.follow(Count)).await.unwrap());
        next(followers.last_mut().unwrap()).await;
    }
    // The next instances can't hatch, so their followers' calls stay pending.
    flock.store().set_away(true);
    ledgers.iter().for_each(|ledger| ledger.do_send(AddAnd::Panic));
    eventually(async || metric(nest, r#"flock_followers{state="waiting"}"#).await == 2100).await;
    eventually(async || nest.counters().await.pending_calls >= 2000).await;
    assert!(nest.counters().await.pending_calls <= 2048);
    flock.store().set_away(false);
    for follower in &mut followers {
        assert_eq!(next(follower).await, "start 0");
    }
}

#[simulated::test]
async fn unread_snapshots_stay_within_the_budget_and_their_followers_stay_and_recover() {
    let flock = TestFlock::with(2, |nest| nest.species::<Board>().memory_bytes(4 * MIB)).await;
    let (board, nest, mut followers) = (&bird_on::<Board>(&flock, 0)[1], flock.nest(1), Vec::new());
    for number in 0..20 {
        let follow = board.follow(Ballast(MIB / 4)).present_as(&number.to_string(), String::new());
        followers.push(soon(follow).await.unwrap());
        followers[number].next().await.unwrap();
    }
    // Presence goes out in batches, and the next instance inherits only what has gone out.
    eventually(async || board.send(Look).await.unwrap().present.len() == 20).await;
    board.do_send(AddAnd::Panic);
    eventually(async || metric(nest, "flock_feed_snapshots_total").await == 40).await;
    let unread = metric(nest, "flock_feed_snapshot_bytes").await as usize;
    assert!((MIB / 2..=MIB).contains(&unread), "{unread}");
    assert_eq!(board.send(Look).await.unwrap().present.len(), 20);

    for follower in &mut followers {
        while !matches!(soon(follower.next()).await.unwrap(), Follow::Start { .. }) {}
    }
    assert_eq!(metric(nest, "flock_feed_snapshot_bytes").await, 0);
    let count = board.send(Add(1, 0)).await.unwrap();
    for follower in &mut followers {
        while !matches!(soon(follower.next()).await.unwrap(), Follow::Event(event) if event.0 == count)
        {
        }
    }
    eventually(async || board.send(Look).await.unwrap().followers == 20).await;
    let seen = board.send(Look).await.unwrap();
    assert!(seen.changes.iter().all(|change| !change.starts_with('-')), "{:?}", seen.changes);
}
