//! Followers that are actors or birds.

use actix::prelude::*;
use flock_actix::feeds::{Follow, Forwarding};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};

use crate::bench::{bird_on, eventually};
use crate::birds::{Add, AddAnd, Board, Count, Counted, Look};

/// A bird that mirrors a board's count.
struct Echo {
    board: BirdRef<Board>,
    count: u64,
    following: Option<Forwarding>,
}

bird!(Echo as "echo" { Count });

impl Actor for Echo {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.following = Some(self.board.follow(Count).forward_to(ctx.address().recipient()));
    }
}

impl Bird for Echo {
    type Args = BirdRef<Board>;

    async fn hatch(board: BirdRef<Board>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { board, count: u64::MAX, following: None })
    }
}

impl Handler<Follow<u64, Counted, String>> for Echo {
    type Result = ();

    fn handle(&mut self, item: Follow<u64, Counted, String>, _: &mut Context<Self>) {
        match item {
            Follow::Start { snapshot, .. } => self.count = snapshot,
            Follow::Event(_) => self.count += 1,
            Follow::Presence(_) | Follow::End(_) => {}
        }
    }
}

impl Handler<Count> for Echo {
    type Result = u64;

    fn handle(&mut self, _: Count, _: &mut Context<Self>) -> u64 {
        self.count
    }
}

#[simulated::test]
async fn a_bird_follows_a_bird_until_it_ends() {
    let flock = TestFlock::with(2, |nest| nest.species::<Board>().species::<Echo>()).await;
    let board = bird_on::<Board>(&flock, 0).remove(1);
    let echo = flock.nest(1).start::<Echo>("echo", board.clone()).await.unwrap();
    eventually(async || echo.send(Count).await == Ok(0)).await;
    // These are many more than the actor's mailbox holds.
    board.send(Add(2000, 0)).await.unwrap();
    eventually(async || echo.send(Count).await == Ok(2000)).await;
    board.send(AddAnd::Panic).await.unwrap_err();
    eventually(async || echo.send(Count).await == Ok(0)).await;
    flock.nest(1).stop("echo").await.unwrap();
    eventually(async || board.send(Look).await.unwrap().followers == 0).await;
}
