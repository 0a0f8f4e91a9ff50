//! Birds that crash, restart, end, or are grounded (suspended after too many crashes).

use std::time::Duration;

use flock_proto::{EndWhy, Event, Fence, Input, Why};

use crate::base::error::CallError;
use crate::tests::birds::*;
use crate::tests::fake::*;

#[actix::test]
async fn a_panic_in_a_handler_ends_one_instance_and_one_call() {
    let (nest, wren) = lone_probe("wren").await;
    assert_eq!(wren.send(Add(5)).await, Ok(5));
    let (boom, after) = tokio::join!(wren.send(Boom::Handler), wren.send(Add(1)));
    assert_eq!(boom, Err(CallError::Crashed));
    assert_eq!(after, Ok(1), "a new instance handles the queued call");
    assert_eq!(history("wren"), ["Start 1", "Crash 2"], "no hook ran on the broken actor");
    assert_eq!(nest.count(|input| matches!(input, Input::Hatched { .. })), 1);
}

#[actix::test]
async fn a_panic_in_an_actor_future_ends_one_instance() {
    let (nest, wren) = lone_probe("wren-act").await;
    assert_eq!(wren.send(ActBoom).await, Err(CallError::Crashed));
    assert_eq!(wren.send(AtomicBoom).await, Err(CallError::Crashed));
    assert_eq!(wren.send(Add(1)).await, Ok(1));
    assert_eq!(nest.crashes("wren-act"), 2);
}

#[actix::test]
async fn a_panic_in_a_spawned_future_ends_one_instance_and_no_call() {
    let (nest, wren) = lone_probe("wren-spawn").await;
    assert_eq!(wren.send(Boom::CtxSpawn).await, Ok(999));
    until("the instance has crashed", || nest.crashes("wren-spawn") == 1).await;
    assert_eq!(wren.send(Add(1)).await, Ok(1));
}

#[actix::test]
async fn panics_in_hooks_and_drops_end_only_the_instance() {
    let nest = alone();
    for (name, fault) in [("stopped", Fault::StoppedPanic), ("dropped", Fault::DropPanic)] {
        let bird = nest.start::<Probe>(name, plan(fault, 9)).await;
        assert_eq!(bird.send(Boom::Handler).await, Err(CallError::Crashed));
        assert_eq!(bird.send(Add(2)).await, Ok(2));
        assert_eq!(bird.send(Stop).await, Ok(()));
        nest.ended(name).await;
        assert_eq!(bird.send(Add(2)).await, Err(CallError::NoSuchBird));
    }
    let bird = nest.start::<Probe>("flawed", Plan::default()).await;
    let outcome = bird.send(Flawed(Flaw::DropPanic, 0)).await;
    assert_eq!(outcome, Err(CallError::Crashed));
    assert_eq!(bird.send(Add(2)).await, Ok(2));
}

#[actix::test]
async fn a_failed_first_hatch_reports_the_reason_and_is_not_repeated() {
    let nest = alone();
    for (name, fault, words) in [
        ("first-error", Fault::HatchError, "no luck"),
        ("first-panic", Fault::HatchPanic, "panicked: hatch"),
        ("first-args", Fault::ArgsPanic, "arguments that panic"),
        ("first-started", Fault::StartedPanic, "started"),
    ] {
        let plan = plan(fault, 9);
        nest.plane.instances().hatch(nest.order::<Probe>(name, &plan, 1));
        let reason = nest.hatch_failed(name).await;
        assert!(reason.contains(words), "{reason}");
        assert_eq!(nest.bird::<Probe>(name).send(Add(1)).await, Err(CallError::NoSuchBird));
        assert!(history(name).len() <= 1);
    }
}

#[actix::test]
async fn a_later_hatch_that_fails_or_panics_is_repeated() {
    let nest = alone();
    for (name, fault) in [
        ("later-error", Fault::HatchError),
        ("later-panic", Fault::HatchPanic),
        ("later-started", Fault::StartedPanic),
    ] {
        nest.hatch_probe(name, &plan(fault, 1), 1, Why::NestLost);
        nest.hatched(name, 1).await;
        assert_eq!(nest.bird::<Probe>(name).send(Add(1)).await, Ok(1));
        assert_eq!(history(name), ["NestLost 1", "Crash 2"]);
    }
}

#[actix::test]
async fn a_hatch_that_takes_too_long_fails() {
    let nest = with_settings(crate::cluster::delivery::settings::Settings {
        hatch_timeout: Duration::from_millis(30),
        ..settings()
    });
    let plan = plan(Fault::HatchForEver, 9);
    nest.plane.instances().hatch(nest.order::<Probe>("slow-egg", &plan, 1));
    nest.hatch_failed("slow-egg").await;
}

#[actix::test]
async fn an_end_cancels_a_hatch_in_progress() {
    let nest = alone();
    let plan = plan(Fault::HatchForEver, 9);
    nest.plane.instances().hatch(nest.order::<Probe>("egg", &plan, 4));
    let call = nest.bird::<Probe>("egg").send(Add(1)).at_once();
    nest.plane.instances().end(&name("egg"), Fence(4), EndWhy::Stopped);
    nest.ended("egg").await;
    assert_eq!(call.await, Err(CallError::NoSuchBird));
}

#[actix::test]
async fn a_bird_past_its_restart_limit_is_grounded_and_others_are_unaffected() {
    let nest = alone();
    let mut neighbours = Vec::new();
    for n in 0..20 {
        neighbours.push(nest.start::<Probe>(&format!("neighbour-{n}"), Plan::default()).await);
    }
    let crow = nest.start::<Probe>("crow", Plan::default()).await;
    let crashes = async {
        for _ in 0..3 {
            assert_eq!(crow.send(Boom::Handler).await, Err(CallError::Crashed));
        }
        let count = nest
            .wait_for_input(|input| match input {
                Input::Grounded { crashes, reason, .. } if reason.contains("boom") => {
                    Some(*crashes)
                }
                _ => None,
            })
            .await;
        assert_eq!(count, 3);
        // At once, because the data plane soon leaves this answer to the core, which is a fake here.
        let Err(CallError::Grounded { reason }) = crow.send(Add(1)).await else {
            panic!("the bird should be grounded")
        };
        assert!(reason.contains("boom"));
    };
    let calls = async {
        for count in 1..=50 {
            for neighbour in &neighbours {
                assert_eq!(neighbour.send(Add(1)).await, Ok(count));
            }
        }
    };
    tokio::join!(crashes, calls);
    assert_eq!(nest.plane.local_birds().len(), 20);
}

#[actix::test]
async fn calls_that_wait_for_a_bird_fail_when_it_is_grounded() {
    let (_nest, crow) = lone_probe("crow-queue").await;
    let booms: Vec<_> = (0..3).map(|_| crow.send(Boom::Handler).at_once()).collect();
    let waiting = crow.send(Add(1)).at_once();
    for boom in booms {
        assert_eq!(boom.await, Err(CallError::Crashed));
    }
    assert!(matches!(waiting.await, Err(CallError::Grounded { .. })));
}

#[actix::test]
async fn a_grounded_bird_can_be_revived() {
    let (nest, crow) = lone_probe("phoenix").await;
    for _ in 0..3 {
        assert_eq!(crow.send(Boom::Handler).await, Err(CallError::Crashed));
    }
    nest.wait_for_input(|input| matches!(input, Input::Grounded { .. }).then_some(())).await;
    nest.hatch_probe("phoenix", &Plan::default(), 2, Why::Revive);
    nest.hatched("phoenix", 2).await;
    assert_eq!(crow.send(Add(1)).await, Ok(1));
    assert_eq!(history("phoenix").last().map(String::as_str), Some("Revive 1"));
}

#[actix::test]
async fn crashes_on_another_nest_count_after_a_move() {
    let nest = alone();
    let mut order = nest.order::<Probe>("marked", &Plan::default(), 1);
    order.why = Why::Move;
    order.crashes = vec![Duration::from_secs(3), Duration::from_secs(1)];
    nest.plane.instances().hatch(order);
    nest.hatched("marked", 1).await;
    let bird = nest.bird::<Probe>("marked");
    assert_eq!(bird.send(Boom::Handler).await, Err(CallError::Crashed));
    nest.wait_for_input(|input| matches!(input, Input::Grounded { crashes: 3, .. }).then_some(()))
        .await;
}

#[actix::test]
async fn a_crash_event_has_the_text_of_the_panic() {
    let (nest, wren) = lone_probe("teller").await;
    let _ = wren.send(ActBoom).await;
    let words = nest
        .event(|event| match event {
            Event::Crashed { bird, reason } if bird.as_str() == "teller" => Some(reason.clone()),
            _ => None,
        })
        .await;
    let file = file!().replace("lifecycle.rs", "birds.rs");
    assert!(words.starts_with(&format!("panicked: boom (at {file}:")), "{words}");
}

#[actix::test]
async fn a_bird_that_stops_itself_does_not_count_as_crashed() {
    let (nest, wren) = lone_probe("gentle").await;
    let pending = wren.send(ActLater("gentle".into())).at_once();
    let (stop, late) = tokio::join!(wren.send(Stop), wren.send(Add(1)));
    assert_eq!(stop, Ok(()));
    assert_eq!(late, Err(CallError::NoSuchBird), "calls behind the stop are not handled");
    assert_eq!(pending.await, Err(CallError::Interrupted));
    nest.ended("gentle").await;
    assert_eq!(history("gentle").last().map(String::as_str), Some("stopped"));
    assert_eq!(nest.crashes("gentle"), 0);
}

#[actix::test]
async fn an_end_waits_for_unfinished_answers_up_to_the_drain_timeout() {
    let (nest, wren) = lone_probe("patient").await;
    let quick = wren.send(Later("patient-quick".into())).at_once();
    let stuck = wren.send(Later("patient-stuck".into())).at_once();
    until("both calls are being handled", || history("patient").len() == 3).await;
    nest.stop("patient");
    signal("patient-quick").notify_one();
    assert_eq!(quick.await, Ok(0));
    assert_eq!(stuck.await, Err(CallError::Interrupted));
    nest.ended("patient").await;
}

#[actix::test]
async fn an_end_stops_a_bird_that_refuses_to_stop() {
    let nest = alone();
    let mule = nest.start::<Probe>("mule", plan(Fault::Stubborn, 9)).await;
    assert_eq!(mule.send(Stop).await, Ok(()));
    assert_eq!(mule.send(Add(3)).await, Ok(3), "the bird continues after `Running::Continue`");
    nest.stop("mule");
    nest.ended("mule").await;
    assert_eq!(mule.send(Add(3)).await, Err(CallError::NoSuchBird));
}

#[actix::test]
async fn an_end_for_an_unknown_instance_is_reported_too() {
    let nest = alone();
    nest.plane.instances().end(&name("nobody"), Fence(7), EndWhy::Stopped);
    nest.ended("nobody").await;
    let wren = nest.start::<Probe>("other-fence", Plan::default()).await;
    nest.plane.instances().end(&name("other-fence"), Fence(7), EndWhy::Stopped);
    nest.ended("other-fence").await;
    assert_eq!(wren.send(Add(1)).await, Ok(1));
}

#[actix::test]
async fn a_second_instance_waits_for_the_end_of_the_first() {
    let (nest, wren) = lone_probe("second").await;
    assert_eq!(wren.send(Add(5)).await, Ok(5));
    nest.plane.instances().hatch(nest.order::<Probe>("second", &Plan::default(), 1));
    assert_eq!(
        wren.send(Add(5)).await,
        Ok(10),
        "hatching with the same fence again changes nothing"
    );
    nest.plane.instances().hatch(nest.order::<Probe>("second", &Plan::default(), 2));
    nest.hatched("second", 2).await;
    assert_eq!(wren.send(Add(5)).await, Ok(5));
    assert_eq!(history("second"), ["Start 1", "stopped", "Start 1"]);
}

#[actix::test]
async fn an_unknown_species_fails_the_hatch() {
    let nest = alone();
    let mut order = nest.order::<Probe>("alien", &Plan::default(), 1);
    order.species = flock_proto::SpeciesId(7);
    nest.plane.instances().hatch(order);
    nest.hatch_failed("alien").await;
}

#[actix::test]
async fn a_thousand_panics_lose_no_other_call_and_affect_no_other_bird() {
    let nest = with_settings(crate::cluster::delivery::settings::Settings {
        restarts: u32::MAX,
        backoff: Duration::from_micros(1),
        // All calls wait at once, and a thousand backtraces take long on an overloaded machine.
        call_deadline: Duration::from_secs(3600),
        ..settings()
    });
    let mut mad = Vec::new();
    for n in 0..25 {
        let fault = if n % 2 == 0 { Fault::StoppedPanic } else { Fault::DropPanic };
        mad.push(nest.start::<Probe>(&format!("mad-{n}"), plan(fault, usize::MAX)).await);
    }
    let calm = nest.start::<Probe>("calm", Plan::default()).await;
    let mut calls = Vec::new();
    for _ in 0..20 {
        for bird in &mad {
            calls.push((bird.send(Boom::Handler).at_once(), false));
            calls.push((bird.send(Add(1)).at_once(), true));
            calls.push((bird.send(AtomicBoom).at_once(), false));
        }
    }
    for total in 1..=500 {
        assert_eq!(calm.send(Add(1)).await, Ok(total));
    }
    for (call, sane) in calls {
        assert_eq!(call.await, if sane { Ok(1) } else { Err(CallError::Crashed) });
    }
    assert_eq!(nest.plane.pending_calls().len(), 0);
}
