//! Birds that leave a nest, their fencing tokens, and what happens to calls during a move.

use flock_proto::{EndWhy, Fence, Input, NestId, Route, Why};

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::tests::birds::*;
use crate::tests::fake::*;

async fn departed(nest: &Plane, bird: &str) -> usize {
    nest.wait_for_input(|input| match input {
        Input::Departed { name, crashes, .. } if name.as_str() == bird => Some(crashes.len()),
        _ => None,
    })
    .await
}

#[actix::test]
async fn a_departing_bird_finishes_answers_and_keeps_unhandled_calls() {
    let nests = planes(2, settings());
    let bird = name_of(&nests[0], 1, "leaver");
    let leaver = nests[0].start::<Probe>(bird.as_str(), Plan::default()).await;
    let _ = leaver.send(Boom::Handler).await;
    let slow = leaver.send(ActLater("leaver-slow".into())).at_once();
    let stuck = leaver.send(Later("leaver-stuck".into())).at_once();
    until("both calls are being handled", || history(bird.as_str()).len() == 4).await;
    nests[0].depart(bird.as_str());
    // The bird takes messages until its own thread has seen the command.
    let entry = nests[0].plane.table.find(bird.as_str(), bird.hash64()).expect("an entry");
    until("the bird departs", || entry.phase() != BirdPhase::Running).await;
    let queued: Vec<_> = (0..3).map(|n| leaver.send(Add(n)).at_once()).collect();
    signal("leaver-slow").notify_one();
    assert_eq!(slow.await, Ok(1));
    assert_eq!(
        departed(&nests[0], bird.as_str()).await,
        1,
        "the crash is reported with the departure"
    );
    assert_eq!(stuck.await, Err(CallError::Interrupted));

    nests[1].start::<Probe>(bird.as_str(), Plan::default()).await;
    nests[0].plane.route(&bird, Route::To(NestId(2)));
    for (call, total) in queued.into_iter().zip([0, 1, 3]) {
        assert_eq!(call.await, Ok(total), "forwarded once and in order");
    }
    assert_eq!(leaver.send(Add(1)).await, Ok(4), "late calls are forwarded");
    assert!(nests[0].plane.local_birds().is_empty());
    assert_eq!(nests[1].plane.local_birds(), [bird]);
}

#[actix::test]
async fn a_nest_that_has_left_passes_on_the_calls_that_wait_for_its_core() {
    let [leaver, caller] = &planes(2, settings())[..] else { unreachable!() };
    let name = name_of(leaver, 1, "late");
    leaver.answer_wanted(|_| None);
    let call = caller.bird::<Probe>(name.as_str()).send(Add(2)).at_once();
    leaver.wait_for_input(|input| matches!(input, Input::Wanted { .. }).then_some(())).await;
    caller.start::<Probe>(name.as_str(), Plan::default()).await;
    leaver.plane.publish(view(NestId(1), &[NestId(2)], |_| flock_proto::Via::Link));
    caller.plane.publish(view(NestId(2), &[NestId(2)], |_| flock_proto::Via::Link));
    leaver.plane.shutdown.note_left();
    assert_eq!(call.await, Ok(2));
    assert!(!leaver.plane.has_waiting_messages());
}

#[actix::test]
async fn a_departed_bird_may_hatch_again_on_its_old_inbox() {
    let (nest, bird) = lone_probe("returner").await;
    nest.depart("returner");
    departed(&nest, "returner").await;
    let waiting = bird.send(Add(2)).at_once();
    nest.hatch_probe("returner", &Plan::default(), 5, Why::Move);
    assert_eq!(waiting.await, Ok(2));
}

#[actix::test]
async fn an_end_after_a_departure_fails_the_waiting_calls() {
    let (nest, bird) = lone_probe("ended-away").await;
    nest.depart("ended-away");
    departed(&nest, "ended-away").await;
    let waiting = bird.send(Add(2)).at_once();
    nest.stop("ended-away");
    assert_eq!(waiting.await, Err(CallError::NoSuchBird));
    nest.ended("ended-away").await;
}

#[actix::test]
async fn calls_to_a_duplicate_that_ends_go_to_the_other_instance() {
    let nests = planes(2, settings());
    let bird = name_of(&nests[0], 2, "twin");
    let twin = nests[0].start::<Probe>(bird.as_str(), Plan::default()).await;
    nests[1].start::<Probe>(bird.as_str(), Plan::default()).await;
    let holding = twin.send(Atomic("twin".into())).at_once();
    until("the call is being handled", || history(bird.as_str()).contains(&"begun twin".into()))
        .await;
    let waiting = twin.send(Add(7)).at_once();
    nests[0].plane.instances().end(&bird, Fence(1), EndWhy::Duplicate);
    assert_eq!(holding.await, Err(CallError::Interrupted));
    assert_eq!(waiting.await, Ok(7));
}

#[actix::test]
async fn the_fence_of_a_running_instance_can_be_raised() {
    let (nest, bird) = lone_probe("fenced").await;
    nest.plane.instances().set_fence(&name("fenced"), Fence(9), Fence(10));
    nest.plane.instances().set_fence(&name("fenced"), Fence(1), Fence(11));
    assert_eq!(bird.send(ReadFence).await, Ok(Some(11)), "the bird sees the new fence");
    assert_eq!(bird.send(Stop).await, Ok(()));
    let fence = nest
        .wait_for_input(|input| match input {
            Input::Ended { fence, .. } => Some(*fence),
            _ => None,
        })
        .await;
    assert_eq!(fence, Fence(11));
}

#[actix::test]
async fn a_bird_can_depart_during_its_backoff_and_its_hatch() {
    let nest = with_settings(crate::cluster::delivery::settings::Settings {
        backoff: std::time::Duration::from_secs(600),
        ..settings()
    });
    let bird = nest.start::<Probe>("backing-off", Plan::default()).await;
    assert_eq!(bird.send(Boom::Handler).await, Err(CallError::Crashed));
    nest.depart("backing-off");
    assert_eq!(departed(&nest, "backing-off").await, 1);

    nest.plane.instances().hatch(nest.order::<Probe>("hatching", &plan(Fault::HatchForEver, 9), 1));
    until("the bird is hatching", || history("hatching").len() == 1).await;
    nest.depart("hatching");
    assert_eq!(departed(&nest, "hatching").await, 0);
}

#[actix::test]
async fn a_crash_during_a_departure_is_reported_with_the_departure() {
    let (nest, bird) = lone_probe("crash-away").await;
    let slow = bird.send(Later("crash-away".into())).at_once();
    until("the call is being handled", || history("crash-away").len() == 2).await;
    nest.depart("crash-away");
    assert_eq!(
        slow.await,
        Err(CallError::Interrupted),
        "its signal didn't come before the drain timeout"
    );
    assert_eq!(departed(&nest, "crash-away").await, 0);
    let faulty = nest.start::<Probe>("crash-stopping", plan(Fault::StoppingPanic, 9)).await;
    assert_eq!(faulty.send(Add(1)).await, Ok(1));
    nest.depart("crash-stopping");
    assert_eq!(departed(&nest, "crash-stopping").await, 1);
}

#[actix::test]
async fn calls_that_wait_for_the_core_follow_a_new_view() {
    use flock_proto::Via;
    let nests = planes(2, settings());
    nests[0].answer_wanted(|_| None);
    let bird = name_of(&nests[0], 2, "follower");
    nests[1].start::<Probe>(bird.as_str(), Plan::default()).await;
    nests[0].plane.publish(view(NestId(1), &[NestId(1)], |_| Via::Link));
    let waiting = nests[0].bird::<Probe>(bird.as_str()).send(Add(3)).at_once();
    nests[0].wait_for_input(|input| matches!(input, Input::Wanted { .. }).then_some(())).await;
    nests[0].plane.publish(view(NestId(1), &[NestId(1), NestId(2)], |_| Via::Link));
    assert_eq!(waiting.await, Ok(3));
}
