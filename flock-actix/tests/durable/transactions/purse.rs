//! A bird that uses all that a turn can change, and one with a plain field.

use std::time::Duration;

use actix::{ActorContext as _, AsyncContext as _, Context};
use flock_actix::Builder;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;
use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};

use crate::bench::{Diary, HOUR};

pub(super) type Outcome<T = ()> = Result<T, MethodError>;

/// How far a purse can be overdrawn.
pub(super) const CREDIT: i64 = 1000;

#[derive(Hatch)]
pub(super) struct Purse {
    #[hatch(id)]
    id: u32,
    coins: Stored<i64>,
    notes: StoredMap<u32, String>,
    #[hatch(log = "lines")]
    lines: StoredLog<i64>,
    feed: Feed<Self>,
    #[hatch(data)]
    diary: Diary,
}

impl Publishes for Purse {
    type Event = i64;
    type Presence = ();
}

#[species("purse", id = u32)]
impl Purse {
    fn started(&mut self, _: &mut Context<Self>) {
        self.diary.note(format!("hatched {}", self.id));
    }

    pub(super) fn add(&mut self, coins: i64) -> Outcome<i64> {
        *self.coins.write() += coins;
        self.feed.publish(&coins);
        if self.coins() < -CREDIT { Err("overdrawn".into()) } else { Ok(self.coins()) }
    }

    pub(super) fn coins(&self) -> i64 {
        *self.coins.read()
    }

    pub(super) fn notes(&self) -> usize {
        self.notes.read().len()
    }

    pub(super) fn scribble(&mut self, notes: u32) {
        (0..notes).for_each(|at| _ = self.notes.insert(at, "x".repeat(50_000)));
    }

    /// Uses each participant once.
    pub(super) fn celebrate(&mut self, coins: i64, guest: BirdRef<Self>) -> Outcome {
        self.add(coins)?;
        self.notes.insert(coins as u32, "a feast".into());
        self.lines.push(coins);
        self.coins.remind(&format!("after {coins}"), HOUR)?;
        self.coins.run(&format!("toast {coins}"), Toast)?;
        Ok(self.coins.deliver(&guest, PurseReceiveMessage { coins })?)
    }

    fn receive(&mut self, coins: i64) {
        *self.coins.write() += coins;
    }

    fn reminded(&mut self, _: Reminder) {
        self.diary.note("effect: reminded");
    }

    fn toasted(&mut self, done: Done<Toast>) {
        self.diary.note(format!("effect: {}", done.name));
    }

    pub(super) fn pay_later(&mut self, to: u32) -> Outcome {
        Ok(self.coins.run("pay", Payment { from: self.id, to }).map(drop)?)
    }

    fn paid(&mut self, done: Done<Payment>) {
        self.diary.note(format!("paid: {:?}", done.result.map_err(|it| it.may_have_run)));
    }

    pub(super) fn ring_soon(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(Duration::ZERO, |purse, _| purse.diary.note("rang"));
    }

    pub(super) fn close(&mut self) -> i64 {
        self.coins.delete();
        self.coins()
    }

    pub(super) fn halt(&mut self, ctx: &mut Context<Self>) {
        ctx.stop();
    }

    pub(super) fn burst(&self) {
        panic!("the purse bursts");
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(super) struct Coins {
    #[key]
    id: u32,
    pub(super) coins: i64,
}

#[view("coins", of = Purse)]
fn coins(id: u32, coins: &i64) -> Coins {
    Coins { id, coins: *coins }
}

#[derive(Serialize, Deserialize)]
struct Toast;

impl Job for Toast {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

/// Its first attempt fails after the transaction, and the next follows two hours later.
#[derive(Serialize, Deserialize)]
struct Payment {
    from: u32,
    to: u32,
}

impl Job for Payment {
    type Output = Outcome<i64>;

    async fn run(self, attempt: Attempt) -> Result<Self::Output, AttemptError> {
        let [from, to] = purses(attempt.flock(), [self.from, self.to]);
        let paid = pay(attempt.key(), &from, &to, 5).await?;
        if attempt.number() == 1 {
            Err(AttemptError::retry_after(2 * HOUR, "later"))
        } else {
            Ok(paid)
        }
    }
}

#[derive(Hatch)]
pub(super) struct Numbers {
    last: Stored<u64>,
    #[hatch(default)]
    cached: Option<u64>,
}

#[species("numbers", id = u32)]
impl Numbers {
    pub(super) fn draw(&mut self) -> u64 {
        let next = self.cached.unwrap_or(*self.last.read()) + 1;
        self.cached = Some(next);
        *self.last.write() = next;
        next
    }
}

pub(super) async fn town(nests: usize) -> (TestFlock, Diary) {
    town_with(nests, |nest| nest).await
}

pub(super) async fn town_with(nests: usize, more: fn(Builder) -> Builder) -> (TestFlock, Diary) {
    let diary = Diary::default();
    let shared = diary.clone();
    let describe = move |nest: Builder| {
        more(nest.species::<Purse>().species::<Numbers>().view::<Coins>().data(shared.clone()))
    };
    (TestFlock::with(nests, describe).await, diary)
}

pub(super) fn purses<const N: usize>(nest: &Flock, ids: [u32; N]) -> [BirdRef<Purse>; N] {
    ids.map(|id| nest.by_id(id).unwrap())
}

/// The ids of purses that run on this nest, in the order of their names.
pub(super) fn ids_on<const N: usize>(nest: &Flock) -> [u32; N] {
    let home = |id: &u32| nest.nest_for::<Purse>(&format!("purse-{id}"), &[]).unwrap();
    let mut ids = (100..1000).filter(|id| home(id).as_str() == nest.name());
    std::array::from_fn(|_| ids.next().unwrap())
}

/// Returns what the payer has left. The payee is first, so that an error has something to undo.
pub(super) async fn pay(
    key: &str,
    from: &BirdRef<Purse>,
    to: &BirdRef<Purse>,
    coins: i64,
) -> Result<Outcome<i64>, CallError> {
    let paid = from.transaction("pay", key, &coins).with(to).run(async |tx| {
        tx.call(to.add(coins)).await?;
        tx.call(from.add(-coins)).await
    });
    paid.await
}

/// Asks each purse with a plain call.
pub(super) async fn coins_of<const N: usize>(purses: [&BirdRef<Purse>; N]) -> [i64; N] {
    let mut coins = [0; N];
    for (coins, purse) in coins.iter_mut().zip(purses) {
        *coins = purse.coins().await.unwrap();
    }
    coins
}
