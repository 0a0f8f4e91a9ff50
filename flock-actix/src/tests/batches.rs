//! Birds that are started in one batch.

use flock_proto::{Input, SpeciesId};

use crate::tests::birds::*;
use crate::tests::fake::*;

impl Plane {
    fn start_together(&self, birds: &[String], on_started: OnStarted, before: impl FnOnce()) {
        let order = |name: &String| self.order::<QuickHatch>(name, &on_started, 1);
        let orders =
            birds.iter().filter_map(|name| self.plane.instances().add_instance(order(name)));
        let orders: Vec<_> = orders.collect();
        before();
        self.plane.instances().start_instances(orders);
    }

    /// What was reported to the nest's core about this bird, in order.
    fn reports_about(&self, bird: &str) -> Vec<&'static str> {
        self.all(|input| match input {
            Input::Hatched { name, .. } if name.as_str() == bird => Some("hatched"),
            Input::HatchFailed { name, .. } if name.as_str() == bird => Some("not hatched"),
            Input::Ended { name, .. } if name.as_str() == bird => Some("ended"),
            _ => None,
        })
    }
}

fn names(stem: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{stem}-{n}")).collect()
}

#[actix::test]
async fn hatches_are_reported_to_the_core_in_batches() {
    let nest = alone();
    let birds = names("sparrow", 40);
    nest.start_together(&birds, OnStarted::None, || ());
    for bird in &birds {
        nest.hatched(bird, 1).await;
        assert_eq!(nest.bird::<QuickHatch>(bird).send(Add(1)).await, Ok(1));
    }
    assert_eq!(nest.batch_sizes(), [16, 16, 8]);
}

#[actix::test]
async fn a_slow_hatch_delays_no_other() {
    let nest = alone();
    let order = nest.order::<Probe>("sluggard", &plan(Fault::HatchForEver, 9), 1);
    let slow = nest.plane.instances().add_instance(order);
    let quick = ["early-riser", "another"].map(|name| {
        let order = nest.order::<QuickHatch>(name, &OnStarted::None, 1);
        nest.plane.instances().add_instance(order)
    });
    nest.plane.instances().start_instances([slow].into_iter().chain(quick).flatten());
    nest.hatched("early-riser", 1).await;
    nest.hatched("another", 1).await;
    assert_eq!(nest.bird::<QuickHatch>("another").send(Add(1)).await, Ok(1));
    assert_eq!(nest.batch_sizes(), [2]);
}

#[actix::test]
async fn the_core_learns_of_each_hatch_before_the_end_of_the_bird() {
    let nest = alone();
    let birds = names("mayfly", 10);
    let mut stops = Vec::new();
    nest.start_together(&birds, OnStarted::None, || {
        let stop = |name: &String| nest.bird::<QuickHatch>(name).send(Stop).at_once();
        stops.extend(birds.iter().map(stop));
    });
    for (bird, stop) in birds.iter().zip(stops) {
        assert_eq!(stop.await, Ok(()));
        nest.ended(bird).await;
        assert_eq!(nest.reports_about(bird), ["hatched", "ended"], "{bird}");
    }
}

#[actix::test]
async fn calls_that_waited_are_handled_as_soon_as_the_bird_runs() {
    let nest = alone();
    let birds = names("waited-for", 3);
    let mut calls = Vec::new();
    nest.start_together(&birds, OnStarted::None, || {
        let call = |name: &String| nest.bird::<QuickHatch>(name).send(Add(7)).at_once();
        calls.extend(birds.iter().map(call));
    });
    for call in calls {
        assert_eq!(tokio::time::timeout(PATIENCE, call).await, Ok(Ok(7)));
    }
}

#[actix::test]
async fn a_bird_that_stops_or_panics_in_started_is_reported_at_once() {
    let nest = alone();
    let (stops, panics) = (names("stops", 3), names("panics", 3));
    nest.start_together(&stops, OnStarted::Stops, || ());
    nest.start_together(&panics, OnStarted::Panics, || ());
    for bird in &stops {
        nest.ended(bird).await;
        assert_eq!(nest.reports_about(bird), ["hatched", "ended"], "{bird}");
    }
    for bird in &panics {
        assert!(nest.hatch_failed(bird).await.contains("started"));
        assert_eq!(nest.reports_about(bird), ["not hatched"], "{bird}");
    }
}

#[actix::test]
async fn a_bird_that_cannot_start_is_reported_and_affects_no_other() {
    let nest = alone();
    let elder = nest.start::<QuickHatch>("elder", OnStarted::None).await;
    let [first, mut broken, last] =
        ["first", "broken", "last"].map(|name| nest.order::<QuickHatch>(name, &OnStarted::None, 1));
    broken.species = SpeciesId::of(NEVER_BEGINS);
    let orders = [first, broken, last].map(|order| nest.plane.instances().add_instance(order));
    nest.plane.instances().start_instances(orders.into_iter().flatten());
    nest.hatched("last", 1).await;
    assert_eq!(nest.reports_about("broken"), ["not hatched"]);
    nest.start::<QuickHatch>("later", OnStarted::None).await;
    assert_eq!(elder.send(Add(1)).await, Ok(1));
    assert_eq!(nest.reports_about("elder"), ["hatched"], "the bird keeps running");
}

#[actix::test]
async fn a_bird_that_is_ended_before_it_starts_never_hatches() {
    let nest = alone();
    let birds = names("unwanted", 3);
    nest.start_together(&birds, OnStarted::None, || birds.iter().for_each(|bird| nest.stop(bird)));
    for bird in &birds {
        nest.ended(bird).await;
        assert_eq!(nest.reports_about(bird), ["ended"], "{bird}");
        assert!(history(bird).is_empty());
    }
}
