//! One sender's casts keep their order when links end, and when a nest leaves.

use std::sync::Arc;

use flock_proto::{NestId, NestState, Route, Why};

use crate::engine::calls::bird_ref::BirdRef;
use crate::tests::birds::*;
use crate::tests::fake::*;

/// A bird on nest 3, as nest 1 sees it.
async fn far_bird(stem: &str) -> (Vec<Plane>, BirdRef<Probe>) {
    let nests = planes(3, settings());
    let name = name_of(&nests[0], 3, stem);
    nests[2].start::<Probe>(name.as_str(), Plan::default()).await;
    let bird = nests[0].bird(name.as_str());
    (nests, bird)
}

async fn notes(bird: &BirdRef<Probe>) -> Vec<u64> {
    bird.send(Add(0)).await.unwrap();
    history(bird.name().as_str()).iter().filter_map(|entry| entry.parse().ok()).collect()
}

#[actix::test]
async fn new_casts_and_calls_wait_behind_those_that_a_closed_link_has_returned_or_refused() {
    let (nests, far) = far_bird("order-closed").await;
    let link = nests[0].links.to(3);
    link.set(Mode::Held);
    (0..3).for_each(|n| far.do_send(Note(n)));
    link.set(Mode::Closed);
    (3..6).for_each(|n| far.do_send(Note(n)));
    nests[0].links.cut(&nests[0], 3);
    (6..9).for_each(|n| far.do_send(Note(n)));
    assert_eq!(notes(&far).await, Vec::from_iter(0..9));
}

#[actix::test]
async fn a_cast_waits_for_the_unsent_casts_of_a_link_that_another_thread_is_closing() {
    let (nests, far) = far_bird("order-closing").await;
    nests[0].links.to(3).set(Mode::Held);
    far.do_send(Note(0));
    nests[0].links.cut_while(&nests[0], 3, || far.do_send(Note(1)));
    assert_eq!(notes(&far).await, [0, 1]);
}

#[actix::test]
async fn a_link_that_closes_holds_up_no_cast_to_another_nest() {
    let (nests, far) = far_bird("order-other").await;
    let link = nests[0].links.to(3);
    link.set(Mode::Held);
    nests[0].links.to(2);
    nests[0].links.cut_while(&nests[0], 2, || far.do_send(Note(0)));
    assert_eq!(link.held(), 1);
}

#[actix::test]
async fn a_cast_to_a_bird_that_has_come_here_waits_behind_those_without_a_route() {
    let nests = planes(3, settings());
    let name = name_of(&nests[0], 3, "order-here");
    nests[0].links.to(3).set(Mode::Closed);
    let bird = nests[0].bird::<Probe>(name.as_str());
    bird.do_send(Note(0));
    // This doesn't wait for the hatch, because a sweep would route the first cast meanwhile.
    nests[0].hatch_probe(name.as_str(), &Plan::default(), 1, Why::NestLost);
    bird.do_send(Note(1));
    nests[0].bird::<Probe>(name.as_str()).do_send(Note(2));
    assert_eq!(notes(&bird).await, [0, 1, 2]);
}

/// Shows nest 3 as leaving in all views, and waits until it has had the last message of each other nest.
async fn hand_over_on_third(nests: &[Plane]) {
    for nest in nests {
        let view = nest.plane.view();
        let mut members = view.members().to_vec();
        members[2].state = NestState::Leaving;
        nest.plane.publish(Arc::new(view.revised(members)));
    }
    tokio::time::timeout(PATIENCE, nests[2].plane.hand_over_messages()).await.unwrap();
}

#[actix::test]
async fn no_cast_is_forwarded_to_a_nest_that_has_had_its_last_message() {
    let nests = planes(3, settings());
    let name = name_of(&nests[0], 1, "order-stale");
    let bird = nests[0].bird::<Probe>(name.as_str());
    nests[2].start::<Probe>(name.as_str(), Plan::default()).await;
    nests[0].answer_wanted(|_| Some(Route::To(NestId(3))));
    bird.send(Add(0)).await.unwrap();
    nests[2].stop(name.as_str());
    nests[2].ended(name.as_str()).await;
    nests[1].start::<Probe>(name.as_str(), Plan::default()).await;
    nests[0].answer_wanted(|_| Some(Route::To(NestId(2))));

    hand_over_on_third(&nests).await;
    let link = nests[0].links.to(3);
    link.set(Mode::Held);
    bird.do_send(Note(0));
    assert_eq!(link.held(), 0);
    assert_eq!(notes(&bird).await, [0]);
}

#[actix::test]
async fn the_nests_that_stay_during_a_leave_do_not_flush_each_other() {
    let nests = planes(3, settings());
    let (to_stayer, _to_leaver) = (nests[0].links.to(2), nests[0].links.to(3));
    to_stayer.set(Mode::Held);
    hand_over_on_third(&nests).await;
    assert_eq!(to_stayer.held(), 0);
}
