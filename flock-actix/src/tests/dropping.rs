//! A nest whose last handle is dropped must free everything, whether it leaves or is killed.

use std::sync::Arc;

use actix::{Actor, Context};

use crate::bird;
use crate::testing::MemoryStore;
use crate::tests::birds::*;
use crate::tests::fake::*;
use crate::{Bird, Flock, Hatching, Stored};

/// A durable bird that holds a handle to its flock.
struct Keeper {
    _state: Stored<u64>,
    _flock: Flock,
}

bird!(Keeper as "keeper", durable {});

impl Actor for Keeper {
    type Context = Context<Self>;
}

impl Bird for Keeper {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { _state: bird.state()?, _flock: bird.flock() })
    }
}

#[actix::test]
async fn a_nest_that_is_dropped_with_living_birds_frees_its_memory() {
    for nest in 0..10 {
        let flock = Flock::builder("dropped").species::<Probe>().species::<Keeper>();
        let flock = if nest % 2 == 0 { flock.kill_on_drop() } else { flock };
        let flock = flock.store(MemoryStore::new()).local().await.expect("up");
        flock.start::<Keeper>("keeper", ()).await.expect("it starts");
        for bird in 0..20 {
            let bird = flock.start::<Probe>(&format!("dropped-{nest}-{bird}"), Plan::default());
            assert_eq!(bird.await.expect("it starts").send(Add(1)).await, Ok(1));
        }
        let plane = Arc::downgrade(flock.plane());
        drop(flock);
        until("nothing holds the data plane", || plane.strong_count() == 0).await;
    }
}

#[actix::test]
async fn a_bird_that_ends_long_after_its_nest_has_closed_is_freed() {
    let nest = alone();
    let bird = nest.start::<Probe>("outlives", Plan::default()).await;
    let call = bird.send(ActLater("outlives".into())).at_once();
    until("the call is being handled", || history("outlives").len() == 2).await;
    let name = name("outlives");
    let entry = nest.plane.table.find(name.as_str(), name.hash64()).expect("an entry");
    let entry = Arc::downgrade(&{ entry });
    nest.plane.close();
    drop((bird, call));
    // The open call delays the bird's end until the drain timeout.
    until("nothing holds the entry", || entry.strong_count() == 0).await;
}
