//! The fields that `derive(Migrate)` leaves out of a snapshot, and fills on the next nest.

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching};
use flock_actix::in_memory::{FenceHandle, Migrate};
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;
use flock_actix::{Builder, Flock, bird};
use serde::{Deserialize, Serialize};

use crate::common::{PATIENCE, start_on, until};

/// Has none of serde's traits, and no default.
#[derive(Clone)]
struct Pool(&'static str);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct Visit;

#[derive(Migrate)]
#[serde(rename_all = "camelCase")]
struct Desk {
    all_visits: u64,
    #[serde(rename = "former", default)]
    renamed: u64,
    #[migrate(data)]
    pool: Pool,
    #[migrate(flock)]
    flock: Flock,
    #[migrate(flock)]
    fence: FenceHandle,
    #[migrate(default)]
    visits_here: u64,
}

/// An earlier build of [`Desk`], which is its own snapshot.
#[derive(Clone, Default, Serialize, Deserialize, Migrate)]
#[serde(rename_all = "camelCase")]
struct OldDesk {
    all_visits: u64,
    former: u64,
    #[serde(skip)]
    visits_here: u64,
}

#[derive(Migrate)]
struct Pair(#[migrate(data)] Pool, u64);

bird!(Desk as "desk", migrates { Visit });
bird!(OldDesk as "desk", migrates { Visit });
bird!(Pair as "pair", migrates { Visit });

macro_rules! species {
    ($species:ty: |$bird:pat_param| $hatch:expr, |$this:ident| $visit:block) => {
        impl Bird for $species {
            type Args = ();
            async fn hatch((): (), $bird: &Hatching) -> anyhow::Result<Self> {
                Ok($hatch)
            }
        }

        impl Actor for $species {
            type Context = Context<Self>;
        }

        impl Handler<Visit> for $species {
            type Result = String;
            fn handle(&mut self, _: Visit, _: &mut Context<Self>) -> String {
                let $this = self;
                $visit
            }
        }
    };
}

species!(Desk: |bird| Self {
    all_visits: 0,
    renamed: 7,
    pool: Pool("none"),
    flock: bird.flock(),
    fence: bird.fence(),
    visits_here: 0,
}, |desk| {
    desk.all_visits += 1;
    desk.visits_here += 1;
    assert!(desk.fence.now().0 > 0);
    let Desk { all_visits, renamed, pool, flock, visits_here, .. } = desk;
    format!("{all_visits} {renamed} {} {} {visits_here}", pool.0, flock.name())
});

species!(OldDesk: |_| Self::default(), |desk| {
    desk.all_visits += 1;
    desk.visits_here += 1;
    format!("{} {} {}", desk.all_visits, desk.former, desk.visits_here)
});

species!(Pair: |_| Self(Pool("none"), 0), |pair| {
    pair.1 += 1;
    format!("{} {}", pair.0.0, pair.1)
});

fn build(pool: &'static str) -> impl Fn(Builder) -> Builder + Send + Sync {
    move |nest| nest.species::<Desk>().species::<Pair>().data(Pool(pool))
}

async fn visit<B: Bird + flock_actix::birds::Hears<Visit>>(nest: &Flock, name: &str) -> String {
    nest.bird::<B>(name).unwrap().send(Visit).deadline(PATIENCE).await.unwrap()
}

#[simulated::test]
async fn a_marked_field_gets_the_value_of_its_new_nest_and_the_others_travel() {
    let mut flock = TestFlock::with(2, build("first")).await;
    flock.deploy(0, build("second")).await;
    let (desk, _) = start_on::<Desk>(&flock, 1, || ()).await;
    let (pair, _) = start_on::<Pair>(&flock, 1, || ()).await;
    assert_eq!(visit::<Desk>(flock.nest(0), &desk).await, "1 7 none nest-1 1");
    assert_eq!(visit::<Pair>(flock.nest(0), &pair).await, "none 1");
    flock.nest(1).leave().await.unwrap();
    assert_eq!(visit::<Desk>(flock.nest(0), &desk).await, "2 7 second nest-0 1");
    assert_eq!(visit::<Pair>(flock.nest(0), &pair).await, "second 2");
}

#[simulated::test]
async fn the_state_survives_a_deploy_from_skipped_to_refilled_fields_and_its_rollback() {
    let old = |nest: Builder| nest.species::<OldDesk>();
    let mut flock = TestFlock::with(2, old).await;
    flock.nest(0).start::<OldDesk>("desk", ()).await.unwrap();
    assert_eq!(visit::<OldDesk>(flock.nest(0), "desk").await, "1 0 1");
    for nest in 0..2 {
        flock.deploy(nest, build("new")).await;
    }
    assert!(visit::<Desk>(flock.nest(0), "desk").await.starts_with("2 0 new"));
    for nest in 0..2 {
        flock.deploy(nest, old).await;
    }
    assert_eq!(visit::<OldDesk>(flock.nest(0), "desk").await, "3 0 1");
}

#[simulated::test]
async fn a_nest_without_the_data_keeps_the_state_and_names_the_type() {
    let mut flock = TestFlock::with(2, build("first")).await;
    flock.deploy(0, |nest| nest.species::<Desk>().species::<Pair>()).await;
    start_on::<Pair>(&flock, 1, || ()).await;
    let mut events = flock.nest(0).events();
    flock.nest(1).leave().await.unwrap();
    let fails =
        |event: &Event| matches!(event, Event::HatchesFail { .. }).then(|| event.to_string());
    let text = until(&mut events, fails).await;
    assert!(text.contains("snapshot is kept") && text.contains("Pool"), "{text}");
}
