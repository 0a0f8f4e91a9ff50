//! Purses, the till that numbers transfers, and the observer that records what leaves the purses.

use std::time::Duration;

use flock_actix::feeds::{Feed, Publishes};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use super::history::{Contents, Effect};
use crate::list::{View, Whole};

/// The view whose column `balance` always sums to zero.
pub const VIEW: &str = "purses";

#[derive(Hatch)]
pub struct Purse {
    contents: Stored<Contents>,
    feed: Feed<Self>,
    flock: Flock,
}

impl Publishes for Purse {
    type Event = u64;
    type Presence = ();
}

#[species("purse", id = usize)]
impl Purse {
    /// Returns the list as it was before.
    pub fn book(&mut self, id: u64, amount: i64) -> View {
        let seen = self.look();
        self.feed.publish(&id);
        let mut contents = self.contents.write();
        contents.list.push(id);
        contents.view = seen.then(id);
        contents.balance += amount;
        seen
    }

    pub fn announce(&mut self, id: u64, seen: View) {
        let effect = Effect { id, seen, job: None };
        let observer = self.flock.by_id::<Observer>(0usize).expect("the name is valid");
        self.contents.run(&id.to_string(), Report(effect.clone())).expect("few jobs wait");
        self.contents.deliver(&observer, Observe { effect }).expect("few messages wait");
    }

    fn reported(&mut self, done: Done<Report>) {
        drop(done);
    }

    /// Like [`Self::book`], but returns the badge. A second call would show a member that its turn is lost.
    pub fn load(&mut self, id: u64, amount: i64) -> Option<usize> {
        self.book(id, amount);
        self.contents.read().badge
    }

    pub fn wear(&mut self, badge: usize) {
        self.contents.write().badge = Some(badge);
    }

    pub fn dissolve(&mut self) -> Contents {
        let contents = self.contents.read().clone();
        self.contents.delete();
        contents
    }

    pub fn absorb(&mut self, id: u64, voucher: Contents) -> View {
        self.contents.write().redeemed.extend(voucher.list);
        self.contents.write().redeemed_badges += u64::from(voucher.badge.is_some());
        self.book(id, voucher.balance)
    }

    /// Panics without a message.
    pub fn burst(&self) {
        std::panic::resume_unwind(Box::new("the purse bursts"));
    }

    pub fn look(&self) -> View {
        self.contents.read().view
    }

    pub fn whole(&self, #[message] _whole: Whole) -> Vec<u64> {
        self.contents.read().list.clone()
    }

    pub fn open_work(&self) -> usize {
        self.contents.outbox_len() + self.contents.jobs().len()
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(super) struct Balance {
    #[key]
    pub(super) purse: u64,
    pub(super) balance: i64,
    pub(super) view: View,
}

#[view("purses", of = Purse)]
fn balances(purse: usize, contents: &Contents) -> Balance {
    Balance { purse: purse as u64, balance: contents.balance, view: contents.view }
}

#[derive(Serialize, Deserialize)]
struct Report(Effect);

impl Job for Report {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new()
        .attempts(1_000)
        .backoff(Duration::from_millis(200), Duration::from_secs(1));

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let effect = Effect { job: Some(attempt.key().into()), ..self.0 };
        Ok(attempt.flock().by_id::<Observer>(0usize)?.observe(effect).await?)
    }
}

#[derive(Hatch)]
pub struct Till {
    numbers: Stored<Vec<(u64, u64)>>,
    /// No undo resets this, so a number is skipped unless the bird hatches again.
    #[hatch(default)]
    next: Option<u64>,
}

#[species("till", id = usize)]
impl Till {
    /// Returns the list of ids as it was before.
    pub fn number(&mut self, id: u64) -> View {
        let seen =
            self.numbers.read().iter().fold(View::default(), |view, entry| view.then(entry.0));
        let number = self.next.unwrap_or(seen.length as u64);
        self.next = Some(number + 1);
        self.numbers.write().push((id, number));
        seen
    }
}

#[derive(Hatch)]
pub(super) struct Observer {
    effects: Stored<Vec<Effect>>,
}

#[species("observer", id = usize)]
impl Observer {
    #[message(type = Observe)]
    fn observe(&mut self, effect: Effect) {
        // A job may make several attempts, but a message must arrive once.
        if effect.job.is_none() || !self.effects.read().contains(&effect) {
            self.effects.write().push(effect);
        }
    }
}

pub fn add_to(nest: Builder) -> Builder {
    nest.species::<Purse>().species::<Till>().species::<Observer>().view::<Balance>()
}
