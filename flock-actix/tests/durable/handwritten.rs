//! A durable species from `bird!` has the defaults and the jobs of one from `#[species]`.

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::bench::*;

/// Starts a job that blocks the card.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
struct Block;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
struct Reasons;

#[derive(Serialize, Deserialize)]
struct FindReason;

impl Job for FindReason {
    type Output = String;

    async fn run(self, _: Attempt) -> Result<String, AttemptError> {
        Ok("stolen".into())
    }
}

/// Defines one build's version of the species `card`.
macro_rules! build {
    ($bird:ident, $state:ident, $field:ident) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $state {
            #[serde(default)]
            $field: Vec<String>,
        }

        struct $bird(Stored<$state>, Diary);

        bird!($bird as "card", durable { Block, Reasons, Done<FindReason> as "found" });

        impl ById for $bird {
            const PREFIX: &str = "card-";
        }

        impl Actor for $bird {
            type Context = Context<Self>;
        }

        impl Bird for $bird {
            type Args = u8;

            async fn hatch(_: u8, bird: &Hatching) -> anyhow::Result<Self> {
                Ok(Self(bird.state()?, bird.data::<Diary>()?.clone()))
            }
        }

        impl Handler<Block> for $bird {
            type Result = Result<(), String>;

            fn handle(&mut self, _: Block, _: &mut Context<Self>) -> Self::Result {
                self.0.run("block", FindReason).map(drop).map_err(|error| error.to_string())
            }
        }

        impl Handler<Done<FindReason>> for $bird {
            type Result = ();

            fn handle(&mut self, done: Done<FindReason>, _: &mut Context<Self>) {
                self.0.write().$field.push(done.result.unwrap());
                self.1.note("found");
                assert!(self.1.lines("found").len() > 1, "the first result meets a panic");
            }
        }

        impl Handler<Reasons> for $bird {
            type Result = Vec<String>;

            fn handle(&mut self, _: Reasons, _: &mut Context<Self>) -> Vec<String> {
                self.0.read().$field.clone()
            }
        }
    };
}

build!(OldCard, OldState, blocks);
build!(NewCard, NewState, reasons);

async fn with_blocked_card() -> TestFlock {
    let diary = Diary::default();
    let shared = diary.clone();
    let flock =
        TestFlock::with(1, move |nest| nest.species::<OldCard>().data(shared.clone())).await;
    let card = flock.nest(0).by_id::<OldCard>(1).unwrap();
    assert_eq!(card.send(Block).await, Ok(Ok(())));
    diary.has("found", 2).await;
    flock
}

#[simulated::test]
async fn a_handler_takes_the_result_of_a_job_once_also_after_a_panic() {
    let mut flock = with_blocked_card().await;
    flock.restart_all().await;
    flock.advance(HOUR).await;
    let card = flock.nest(0).by_id::<OldCard>(1).unwrap();
    assert_eq!(card.send(Reasons).await, Ok(vec!["stolen".into()]));
}

#[simulated::test]
async fn a_renamed_field_keeps_the_bird_from_hatching() {
    let mut flock = with_blocked_card().await;
    flock.deploy(0, |nest| nest.species::<NewCard>().data(Diary::default())).await;
    let reasons = flock.nest(0).by_id::<NewCard>(1).unwrap().send(Reasons).await;
    let Err(CallError::NotHatched { reason }) = reasons else { panic!("{reasons:?}") };
    assert!(reason.contains("renamed"), "{reason}");
}
