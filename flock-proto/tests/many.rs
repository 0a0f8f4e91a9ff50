//! Thousands of requests at once. Each must have the same result as if it were the only one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::wire::{Frame, Requests};
use flock_proto::{Answer, BirdName, Input, ReqId};

use crate::common::{flock, names};
use crate::direct::Direct;
use crate::seeds::seeded;

const SEEDS: u64 = 20;

fn ends(world: &World, reqs: &[ReqId], names: &[BirdName]) -> BTreeMap<BirdName, Option<Answer>> {
    let end = |(req, name): (&ReqId, &BirdName)| (name.clone(), world.answers.get(req).cloned());
    reqs.iter().zip(names).map(end).collect()
}

/// Whether a start request was executed. A failed hatch counts as executed, because the simulator
/// makes some new birds fail to hatch.
fn started_or_unhatched(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::Started { fresh: true, .. } | Answer::HatchFailed { .. }))
}

fn is_started(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::Started { .. }))
}

/// Checks that every successfully started bird runs on exactly one nest, and that no bird runs
/// that isn't in `ends`.
fn check_instances(world: &World, ends: &BTreeMap<BirdName, Option<Answer>>, seed: u64) {
    let hosts_by_bird = world.hosts_by_bird();
    for (name, end) in ends {
        let instances = hosts_by_bird.get(name).map_or(0, Vec::len);
        if is_started(end.as_ref()) {
            assert_eq!(instances, 1, "seed {seed}: {name} was started, {end:?}");
        }
        if matches!(end, Some(Answer::HatchFailed { .. } | Answer::NoOwner)) {
            assert_eq!(instances, 0, "seed {seed}: {name}, {end:?}");
        }
    }
    assert!(
        hosts_by_bird.keys().all(|name| ends.contains_key(name)),
        "seed {seed}: unexpected birds"
    );
    for host in world.running() {
        let nest = world.nest(host).expect("the host runs a nest");
        assert_eq!(
            nest.count(),
            hosts_by_bird.len(),
            "seed {seed}: host {host} counts other birds"
        );
        assert_eq!(nest.open_requests(), (0, 0), "seed {seed}: host {host} has open requests");
    }
    assert_eq!(world.broken(), None, "seed {seed}");
}

fn check_all_executed(world: &World, reqs: &[ReqId], birds: &[BirdName], seed: u64) {
    let ends = ends(world, reqs, birds);
    assert!(ends.values().all(|end| started_or_unhatched(end.as_ref())), "seed {seed}: {ends:?}");
    check_instances(world, &ends, seed);
}

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn each_request_of_a_bulk_is_answered_whoever_owns_the_name(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        let birds = names(300);
        let reqs = world.start_many(0, &birds);
        assert!(world.run_until(Duration::from_secs(1), |w| w.answers.len() >= 300), "seed {seed}");
        let started = ends(&world, &reqs, &birds);
        assert!(started.values().all(|end| started_or_unhatched(end.as_ref())), "seed {seed}");
        let homes: BTreeSet<_> = world.hosts_by_bird().into_values().collect();
        assert_eq!(homes, [vec![0], vec![1], vec![2]].into(), "seed {seed}: each nest owns some");
        world.run(Duration::from_secs(2));
        check_instances(&world, &started, seed);

        let reqs = world.stop_many(1, &birds);
        assert!(world.run_until(Duration::from_secs(1), |w| w.answers.len() >= 600), "seed {seed}");
        for (name, end) in ends(&world, &reqs, &birds) {
            let lived = is_started(started[&name].as_ref());
            let expected = if lived { Answer::Stopped } else { Answer::NoSuchBird };
            assert_eq!(end, Some(expected), "seed {seed}: {name}");
        }
        world.run(Duration::from_secs(2));
        check_instances(&world, &BTreeMap::new(), seed);
    }
);

#[test]
fn acknowledged_starts_survive_the_death_of_an_owner() {
    let mut cut_short = 0;
    for seed in 1..=SEEDS {
        let mut world = flock(seed, 3, &[]);
        let birds = names(200);
        let reqs = world.start_many(0, &birds);
        world.run(Duration::from_millis(1 + 2 * seed));
        cut_short += 200 - reqs.iter().filter(|req| world.answers.contains_key(req)).count();
        world.kill(1);
        world.run(Duration::from_secs(10));
        check_all_executed(&world, &reqs, &birds, seed);
    }
    assert!(cut_short > 1000, "only {cut_short} requests were open when an owner died");
}

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn broken_and_stalled_links_neither_lose_nor_repeat_requests(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        let birds = names(150);
        let reqs = world.start_many(0, &birds);
        for i in 0..10 {
            world.run(Duration::from_millis(1 + seed % 3));
            if i % 3 == 0 {
                world.stall(0, 1 + i % 2, Duration::from_millis(40));
            } else {
                world.break_link(0, 1 + i % 2);
            }
        }
        world.run(Duration::from_secs(10));
        check_all_executed(&world, &reqs, &birds, seed);
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn bulk_starts_succeed_while_nests_join_and_leave(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        let birds = names(200);
        world.add_host();
        world.run(Duration::from_millis(200 + seed % 21 * 10));
        let first = world.start_many(0, &birds[..100]);
        world.run(Duration::from_millis(seed % 21));
        world.leave(2);
        let second = world.start_many(1, &birds[100..]);
        world.run(Duration::from_secs(10));
        check_all_executed(&world, &[first, second].concat(), &birds, seed);
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_name_in_two_bulks_is_started_once(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        let birds = names(150);
        let one = world.start_many(0, &birds[..100]);
        world.run(Duration::from_micros(seed % 21 * 300));
        let other = world.start_many(1, &birds[50..]);
        world.run(Duration::from_secs(8));
        let one = ends(&world, &one, &birds[..100]);
        let other = ends(&world, &other, &birds[50..]);
        let hosts_by_bird = world.hosts_by_bird();
        for name in &birds {
            let both = [one.get(name), other.get(name)].into_iter().flatten();
            let both: Vec<_> = both.map(Option::as_ref).collect();
            assert!(both.iter().all(Option::is_some), "seed {seed}: {name} {both:?}");
            let starts = both.iter().filter(|end| is_started(**end)).count();
            assert_eq!(
                starts,
                hosts_by_bird.get(name).map_or(0, Vec::len),
                "seed {seed}: {both:?}"
            );
            let refused = |end: &Option<&Answer>| matches!(end, Some(Answer::AlreadyExists { .. }));
            if both.iter().any(refused) && starts == 0 {
                // One request got `AlreadyExists`, yet neither request started the bird. That is
                // correct only if the other request registered the bird, and the bird then failed
                // to hatch.
                let unhatched = both.iter().any(|e| matches!(e, Some(Answer::HatchFailed { .. })));
                assert!(unhatched, "seed {seed}: {name} {both:?}");
            }
        }
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn an_undo_stops_only_the_bird_that_its_start_created(seed: u64) {
        let birds = names(60);
        // Nest 0 sends start requests for all 60 birds, and later undoes them. The first 20 birds
        // already run. The next 20 are stopped by nest 1 and started again by nest 2 before the
        // undo.
        let mut world = flock(seed, 3, &birds[..20]);
        let reqs = world.start_many(0, &birds);
        world.run(Duration::from_secs(2));
        for name in &birds[20..40] {
            world.stop(1, name);
        }
        world.run(Duration::from_secs(2));
        let anew = world.start_many(2, &birds[20..40]);
        world.run(Duration::from_secs(2));
        let mut living: BTreeSet<BirdName> = birds[..20].iter().cloned().collect();
        let anew = birds[20..40].iter().zip(anew);
        let anew = anew.filter(|(_, req)| is_started(world.answers.get(req)));
        living.extend(anew.map(|(name, _)| name.clone()));
        let before = world.hosts_by_bird();

        let starts: Vec<_> = reqs.iter().copied().zip(birds.iter().cloned()).collect();
        let undone = world.undo_many(0, &starts);
        world.kill(1);
        world.run(Duration::from_secs(8));
        for (req, (_, name)) in undone.iter().zip(&starts) {
            let expected = if living.contains(name) {
                vec![Answer::NoSuchBird]
            } else {
                // The nest that died may have stopped the bird already, so a retry may find no
                // bird.
                vec![Answer::Stopped, Answer::NoSuchBird]
            };
            let answer = world.answers.get(req);
            assert!(answer.is_some_and(|a| expected.contains(a)), "seed {seed}: {name} {answer:?}");
        }
        let after: BTreeSet<BirdName> = world.hosts_by_bird().into_keys().collect();
        assert_eq!(after, living, "seed {seed}");
        let moved = world.hosts_by_bird().into_iter().filter(|(name, at)| before[name] != *at);
        assert!(moved.into_iter().all(|(name, _)| before[&name] == [1]), "seed {seed}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

fn requests(frames: Vec<Frame>) -> Vec<Requests> {
    let of = |frame| if let Frame::Requests(requests) = frame { Some(requests) } else { None };
    frames.into_iter().filter_map(of).collect()
}

#[test]
fn requests_made_together_share_one_frame_and_their_answers_another() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 100);
    flock.start_all_from(0, &birds, 8);
    let sent = requests(flock.under_way());
    assert_eq!(sent.iter().map(|r| r.requests.len()).collect::<Vec<_>>(), [100]);
    let order: Vec<_> = sent[0].requests.iter().map(|r| r.name.clone()).collect();
    assert_eq!(order, birds, "in the order in which they were made");
    flock.bring();
    assert_eq!(flock.hatching.len(), 100);
    flock.hatch();
    let answers = flock.under_way();
    let [Frame::Responses(answers)] = &answers[..] else { panic!("not one frame: {answers:?}") };
    assert_eq!(answers.responses.len(), 100);
    assert!(answers.delta.is_some(), "the asking nest must hold the operations, too");
    flock.bring();
    assert_eq!(flock.answers.len(), 100);
    assert!(flock.answers.values().all(|answer| is_started(Some(answer))));
    assert_eq!(flock.nest(0).count(), 100);
}

#[test]
fn only_unanswered_requests_of_a_lost_batch_are_sent_again() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 30);
    flock.start_all_from(0, &birds, 8);
    flock.bring();
    // Ten birds hatch, and the requests to start them are answered. Then the link breaks, and the
    // answers to the other 20 requests are lost.
    let rest = flock.hatching.split_off(10);
    flock.hatch();
    flock.bring();
    assert_eq!(flock.answers.len(), 10);
    flock.hatching = rest;
    flock.hatch();
    flock.break_link(0, 1);
    let again = requests(flock.under_way());
    assert_eq!(again.iter().map(|r| r.requests.len()).sum::<usize>(), 20);
    assert!(again.iter().flat_map(|r| &r.requests).all(|request| request.again));
    flock.bring();
    assert_eq!(flock.hatching, [], "no bird hatches a second time");
    assert!(flock.answers.values().all(|answer| is_started(Some(answer))), "{:?}", flock.answers);
    assert_eq!(flock.answers.len(), 30);
}

#[test]
fn a_retried_stop_still_waits_for_the_birds_end() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 20);
    flock.start_all_from(0, &birds, 0);
    flock.bring();
    flock.hatch();
    flock.bring();
    let deadline = flock.now + Duration::from_secs(5);
    let stop = |name: &BirdName| Input::Stop { req: flock.req(), name: name.clone(), deadline };
    let all = birds.iter().map(stop).collect();
    flock.feed(0, Input::Many(all));
    flock.bring();
    flock.break_link(0, 1);
    flock.pass(Duration::from_secs(1));
    assert_eq!(flock.answers.len(), 20, "the birds haven't ended yet");
    flock.end();
    flock.bring();
    let stopped = flock.answers.values().filter(|answer| **answer == Answer::Stopped);
    assert_eq!((stopped.count(), flock.answers.len()), (20, 40));
}

#[test]
fn large_arguments_are_sent_a_few_at_a_time_and_survive_broken_links() {
    const MIB: usize = 1 << 20;
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 50);
    let mut sizes: Vec<usize> = (0..50).map(|n| (n % 5) * MIB / 10).collect();
    sizes[20] = 15 * MIB;
    let all = birds.iter().zip(&sizes).map(|(name, size)| flock.start(name, *size)).collect();
    flock.feed(0, Input::Many(all));
    let mut most = 0;
    for turn in 0..100 {
        let frames = flock.wire.iter().map(|(_, _, bytes)| bytes.len());
        assert!(frames.clone().all(|len| len <= 16 * MIB), "a frame is too long");
        most = most.max(requests(flock.under_way()).iter().map(|r| r.requests.len()).sum());
        let waiting: usize = frames.sum();
        assert!(waiting <= 17 * MIB, "{waiting} bytes are under way at a time");
        if turn < 10 {
            flock.break_link(0, 1);
        }
        flock.bring();
        flock.hatch();
    }
    assert!(most < 25, "{most} were sent at a time");
    assert_eq!(flock.answers.len(), 50);
    assert!(flock.answers.values().all(|answer| is_started(Some(answer))));
}

#[test]
fn a_delayed_duplicate_starts_nothing() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 3);
    flock.start_all_from(0, &birds, 8);
    let late = flock.wire.clone();
    flock.bring();
    flock.hatch();
    flock.bring();
    // The first bird ends by itself, a user stops the second, and the third keeps running.
    let fence =
        flock.nest(1).instances().find(|(name, ..)| **name == birds[0]).expect("the bird runs").2;
    flock.feed(1, Input::Ended { name: birds[0].clone(), fence, snapshot: None });
    let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(5));
    flock.feed(1, Input::Stop { req, name: birds[1].clone(), deadline });
    flock.end();
    flock.bring();
    assert_eq!(flock.nest(1).count(), 1);
    for round in 0..2 {
        flock.wire.extend(late.iter().cloned());
        flock.bring();
        assert_eq!(flock.hatching, [], "round {round}");
        assert_eq!(flock.nest(1).count(), 1, "round {round}");
        // Each round tests a different way to detect duplicates. In round 0, the owner still has
        // the cached answers. The next request acknowledges them, so the owner evicts them. In
        // round 1, the owner can only tell from the request IDs that the requests are old.
        assert_eq!(flock.nest(1).remembered_answers(), if round == 0 { 3 } else { 1 });
        let next = flock.names_of(1, "next", 1);
        flock.start_from(0, &next[0], 0);
        flock.bring();
        if round == 0 {
            flock.hatch();
            flock.bring();
            let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(5));
            flock.feed(0, Input::Stop { req, name: next[0].clone(), deadline });
            flock.bring();
            flock.end();
            flock.bring();
        }
    }
}

#[test]
fn an_undo_that_overtakes_its_start_cancels_it() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(1, "bird", 2);
    // Keep an older request unanswered. The owner discards any request that is older than all
    // unanswered ones. So without this request, the owner would drop the delayed start request as a
    // duplicate.
    flock.start_from(0, &birds[0], 0);
    flock.bring();
    let start = flock.start(&birds[1], 0);
    let Input::Start { req: made, .. } = start else { unreachable!() };
    flock.feed(0, start);
    let late = std::mem::take(&mut flock.wire);
    flock.pass(Duration::from_millis(1));
    let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(5));
    flock.feed(0, Input::Undo { req, start: made, name: birds[1].clone(), deadline });
    flock.bring();
    assert_eq!(flock.answers.get(&(0, req)), Some(&Answer::NoSuchBird));
    flock.wire.extend(late);
    flock.bring();
    assert!(flock.hatching.iter().all(|(_, name, _)| *name == birds[0]), "{:?}", flock.hatching);
}

#[test]
fn more_starts_than_the_log_holds_are_replicated_without_a_comparison() {
    let mut flock = Direct::of(2);
    let birds = flock.names_of(0, "bird", 10_000);
    flock.start_all_from(0, &birds, 0);
    flock.hatch();
    assert!(flock.answers.is_empty(), "no other nest holds the records yet");
    flock.pass(Duration::from_millis(5));
    assert_eq!(flock.nest(1).count(), 10_000);
    assert_eq!(flock.answers.len(), 10_000, "the other nest holds all records, too");
    assert_eq!(flock.comparisons, 0);
}

#[test]
fn starts_are_reported_only_while_somebody_listens() {
    let mut nests = Direct::of(2);
    let names = nests.names_of(0, "bird", 3);
    let theirs = nests.names_of(1, "bird", 1);
    for (name, has_listeners) in names.iter().zip([false, true, false]) {
        nests.feed(1, Input::HasListeners(has_listeners));
        nests.start_from(0, name, 4);
        nests.pass(Duration::from_millis(100));
        nests.hatch();
    }
    assert_eq!(nests.nest(1).count(), 3);
    // Nest 1 has no event subscriber, so it emits no `Started` events. It must still hatch its
    // birds.
    nests.start_from(0, &theirs[0], 4);
    nests.pass(Duration::from_millis(100));
    nests.hatch();
    assert!(nests.nest(1).running().eq(&theirs));
    let told = |at| -> Vec<BirdName> {
        let by_it = nests.started.iter().filter(|(by, _)| *by == at);
        by_it.map(|(_, name)| name.clone()).collect()
    };
    assert_eq!(told(1), names[1..2]);
    assert_eq!(told(0), [&names[..], &theirs].concat(), "this nest reports all starts");
}
