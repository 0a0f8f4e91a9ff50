//! Birds that keep a set of guests, and have no `merge`.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Hatching, Hears};
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, bird};
use serde::{Deserialize, Serialize};

use crate::common::{PATIENCE, wait_until};

pub(crate) struct Lobby<const HAS_STANDBY: bool> {
    guests: Guests,
    checkpoints: Checkpoints,
}

pub(crate) type Checkpointed = Lobby<true>;

/// Its `snapshot` takes the state out of the actor.
pub(crate) type Moving = Lobby<false>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Guests {
    ids: HashSet<u32>,
    names: HashMap<u32, String>,
}

/// Answers with the number of guests.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "usize")]
pub(crate) enum Visit {
    Enter(std::ops::Range<u32>),
    Count,
    /// Takes this long, and changes nothing.
    Linger(Duration),
    Panic,
}

bird!(Checkpointed as "checkpointed", migrates { Visit });
bird!(Moving as "moving", migrates { Visit });

impl ById for Moving {
    const PREFIX: &str = "lobby-";
}

impl<const HAS_STANDBY: bool> Actor for Lobby<HAS_STANDBY> {
    type Context = Context<Self>;
}

macro_rules! hatches {
    ($($species:ty),*) => {$(
        impl Bird for $species {
            type Args = u32;

            async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
                Ok(Self { guests: Guests::default(), checkpoints: bird.checkpoints() })
            }

            /// Lets the bird end when it is idle, although it migrates.
            fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
                Box::pin(async { Ok(()) })
            }
        }
    )*};
}

hatches!(Checkpointed, Moving);

impl<const HAS_STANDBY: bool> Migrate for Lobby<HAS_STANDBY>
where
    Self: Bird,
{
    type Snapshot = Guests;
    const STANDBY: Standby = if HAS_STANDBY { Standby::WHEN_ASKED } else { Standby::OFF };

    fn snapshot(&mut self) -> Guests {
        if HAS_STANDBY { self.guests.clone() } else { std::mem::take(&mut self.guests) }
    }

    fn restore(
        _: Self::Args,
        guests: Result<Guests, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self { guests: guests?, checkpoints: bird.checkpoints() })
    }
}

impl<const HAS_STANDBY: bool> Handler<Visit> for Lobby<HAS_STANDBY> {
    type Result = ResponseFuture<usize>;

    fn handle(&mut self, visit: Visit, _: &mut Context<Self>) -> Self::Result {
        let work: ResponseFuture<()> = match visit {
            Visit::Enter(ids) => {
                self.guests.names.extend(ids.clone().map(|id| (id, id.to_string())));
                self.guests.ids.extend(ids);
                let checkpoint = self.checkpoints.checkpoint();
                Box::pin(async { drop(checkpoint.await) })
            }
            Visit::Count => Box::pin(async {}),
            Visit::Linger(time) => Box::pin(tokio::time::sleep(time)),
            Visit::Panic => panic!("a stale guest"),
        };
        let count = self.guests.ids.len();
        Box::pin(async move {
            work.await;
            count
        })
    }
}

pub(crate) trait AnyLobby: Bird<Args = u32> + Hears<Visit> {}

impl<B: Bird<Args = u32> + Hears<Visit>> AnyLobby for B {}

pub(crate) async fn lobbies(configure: fn(Builder) -> Builder) -> TestFlock {
    TestFlock::with(3, move |nest| configure(nest.species::<Checkpointed>().species::<Moving>()))
        .await
}

pub(crate) async fn visit<B: AnyLobby>(nest: &Flock, name: &str, visit: Visit) -> usize {
    nest.bird::<B>(name).expect("a name").send(visit).deadline(PATIENCE).await.expect("an answer")
}

pub(crate) async fn crash<B: AnyLobby>(nest: &Flock, name: &str) {
    nest.bird::<B>(name).expect("a name").send(Visit::Panic).await.expect_err("it panics");
}

/// A name that nest 2 owns, and whose bird a call starts.
pub(crate) fn on_demand_name(flock: &TestFlock) -> String {
    let is_on_last = |name: &String| {
        flock.nest(0).nest_for::<Moving>(name, &[]).is_ok_and(|nest| nest.as_str() == "nest-2")
    };
    (0..1000).map(|id| format!("lobby-{id}")).find(is_on_last).expect("nest 2 owns a name")
}

/// Cuts nest 2 off, and waits until both sides know it.
pub(crate) async fn split(flock: &TestFlock) {
    flock.partition(&[0, 1], &[2]);
    for (nest, members) in [(0, 2), (1, 2), (2, 1)] {
        wait_until("the flock has split", async || flock.nest(nest).nests().await.len() == members)
            .await;
    }
}
