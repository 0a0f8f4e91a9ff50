//! Transactions that follow a script, and share a round on one hot purse.

use std::time::Duration;

use flock_actix::prelude::*;
use flock_actix::transactions::{Transact as _, Transaction};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::waits::frozen_hog;

pub(super) const HOT: u32 = 1;

/// The buyer of the first script. Each buyer's purse keeps its key.
pub(super) const FIRST: u32 = 10;

pub(super) const SELL: Act = Act::Add(HOT, 1);

/// The last number that a method has returned.
pub(super) type Bought = Result<Result<i64, i64>, CallError>;

/// The first number is the id of a purse.
#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Add(u32, i64),
    /// Adds a coin to a purse that isn't named.
    Find(u32),
    Read(u32),
    Name(u32),
    Close(u32),
    Burst(u32),
    Bloat(u32),
    Scribble(u32, u32),
    /// The hot purse tips this one.
    Tip(u32),
    Chime,
    Spawn,
    Draw,
    Sleep(Duration),
    /// A method of the hot purse takes this long.
    Toil(Duration),
    Decline,
    Abandon,
    Panic,
}

pub(super) async fn shop(nests: usize) -> Bench {
    Bench::with(nests, |nest| nest.species::<Purse>().species::<Numbers>()).await
}

impl Bench {
    pub(super) fn purse(&self, id: u32) -> BirdRef<Purse> {
        self.nest(0).by_id(id).unwrap()
    }

    /// Keeps the hot purse busy until these transactions have queued.
    pub(super) async fn together<T>(&self, transactions: impl Future<Output = T>) -> T {
        self.together_after(transactions, async {}).await
    }

    /// Like [`Self::together`]. Something happens while they wait.
    pub(super) async fn together_after<T>(
        &self,
        transactions: impl Future<Output = T>,
        meanwhile: impl Future<Output = ()>,
    ) -> T {
        let hot = self.purse(HOT);
        let hog = frozen_hog(&hot, &self.diary).await;
        let mut transactions = Box::pin(transactions);
        assert!(is_held(&mut transactions).await);
        meanwhile.await;
        drop(hog);
        transactions.await
    }

    pub(super) async fn round(&self, scripts: &[&[Act]]) -> Vec<Bought> {
        self.together(self.buy_all(scripts)).await
    }

    pub(super) async fn buy_all(&self, scripts: &[&[Act]]) -> Vec<Bought> {
        join_all((FIRST..).zip(scripts).map(|(buyer, acts)| self.buy(buyer, acts))).await
    }

    pub(super) async fn buy(&self, buyer: u32, acts: &[Act]) -> Bought {
        use Act::*;
        let begun = self.purse(buyer).transaction("buy", "key", &()).with(&self.purse(HOT));
        let named = acts.iter().fold(begun, |named, act| match *act {
            Add(id, _) | Scribble(id, _) => named.with(&self.purse(id)),
            Read(id) | Name(id) | Close(id) | Burst(id) | Bloat(id) => named.with(&self.purse(id)),
            Draw => named.with(&self.numbers()),
            _ => named,
        });
        let bought = named.run(async |tx| {
            self.diary.note(format!("runs {buyer}."));
            self.act(&tx, acts).await
        });
        bought.await
    }

    pub(super) async fn act(&self, tx: &Transaction, acts: &[Act]) -> Result<i64, i64> {
        let mut last = 0;
        for act in acts {
            match *act {
                Act::Add(id, coins) => {
                    last = tx.call(self.purse(id).add(coins)).await.or(Err(0))?
                }
                Act::Find(id) => last = tx.call(self.purse(id).add(1)).await.or(Err(0))?,
                Act::Read(id) => last = tx.call(self.purse(id).coins()).await,
                Act::Name(_) => {}
                Act::Close(id) => last = tx.call(self.purse(id).close()).await,
                Act::Burst(id) => tx.call(self.purse(id).burst()).await,
                Act::Bloat(id) => tx.call(self.purse(id).bloat()).await,
                Act::Scribble(id, notes) => tx.call(self.purse(id).scribble(notes)).await,
                Act::Tip(id) => tx.call(self.purse(HOT).tip(self.purse(id))).await,
                Act::Chime => tx.call(self.purse(HOT).chime()).await,
                Act::Spawn => tx.call(self.purse(HOT).spawn_note()).await,
                Act::Draw => last = tx.call(self.numbers().draw()).await as i64,
                Act::Sleep(time) => sleep(time).await,
                Act::Toil(time) => tx.call(self.purse(HOT).toil(time)).await,
                Act::Decline => return Err(last),
                Act::Abandon => tx.abandon().await,
                Act::Panic => panic!("the closure bursts"),
            }
        }
        Ok(last)
    }

    fn numbers(&self) -> BirdRef<Numbers> {
        self.nest(0).by_id(1u32).unwrap()
    }

    /// How often the closures of the first buyers have run.
    pub(super) fn closure_runs<const N: usize>(&self) -> [usize; N] {
        std::array::from_fn(|n| self.diary.lines(&format!("runs {}.", FIRST as usize + n)).len())
    }

    /// The commits that were shared, and their members.
    pub(super) async fn rounds(&self) -> (u32, u32) {
        let rounds = self.metric("flock_transaction_rounds_total").await;
        (rounds as u32, self.metric("flock_transaction_round_members_total").await as u32)
    }

    pub(super) async fn stored_coins(&self, id: u32) -> Option<i64> {
        self.nest(0).stored_state(&self.purse(id)).await.unwrap()
    }
}

/// The numbers of those that have succeeded, in ascending order.
pub(super) fn successes(bought: &[Bought]) -> Vec<i64> {
    let mut numbers = Vec::from_iter(bought.iter().flatten().flatten().copied());
    numbers.sort_unstable();
    numbers
}
