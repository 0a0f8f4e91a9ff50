//! Callers whose build disagrees with the bird's, or that send nonsense, are refused.

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::feeds::{FollowError, Publishes};
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::bench::{bird_on, flock, next, soon};
use crate::birds::{Add, Board, Count};

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Unheard;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Nonsense(String);

/// Another build's idea of `Board`.
struct OtherBoard;
bird!(OtherBoard as "board" { Unheard, Nonsense as "flock.follow" });

/// Has the species of the calls between the feeds of two nests.
struct PullServer;
bird!(PullServer as "flock.feeds" { Unheard, Nonsense as "flock.pull" });

macro_rules! never_hatches {
    ($($bird:ty),*) => {$(
        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl Bird for $bird {
            type Args = ();

            async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
                anyhow::bail!("no nest has this build")
            }
        }

        impl<M: Message<Result = ()>> Handler<M> for $bird where M: Sent {
            type Result = ();

            fn handle(&mut self, _: M, _: &mut Context<Self>) {}
        }
    )*};
}

trait Sent {}
impl Sent for Unheard {}
impl Sent for Nonsense {}

never_hatches!(OtherBoard, PullServer);

impl Publishes for OtherBoard {
    type Event = ();
    type Presence = u64;
}

#[simulated::test]
async fn what_the_bird_cannot_read_is_refused_and_its_followers_go_on() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let mut follower = soon(board[1].follow(Count)).await.unwrap();
    let (nest, name) = (flock.nest(1), board[1].name().as_str());
    let other = nest.bird::<OtherBoard>(name).unwrap();
    assert_eq!(soon(other.follow(Unheard)).await.unwrap_err(), CallError::NotHeard.into());
    let present = soon(other.follow(flock_actix::calls::Chirp).present_as("ada", 7)).await;
    assert!(matches!(present, Err(FollowError::BadPresence(why)) if why.contains("not decodable")));
    assert!(matches!(other.send(Nonsense("x".into())).await, Err(CallError::NotDecodable(_))));
    let server = nest.bird::<PullServer>(name).unwrap();
    assert_eq!(server.send(Nonsense("x".into())).await, Err(CallError::NotHeard));
    assert_eq!(server.send(Unheard).await, Err(CallError::NotHeard));
    assert_eq!(flock.nest(0).counters().await.bad_frames, 2);
    board[0].send(Add(1, 0)).await.unwrap();
    assert_eq!([next(&mut follower).await, next(&mut follower).await], ["start 0", "1"]);
}
