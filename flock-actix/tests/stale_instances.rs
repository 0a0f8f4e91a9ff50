//! Birds that load their state from the user's database and write each change, after a partition has healed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Hears};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::{Add, HOUR, PATIENCE};
use crate::lobby::split;

const ACCOUNTS: u32 = 12;
const AFTER_THE_HEAL: Duration = Duration::from_secs(5);

#[derive(Clone, Default)]
struct Db(Arc<Mutex<BTreeMap<u32, u64>>>);

struct Account<const KIND: u8> {
    id: u32,
    balance: u64,
    ticks: u64,
    db: Db,
}

type Plain = Account<0>;
type Kept = Account<1>;
/// It migrates, and a timer changes and saves its state.
type Game = Account<2>;

/// Answers with how long the instance has run, in ticks, after this time.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Age(Duration);

bird!(Plain as "plain" { Add, Age });
bird!(Kept as "kept", keeps_instance { Add, Age });
bird!(Game as "game" { Add, Age });

macro_rules! accounts {
    ($($species:ty),*) => {$(
        impl ById for $species {
            const PREFIX: &str = "account-";
        }

        impl Bird for $species {
            type Args = u32;

            async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
                let db = bird.data::<Db>()?.clone();
                let balance = *db.0.lock().expect("no panic").entry(id).or_default();
                Ok(Self { id, balance, ticks: 0, db })
            }
        }
    )*};
}

accounts!(Plain, Kept, Game);

impl Migrate for Game {
    type Snapshot = (u64, u64);

    fn snapshot(&mut self) -> (u64, u64) {
        (self.balance, self.ticks)
    }

    fn restore(
        id: u32,
        snapshot: Result<(u64, u64), SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        let (balance, ticks) = snapshot?;
        Ok(Self { id, balance, ticks, db: bird.data::<Db>()?.clone() })
    }
}

impl<const KIND: u8> Actor for Account<KIND> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(Duration::from_secs(1), |account, _| account.ticks += 1);
    }
}

impl<const KIND: u8> Handler<Add> for Account<KIND> {
    type Result = u64;

    fn handle(&mut self, Add(cents): Add, _: &mut Context<Self>) -> u64 {
        self.balance += cents;
        self.db.0.lock().expect("no panic").insert(self.id, self.balance);
        self.balance
    }
}

impl<const KIND: u8> Handler<Age> for Account<KIND> {
    type Result = ResponseFuture<u64>;

    fn handle(&mut self, Age(after): Age, _: &mut Context<Self>) -> Self::Result {
        let ticks = self.ticks;
        Box::pin(async move {
            sleep(after).await;
            ticks
        })
    }
}

trait AnyAccount: Bird<Args = u32> + ById + Hears<Add> + Hears<Age> {}

impl<B: Bird<Args = u32> + ById + Hears<Add> + Hears<Age>> AnyAccount for B {}

/// Adds to each account, and returns the balances.
async fn credit<B: AnyAccount>(nest: &Flock, cents: u64) -> Vec<u64> {
    let mut balances = Vec::new();
    for id in 0..ACCOUNTS {
        let credit = nest.by_id::<B>(id).expect("a name").send(Add(cents));
        balances.push(credit.await.expect("an answer within the default deadline"));
    }
    balances
}

fn each(balance: u64) -> Vec<u64> {
    vec![balance; ACCOUNTS as usize]
}

/// A flock whose accounts have 6 each, and whose nest 2 is cut off.
async fn parted<B: AnyAccount>(configure: fn(Builder) -> Builder) -> TestFlock {
    let db = Db::default();
    let describe = move |nest: Builder| configure(nest.species::<B>().data(db.clone()));
    let flock = TestFlock::with(3, describe).await;
    assert_eq!(credit::<B>(flock.nest(0), 6).await, each(6));
    assert!(!flock.nest(2).local_birds().await.is_empty());
    split(&flock).await;
    flock
}

async fn heal(flock: &TestFlock) {
    flock.heal();
    flock.agree().await;
    sleep(AFTER_THE_HEAL).await;
}

#[simulated::test(virtual_only)]
async fn no_stale_instance_writes_after_a_heal() {
    for (writer, writes_through_the_heal) in [(0, false), (2, false), (0, true), (2, true)] {
        let flock = parted::<Plain>(|nest| nest).await;
        let mut total = 6;
        let mut write = async || {
            total += 1;
            assert_eq!(credit::<Plain>(flock.nest(writer), 1).await, each(total));
        };
        write().await;
        let mut healed = std::pin::pin!(heal(&flock));
        loop {
            tokio::select! {
                biased;
                () = &mut healed => break,
                () = sleep(Duration::from_millis(1)), if writes_through_the_heal => write().await,
            }
        }
        write().await;
    }
}

#[simulated::test(virtual_only)]
async fn a_rival_that_has_gone_to_sleep_long_ago_counts() {
    const IDLE: Duration = Duration::from_secs(10);
    let flock = parted::<Plain>(|nest| nest.idle_after::<Plain>(IDLE)).await;
    let stale = flock.nest(2).local_birds().await;
    assert_eq!(credit::<Plain>(flock.nest(0), 1).await, each(7));
    for _ in 0..20 {
        for name in &stale {
            let bird = flock.nest(2).bird::<Plain>(name.as_str()).expect("a name");
            bird.send(Age(Duration::ZERO)).await.expect("it stays awake");
        }
        sleep(IDLE / 2).await;
    }
    flock.heal();
    flock.agree().await;
    assert_eq!(credit::<Plain>(flock.nest(0), 1).await, each(8));
}

#[simulated::test(virtual_only)]
async fn a_rival_that_is_slow_to_end_holds_up_no_call() {
    let flock = parted::<Plain>(|nest| nest.drain_timeout(PATIENCE)).await;
    assert_eq!(credit::<Plain>(flock.nest(0), 1).await, each(7));
    let slow = |id| flock.nest(0).by_id::<Plain>(id).expect("a name").send(Age(HOUR));
    let stale = flock.nest(2).local_birds().await;
    let is_stale = |id: &u32| stale.iter().any(|name| name.as_str() == format!("account-{id}"));
    let id = (0..ACCOUNTS).find(is_stale).expect("a bird");
    let _slow = slow(id).deadline(HOUR).at_once();
    flock.heal();
    flock.agree().await;
    let credit = flock.nest(2).by_id::<Plain>(id).expect("a name").send(Add(1));
    assert_eq!(credit.await, Ok(8));
}

#[simulated::test(virtual_only)]
async fn a_bird_without_a_rival_or_with_the_word_keeps_its_instance() {
    async fn check<B: AnyAccount>(has_rival: bool) {
        let flock = parted::<B>(|nest| nest.idle_after::<B>(HOUR)).await;
        sleep(PATIENCE).await;
        if has_rival {
            credit::<B>(flock.nest(0), 1).await;
        }
        heal(&flock).await;
        for id in 0..ACCOUNTS {
            let age = flock.nest(0).by_id::<B>(id).expect("a name").send(Age(Duration::ZERO));
            assert!(age.await.expect("an answer") > PATIENCE.as_secs(), "{id}");
        }
    }
    check::<Plain>(false).await;
    check::<Kept>(true).await;
}

#[simulated::test(virtual_only)]
async fn messages_beat_timers_on_either_side() {
    for writer in [0, 2] {
        let flock = parted::<Game>(|nest| nest).await;
        assert_eq!(credit::<Game>(flock.nest(writer), 20).await, each(26));
        sleep(AFTER_THE_HEAL).await;
        heal(&flock).await;
        assert_eq!(credit::<Game>(flock.nest(1), 0).await, each(26));
    }
}
