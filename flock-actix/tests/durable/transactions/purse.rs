//! A bird that uses all that a turn can change, and two with plain fields.

use std::cell::Cell;
use std::time::Duration;

use actix::{ActorContext as _, AsyncContext as _, Context, WrapFuture as _};
use flock_actix::Builder;
use flock_actix::calls::{Call, Cast};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;
use flock_actix::views::{ViewRow, view};
use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};

use crate::bench::{Diary, HOUR};

pub(super) type Outcome<T = ()> = Result<T, MethodError>;

pub(super) const SECOND: Duration = Duration::from_secs(1);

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
    flock: Flock,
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

    /// Leaves a turn that can't be stored.
    pub(super) fn bloat(&mut self) {
        self.notes.insert(0, "x".repeat(2 << 20));
    }

    /// Publishes an event, and changes nothing.
    pub(super) fn chime(&mut self) {
        self.feed.publish(&0);
    }

    #[message(inbox)]
    pub(super) fn jot(&mut self) {
        self.diary.note("effect: jotted");
    }

    pub(super) fn remind_now(&mut self) -> Outcome {
        Ok(self.coins.remind("now", Duration::ZERO)?)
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
        self.diary.note(format!("paid: {:?}", done.result.map_err(|error| error.may_have_run)));
    }

    pub(super) fn ring_soon(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(Duration::ZERO, |purse, _| purse.diary.note("rang"));
    }

    pub(super) fn spawn_note(&mut self, ctx: &mut Context<Self>) {
        let diary = self.diary.clone();
        ctx.spawn(async move { diary.note("spawned") }.into_actor(self));
    }

    /// Sends 1111 coins, in each way that needs no await.
    pub(super) fn tip(&self, to: BirdRef<Self>) {
        to.do_send(PurseAddMessage { coins: 1 });
        self.flock.router().do_send(Cast::new(&to, PurseAddMessage { coins: 10 }));
        self.flock.router().do_send(Call::new(&to, PurseAddMessage { coins: 100 }));
        tokio::spawn(to.add(1000).at_once());
    }

    /// Takes no message for this long.
    pub(super) fn doze(&mut self, time: Duration, ctx: &mut Context<Self>) {
        ctx.wait(tokio::time::sleep(time).into_actor(self));
    }

    pub(super) fn toil(&self, time: Duration) {
        block(time);
    }

    pub(super) fn pay_itself(&mut self, from: u32, is_atomic: bool, ctx: &mut Context<Self>) {
        let [from, own] = purses(&self.flock, [from, self.id]);
        let diary = self.diary.clone();
        let paid = async move {
            let paid =
                from.transaction("pay", "own", &()).run(async |tx| tx.call(own.add(1)).await);
            diary.note(format!("paid: {:?}", paid.await));
        };
        if is_atomic {
            ctx.wait(paid.into_actor(self));
        } else {
            _ = ctx.spawn(paid.into_actor(self));
        }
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
        let paid = from.transaction("pay", attempt.key(), &()).run(async |tx| {
            tx.call(to.add(5)).await?;
            tx.call(from.add(-5)).await
        });
        let paid = paid.await?;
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

    pub(super) fn cached(&self) -> Option<u64> {
        self.cached
    }
}

#[derive(Hatch)]
pub(super) struct Turnstile(#[hatch(default)] Cell<u64>);

#[species("turnstile", id = u32)]
impl Turnstile {
    pub(super) fn pass(&self) -> u64 {
        self.0.replace(self.0.get() + 1)
    }
}

/// Lets time pass without yielding.
pub(super) fn block(time: Duration) {
    if flock_actix::turmoil::is_simulated() {
        _ = tokio::time::advance(time).now_or_never();
    } else {
        std::thread::sleep(time);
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
