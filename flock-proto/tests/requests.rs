//! Birds that take long to hatch or to end. Meanwhile, users start or stop birds with the same
//! names, or the ring changes.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::wire::{Frame, Header};
use flock_proto::{Answer, BirdName, Input, ReqId, Why};

use crate::direct::{Direct, SPECIES};

fn start(flock: &mut Direct, by: usize, birds: &[BirdName], or_get: bool) -> Vec<(usize, ReqId)> {
    let deadline = flock.now + Duration::from_secs(9);
    let ask = |name: &BirdName| {
        let (req, name, args) = (flock.req(), name.clone(), Bytes::new());
        flock.feed(
            by,
            Input::Start { req, name, species: SPECIES, args: args.into(), or_get, deadline },
        );
        (by, req)
    };
    let asked = birds.iter().map(ask).collect();
    flock.bring();
    asked
}

fn stop(flock: &mut Direct, by: usize, birds: &[BirdName]) -> Vec<(usize, ReqId)> {
    let deadline = flock.now + Duration::from_secs(9);
    let ask = |name: &BirdName| {
        let req = flock.req();
        flock.feed(by, Input::Stop { req, name: name.clone(), deadline });
        (by, req)
    };
    let asked = birds.iter().map(ask).collect();
    flock.bring();
    asked
}

/// A flock with running birds on nest 1.
fn flock_with_birds() -> (Direct, Vec<BirdName>) {
    let mut flock = Direct::of(3);
    let birds = flock.names_of(1, "bird", 40);
    start(&mut flock, 0, &birds, false);
    flock.hatch();
    flock.bring();
    (flock, birds)
}

fn answers<'a>(flock: &'a Direct, asked: &[(usize, ReqId)]) -> Vec<Option<&'a Answer>> {
    asked.iter().map(|key| flock.answers.get(key)).collect()
}

const fn is_fresh(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::Started { fresh: true, .. }))
}

const fn is_found(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::Started { fresh: false, .. }))
}

const fn has_failed(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::HatchFailed { .. }))
}

#[test]
fn a_stop_retried_at_the_next_owner_spares_a_bird_started_in_between() {
    for or_get in [false, true] {
        let (mut flock, birds) = flock_with_birds();
        let stops = stop(&mut flock, 0, &birds);
        assert_eq!(flock.ending.len(), birds.len());
        let starts = start(&mut flock, 2, &birds, or_get);
        flock.weigh(1, 0);
        assert!(answers(&flock, &stops).iter().all(Option::is_none), "the birds haven't ended yet");
        flock.end();
        flock.pass(Duration::from_millis(600));
        assert_eq!(flock.hatching.len(), birds.len());
        flock.hatch();
        flock.pass(Duration::from_millis(600));
        assert!(answers(&flock, &stops).iter().all(|answer| *answer == Some(&Answer::Stopped)));
        assert!(
            answers(&flock, &starts).into_iter().all(is_fresh),
            "{:?}",
            answers(&flock, &starts)
        );
        assert!(birds.iter().all(|name| flock.nest(0).find(name).is_some()));
    }
}

#[test]
fn a_bird_that_hatched_just_before_it_moves_counts_as_hatched() {
    let mut flock = Direct::of(3);
    let birds = flock.names_of(1, "bird", 20);
    start(&mut flock, 0, &birds, false);
    let hatched = std::mem::take(&mut flock.hatching);
    flock.weigh(1, 0);
    assert_eq!(flock.departing.len(), birds.len());
    for (at, name, fence) in hatched {
        flock.feed(at, Input::Hatched { name, fence });
    }
    flock.depart();
    flock.pass(Duration::from_millis(600));
    assert!(birds.iter().all(|name| flock.why[name] == Why::Move), "{:?}", flock.why);
}

#[test]
fn a_start_fails_if_its_bird_is_stopped_before_it_has_hatched() {
    let mut flock = Direct::of(3);
    let birds = flock.names_of(1, "bird", 5);
    let starts = start(&mut flock, 0, &birds, false);
    let stops = stop(&mut flock, 2, &birds);
    flock.end();
    flock.pass(Duration::from_millis(600));
    assert!(answers(&flock, &stops).iter().all(|answer| *answer == Some(&Answer::Stopped)));
    assert!(answers(&flock, &starts).into_iter().all(has_failed), "{:?}", answers(&flock, &starts));
}

#[test]
fn a_start_succeeds_if_its_bird_hatches_and_ends_at_once() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 5);
    let starts = start(&mut flock, 0, &birds, false);
    let over = std::mem::take(&mut flock.hatching).into_iter().flat_map(|(_, name, fence)| {
        let hatched = Input::Hatched { name: name.clone(), fence };
        [hatched, Input::Ended { name, fence, snapshot: None }]
    });
    flock.feed(1, Input::Many(over.collect()));
    flock.bring();
    assert!(answers(&flock, &starts).into_iter().all(is_fresh), "{:?}", answers(&flock, &starts));
}

#[test]
fn start_or_get_waits_for_a_bird_that_is_about_to_hatch() {
    let (mut flock, birds) = flock_with_birds();
    let (good, bad) = birds.split_at(birds.len() / 2);
    stop(&mut flock, 0, &birds);
    let starts = start(&mut flock, 2, &birds, false);
    let finds = start(&mut flock, 0, &birds, true);
    flock.pass(Duration::from_millis(600));
    assert!(answers(&flock, &finds).iter().all(Option::is_none), "the birds haven't hatched yet");
    flock.end();
    flock.bring();
    for (at, name, fence) in std::mem::take(&mut flock.hatching) {
        let fails = bad.contains(&name);
        let reason = "it can't hatch".into();
        let input = if fails {
            Input::HatchFailed { name, fence, reason }
        } else {
            Input::Hatched { name, fence }
        };
        flock.feed(at, input);
    }
    flock.pass(Duration::from_millis(600));
    let (started, failed) = starts.split_at(good.len());
    assert!(answers(&flock, started).into_iter().all(is_fresh));
    assert!(answers(&flock, failed).into_iter().all(has_failed));
    let (found, failed) = finds.split_at(good.len());
    assert!(answers(&flock, found).into_iter().all(is_found), "{:?}", answers(&flock, found));
    assert!(answers(&flock, failed).into_iter().all(has_failed));
}

#[test]
fn the_first_hatch_of_a_bird_may_be_on_the_nest_it_moved_to() {
    let mut flock = Direct::of(3);
    let birds = flock.names_of(1, "bird", 40);
    // Half of the birds begin to hatch. Each of the others must wait, because an earlier bird with
    // the same name is still shutting down.
    let (hatch, wait) = birds.split_at(20);
    start(&mut flock, 0, wait, false);
    flock.hatch();
    flock.bring();
    stop(&mut flock, 0, wait);
    let starts = start(&mut flock, 2, &birds, false);
    assert_eq!(flock.hatching.len(), hatch.len());
    flock.weigh(1, 0);
    assert_eq!(flock.departing.len(), hatch.len());
    flock.depart();
    flock.end();
    flock.pass(Duration::from_millis(600));
    assert_eq!(flock.hatching.len(), birds.len());
    assert!(birds.iter().all(|name| flock.why[name] == Why::Start), "{:?}", flock.why);
    for (at, name, fence) in std::mem::take(&mut flock.hatching) {
        assert_ne!(at, 1);
        flock.feed(at, Input::HatchFailed { name, fence, reason: "it can't hatch".into() });
    }
    flock.pass(Duration::from_millis(600));
    assert!(answers(&flock, &starts).into_iter().all(has_failed), "{:?}", answers(&flock, &starts));
    assert!(
        birds.iter().all(|name| flock.nest(0).find(name).is_none()),
        "the names are free again"
    );
}

#[test]
fn a_start_whose_bird_is_stopped_and_started_anew_hears_of_the_stop() {
    for (by, or_get) in [(0, false), (2, false), (0, true), (2, true)] {
        let mut flock = Direct::of(3);
        let birds = flock.names_of(1, "bird", 5);
        let first = start(&mut flock, by, &birds, or_get);
        stop(&mut flock, 1, &birds);
        let second = start(&mut flock, 1, &birds, false);
        flock.end();
        flock.bring();
        flock.hatch();
        flock.pass(Duration::from_millis(600));
        assert!(answers(&flock, &second).into_iter().all(is_fresh));
        assert!(
            answers(&flock, &first).into_iter().all(has_failed),
            "{:?}",
            answers(&flock, &first)
        );
    }
}

#[test]
fn a_start_succeeds_if_its_bird_has_hatched_and_is_stopped_during_a_move() {
    // The stop meets the bird on its old nest, on its way, or while it hatches on the new nest.
    for step in 0..3 {
        let mut flock = Direct::of(3);
        let birds = flock.names_of(1, "bird", 20);
        let starts = start(&mut flock, 0, &birds, false);
        let hatched = std::mem::take(&mut flock.hatching);
        flock.weigh(1, 0);
        for (at, name, fence) in hatched {
            flock.feed(at, Input::Hatched { name, fence });
        }
        if step == 2 {
            flock.depart();
            flock.bring();
        }
        let stops = stop(&mut flock, 2, &birds);
        if step == 0 {
            flock.ending.append(&mut flock.departing);
        }
        flock.depart();
        flock.end();
        flock.pass(Duration::from_millis(600));
        assert!(answers(&flock, &stops).iter().all(|answer| *answer == Some(&Answer::Stopped)));
        let told = answers(&flock, &starts);
        assert!(told.iter().all(|answer| is_fresh(*answer)), "{step}: {told:?}");
    }
}

/// Delivers all frames except requests and answers of nest `by`, whose links are slow.
fn bring_all_but_requests(flock: &mut Direct, by: usize) {
    flock.slow_requester = Some(by);
    flock.bring();
    flock.slow_requester = None;
}

#[test]
fn a_start_retried_at_a_new_nest_does_not_bring_back_its_stopped_bird() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 20);
    let starts = start(&mut flock, 0, &birds, false);
    flock.slow_requester = Some(0);
    let new = flock.add(Duration::ZERO, |_, _| {});
    flock.come_up();
    assert!(!flock.departing.is_empty(), "no name has changed owners");
    stop(&mut flock, new, &birds);
    for _ in 0..3 {
        flock.depart();
        flock.end();
        flock.bring();
    }
    flock.hatching.clear();
    flock.slow_requester = None;
    flock.pass(Duration::from_secs(2));

    assert_eq!(flock.hatching, []);
    let told = answers(&flock, &starts);
    assert!(told.iter().all(|answer| has_failed(*answer)), "{told:?}");
}

#[test]
fn a_start_retried_at_the_next_owner_does_not_bring_back_its_stopped_bird() {
    for (hatches, is_stopped_first) in [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut flock = Direct::of(3);
        let birds = flock.names_of(1, "bird", 20);
        let starts = start(&mut flock, 0, &birds, false);
        if hatches {
            flock.hatch();
        }
        let stop_all = |flock: &mut Direct| {
            for name in &birds {
                let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(9));
                flock.feed(2, Input::Stop { req, name: name.clone(), deadline });
            }
        };
        if is_stopped_first {
            stop_all(&mut flock);
            bring_all_but_requests(&mut flock, 0);
        }
        let req = flock.req();
        flock.feed(1, Input::Weigh { req, weight: 0 });
        bring_all_but_requests(&mut flock, 0);
        if !is_stopped_first {
            stop_all(&mut flock);
        }
        for _ in 0..3 {
            bring_all_but_requests(&mut flock, 0);
            flock.depart();
            flock.end();
        }
        flock.hatching.clear();
        flock.break_link(0, 1);
        flock.pass(Duration::from_secs(2));
        flock.depart();
        flock.end();
        flock.pass(Duration::from_secs(1));

        let case = format!("hatches: {hatches}, stopped first: {is_stopped_first}");
        assert_eq!(flock.hatching, [], "{case}");
        assert!(birds.iter().all(|name| flock.nest(0).find(name).is_none()), "{case}");
        let told = answers(&flock, &starts);
        let is_right = if hatches { is_fresh } else { has_failed };
        assert!(told.iter().all(|answer| is_right(*answer)), "{case}: {told:?}");
    }
}

#[test]
fn a_retried_stop_ends_a_bird_that_was_started_before_it_by_a_faster_clock() {
    for changes_owner in [false, true] {
        let mut flock = Direct::of(2);
        let fast = flock.add(Duration::from_secs(1), |_, _| {});
        flock.come_up();
        flock.pass(Duration::from_secs(2));
        let birds = flock.names_of(fast, "bird", 20);
        // Nest 0 hears nothing of the starts, so its stops get earlier timestamps.
        flock.muted.insert(0);
        flock.pass(Duration::from_millis(100));
        let starts = start(&mut flock, 1, &birds, false);
        flock.hatch();
        flock.bring();
        assert!(answers(&flock, &starts).into_iter().all(is_fresh));
        let stops = stop(&mut flock, 0, &birds);
        flock.break_link(0, fast);
        if changes_owner {
            flock.weigh(fast, 0);
        }
        flock.muted.clear();
        for _ in 0..3 {
            flock.pass(Duration::from_millis(600));
            flock.depart();
            flock.end();
        }
        flock.pass(Duration::from_millis(600));
        assert!(answers(&flock, &stops).iter().all(|answer| *answer == Some(&Answer::Stopped)));
        assert!(birds.iter().all(|name| flock.nest(0).find(name).is_none()), "{changes_owner}");
    }
}

#[test]
fn a_retried_stop_of_a_free_name_finds_no_bird() {
    for changes_owner in [false, true] {
        let mut flock = Direct::of(3);
        let names = flock.names_of(1, "bird", 20);
        flock.muted.insert(0);
        let stops = stop(&mut flock, 0, &names);
        flock.break_link(0, 1);
        if changes_owner {
            flock.weigh(1, 0);
        }
        flock.muted.clear();
        flock.pass(Duration::from_secs(2));
        assert_eq!(answers(&flock, &stops), [Some(&Answer::NoSuchBird); 20]);
    }
}

#[test]
fn a_stop_executed_by_a_nest_that_leaves_succeeds_though_its_answer_and_seals_are_lost() {
    let (mut flock, birds) = flock_with_birds();
    let stops = stop(&mut flock, 0, &birds);
    flock.end();
    let req = flock.req();
    flock.feed(1, Input::Leave { req });
    let leaver = flock.nest(1).id();
    for _ in 0..30 {
        while !flock.wire.is_empty() {
            flock.wire.retain(|(_, _, frame)| {
                let is_its = Header::decode(frame).is_ok_and(|header| header.author == leaver);
                let is_lost = matches!(
                    Frame::decode(frame),
                    Ok(Frame::Responses(_) | Frame::SealPart(_) | Frame::Seal(_))
                );
                !(is_its && is_lost)
            });
            flock.bring_one();
        }
        flock.now += Duration::from_millis(10);
        (0..3).for_each(|at| flock.feed(at, Input::Tick));
    }
    flock.pass(Duration::from_secs(3));
    assert!(matches!(flock.answers.get(&(1, req)), Some(Answer::Left { .. })));
    assert_eq!(answers(&flock, &stops), [Some(&Answer::Stopped); 40]);
}

#[test]
fn a_stop_succeeds_if_its_nest_is_declared_dead_while_the_bird_ends() {
    let (mut flock, birds) = flock_with_birds();
    let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(60));
    flock.feed(0, Input::Stop { req, name: birds[0].clone(), deadline });
    flock.bring();
    flock.frozen.insert(0);
    flock.pass(Duration::from_secs(8));
    assert_eq!(flock.nest(1).view().members().len(), 2);
    flock.end();
    flock.frozen.clear();
    flock.break_link(0, 1);
    flock.break_link(0, 2);
    flock.pass(Duration::from_secs(5));
    assert_eq!(flock.answers.get(&(0, req)), Some(&Answer::Stopped));
}
