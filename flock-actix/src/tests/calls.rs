//! Calls within one nest.

use std::time::Duration;

use flock_proto::Input;

use crate::base::codec;
use crate::base::error::CallError;
use crate::calls::Chirp;
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::router::{Call, Cast};
use crate::engine::flock::router::Router;
use crate::tests::birds::*;
use crate::tests::fake::*;

#[actix::test]
async fn every_bird_handles_a_chirp() {
    let (_nest, wren) = lone_probe("chirper").await;
    assert_eq!(wren.send(Chirp).await, Ok(()));
}

#[actix::test]
async fn calls_and_casts_go_through_the_router_actor_in_order() {
    use actix::Actor;
    let (_nest, wren) = lone_probe("routed").await;
    let router = Router::default().start();
    for _ in 0..20 {
        router.do_send(Cast::new(&wren, Add(1)));
    }
    assert_eq!(router.send(Call::new(&wren, Add(1))).await, Ok(Ok(21)));
}

#[actix::test]
async fn calls_to_an_unknown_bird_ask_the_core_only_once() {
    let nest = alone();
    nest.answer_wanted(|_| None);
    let ghost = nest.bird::<Probe>("ghost");
    let calls: Vec<_> = (0..5).map(|_| ghost.send(Add(1)).at_once()).collect();
    assert_eq!(nest.count(|input| matches!(input, Input::Wanted { .. })), 1);
    nest.plane.route(&name("ghost"), flock_proto::Route::NoSuchBird);
    for call in calls {
        assert_eq!(call.await, Err(CallError::NoSuchBird));
    }
}

#[actix::test]
async fn an_unanswered_lookup_is_retried_unless_the_core_has_a_backlog() {
    let nests = [true, false].map(|is_behind| {
        let nest = alone();
        nest.answer_wanted(|_| None);
        nest.core.is_behind.store(is_behind, std::sync::atomic::Ordering::Relaxed);
        nest.bird::<Probe>("ghost").do_send(Add(1));
        nest
    });
    let lookups = |nest: &Plane| nest.count(|input| matches!(input, Input::Wanted { .. }));
    until("the idle core is asked a third time", || lookups(&nests[1]) >= 3).await;
    assert_eq!(lookups(&nests[0]), 1);
}

#[actix::test]
async fn a_reference_reaches_the_bird_that_has_the_name_now() {
    let nest = alone();
    nest.start::<Probe>("phoenix", Plan::default()).await;
    let kept = nest.bird::<Probe>("phoenix");
    assert_eq!(kept.send(Add(1)).await, Ok(1));
    nest.stop("phoenix");
    nest.ended("phoenix").await;
    assert_eq!(kept.send(Add(1)).await, Err(CallError::NoSuchBird));
    nest.start::<Probe>("phoenix", Plan::default()).await;
    assert_eq!(kept.send(Add(2)).await, Ok(2));
}

#[actix::test]
async fn calls_that_come_before_the_hatch_wait_for_it() {
    let nest = alone();
    nest.answer_wanted(|_| None);
    let shy = nest.bird::<Shy>("early");
    let first = shy.send(Add(1)).at_once();
    nest.plane.instances().hatch(nest.order::<Shy>("early", &"early".into(), 1));
    let second = shy.send(Add(2)).at_once();
    signal("early").notify_one();
    assert_eq!(first.await, Ok(1));
    assert_eq!(second.await, Ok(2));
}

#[actix::test]
async fn a_call_for_another_species_is_refused_even_if_made_before_the_hatch() {
    let nest = alone();
    nest.answer_wanted(|_| None);
    let wrong = nest.bird::<Shy>("mistaken");
    let early = wrong.send(Add(1)).at_once();
    nest.start::<Probe>("mistaken", Plan::default()).await;
    let refusal = Err(CallError::WrongSpecies { actual: Some("probe".into()) });
    assert_eq!(early.await, refusal);
    assert_eq!(wrong.send(Add(1)).await, refusal);
}

#[actix::test]
async fn a_full_inbox_rejects_calls_or_lets_them_wait() {
    let nest = with_settings(with_mailboxes_of(4000));
    let wren = nest.start::<Probe>("full", Plan::default()).await;
    let holding = wren.send(Atomic("full".into())).at_once();
    until("the bird is busy", || history("full").len() == 2).await;
    let calls: Vec<_> = (0..100).map(|_| wren.send(Add(1)).at_once()).collect();
    assert_eq!(wren.send(Add(1)).await, Err(CallError::Overloaded));
    wren.do_send(Add(100));
    assert_eq!(nest.plane.losses.lost_casts(), 1);
    let patient = tokio::spawn(wren.send(Add(1)).wait_when_full().at_once());
    let hasty = wren.send(Add(1)).wait_when_full().deadline(Duration::from_millis(30)).await;
    assert_eq!(hasty, Err(CallError::TimedOut));
    signal("full").notify_one();
    assert_eq!(holding.await, Ok(1));
    let taken = answered_before_the_refusals(calls).await;
    assert_eq!(patient.await.expect("no panic"), Ok(taken + 2));
}

#[actix::test]
async fn a_call_ends_at_its_deadline_and_is_not_handled_later() {
    let (nest, wren) = lone_probe("late").await;
    let holding = wren.send(Atomic("late".into())).at_once();
    let soon = Duration::from_millis(30);
    assert_eq!(wren.send(Add(9)).deadline(soon).await, Err(CallError::TimedOut));
    assert_eq!(
        wren.send(Later("late-never".into())).deadline(soon).await,
        Err(CallError::TimedOut)
    );
    signal("late").notify_one();
    assert_eq!(holding.await, Ok(1));
    assert_eq!(wren.send(Add(0)).await, Ok(1), "the overdue call was skipped");
    assert_eq!(nest.plane.pending_calls().len(), 0);
}

#[actix::test]
async fn a_dropped_call_is_not_handled() {
    let (nest, wren) = lone_probe("dropped-call").await;
    let holding = wren.send(Atomic("dropped-call".into())).at_once();
    drop(wren.send(Add(9)).at_once());
    signal("dropped-call").notify_one();
    assert_eq!(holding.await, Ok(1));
    assert_eq!(wren.send(Add(0)).await, Ok(1));
    assert_eq!(nest.plane.pending_calls().len(), 0);
}

#[actix::test]
async fn a_call_that_is_not_awaited_is_not_sent() {
    let (_nest, wren) = lone_probe("unmade").await;
    drop(wren.send(Add(9)));
    let later = wren.send(Add(1));
    assert_eq!(wren.send(Add(0)).await, Ok(0));
    assert_eq!(later.await, Ok(1));
}

#[actix::test]
async fn a_reference_is_bound_by_the_flock_that_decodes_it() {
    let (nest, wren) = lone_probe("bound").await;
    let bytes = codec::encode_plainly(&wren).expect("encodable");
    let stray: BirdRef<Probe> = rmp_serde::from_slice(&bytes).expect("decodable");
    assert_eq!(stray.name(), wren.name());
    assert_eq!(stray.send(Add(1)).await, Err(CallError::Unbound));
    let bound: BirdRef<Probe> = nest.plane.decode_own(&bytes).expect("decodable");
    assert_eq!(bound.send(Add(1)).await, Ok(1));
    assert!(!rmp_serde::from_slice::<BirdRef<Probe>>(&bytes).expect("decodable").is_bound());
}

#[actix::test]
async fn a_nest_that_is_shut_down_ends_all_its_calls() {
    let nest = alone();
    nest.answer_wanted(|_| None);
    let wren = nest.start::<Probe>("closing", Plan::default()).await;
    let running = wren.send(Later("closing".into())).at_once();
    until("the call is being handled", || history("closing").len() == 2).await;
    let waiting = nest.bird::<Probe>("closing-ghost").send(Add(1)).at_once();
    nest.plane.close();
    assert_eq!(running.await, Err(CallError::Leaving));
    assert_eq!(waiting.await, Err(CallError::Leaving));
    assert_eq!(wren.send(Add(1)).await, Err(CallError::Leaving));
}

#[actix::test]
async fn futures_of_calls_may_cross_threads() {
    fn sendable<T: Send>(value: T) -> T {
        value
    }
    let (_nest, wren) = lone_probe("threads").await;
    let calls = (sendable(wren.send(Add(1)).at_once()), sendable(wren.send(Add(1))));
    let heard = sendable(wren.recipient().send(Add(1)));
    let other = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let all = async { (calls.0.await, calls.1.await, heard.await) };
        runtime.expect("a runtime").block_on(all)
    });
    until("the other thread is done", || other.is_finished()).await;
    assert_eq!(other.join().expect("no panic"), (Ok(1), Ok(2), Ok(3)));
}
