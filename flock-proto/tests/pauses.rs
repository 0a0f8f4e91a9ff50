//! A nest whose join is interrupted doesn't conclude that there is no flock.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::{Config, Input, Me, Nest, NestId, NestName, NestState, Peer, Time};

use crate::common::flock;
use crate::seeds::seeded;

const START: Time = Time::from_micros(1_800_000_000_000_000);

/// A nest whose dials get no answer.
fn joiner(seeds: &[&str], config: Config) -> Nest {
    let me = Me {
        name: NestName::new("robin").expect("a name"),
        address: "10.0.0.1:1".into(),
        weight: 1,
        species: BTreeSet::new(),
        fenced: BTreeSet::new(),
        hosting: Default::default(),
        seeds: seeds.iter().map(|&seed| seed.into()).collect(),
    };
    Nest::new(me, config, 1, START)
}

fn forms_after(mut nest: Nest, from: Time) -> Duration {
    let mut now = from;
    while nest.state() == NestState::Joining {
        now = now.max(nest.deadline());
        assert!(now.since(from) < Duration::from_secs(60), "the nest forms no flock");
        nest.handle(now, Input::Tick);
    }
    now.since(from)
}

/// Nests that wait for different reasons.
fn waiting() -> [(&'static str, Nest); 6] {
    let (seed, secs) = (["10.0.0.2:1"], Duration::from_secs);
    let hasty = || Config { form_after: Duration::from_millis(100), ..Config::default() };
    let (mut refused, mut cut_off) = (joiner(&seed, hasty()), joiner(&seed, hasty()));
    refused.handle(START, Input::NameTaken { soon_free: true, silent_for: None });
    let name = NestName::new("wren").expect("a name");
    let peer = Peer { id: NestId(1), name, address: seed[0].into() };
    cut_off.handle(START, Input::LinkOpened { peer, dialled: None });
    cut_off.handle(START, Input::LinkClosed { peer: NestId(1) });
    [
        ("a seed", joiner(&seed, Config::default())),
        ("a look-up", joiner(&["there:1"], Config { resolve_for: secs(40), ..hasty() })),
        ("former peers", joiner(&[], Config { listen_for: secs(1), ..hasty() })),
        ("the store", joiner(&[], Config { has_store: true, ..hasty() })),
        ("its name", refused),
        ("a peer that has hung up", cut_off),
    ]
}

#[test]
fn a_pause_shortens_no_wait_for_a_flock() {
    for ((what, running), (_, paused)) in waiting().into_iter().zip(waiting()) {
        let wait = forms_after(running, START);
        assert!(wait >= Duration::from_secs(1), "{what}: {wait:?}");
        assert_eq!(forms_after(paused, START + Duration::from_secs(100)), wait, "{what}");
    }
}

#[test]
fn a_nest_whose_timers_are_always_late_still_forms_a_flock() {
    let mut nest = joiner(&["10.0.0.2:1"], Config::default());
    for _ in 0..20 {
        nest.handle(nest.deadline() + Duration::from_secs(1), Input::Tick);
    }
    assert_eq!(nest.state(), NestState::Up);
}

seeded!(
    #[test]
    #[seeds(0..40, few = 4)]
    fn a_nest_that_is_frozen_at_any_step_of_its_join_finds_the_flock(seed: u64) {
        let step = seed % 40;
        for secs in [3, 20] {
            let mut world = flock(seed, 3, &[]);
            let host = world.add_host();
            let mut steps = 0..step;
            world.run_until(Duration::from_secs(1), |_| steps.next().is_none());
            world.freeze_long(host, Duration::from_secs(secs));
            let is_up = world.run_until(Duration::from_secs(40), |world| world.is_up(host));
            let members = world.nest(host).map(|nest| nest.view().members().len());
            assert_eq!((is_up, members), (true, Some(4)), "{secs} s at step {step}");
        }
    }
);
