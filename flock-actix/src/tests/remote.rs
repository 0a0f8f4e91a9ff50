//! Calls between nests that are connected by in-memory links.

use std::task::{Context, Waker};
use std::time::Duration;

use flock_proto::{NestId, Route, Via};

use crate::base::error::CallError;
use crate::engine::calls::bird_ref::BirdRef;
use crate::tests::birds::*;
use crate::tests::fake::*;

/// Starts two nests, and a bird on the second nest. Returns the nests, and the first nest's
/// reference to the bird.
async fn pair(stem: &str) -> (Vec<Plane>, BirdRef<Probe>) {
    on_last_of(planes(2, settings()), stem).await
}

/// Like [`pair`], with the bird on the last of these nests.
async fn on_last_of(nests: Vec<Plane>, stem: &str) -> (Vec<Plane>, BirdRef<Probe>) {
    let bird = name_of(&nests[0], nests.len() as u64, stem);
    nests[nests.len() - 1].start::<Probe>(bird.as_str(), Plan::default()).await;
    let bird = nests[0].bird(bird.as_str());
    (nests, bird)
}

#[actix::test]
async fn calls_and_casts_reach_a_bird_on_another_nest_in_order() {
    let (nests, far) = pair("far").await;
    for n in 0..200 {
        far.do_send(Note(n));
    }
    let calls: Vec<_> = (0..50).map(|_| far.send(Add(1)).at_once()).collect();
    for (call, total) in calls.into_iter().zip(1..) {
        assert_eq!(call.await, Ok(total));
    }
    let history = history(far.name().as_str());
    let numbers: Vec<u64> = history.iter().filter_map(|entry| entry.parse().ok()).collect();
    assert_eq!(numbers, (0..200).collect::<Vec<_>>());
    assert_eq!(nests[0].plane.pending_calls().len(), 0);
}

#[actix::test]
async fn a_reference_to_a_remote_bird_finds_it_when_it_appears_here() {
    let (nests, far) = pair("far-home").await;
    for total in 1..=3 {
        assert_eq!(far.send(Add(1)).await, Ok(total));
    }
    nests[0].start::<Probe>(far.name().as_str(), Plan::default()).await;
    assert_eq!(far.send(Add(1)).await, Ok(1), "the bird on this nest answers");
}

#[actix::test]
async fn a_call_wakes_the_task_that_polled_it_last() {
    let (_nests, far) = pair("far-handed").await;
    let mut call = Box::pin(far.send(Later("far-handed".into())));
    assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    let awaits = actix::spawn(call);
    // This round trip gives the spawned task time to poll `call` and register its own waker.
    assert!(far.send(Add(1)).await.is_ok());
    signal("far-handed").notify_one();
    assert!(awaits.await.is_ok_and(|outcome| outcome.is_ok()));
}

#[actix::test]
async fn values_that_cannot_be_encoded_or_decoded_only_fail_their_calls() {
    let (nests, far) = pair("far-flaws").await;
    for flaw in [Flaw::Write, Flaw::WritePanic] {
        let outcome = far.send(Flawed(flaw, 0)).await;
        assert!(matches!(outcome, Err(CallError::NotEncodable(_))), "{outcome:?}");
        let outcome = far.send(Flawed(Flaw::None, flaw as u8)).await;
        assert!(matches!(outcome, Err(CallError::NotEncodable(_))), "{outcome:?}");
    }
    for flaw in [Flaw::Read, Flaw::ReadPanic] {
        let outcome = far.send(Flawed(flaw, 0)).await;
        assert!(matches!(outcome, Err(CallError::NotDecodable(_))), "{outcome:?}");
        let outcome = far.send(Flawed(Flaw::None, flaw as u8)).await;
        assert!(matches!(outcome, Err(CallError::NotDecodable(_))), "{outcome:?}");
    }
    assert_eq!(far.send(Flawed(Flaw::None, 0)).await, Ok(Ok(Flaw::None)));
    assert_eq!(nests[1].crashes(far.name().as_str()), 0);
}

#[actix::test]
async fn an_owner_rejects_calls_to_unknown_and_grounded_birds() {
    let nests = planes(2, settings());
    let ghost: BirdRef<Probe> = nests[0].bird(name_of(&nests[0], 2, "far-ghost").as_str());
    assert_eq!(ghost.send(Add(1)).await, Err(CallError::NoSuchBird));
    nests[1].answer_wanted(|_| Some(Route::Grounded { reason: "tired".into() }));
    let outcome = ghost.send(Add(1)).await;
    assert_eq!(outcome, Err(CallError::Grounded { reason: "tired".into() }));
}

#[actix::test]
async fn a_full_inbox_on_another_nest_rejects_calls() {
    let (_nests, far) = on_last_of(planes(2, with_mailboxes_of(4000)), "far-full").await;
    let holding = far.send(Atomic("far-full".into())).at_once();
    until("the call is being handled", || history(far.name().as_str()).len() == 2).await;
    let calls: Vec<_> = (0..100).map(|_| far.send(Add(1)).at_once()).collect();
    assert_eq!(far.send(Add(1)).await, Err(CallError::Overloaded));
    signal("far-full").notify_one();
    assert_eq!(holding.await, Ok(1));
    answered_before_the_refusals(calls).await;
}

/// Sends three messages to a busy bird whose mailbox holds 10,000 bytes. The first two have the given
/// lengths, and the third is short. Returns the results of the three calls.
async fn wait_together(stem: &str, lengths: [usize; 2]) -> [Result<u64, CallError>; 3] {
    let (nests, far) = on_last_of(planes(2, with_mailboxes_of(10_000)), stem).await;
    let holding = far.send(Atomic(stem.into())).at_once();
    until("the call is being handled", || history(far.name().as_str()).len() == 2).await;
    let [one, other] = lengths.map(|length| {
        let text = stem.repeat(length / stem.len());
        signal(&text).notify_one();
        far.send(Later(text)).at_once()
    });
    let short = far.send(Add(1)).at_once();
    // Once this call is answered, all messages before it have arrived.
    let ghost: BirdRef<Probe> = nests[0].bird(name_of(&nests[0], 2, "far-ghost").as_str());
    assert_eq!(ghost.send(Add(1)).await, Err(CallError::NoSuchBird));
    signal(stem).notify_one();
    assert_eq!(holding.await, Ok(1));
    [one.await, other.await, short.await]
}

#[actix::test]
async fn an_inbox_limits_bytes_but_accepts_one_message_of_any_size() {
    let full = Err(CallError::Overloaded);
    assert_eq!(wait_together("far-light", [6_000, 2_000]).await, [Ok(1), Ok(1), Ok(2)]);
    assert_eq!(wait_together("far-heavy", [6_000, 6_001]).await, [Ok(1), full.clone(), Ok(2)]);
    assert_eq!(wait_together("far-huge", [50_000, 200]).await, [Ok(1), full.clone(), full]);
}

#[actix::test]
async fn a_full_link_rejects_calls_or_lets_them_wait() {
    let (nests, far) = pair("far-link").await;
    let link = nests[0].links.to(2);
    link.set(Mode::Full);
    assert_eq!(far.send(Add(1)).await, Err(CallError::Overloaded));
    let patient = tokio::spawn(far.send(Add(1)).wait_when_full().at_once());
    tokio::task::yield_now().await;
    link.set(Mode::Open);
    assert_eq!(patient.await.expect("no panic"), Ok(1));
}

#[actix::test]
async fn an_answer_whose_link_has_closed_takes_another_link() {
    let (nests, far) = pair("far-closed").await;
    nests[0].links.to(2).far_end().set(Mode::Closed);
    assert_eq!(far.send(Add(1)).await, Ok(1));
    assert_eq!(nests[1].plane.losses.lost_answers(), 0);
}

#[actix::test]
async fn an_answer_that_no_link_takes_is_counted() {
    for (stem, mode) in [("far-crowded", Mode::Full), ("far-gone", Mode::Closed)] {
        let (nests, far) = pair(stem).await;
        [nests[0].links.to(2).far_end(), nests[1].links.to(1)].iter().for_each(|way| way.set(mode));
        let _call = far.send(Add(1)).at_once();
        until("the answer is lost", || nests[1].plane.losses.lost_answers() == 1).await;
    }
}

#[actix::test]
async fn a_deadline_ends_a_call_whose_answer_comes_too_late() {
    let (nests, far) = pair("far-late").await;
    let soon = Duration::from_millis(30);
    let slow = far.send(Later("far-late".into())).deadline(soon).await;
    assert_eq!(slow, Err(CallError::TimedOut));
    let next = far.send(Later("far-late-next".into())).at_once();
    signal("far-late").notify_one();
    assert_eq!(far.send(Add(7)).await, Ok(7));
    signal("far-late-next").notify_one();
    assert_eq!(next.await, Ok(0), "no other call got the late answer");
    assert_eq!(nests[0].plane.pending_calls().len(), 0);
}

#[actix::test]
async fn a_lost_link_fails_sent_calls_and_unsent_ones_are_sent_again() {
    let (nests, far) = pair("far-lost").await;
    let sent = far.send(Later("far-lost".into())).at_once();
    until("the call is being handled", || history(far.name().as_str()).len() == 2).await;
    let link = nests[0].links.to(2);
    link.set(Mode::Held);
    let unsent = far.send(Add(5)).at_once();
    far.do_send(Add(10));
    assert_eq!(link.held(), 2);
    nests[0].links.cut(&nests[0], 2);
    assert_eq!(sent.await, Err(CallError::OutcomeUnknown));
    assert_eq!(unsent.await, Ok(5));
    until("no call is pending", || nests[0].plane.pending_calls().len() == 0).await;
    assert_eq!(far.send(Add(0)).await, Ok(15));
}

#[actix::test]
async fn a_call_sent_to_the_wrong_nest_is_forwarded_once_the_views_agree() {
    let nests = planes(3, settings());
    // The first nest doesn't know the third one yet, so it believes that the second nest owns the
    // bird.
    let two = view(NestId(1), &[NestId(1), NestId(2)], |_| Via::Link);
    let bird = (0..)
        .map(|n| name_of(&nests[0], 3, &format!("far-passed-{n}")))
        .find(|bird| two.owner(bird.hash64()) == Some(NestId(2)))
        .expect("some name moves from the second nest to the third");
    nests[2].start::<Probe>(bird.as_str(), Plan::default()).await;
    let three = nests[0].plane.view();
    nests[0].plane.publish(two);
    let far: BirdRef<Probe> = nests[0].bird(bird.as_str());
    let call = far.send(Add(1)).at_once();
    until("the second nest holds the call", || nests[1].plane.has_waiting_messages()).await;
    nests[0].plane.publish(three);
    assert_eq!(call.await, Ok(1));
}

#[actix::test]
async fn messages_wait_until_the_views_agree() {
    let nests = planes(2, settings());
    let bird = name_of(&nests[0], 2, "far-circle");
    let agreed = nests[1].plane.view();
    // The nests' views disagree: each nest believes that the other one owns the bird.
    nests[1].plane.publish(view(NestId(2), &[NestId(1)], |_| Via::Link));
    let far: BirdRef<Probe> = nests[0].bird(bird.as_str());
    let quick = far.send(Add(1)).deadline(Duration::from_millis(80)).await;
    assert_eq!(quick, Err(CallError::TimedOut));
    let patient = far.send(Add(1)).at_once();
    far.do_send(Add(1));
    nests[1].start::<Probe>(bird.as_str(), Plan::default()).await;
    nests[1].plane.publish(agreed);
    assert!(patient.await.is_ok());
    let all = far.clone();
    tokio::time::timeout(PATIENCE, async { while all.send(Add(0)).await != Ok(2) {} })
        .await
        .expect("the cast arrives exactly once");
}

#[actix::test]
async fn references_in_messages_and_answers_work_on_either_side() {
    let (nests, far) = pair("far-echo").await;
    let own = name_of(&nests[0], 1, "far-echo-own");
    let own = nests[0].start::<Probe>(own.as_str(), Plan::default()).await;
    let echoed = far.send(Echo(own.clone())).await.expect("an answer");
    assert!(echoed.send(Add(1)).await.is_ok());
    tokio::time::timeout(PATIENCE, async { while own.send(Add(0)).await != Ok(2) {} })
        .await
        .expect("both additions arrive");
}

#[actix::test]
async fn invalid_frames_are_counted_and_dropped() {
    use crate::cluster::transport::interface::DataSink;
    let (nests, far) = pair("far-noise").await;
    let link: std::sync::Arc<dyn crate::cluster::transport::interface::DataLink> =
        nests[0].links.to(2);
    for noise in [&b""[..], b"\x02\x64", b"\x09\x64\0\0", &[1; 70]] {
        nests[0].plane.on_frame(&link, noise);
    }
    nests[0].plane.on_frame(&link, b"\x02\x96of a later version");
    assert_eq!(nests[0].plane.losses.bad_frames(), 4);
    assert_eq!(nests[0].plane.losses.unknown_frames(), 1);
    assert_eq!(far.send(Add(1)).await, Ok(1));
}

#[actix::test]
async fn a_call_survives_a_new_id_of_the_nest_that_made_it() {
    let (nests, far) = pair("far-renamed").await;
    let slow = far.send(Later("far-renamed".into())).at_once();
    until("the call is being handled", || history(far.name().as_str()).len() == 2).await;
    nests[0].plane.members.renamed(NestId(77));
    signal("far-renamed").notify_one();
    assert_eq!(slow.await, Ok(0));
}
