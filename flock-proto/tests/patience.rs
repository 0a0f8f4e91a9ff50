//! Tests how long a nest with the default settings waits for seeds that it can't reach.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flock_proto::DialFailure::{Barred, Closed, Myself, Other, Unresolved};
use flock_proto::{Config, DialFailure, Effect, Event, Input, Me, Nest, NestName, NestState, Time};

use crate::direct::Direct;

const START: Time = Time::from_micros(1_800_000_000_000_000);

const HERE: &str = "10.0.0.1:1";
const THERE: &str = "10.0.0.2:1";
const NAME: &str = "flock:1";

/// The settings that the driver uses unless `form_after` is set.
fn patient() -> Config {
    Config { waits_for_seeds: true, resolve_for: Duration::from_secs(40), ..Config::default() }
}

/// How a join has ended, and after how many seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Founded(u64),
    Failed(u64),
}

#[derive(Debug)]
struct Run {
    end: End,
    reasons: BTreeMap<String, String>,
    warnings: Vec<String>,
    /// The second of the last dial.
    dialled_at: u64,
}

/// Runs a nest until its join ends. `dial` says how a dial fails in each second.
fn run(seeds: &[&str], config: Config, dial: impl Fn(u64) -> DialFailure) -> Run {
    let me = Me {
        name: NestName::new("robin").expect("a name"),
        address: HERE.into(),
        weight: 1,
        species: BTreeSet::new(),
        fenced: BTreeSet::new(),
        hosting: Default::default(),
        seeds: seeds.iter().map(|&seed| seed.into()).collect(),
    };
    let mut nest = Nest::new(me, config, 1, START);
    let mut warnings = Vec::new();
    let mut dialled_at = 0;
    for millis in (0..100_000).step_by(50) {
        let now = START + Duration::from_millis(millis);
        let second = millis / 1000;
        nest.handle(now, Input::Hints(Vec::new()));
        nest.handle(now, Input::Tick);
        for effect in nest.drain().collect::<Vec<_>>() {
            match effect {
                Effect::Dial { address } => {
                    dialled_at = second;
                    let how = dial(second);
                    if how == Myself {
                        nest.handle(now, Input::ReachedItself(address.clone()));
                    }
                    nest.handle(now, Input::DialFailed { address, how, why: "no".into() });
                }
                Effect::Tell(Event::Alone { why }) => warnings.push(why),
                Effect::NotJoined { seeds: reasons } => {
                    return Run { end: End::Failed(second), reasons, warnings, dialled_at };
                }
                _ => {}
            }
        }
        if nest.view().my_state() == Some(NestState::Up) {
            let reasons = BTreeMap::new();
            return Run { end: End::Founded(second), reasons, warnings, dialled_at };
        }
    }
    panic!("the join doesn't end");
}

#[test]
fn a_nest_that_is_not_among_its_seeds_keeps_dialling_and_fails_after_a_minute() {
    for how in [Closed, Other, Unresolved] {
        let run = run(&[THERE, NAME], patient(), |_| how);
        assert_eq!(run.end, End::Failed(60), "{how:?}");
        assert!(run.dialled_at >= 58, "{run:?}");
        assert_eq!(run.reasons.keys().collect::<Vec<_>>(), [THERE, NAME]);
        assert!(run.reasons[NAME].contains("add its own address to its seeds"), "{run:?}");
        assert!(run.warnings[0].contains("waits up to 60s for a seed to accept it"), "{run:?}");
    }
}

#[test]
fn a_nest_that_is_among_its_seeds_waits_only_for_those_that_may_run() {
    for (how, end) in [
        (Closed, End::Founded(2)),
        (Other, End::Founded(30)),
        (Unresolved, End::Founded(40)),
        (Barred, End::Failed(2)),
    ] {
        assert_eq!(run(&[HERE, THERE], patient(), |_| how).end, end, "{how:?}");
    }
    assert_eq!(run(&[HERE], patient(), |_| Other).end, End::Founded(2));
    assert_eq!(run(&[], patient(), |_| Other).end, End::Founded(0));
}

#[test]
fn a_nest_founds_the_flock_once_the_name_of_its_seed_leads_to_itself() {
    assert_eq!(run(&[NAME], patient(), |_| Myself).end, End::Founded(2));
    let late = run(&[NAME], patient(), |second| if second < 45 { Unresolved } else { Myself });
    assert!(matches!(late.end, End::Founded(45 | 46)), "{late:?}");
}

#[test]
fn a_nest_that_may_only_join_also_waits_a_minute_unless_it_is_rejected() {
    let join_only = || Config { founds: false, ..patient() };
    let refused = run(&[HERE, THERE], join_only(), |_| Closed);
    assert_eq!(refused.end, End::Failed(60));
    assert!(refused.reasons[THERE].contains("without `join_only`"), "{refused:?}");
    assert_eq!(run(&[THERE], join_only(), |_| Barred).end, End::Failed(2));
}

#[test]
fn a_nest_with_a_store_or_a_time_of_its_own_does_not_wait_longer() {
    for config in [Config { has_store: true, ..patient() }, Config::default()] {
        assert_eq!(run(&[THERE], config, |_| Other).end, End::Founded(2));
    }
}

#[test]
fn nests_that_reach_each_other_form_a_flock_although_another_seed_is_silent() {
    let mut flock = Direct::none();
    for seeds in [vec![], vec!["0"]] {
        flock.add(Duration::ZERO, |me, config| {
            *config = patient();
            me.seeds = seeds.into_iter().chain([NAME]).map(String::from).collect();
        });
    }
    flock.pass(Duration::from_secs(3));
    for at in 0..2 {
        assert_eq!(flock.nest(at).view().my_state(), Some(NestState::Up));
    }
}
