//! Nests that join and leave under a load of calls.

use std::net::TcpListener;

use flock_tests::{Nests, names};
use harness::Core;

use crate::NEST;
use crate::time::PATIENCE;

#[test]
fn no_call_fails_while_a_nest_joins_and_leaves_again_and_again() {
    let _core = Core::take();
    let birds = names(300);
    let mut nests = Nests::of(NEST, 2);
    nests.start("nest-0", &birds);
    let before = nests.one_life_each(&birds, PATIENCE);
    let callers = ["nest-0", "nest-1"];

    for _ in 0..5 {
        nests.load(&callers, &birds);
        nests.join("nest-2");
        nests.agree();
        let joined = nests.one_life_each(&birds, PATIENCE);
        let load = nests.quiet(&callers);
        println!("{} calls answered during the join", load.answered);
        assert_eq!(load.failed, [""; 0], "of {} calls during the join", load.answered);
        let moved: Vec<_> = birds.iter().filter(|bird| joined[*bird] != before[*bird]).collect();
        assert!(!moved.is_empty());
        assert!(
            moved.iter().all(|bird| joined[*bird] == "nest-2"),
            "a bird moved that had no reason to"
        );

        nests.load(&callers, &birds);
        nests.leave("nest-2");
        nests.agree();
        assert_eq!(nests.one_life_each(&birds, PATIENCE), before);
        let load = nests.quiet(&callers);
        println!("{} calls answered during the leave", load.answered);
        assert_eq!(load.failed, [""; 0], "of {} calls during the leave", load.answered);
    }
}

#[test]
fn a_process_that_receives_sigterm_hands_its_birds_over_and_fails_no_call() {
    let _core = Core::take();
    let birds = names(300);
    let mut nests = Nests::of(NEST, 3);
    nests.start("nest-0", &birds);
    nests.one_life_each(&birds, PATIENCE);
    let callers = ["nest-0", "nest-1"];
    nests.load(&callers, &birds);
    nests.terminate("nest-2", PATIENCE).expect("the process didn't end properly");
    nests.agree();
    nests.one_life_each(&birds, PATIENCE);
    let load = nests.quiet(&callers);
    assert_eq!(load.failed, [""; 0], "of {} calls", load.answered);
    assert_eq!(nests.downs(), [""; 0], "the nest left, so no event may say that it is down");
}

#[test]
fn a_nest_joins_through_any_seed() {
    let birds = names(60);
    let mut nests = Nests::of(NEST, 2);
    nests.start("nest-0", &birds);
    let seeds = [nests.nest("nest-0").address(), nests.nest("nest-1").address()];
    let seeds = seeds.map(String::from);
    // An address that accepts connections but never answers.
    let mute = TcpListener::bind("127.0.0.1:0").expect("no port is free");
    let mute = mute.local_addr().expect("the socket has no address").to_string();
    let lists = [
        vec![seeds[0].clone()],
        vec![seeds[1].clone()],
        vec!["nobody.invalid:7101".into(), mute, seeds[0].clone()],
    ];
    for (n, seeds) in lists.into_iter().enumerate() {
        nests.join_by(&format!("guest-{n}"), seeds, 1);
        nests.agree();
    }
    nests.one_life_each(&birds, PATIENCE);
    nests.all_answer(&birds, PATIENCE);
}

#[test]
fn when_all_nests_but_one_leave_the_last_keeps_all_birds() {
    let birds = names(100);
    let mut nests = Nests::of(NEST, 4);
    nests.start("nest-0", &birds);
    for nest in ["nest-0", "nest-2", "nest-1"] {
        nests.leave(nest);
        nests.agree();
        nests.one_life_each(&birds, PATIENCE);
        nests.all_answer(&birds, PATIENCE);
    }
    let homes = nests.one_life_each(&birds, PATIENCE);
    assert!(homes.values().all(|home| home == "nest-3"));
}
