//! Schedules that builds declare, change and remove.

use std::time::{Duration, SystemTime};

use flock_actix::birds::Clock;
use flock_actix::check::Verdict;
use flock_actix::nests::StartError;
use flock_actix::reminders::{Cron, Reminder};
use flock_actix::testing::MemoryStore;
use flock_actix::{Bird, Builder, Flock, Hatch, Hatching, Stored, species};

use crate::deploys::{Deploys, has_problem, new_key};
use crate::fields::assert_says;
use crate::waiting::eventually;

const DAY: u64 = 24 * 60;

/// Each firing, with its time in minutes since 1970.
type Runs = Vec<(String, u64)>;

fn minutes(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs() / 60
}

/// Defines a build from its declared schedules, and from those that its `hatch` sets.
macro_rules! build {
    ($bird:ident { $($method:ident: $times:literal),* } $(hatch sets $name:literal: $set:literal)?) => {
        #[derive(Hatch)]
        struct $bird(Stored<Runs>, Clock);

        #[species("nightly")]
        impl $bird {
            $(async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
                let mut me = Self::fill((), bird)?;
                me.0.remind($name, Cron::new($set, "UTC")?)?;
                Ok(me)
            })?

            $(#[schedule($times, zone = "UTC")]
            fn $method(&mut self, due: SystemTime) {
                self.0.write().push((stringify!($method).into(), minutes(due)));
            })*

            fn ring(&mut self, reminder: Reminder) {
                self.0.write().push((format!("reminder {}", reminder.name), minutes(reminder.due)));
            }

            fn remind(&mut self, name: String) -> Result<(), String> {
                self.0.remind(&name, Cron::new("0 9 * * *", "UTC").unwrap()).map_err(|error| error.to_string())
            }

            fn cancel(&mut self, name: String) {
                self.0.cancel_reminder(&name);
            }

            fn take_runs(&mut self) -> (Runs, u64) {
                (std::mem::take(&mut self.0.write()), minutes(self.1.now()))
            }
        }
    };
}

build!(Both { digest: "0 3 * * *", invoices: "0 4 * * *" });
build!(One { digest: "0 3 * * *" });
build!(Renamed { summary: "0 3 * * *" });
build!(Later { digest: "0 5 * * *" });
build!(Twice { digest: "0 3,9 * * *" });
build!(Purge { purge: "0 5 * * *" });
build!(Empty {});
build!(InHatch {} hatch sets "digest": "0 3 * * *");
build!(Wrong { digest: "0 25 * * *" });
build!(Uneven { digest: "*/90 * * * *" });

/// Has no method for reminders.
#[derive(Hatch)]
struct OnlyDigest(Stored<Runs>);

#[species("nightly")]
impl OnlyDigest {
    #[schedule("0 3 * * *", zone = "UTC")]
    fn digest(&mut self) {
        self.0.write().clear();
    }
}

#[derive(Hatch)]
struct Broken(Stored<Runs>, Clock);

#[species("nightly")]
impl Broken {
    #[schedule("0 3 * * *", zone = "UTC")]
    fn digest(&self) -> Result<(), String> {
        Err("a bug".into())
    }

    fn take_runs(&self) -> (Runs, u64) {
        (self.0.read().clone(), minutes(self.1.now()))
    }
}

struct Nights(Deploys);

impl Nights {
    /// It is noon, and nothing has fired since.
    async fn of<B: Bird<Args = ()>>(needs_start: bool) -> Self {
        let nights = Self(Deploys::of::<B>().await);
        if needs_start {
            nights.0.nest().start_or_get::<B>("nightly", ()).await.unwrap();
        }
        eventually(async || nights.0.nest().count().await == 1).await;
        nights.until(12 * 60).await;
        nights
    }

    async fn deploy<B: Bird>(&mut self) {
        self.0.deploy::<B>().await;
        eventually(async || self.0.nest().count().await == 1).await;
    }

    fn bird(&self) -> flock_actix::BirdRef<Both> {
        self.0.nest().bird("nightly").unwrap()
    }

    /// Lets the time pass until this minute of a day. Returns what has fired, with the hours.
    async fn until(&self, minute: u64) -> String {
        let take = async || self.bird().take_runs().once(new_key()).await.unwrap();
        let (mut runs, now) = take().await;
        let span = 1 + (minute + DAY - 1 - now % DAY) % DAY;
        self.0.flock.advance(Duration::from_mins(span)).await;
        runs.extend(take().await.0);
        runs.iter()
            .map(|(name, due)| format!("{name} {}", due % DAY / 60))
            .collect::<Vec<_>>()
            .join(", ")
    }

    async fn night(&self) -> String {
        self.until(12 * 60).await
    }
}

#[simulated::test]
async fn only_the_schedules_in_the_code_fire_and_other_reminders_stay() {
    let mut nights = Nights::of::<Both>(false).await;
    nights.bird().remind("tea".into()).await.unwrap().unwrap();
    assert_eq!(nights.night().await, "digest 3, invoices 4, reminder tea 9");
    nights.deploy::<One>().await;
    assert_eq!(nights.night().await, "digest 3, reminder tea 9");
    nights.deploy::<Empty>().await;
    assert_eq!(nights.night().await, "reminder tea 9");
    nights.deploy::<Both>().await;
    assert_eq!(nights.night().await, "digest 3, invoices 4, reminder tea 9");
    assert_eq!(nights.0.nest().health().problems, []);
    assert_says(
        nights.bird().remind("digest".into()).await.unwrap().unwrap_err(),
        &["choose another"],
    );
}

#[simulated::test]
async fn a_renamed_schedule_fires_each_time_once_through_a_deploy_and_a_rollback() {
    let mut nights = Nights::of::<One>(false).await;
    assert_eq!(nights.until(3 * 60 + 1).await, "digest 3");
    nights.deploy::<Renamed>().await;
    assert_eq!(nights.night().await, "");
    assert_eq!(nights.until(3 * 60 + 1).await, "summary 3");
    nights.deploy::<One>().await;
    assert_eq!(nights.night().await, "");
    assert_eq!(nights.night().await, "digest 3");
}

#[simulated::test]
async fn a_schedule_with_a_new_time_fires_once_in_the_night_of_its_deploy() {
    let mut nights = Nights::of::<One>(false).await;
    assert_eq!(nights.until(4 * 60).await, "digest 3");
    nights.deploy::<Later>().await;
    assert_eq!(nights.night().await, "");
    assert_eq!(nights.night().await, "digest 5");
    assert_eq!(nights.until(4 * 60).await, "");
    nights.deploy::<One>().await;
    assert_eq!(nights.night().await, "digest 3");
    assert_eq!(nights.night().await, "digest 3");
}

#[simulated::test]
async fn a_method_takes_over_the_schedule_that_hatch_has_set_under_its_name_and_gives_it_back() {
    let mut nights = Nights::of::<InHatch>(true).await;
    nights.deploy::<One>().await;
    assert_eq!(nights.night().await, "digest 3");
    assert_eq!(nights.0.nest().health().problems, []);
    nights.deploy::<InHatch>().await;
    assert_eq!(nights.night().await, "reminder digest 3");
}

#[simulated::test]
async fn a_check_asks_for_a_handler_only_for_the_schedules_that_no_method_takes_over() {
    let nights = Nights::of::<InHatch>(true).await;
    let next = || Flock::builder("test").store(nights.0.flock.store().clone());
    let check = async || next().species::<OnlyDigest>().check().await.unwrap();
    assert_eq!(check().await.birds_with(Verdict::Unreadable), 0);
    nights.bird().remind("tea".into()).once(new_key()).await.unwrap().unwrap();
    assert_eq!(check().await.birds_with(Verdict::Unreadable), 1);
}

#[simulated::test]
async fn a_schedule_that_hatch_no_longer_sets_is_named_until_it_is_cancelled() {
    let mut nights = Nights::of::<InHatch>(true).await;
    nights.bird().remind("tea".into()).once(new_key()).await.unwrap().unwrap();
    nights.deploy::<InHatch>().await;
    assert_eq!(nights.night().await, "reminder digest 3, reminder tea 9");
    assert_eq!(nights.0.nest().health().problems, []);
    nights.deploy::<Empty>().await;
    has_problem(
        nights.0.nest(),
        &["the schedule \"digest\", which `hatch` no longer sets", "(nightly)"],
    )
    .await;
    nights.bird().cancel("digest".into()).once(new_key()).await.unwrap();
    eventually(async || nights.0.nest().health().problems.is_empty()).await;
}

#[simulated::test]
async fn a_nest_and_a_check_refuse_a_schedule_that_they_can_not_follow() {
    let builder = || Flock::builder("test").store(MemoryStore::new());
    let error = builder().species::<Wrong>().local().await.unwrap_err();
    assert!(matches!(error, StartError::BadSchedule { .. }), "{error}");
    assert_says(error, &["nightly", "in the method `digest`"]);
    assert_says(builder().species::<Wrong>().check().await.unwrap_err(), &["`digest`"]);
    assert_says(builder().species::<Uneven>().local().await.unwrap_err(), &["every 90 minutes"]);
    let sleepy = builder().species::<One>().idle_after::<One>(Duration::from_secs(1));
    assert_says(sleepy.local().await.unwrap_err(), &["remove `idle_after`"]);
}

#[simulated::test]
async fn an_added_time_fires_on_the_day_of_its_deploy_and_not_after_a_rollback() {
    let mut nights = Nights::of::<One>(false).await;
    assert_eq!(nights.until(4 * 60).await, "digest 3");
    nights.deploy::<Twice>().await;
    assert_eq!(nights.night().await, "digest 9");
    assert_eq!(nights.until(4 * 60).await, "digest 3");
    nights.deploy::<One>().await;
    assert_eq!(nights.night().await, "");
    nights.deploy::<Twice>().await;
    assert_eq!(nights.night().await, "digest 3, digest 9");
}

/// What `B` fires in its first day, if it is deployed at noon after the digest has failed.
async fn after_a_failed_night<B: Bird>() -> String {
    let mut nights = Nights::of::<Broken>(false).await;
    nights.night().await;
    nights.deploy::<B>().await;
    nights.night().await
}

#[simulated::test]
async fn only_the_same_method_makes_up_for_a_run_that_has_failed() {
    assert_eq!(after_a_failed_night::<Purge>().await, "purge 5");
    assert_eq!(after_a_failed_night::<Renamed>().await, "summary 3");
    assert_eq!(after_a_failed_night::<One>().await, "digest 3, digest 3");
    assert_eq!(after_a_failed_night::<Later>().await, "digest 5, digest 5");
}

#[simulated::test]
async fn a_sleeping_bird_gets_the_schedule_that_a_deploy_adds() {
    let mut nights = Nights::of::<One>(false).await;
    let sleepy =
        |nest: Builder| nest.species::<Empty>().idle_after::<Empty>(Duration::from_secs(1));
    nights.0.deploy_as(sleepy).await;
    assert_eq!(nights.night().await, "");
    eventually(async || nights.0.nest().count().await == 0).await;
    nights.deploy::<Purge>().await;
    assert_eq!(nights.night().await, "purge 5");
}
