//! Tests how a nest treats the addresses that it finds in its store.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::{Config, DialFailure, Effect, Event, Input, Me, Nest, NestName, NestState, Time};

const START: Time = Time::from_micros(1_800_000_000_000_000);

/// What a nest without seeds did in its first minute. Times are in seconds.
#[derive(Debug, Default, PartialEq)]
struct Run {
    up_at: Option<u64>,
    alone: bool,
    not_joined: bool,
}

/// Runs a nest whose store lists one address for `listed_for` seconds. Each dial fails with `how`.
fn run(listed_for: u64, how: DialFailure) -> Run {
    let me = Me {
        name: NestName::new("robin").expect("a name"),
        address: "here:1".into(),
        weight: 1,
        species: BTreeSet::new(),
        fenced: BTreeSet::new(),
        hosting: Default::default(),
        seeds: Vec::new(),
    };
    let mut nest = Nest::new(me, Config { has_store: true, ..Config::default() }, 1, START);
    let mut run = Run::default();
    for millis in (0..60_000).step_by(50) {
        let (now, seconds) = (START + Duration::from_millis(millis), millis / 1000);
        nest.handle(now, Input::Tick);
        if millis % 2000 == 0 {
            let listed = (seconds < listed_for).then(|| "there:1".to_owned());
            nest.handle(now, Input::Hints(listed.into_iter().collect()));
        }
        for effect in nest.drain().collect::<Vec<_>>() {
            match effect {
                Effect::Dial { address } => {
                    nest.handle(now, Input::DialFailed { address, how, why: "no".into() });
                }
                Effect::Tell(Event::Alone { .. }) => run.alone = true,
                Effect::NotJoined { .. } => run.not_joined = true,
                _ => {}
            }
        }
        run.alone |= !nest.other_seeds().is_empty();
        if nest.view().my_state() == Some(NestState::Up) {
            run.up_at.get_or_insert(seconds);
        }
    }
    run
}

#[test]
fn the_row_of_a_dead_nest_raises_no_alarm_and_delays_only_if_its_address_is_silent() {
    for (how, up_at) in
        [(DialFailure::Closed, 0), (DialFailure::Barred, 0), (DialFailure::Other, 6)]
    {
        assert_eq!(run(6, how), Run { up_at: Some(up_at), ..Run::default() }, "{how:?}");
    }
}

#[test]
fn a_live_nest_that_cannot_be_reached_is_awaited_for_ten_seconds_and_then_reported() {
    assert_eq!(
        run(60, DialFailure::Other),
        Run { up_at: Some(10), alone: true, not_joined: false }
    );
}

#[test]
fn an_excluded_nest_never_founds_a_flock() {
    assert_eq!(run(6, DialFailure::Excluded), Run { not_joined: true, ..Run::default() });
}
