//! Followers whose message works at first, and panics when their nest repeats it.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Hears, Wire};
use flock_actix::calls::CallError;
use flock_actix::feeds::{Feed, Follow, FollowError, Publishes};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::bench::{bird_on, catch_up, soon};
use crate::birds::Counted;

/// Has a number of lines. Asking for the lines since a greater number panics.
struct History {
    lines: Stored<u64>,
    feed: Feed<Self>,
}

bird!(History as "history", durable { Set, Since, SinceLater, SinceAlone, SinceApart });

impl Actor for History {
    type Context = Context<Self>;
}

impl Bird for History {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { lines: bird.state()?, feed: bird.feed()? })
    }
}

impl ById for History {
    const PREFIX: &str = "history-";
}

impl Publishes for History {
    type Event = Counted;
    type Presence = String;
}

fn since(lines: u64, first: u64) -> u64 {
    lines.checked_sub(first).expect("the cursor is stale")
}

fn since_later(first: u64) -> ResponseActFuture<History, u64> {
    let pause = fut::wrap_future(tokio::time::sleep(Duration::from_millis(10)));
    Box::pin(pause.map(move |(), bird: &mut History, _| since(*bird.lines.read(), first)))
}

macro_rules! message {
    ($name:ident => $response:ty, $handler:expr) => {
        #[derive(Message, Serialize, Deserialize)]
        #[rtype(result = "u64")]
        struct $name(u64);

        impl Handler<$name> for History {
            type Result = $response;

            fn handle(&mut self, $name(number): $name, _: &mut Context<Self>) -> $response {
                let handler: fn(&mut Self, u64) -> $response = $handler;
                handler(self, number)
            }
        }
    };
}

message!(Since => u64, |bird, first| since(*bird.lines.read(), first));
message!(SinceLater => ResponseActFuture<Self, u64>, |_, first| since_later(first));
message!(SinceAlone => AtomicResponse<Self, u64>, |_, actor| AtomicResponse::new(since_later(actor)));
message!(SinceApart => ResponseFuture<u64>, |bird, first| {
    let lines = *bird.lines.read();
    Box::pin(async move { since(lines, first) })
});
message!(Set => u64, |bird, lines| {
    if lines == *bird.lines.read() + 1 {
        bird.feed.publish(&Counted(lines, Vec::new().into()));
    }
    std::mem::replace(&mut *bird.lines.write(), lines)
});

/// Makes the cursors of some followers on two nests stale, and moves their bird. A single crash that
/// counts would ground it.
async fn only_the_stale_followers_end<M: Wire + Message<Result = u64>>(since: fn(u64) -> M)
where
    History: Hears<M> + Hears<Set> + Hears<Since> + Hears<SinceLater>,
{
    let window = Duration::from_secs(600);
    let flock = TestFlock::with(3, move |nest| nest.species::<History>().restarts(0, window)).await;
    let history = bird_on::<History>(&flock, 0);
    history[1].send(Set(10)).await.unwrap();
    let (mut stale, mut others) = (Vec::new(), Vec::new());
    for bird in history[1..].iter().cycle().take(8) {
        stale.push(soon(bird.follow(since(5))).await.unwrap());
        others.push(soon(bird.follow(since(0))).await.unwrap());
        others.push(soon(bird.follow(SinceLater(0))).await.unwrap());
    }
    history[1].send(Set(0)).await.unwrap();
    flock.nest(0).leave().await.unwrap();

    for follower in &mut stale {
        assert!(matches!(soon(follower.next()).await, Some(Follow::Start { snapshot: 5, .. })));
        let end = Follow::End(FollowError::Call(CallError::Crashed));
        assert_eq!(soon(follower.next()).await, Some(end));
    }
    assert_eq!(history[1].send(Set(1)).await, Ok(0));
    for follower in &mut others {
        catch_up(follower, None, 1).await;
    }

    // A follower's first call is the user's own, and its panic counts.
    assert_eq!(soon(history[1].follow(Since(5))).await.err(), Some(CallError::Crashed.into()));
    assert!(matches!(history[1].send(Since(0)).await, Err(CallError::Grounded { .. })));
}

#[simulated::test]
async fn a_repeated_message_that_panics_ends_its_follower_and_grounds_no_bird() {
    only_the_stale_followers_end(Since).await;
}

#[simulated::test]
async fn a_panic_in_a_later_turn_ends_none_of_the_followers_that_it_interrupts() {
    only_the_stale_followers_end(SinceLater).await;
}

#[simulated::test]
async fn a_panic_in_an_atomic_response_ends_only_its_follower() {
    only_the_stale_followers_end(SinceAlone).await;
}

#[simulated::test]
async fn a_panic_in_a_future_outside_the_bird_is_not_repeated_for_ever() {
    only_the_stale_followers_end(SinceApart).await;
}
