//! Hatches that fail for a while, for example because a database is down.

use std::time::{Duration, Instant};

use flock_proto::{Event, Input, Why};

use crate::base::error::CallError;
use crate::cluster::delivery::settings::Settings;
use crate::engine::calls::bird_ref::BirdRef;
use crate::tests::birds::*;
use crate::tests::fake::*;

/// Creates a nest whose initial backoff after a failed hatch is `millis`.
fn backing_off(millis: u64) -> Plane {
    with_settings(Settings { backoff: Duration::from_millis(millis), ..settings() })
}

/// Hatches a bird with `Why::NestLost`, as if the bird's previous nest had died. A failed hatch is
/// then retried, which it wouldn't be for a new bird.
fn hatch(nest: &Plane, name: &str, plan: &Plan) -> BirdRef<Probe> {
    nest.hatch_probe(name, plan, 1, Why::NestLost);
    nest.bird(name)
}

fn outages(nest: &Plane) -> (usize, usize) {
    let events = nest.events();
    let count = |which: fn(&Event) -> bool| events.iter().filter(|event| which(event)).count();
    let begun = count(|event| matches!(event, Event::HatchesFail { .. }));
    (begun, count(|event| matches!(event, Event::HatchesWork { .. })))
}

#[actix::test]
async fn failed_hatches_are_retried_beyond_the_restart_limit() {
    let nest = backing_off(1);
    let wren = hatch(&nest, "store-away", &plan(Fault::HatchError, 9));
    assert_eq!(wren.send(Add(1)).await, Ok(1), "the call waits for a successful hatch");
    assert_eq!(history("store-away").len(), 10);
    assert_eq!(nest.crashes("store-away"), 0);
}

#[actix::test]
async fn panics_in_hatch_ground_a_bird() {
    let nest = backing_off(1);
    let wren = hatch(&nest, "store-panics", &plan(Fault::HatchPanic, usize::MAX));
    let outcome = wren.send(Add(1)).await;
    assert!(matches!(outcome, Err(CallError::Grounded { .. })), "{outcome:?}");
}

#[actix::test]
async fn an_outage_causes_one_warning_for_all_birds() {
    let nest = backing_off(100);
    let names: Vec<_> = (0..40).map(|n| format!("outage-{n}")).collect();
    let birds: Vec<_> =
        names.iter().map(|name| hatch(&nest, name, &plan(Fault::HatchError, 2))).collect();
    for bird in birds {
        assert_eq!(bird.send(Add(1)).await, Ok(1));
    }
    until("the outage is over", || outages(&nest) == (1, 1)).await;
}

#[actix::test]
async fn a_call_to_a_bird_that_cannot_hatch_fails_with_the_reason() {
    let nests = planes(2, settings());
    let name = name_of(&nests[0], 2, "away");
    let here = hatch(&nests[1], name.as_str(), &plan(Fault::HatchError, usize::MAX));
    let there = nests[0].bird::<Probe>(name.as_str());
    for bird in [here, there] {
        let (begun, within) = (Instant::now(), Duration::from_millis(1500));
        let Err(CallError::NotHatched { reason }) = bird.send(Add(1)).deadline(within).await else {
            panic!("the call should fail with `NotHatched`")
        };
        assert_eq!(reason, "no luck");
        assert!(begun.elapsed() >= within / 2, "the call waits for its deadline");
    }
    assert_eq!(nests[1].plane.why_retrying(&name).as_deref(), Some("no luck"));
    assert_eq!(nests[0].plane.pending_calls().len(), 0);
}

#[actix::test]
async fn a_hatch_can_report_that_the_bird_is_gone() {
    let nest = alone();
    let wren = hatch(&nest, "row-deleted", &plan(Fault::HatchGone, usize::MAX));
    nest.ended("row-deleted").await;
    assert_eq!(wren.send(Add(1)).await, Err(CallError::NoSuchBird));
    assert_eq!(history("row-deleted").len(), 1);
}

#[actix::test]
async fn a_bird_that_cannot_hatch_can_be_stopped_and_can_move() {
    let nest = backing_off(60_000);
    let names = ["away-stopped", "away-moved"].map(name);
    for name in &names {
        hatch(&nest, name.as_str(), &plan(Fault::HatchError, usize::MAX));
        until("the hatch has failed", || nest.plane.why_retrying(name).is_some()).await;
    }
    nest.stop("away-stopped");
    nest.ended("away-stopped").await;
    nest.depart("away-moved");
    nest.wait_for_input(|input| matches!(input, Input::Departed { .. }).then_some(())).await;
}

#[actix::test]
async fn hatches_that_hang_do_not_keep_others_from_hatching() {
    let nest = alone();
    for n in 0..600 {
        hatch(&nest, &format!("hangs-{n}"), &plan(Fault::HatchForEver, 1));
    }
    assert_eq!(hatch(&nest, "behind-them", &Plan::default()).send(Add(1)).await, Ok(1));
}
