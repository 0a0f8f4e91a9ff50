//! Birds that hatch again whenever another instance may have run.

use std::time::Duration;

use actix::prelude::*;
use flock_proto::{BirdState, Fence, Time, Why};
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::bird;
use crate::cluster::delivery::commands::Command;
use crate::cluster::delivery::orders::HatchOrder;
use crate::in_memory::{Migrate, SnapshotError};
use crate::tests::birds::signal;
use crate::tests::fake::*;
use crate::{Bird, Hatching};

/// Knows why it hatched, and with which fencing token.
pub(super) struct Cache(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct Origin;

bird!(Cache as "cache", migrates, rehatches { Origin });

impl Migrate for Cache {
    type Snapshot = String;

    fn snapshot(&mut self) -> String {
        self.0.clone()
    }

    fn restore(
        _: bool,
        origin: Result<String, SnapshotError>,
        _: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self(format!("restored {}", origin?)))
    }

    fn merge(&mut self, _: String) {
        self.0 = "merged".into();
    }
}

impl Actor for Cache {
    type Context = Context<Self>;
}

impl Bird for Cache {
    /// Whether the first attempt waits for the signal with the bird's name, which is never sent.
    type Args = bool;

    async fn hatch(waits: bool, bird: &Hatching) -> anyhow::Result<Self> {
        let origin = format!("{:?} {} {}", bird.why(), bird.attempt(), bird.fence().now().0);
        if waits && bird.attempt() == 1 {
            signal("cache loads").notify_one();
            signal(bird.name().as_str()).notified().await;
        }
        Ok(Self(origin))
    }
}

impl Handler<Origin> for Cache {
    type Result = String;

    fn handle(&mut self, _: Origin, _: &mut Context<Self>) -> String {
        self.0.clone()
    }
}

#[actix::test]
async fn after_a_freeze_the_first_call_is_answered_by_a_new_instance_before_the_core_knows() {
    let nest = alone();
    let cache = nest.start::<Cache>("frozen", false).await;
    assert_eq!(cache.send(Origin).await.as_deref(), Ok("Start 1 1"));
    let freeze = Duration::from_secs(11).as_micros() as u64;
    nest.plane.freeze_detector.tick(Time::from_micros(nest.plane.now().as_micros() - freeze));
    assert_eq!(cache.send(Origin).await.as_deref(), Ok("Superseded 2 1"));
    nest.plane.freeze_detector.tick(nest.plane.now());
    assert_eq!(cache.send(Origin).await.as_deref(), Ok("Superseded 2 1"));
    assert_eq!(nest.crashes("frozen"), 0);
}

#[actix::test]
async fn the_end_of_a_rival_replaces_the_instance_even_without_a_new_token() {
    let nest = alone();
    let cache = nest.start::<Cache>("rivalled", false).await;
    nest.plane.instances().rivalled(&name("rivalled"), Fence(1));
    nest.event(|event| matches!(event, flock_proto::Event::Superseded(_)).then_some(())).await;
    assert_eq!(cache.send(Origin).await.as_deref(), Ok("Superseded 2 1"));
}

#[actix::test]
async fn a_hatch_that_may_have_loaded_too_early_begins_anew() {
    let nest = alone();
    nest.plane.instances().hatch(nest.order::<Cache>("loading", &true, 1));
    signal("cache loads").notified().await;
    nest.plane.instances().set_fence(&name("loading"), Fence(1), Fence(5));
    assert_eq!(nest.bird::<Cache>("loading").send(Origin).await.as_deref(), Ok("Superseded 2 5"));
}

#[actix::test]
async fn a_snapshot_is_restored_only_if_no_other_instance_has_run() {
    let nest = alone();
    let bytes = codec::encode_plainly(&"elsewhere").unwrap().into();
    let state = BirdState { bytes, history: Default::default() };
    let placeholder = BirdState { bytes: Default::default(), ..state.clone() };
    for (bird, snapshot, merges, origin) in [
        ("moved", &state, vec![], "restored elsewhere"),
        ("outdated", &placeholder, vec![], "Superseded 1 1"),
        ("doubled", &state, vec![placeholder.clone()], "Superseded 1 1"),
    ] {
        let (snapshot, start) = (Some(snapshot.clone()), nest.order::<Cache>(bird, &false, 1));
        nest.plane.instances().hatch(HatchOrder { why: Why::Move, snapshot, merges, ..start });
        assert_eq!(nest.bird::<Cache>(bird).send(Origin).await.as_deref(), Ok(origin));
    }
    nest.plane.instances().send_command(&name("moved"), Fence(1), Command::Merge(state));
    assert_eq!(nest.bird::<Cache>("moved").send(Origin).await.as_deref(), Ok("Superseded 2 1"));
}
