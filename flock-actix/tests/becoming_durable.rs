//! A rolling deploy that makes an existing species durable.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::OnDemand;
use flock_actix::calls::CallError;
use flock_actix::testing::MemoryStore;
use flock_actix::{Bird, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::common::{PATIENCE, seed, up, wait_until};
use crate::directory::refusal;

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "bool")]
struct IsDurable;

/// The species before and after the deploy.
struct Plain;
struct Durable;

bird!(Plain as "room" { IsDurable });
bird!(Durable as "room", durable { IsDurable });

macro_rules! room {
    ($build:ty, $is_durable:expr) => {
        impl Actor for $build {
            type Context = Context<Self>;
        }

        impl Bird for $build {
            type Args = u64;

            async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
                Ok(Self)
            }
        }

        impl OnDemand for $build {
            fn args(name: &str) -> Option<u64> {
                name.strip_prefix("room-")?.parse().ok()
            }
        }

        impl Handler<IsDurable> for $build {
            type Result = bool;

            fn handle(&mut self, _: IsDurable, _: &mut Context<Self>) -> bool {
                $is_durable
            }
        }
    };
}

room!(Plain, false);
room!(Durable, true);

const ROOMS: usize = 40;

fn bare(name: &str, peer: Option<&Flock>) -> Builder {
    let wait = if peer.is_some() { PATIENCE } else { Duration::ZERO };
    Flock::builder("hotel").name(name).seeds(peer.map(seed)).form_after(wait)
}

fn plain(name: &str, peer: Option<&Flock>) -> Builder {
    bare(name, peer).species::<Plain>()
}

fn durable(name: &str, peer: Option<&Flock>, store: &MemoryStore) -> Builder {
    let nest = bare(name, peer).species::<Durable>().store(store.clone());
    nest.idle_after::<Durable>(Duration::from_millis(100))
}

async fn is_durable(nest: &Flock, room: usize) -> Result<bool, CallError> {
    // A call to a local bird must name the Rust type of that nest's build.
    let name = format!("room-{room}");
    if nest.name().starts_with("new") {
        nest.bird::<Durable>(&name).expect("a name").send(IsDurable).deadline(PATIENCE).await
    } else {
        nest.bird::<Plain>(&name).expect("a name").send(IsDurable).deadline(PATIENCE).await
    }
}

async fn durable_rooms(nest: &Flock) -> BTreeSet<usize> {
    let mut rooms = BTreeSet::new();
    for room in 0..ROOMS {
        rooms.extend(is_durable(nest, room).await.expect("an answer").then_some(room));
    }
    rooms
}

#[simulated::test]
async fn a_bird_that_ran_with_the_store_never_runs_without_it() {
    let (store, old) = (MemoryStore::new(), up(plain("old", None)).await);
    assert_eq!(durable_rooms(&old).await.len(), 0);
    let new = up(durable("new", Some(&old), &store)).await;
    wait_until("birds move", async || !durable_rooms(&old).await.is_empty()).await;
    let stored = durable_rooms(&old).await;
    assert!(new.nests().await.iter().all(|nest| nest.labels.is_empty()));

    // The birds go to sleep, and their only durable host leaves.
    wait_until("all asleep", async || new.local_birds().await.is_empty()).await;
    new.leave().await.expect("it leaves");
    wait_until("it is gone", async || old.nests().await.len() == 1).await;
    for &room in &stored {
        assert_eq!(is_durable(&old, room).await, Err(CallError::NoEligibleNest), "room-{room}");
    }

    let new = up(durable("newer", Some(&old), &store)).await;
    for &room in &stored {
        wait_until("it answers", async || is_durable(&old, room).await == Ok(true)).await;
    }
    old.leave().await.expect("it leaves");
    assert_eq!(durable_rooms(&new).await.len(), ROOMS);
    wait_until("idle birds leave the registry", async || new.count().await == 0).await;
}

#[simulated::test]
async fn a_non_durable_host_joins_during_the_deploy_and_is_refused_after_it() {
    let (store, old) = (MemoryStore::new(), up(plain("old", None)).await);
    let new = up(durable("new", Some(&old), &store)).await;
    let restarted = up(plain("restarted", Some(&new))).await;
    for nest in [old, restarted] {
        nest.leave().await.expect("it leaves");
    }
    wait_until("they are gone", async || new.nests().await.len() == 1).await;
    let caller = up(bare("caller", Some(&new))).await;
    let by_store = plain("late", None).store(store.clone());
    for nest in [plain("late", Some(&new)), plain("late", Some(&caller)), by_store] {
        let text = refusal(nest).await;
        assert!(text.contains("the species is durable in this flock"), "{text}");
    }
    assert_eq!(is_durable(&caller, 1).await, Ok(true));
}
