//! States, entries and arguments whose types change.

use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::reminders::Due;
use flock_actix::state::{OldState, StoredMap, Versioned, versioned};
use flock_actix::store::Store;
use flock_actix::{Bird, Flock, Hatch, Hatching, Stored, species};
use serde::{Deserialize, Serialize};

use crate::deploys::{Deploys, assert_not_hatched, has_problem, new_key};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Euros(u64);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Cents {
    cents: u64,
}

#[versioned]
impl Versioned for Cents {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        let cents = old.decode::<Euros>()?.0.checked_mul(100);
        Ok(Self { cents: cents.ok_or_else(|| anyhow::anyhow!("too much money"))? })
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
enum Phase {
    #[default]
    Open,
}

#[derive(Debug, Default, Serialize, Deserialize)]
enum MorePhases {
    Paid,
    #[default]
    Open,
}

/// Defines a build from the types of its state, of its keys and of its values.
macro_rules! build {
    ($bird:ident, $state:ident, $key:ident, $value:ident) => {
        #[derive(Hatch)]
        struct $bird(Stored<$state>, #[hatch(map = "prices")] StoredMap<$key, $value>);

        #[species("shelf", id = u32)]
        impl $bird {
            fn set(&mut self, state: $state) {
                *self.0.write() = state;
            }

            fn put(&mut self, key: $key, value: $value) {
                self.1.insert(key, value);
            }

            fn show(&self) -> String {
                format!("{:?} {:?}", self.0.read(), self.1.read())
            }
        }
    };
}

build!(First, Phase, u8, Euros);
build!(WithVariant, MorePhases, u8, Euros);
build!(InCents, Phase, u8, Cents);
build!(WithTextKeys, Phase, String, Euros);

macro_rules! shelf {
    ($flock:ident, $build:ident[$id:expr]) => {
        $flock.nest().by_id::<$build>($id).unwrap()
    };
}

async fn show(flock: &Deploys, id: u32) -> Result<String, CallError> {
    shelf!(flock, First[id]).show().once(new_key()).await
}

/// Shelves 1 and 2 have the entry 7 from the first build, and `B` runs now.
async fn filled_before<B: Bird>() -> Deploys {
    let mut flock = Deploys::of::<First>().await;
    for id in [1, 2] {
        shelf!(flock, First[id]).set(Phase::Open).await.unwrap();
        shelf!(flock, First[id]).put(7, Euros(5)).await.unwrap();
    }
    flock.deploy::<B>().await;
    flock
}

#[simulated::test]
async fn a_rollback_stops_only_the_birds_that_have_stored_a_new_variant() {
    let mut flock = filled_before::<WithVariant>().await;
    shelf!(flock, WithVariant[1]).set(MorePhases::Paid).await.unwrap();
    shelf!(flock, WithVariant[2]).set(MorePhases::Open).await.unwrap();
    flock.deploy::<First>().await;
    assert_not_hatched(show(&flock, 1).await, "unknown variant `Paid`");
    assert_eq!(show(&flock, 2).await.unwrap(), "Open {7: Euros(5)}");
    flock.deploy::<WithVariant>().await;
    assert_eq!(show(&flock, 1).await.unwrap(), "Paid {7: Euros(5)}");
}

#[simulated::test]
async fn entries_are_upgraded_once_and_a_rollback_stops_only_the_birds_that_have_written_one() {
    let mut flock = filled_before::<InCents>().await;
    shelf!(flock, InCents[1]).put(8, Cents { cents: 1 }).await.unwrap();
    assert_eq!(show(&flock, 2).await.unwrap(), "Open {7: Cents { cents: 500 }}");
    flock.deploy::<First>().await;
    assert_not_hatched(show(&flock, 1).await, "stored with version 2");
    assert_eq!(show(&flock, 2).await.unwrap(), "Open {7: Euros(5)}");
    flock.deploy::<InCents>().await;
    let both = "Open {7: Cents { cents: 500 }, 8: Cents { cents: 1 }}";
    assert_eq!(show(&flock, 1).await.unwrap(), both);
}

#[simulated::test]
async fn an_entry_whose_upgrade_fails_stays() {
    let mut flock = filled_before::<First>().await;
    shelf!(flock, First[1]).put(7, Euros(u64::MAX)).await.unwrap();
    flock.deploy::<InCents>().await;
    assert_not_hatched(show(&flock, 1).await, "its upgrade has failed: too much money");
    flock.deploy::<First>().await;
    assert_eq!(show(&flock, 1).await.unwrap(), format!("Open {{7: Euros({})}}", u64::MAX));
}

/// Moves the entries to a map with other keys.
struct Moving(StoredMap<String, Euros>);

#[species("shelf", id = u32)]
impl Moving {
    async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let mut old = bird.named_map::<u8, Euros>("prices")?;
        let mut new = bird.named_map("prices by name")?;
        let keys: Vec<_> = old.read().keys().copied().collect();
        for key in keys {
            new.insert(format!("no. {key}"), old.remove(&key).unwrap());
        }
        Ok(Self(new))
    }

    fn show(&self) -> String {
        format!("{:?}", self.0.read())
    }
}

#[simulated::test]
async fn keys_get_another_type_in_another_map_which_a_rollback_leaves_alone() {
    let mut flock = filled_before::<WithTextKeys>().await;
    assert_not_hatched(show(&flock, 1).await, "stays untouched");
    flock.deploy::<Moving>().await;
    assert_eq!(show(&flock, 1).await.unwrap(), r#"{"no. 7": Euros(5)}"#);
    flock.deploy::<First>().await;
    assert_eq!(show(&flock, 1).await.unwrap(), "Open {}");
    shelf!(flock, First[1]).put(8, Euros(6)).await.unwrap();
    flock.deploy::<Moving>().await;
    assert_eq!(show(&flock, 1).await.unwrap(), r#"{"no. 7": Euros(5), "no. 8": Euros(6)}"#);
}

/// Defines a build from the type of its arguments, or of its id.
macro_rules! tag {
    ($bird:ident, $option:ident = $args:ident) => {
        struct $bird(Stored<u8>, $args);

        #[species("tag", $option = $args)]
        impl $bird {
            async fn hatch(args: $args, bird: &Hatching) -> anyhow::Result<Self> {
                Ok(Self(bird.state()?, args))
            }

            fn count(&mut self) -> String {
                *self.0.write() += 1;
                format!("{:?} {}", self.1, self.0.read())
            }
        }
    };
}

tag!(EuroTag, args = Euros);
tag!(CentTag, args = Cents);
tag!(NumberTag, id = u32);
tag!(TextTag, id = String);

async fn count(flock: &Deploys, name: &str) -> Result<String, CallError> {
    flock.nest().bird::<EuroTag>(name).unwrap().count().once(new_key()).await
}

#[simulated::test]
async fn arguments_are_upgraded_and_a_rollback_stops_only_the_birds_that_were_started_since() {
    let mut flock = Deploys::of::<EuroTag>().await;
    flock.nest().start::<EuroTag>("old", Euros(5)).await.unwrap();
    assert_eq!(count(&flock, "old").await.unwrap(), "Euros(5) 1");
    flock.deploy::<CentTag>().await;
    flock.nest().start::<CentTag>("new", Cents { cents: 1 }).await.unwrap();
    assert_eq!(count(&flock, "old").await.unwrap(), "Cents { cents: 500 } 2");
    assert_eq!(count(&flock, "new").await.unwrap(), "Cents { cents: 1 } 1");
    flock.deploy::<EuroTag>().await;
    assert_eq!(count(&flock, "old").await.unwrap(), "Euros(5) 3");
    assert_not_hatched(count(&flock, "new").await, "stored with version 2");
}

#[simulated::test]
async fn the_stored_form_of_a_value_with_a_version_never_changes() {
    let flock = Deploys::of::<CentTag>().await;
    flock.nest().start::<CentTag>("new", Cents { cents: 1 }).await.unwrap();
    count(&flock, "new").await.unwrap();
    let rows = flock.flock.store().load("test", &[BirdName::new("new").unwrap()]).await.unwrap();
    let stored = b"\xc1\x07\0\0\0\x02\x81\xa5cents\x01";
    assert!(rows[0].record.windows(stored.len()).any(|window| window == stored), "{rows:?}");
}

#[simulated::test]
async fn an_id_can_get_another_type_and_a_rollback_reports_the_names_that_it_can_not_reach() {
    let mut flock = Deploys::of::<NumberTag>().await;
    assert_eq!(count(&flock, "tag-7").await.unwrap(), "7 1");
    flock.deploy::<TextTag>().await;
    assert_eq!(count(&flock, "tag-7").await.unwrap(), "\"7\" 2");
    assert_eq!(count(&flock, "tag-x").await.unwrap(), "\"x\" 1");
    flock.deploy::<NumberTag>().await;
    assert_eq!(count(&flock, "tag-7").await.unwrap(), "7 3");
    has_problem(flock.nest(), &["that no id reaches, such as tag-x"]).await;
}

#[derive(Serialize, Deserialize)]
struct Bill(Option<Box<Cents>>);

impl Job for Bill {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
struct Planning(Stored<()>, StoredMap<u8, Bill>, Flock);

#[species("planning", id = u32)]
impl Planning {
    fn plan(&mut self) -> [Option<String>; 3] {
        let (bill, to) = (|| Bill(Some(Box::default())), self.2.by_id::<Self>(2).unwrap());
        [
            self.0
                .remind_with("later", Duration::ZERO, &bill())
                .err()
                .map(|error| error.to_string()),
            self.0.run("charge", bill()).err().map(|error| error.to_string()),
            self.0.deliver(&to, Keep { bill: bill() }).err().map(|error| error.to_string()),
        ]
    }

    #[message(type = Keep)]
    fn keep(&mut self, bill: Bill) {
        self.1.insert(1, bill);
    }

    fn due(&self, _: Due<Bill>) {}

    fn done(&self, _: Done<Bill>) {}
}

#[simulated::test]
async fn a_version_is_refused_where_nothing_would_upgrade_it() {
    let flock = Deploys::of::<Planning>().await;
    let bird = flock.nest().by_id::<Planning>(1).unwrap();
    let in_entry = bird.keep(Bill(Some(Box::default()))).await.err().map(|error| error.to_string());
    for error in bird.plan().await.unwrap().into_iter().chain([in_entry]) {
        assert!(
            error.as_ref().is_some_and(|text| text.contains("Cents` doesn't apply here")),
            "{error:?}"
        );
    }
}
