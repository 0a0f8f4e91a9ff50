//! Hand-written handlers beside the methods of their bird.

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::{Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::bench::{Bench, PATIENCE, eventually};

#[derive(Hatch)]
struct Auction {
    bid: Stored<u64>,
    #[hatch(default)]
    polls: Vec<oneshot::Sender<u64>>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct NextBid;

#[species("auction", id = u64, handlers(NextBid))]
impl Auction {
    fn polls(&self) -> usize {
        self.polls.len()
    }

    /// Tells one poll of a bid that is undone. Another thread answers the other poll meanwhile.
    fn bad_bid(&mut self) -> Result<(), String> {
        *self.bid.write() = 9;
        self.polls.remove(0).send(9).unwrap();
        let other = self.polls.remove(0);
        std::thread::spawn(move || other.send(0)).join().unwrap().unwrap();
        Err("too late".into())
    }
}

impl Handler<NextBid> for Auction {
    type Result = ResponseActFuture<Self, u64>;

    fn handle(&mut self, _: NextBid, _: &mut Context<Self>) -> Self::Result {
        let (poll, bid) = oneshot::channel();
        self.polls.push(poll);
        Box::pin(async { bid.await.unwrap() }.into_actor(self))
    }
}

#[simulated::test]
async fn an_undone_turn_fails_the_call_that_it_has_woken_and_no_other() {
    let bench = Bench::with(1, |nest| nest.species::<Auction>()).await;
    let (auction, mut polls) = (bench.nest(0).by_id::<Auction>(1).unwrap(), Vec::new());
    for count in 1..=2 {
        polls.push(actix::spawn(auction.send(NextBid).deadline(PATIENCE)));
        eventually(async || auction.polls().await == Ok(count)).await;
    }
    // A commit makes the bird yield, so that both futures have begun to wait.
    auction.polls().once("yield").await.unwrap();

    assert_eq!(auction.bad_bid().await, Ok(Err("too late".into())));

    assert_eq!(polls.remove(0).await.unwrap(), Err(CallError::Interrupted));
    assert_eq!(polls.remove(0).await.unwrap(), Ok(0));
}
