//! Checks every state of small flocks and of transactions, and that each rule of their protocols is needed.

use flock_model::transactions::{self, Property, Trap};
use flock_model::{Config, Model, Proof, Rule, rounds, small, vast};

fn stays_whole(config: Config) {
    let model = Model::new(config);
    let found = model.explore(2_000_000);
    if let Some(broken) = &found.broken {
        panic!("{}\n{}", model.config.called, model.tell(broken));
    }
    assert!(found.complete, "{} has too many states for a test", model.config.called);
    assert!(found.at_rest > 0, "{} never comes to rest", model.config.called);
}

fn all_stay_whole(nests: usize) {
    small().into_iter().filter(|config| config.nests == nests).for_each(stays_whole);
}

#[test]
fn two_nests_violate_no_invariant() {
    all_stay_whole(2);
}

#[test]
#[ignore = "long: the full depth"]
fn three_nests_violate_no_invariant() {
    all_stay_whole(3);
}

#[test]
#[ignore = "long: the full depth"]
fn random_runs_of_vast_configurations_violate_no_invariant() {
    for config in vast() {
        let model = Model::new(config);
        let walked = model.walk(7, 200_000);
        if let Some(broken) = &walked.broken {
            panic!("{}\n{}", model.config.called, model.tell(broken));
        }
        assert!(walked.at_rest > 1000, "{} is too rarely at rest", model.config.called);
    }
}

#[test]
#[ignore = "long: a search for each rule"]
fn each_rule_is_needed() {
    for &rule in Rule::ALL.iter().filter(|rule| rule.proof() != Proof::None) {
        let (model, broken) = rule
            .left_out()
            .unwrap_or_else(|| panic!("{rule:?}: the configuration in its proof doesn't exist"));
        let broken = broken.unwrap_or_else(|| {
            panic!("no invariant fails in {} without {rule:?}", model.config.called)
        });
        let told = model.tell(&broken);
        assert!(
            told.contains(&broken.violation.what) && told.lines().count() > broken.way.len(),
            "{told}"
        );
    }
}

#[test]
fn names_of_rules_and_configurations_are_unique() {
    for rule in Rule::ALL {
        assert_eq!(Rule::named(rule.name()), Some(*rule));
    }
    let mut names: Vec<&str> = small()
        .iter()
        .chain(&flock_model::large())
        .chain(&vast())
        .map(|config| config.called)
        .collect();
    let all = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), all);
}

#[test]
fn transactions_violate_no_property() {
    let (scenes, most) = match std::env::var_os("LARGE_SCENES") {
        Some(_) => (transactions::large(), 50_000_000),
        None => (transactions::small(), 2_000_000),
    };
    for scene in scenes {
        let model = transactions::Model { scene, trap: None };
        let found = model.explore(most);
        if let Some(broken) = &found.broken {
            panic!("{}", model.tell(broken));
        }
        println!("{}: {} states", scene.called, found.states);
        assert!(found.complete, "{} has too many states for a test", scene.called);
        assert!(found.at_rest > 0, "{} never comes to rest", scene.called);
    }
}

fn violates(model: &transactions::Model, property: Property) {
    let broken = model.explore(2_000_000).broken;
    let broken = broken.unwrap_or_else(|| panic!("no property fails in {model:?}"));
    println!("{:?} in {}", model.trap, model.tell(&broken));
    assert_eq!(broken.violation.invariant, property.name(), "{:?}", model.trap);
}

#[test]
fn each_trap_of_transactions_is_found() {
    for &(trap, scene, property) in Trap::PROOFS {
        violates(&transactions::Model { scene, trap: Some(trap) }, property);
    }
}

#[test]
fn the_survivor_of_a_partition_can_lag_behind_unanswered_transactions() {
    let scene = transactions::beyond_the_promise();
    violates(&transactions::Model { scene, trap: None }, Property::NoStaleAnswer);
}

#[test]
fn rounds_of_transactions_violate_no_property() {
    let is_large = std::env::var_os("LARGE_SCENES").is_some();
    for scene in if is_large { rounds::large() } else { rounds::small() } {
        let model = rounds::Model { scene, trap: None };
        let found = model.explore(20_000_000);
        if let Some(broken) = &found.broken {
            panic!("{}", model.tell(broken));
        }
        println!("{}: {} states", scene.called, found.states);
        assert!(found.complete, "{} has too many states for a test", scene.called);
        assert!(found.at_rest > 0, "{} never comes to rest", scene.called);
    }
}

#[test]
fn each_trap_of_rounds_is_found() {
    let mut missed = Vec::new();
    for &(trap, scene, property) in rounds::Trap::PROOFS {
        let model = rounds::Model { scene, trap: Some(trap) };
        let broken = model.explore(2_000_000).broken;
        let broken = broken.inspect(|found| println!("{trap:?} in {}", model.tell(found)));
        if broken.is_none_or(|found| found.violation.invariant != property.name()) {
            missed.push(trap);
        }
    }
    assert!(missed.is_empty(), "these traps don't violate their properties: {missed:?}");
}
