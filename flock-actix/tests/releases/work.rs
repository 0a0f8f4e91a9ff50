//! A reminder, a job, an outbox message or its return waits while the build changes.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::reminders::Due;
use flock_actix::state::Undelivered;
use flock_actix::{Bird, Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::deploys::{Deploys, IsFirstBuild, has_problem, new_key};
use crate::work::first::{AccountCalls, Deposit, Sum};

const HOUR: Duration = Duration::from_secs(3600);

/// The account that refuses each deposit.
const CLOSED: u32 = 9;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Work {
    Reminder,
    Job,
    Message,
    Return,
}

const ALL: [Work; 4] = [Work::Reminder, Work::Job, Work::Message, Work::Return];

/// Defines a build from the type of its work, its message with method and type, the attribute that gives
/// them their first wire names, and further methods. A flock's first build finishes no work.
macro_rules! build {
    ($build:ident: $sum:ident { $($field:ident: $type:ty)? }, $method:ident $message:ident, [$($key:ident)?]
        $($methods:tt)*) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        mod $build {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct $sum {
                pub(super) cents: u64,
                $($field: $type)?
            }

            impl Job for $sum {
                type Output = u64;

                async fn run(self, attempt: Attempt) -> Result<u64, AttemptError> {
                    if attempt.data::<IsFirstBuild>()?.0 {
                        Err(AttemptError::retry_after(HOUR / 2, "not yet"))
                    } else {
                        Ok(self.cents)
                    }
                }
            }

            #[derive(Hatch)]
            pub(super) struct Account {
                cents: Stored<u64>,
                flock: Flock,
                #[hatch(id)]
                id: u32,
                #[hatch(data)]
                is_first: IsFirstBuild,
            }

            #[species("account", id = u32)]
            impl Account {
                pub(super) fn plan(&mut self, work: Work) -> Result<(), MethodError> {
                    let sum = $sum { cents: 500, $($field: <$type>::default())? };
                    let to = |id: u32| self.flock.by_id::<Self>(id);
                    match work {
                        Work::Reminder => self.cents.remind_with("rent", HOUR / 2, &sum)?,
                        Work::Job => drop(self.cents.run("charge", sum)?),
                        Work::Message => self.cents.deliver(&to(2)?, $message { sum })?,
                        Work::Return => self.cents.send(&to(CLOSED)?, $message { sum })?,
                    }
                    Ok(())
                }

                pub(super) fn balance(&self) -> u64 {
                    *self.cents.read()
                }

                #[message(type = $message $(, $key = "Deposit")?)]
                pub(super) fn $method(&mut self, sum: $sum) -> Result<(), MethodError> {
                    self.add(sum.cents)
                }

                $(#[message($key = "Due<Sum>")])?
                fn due(&mut self, due: Due<$sum>) -> Result<(), MethodError> {
                    self.add(due.value.cents)
                }

                $(#[message($key = "Done<Sum>")])?
                fn done(&mut self, done: Done<$sum>) -> Result<(), MethodError> {
                    self.add(done.result.unwrap())
                }

                $(#[message($key = "Undelivered<Deposit>")])?
                fn returned(&mut self, back: Undelivered<$message>) -> Result<(), MethodError> {
                    self.add(back.message.sum.cents)
                }

                $($methods)*
            }

            impl Account {
                fn add(&mut self, cents: u64) -> Result<(), MethodError> {
                    *self.cents.write() += cents;
                    if self.is_first.0 || self.id == CLOSED { Err("not now".into()) } else { Ok(()) }
                }
            }
        }
    };
}

build!(first: Sum {}, deposit Deposit, []);
build!(wider: Sum { note: Option<String> }, deposit Deposit, []);
build!(strict: Sum { currency: String }, deposit Deposit, []);
build!(renamed: Amount {}, credit Credit, []);
build!(pinned: Amount {}, credit Credit, [name]);
build!(aliased: Amount {}, credit Credit, [alias]);
build!(with_both: Money { currency: String }, credit Credit, []
    fn deposit(&mut self, #[message] old: Deposit) -> Result<(), MethodError> {
        self.add(old.sum.cents)
    }

    fn old_due(&mut self, due: Due<Sum>) -> Result<(), MethodError> {
        self.add(due.value.cents)
    }

    fn old_done(&mut self, done: Done<Sum>) -> Result<(), MethodError> {
        self.add(done.result.unwrap())
    }

    fn old_returned(&mut self, back: Undelivered<Deposit>) -> Result<(), MethodError> {
        self.add(back.message.sum.cents)
    }
);

/// 500 cents are on their way in a flock whose first build is `B`.
async fn planned<B: Bird>(work: Work) -> Deploys {
    let flock = Deploys::of::<B>().await;
    flock
        .nest()
        .by_id::<first::Account>(1)
        .unwrap()
        .plan(work)
        .once(new_key())
        .await
        .unwrap()
        .unwrap();
    flock.flock.advance(Duration::from_secs(1)).await;
    flock
}

/// Runs the build `B` for an hour, and returns the cents that have arrived.
async fn run<B: Bird>(flock: &mut Deploys) -> u64 {
    flock.deploy::<B>().await;
    flock.flock.advance(HOUR).await;
    let balance = |id| flock.nest().by_id::<first::Account>(id).unwrap().balance().once(new_key());
    balance(1).await.unwrap() + balance(2).await.unwrap()
}

async fn all_work_arrives<From: Bird, To: Bird>() {
    for work in ALL {
        assert_eq!(run::<To>(&mut planned::<From>(work).await).await, 500, "{work:?}");
    }
}

/// The work of `From` waits under `Stuck`, is reported with the `remedy`, and arrives under `Mended`.
async fn all_work_waits<From: Bird, Stuck: Bird, Mended: Bird>(remedy: fn(&str) -> [&str; 2]) {
    let names = [
        ["the reminder rent of account-1", "\"Due<"],
        ["the job charge of account-1", "Done<"],
        ["account-1", "account-2"],
        ["the returned message from account-1 to account-9", "\"Undelivered<"],
    ];
    for (work, [what, wire_name]) in ALL.into_iter().zip(names) {
        let mut flock = planned::<From>(work).await;
        assert_eq!(run::<Stuck>(&mut flock).await, 0, "{work:?}");
        has_problem(flock.nest(), &[&[what][..], &remedy(wire_name)].concat()).await;
        assert_eq!(run::<Mended>(&mut flock).await, 500, "{work:?}");
    }
}

#[simulated::test]
async fn work_can_gain_a_field_and_lose_it_in_a_rollback() {
    all_work_arrives::<first::Account, wider::Account>().await;
    all_work_arrives::<wider::Account, first::Account>().await;
}

#[simulated::test]
async fn renamed_work_that_keeps_its_wire_name_arrives_in_both_directions() {
    all_work_arrives::<first::Account, pinned::Account>().await;
    all_work_arrives::<pinned::Account, first::Account>().await;
}

#[simulated::test]
async fn renamed_work_waits_and_is_reported_until_it_has_an_alias() {
    all_work_waits::<first::Account, renamed::Account, aliased::Account>(|name| [name, "alias"])
        .await;
}

#[simulated::test]
async fn work_with_a_new_wire_name_waits_after_a_rollback() {
    all_work_waits::<aliased::Account, first::Account, aliased::Account>(|name| [name, "alias"])
        .await;
}

#[simulated::test]
async fn unreadable_work_waits_and_is_reported_until_a_method_takes_its_old_type() {
    all_work_waits::<first::Account, strict::Account, with_both::Account>(|name| {
        [name, "missing field `currency`; give new fields `#[serde(default)]`, or keep a handler"]
    })
    .await;
}
