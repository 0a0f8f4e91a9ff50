//! One round of all faults on each store. `cargo measure durable-faults` runs many.
//! Also a deploy and a rollback that nobody notices, logs and the inbox through kills, and transactions.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use flock_faults::deploys::{self, Check, Mistake};
use flock_faults::{Plan, Store, transactions};
use harness::{Core, Postgres};

#[test]
fn no_answered_call_is_lost_on_sqlite() {
    prove(Store::Sqlite);
}

#[test]
fn no_answered_call_is_lost_on_postgres() {
    if Postgres::is_installed() {
        prove(Store::Postgres);
    }
}

#[test]
fn nobody_notices_a_deploy_or_its_rollback_on_postgres() {
    if Postgres::is_installed() {
        assert_eq!(failed_check(Store::Postgres, None), None);
    }
}

#[test]
fn ledgers_have_each_commit_once_on_postgres() {
    if Postgres::is_installed() {
        check_ledgers(Store::Postgres);
    }
}

#[test]
fn transactions_are_whole_and_serializable_on_postgres() {
    if Postgres::is_installed() {
        check_transactions(Store::Postgres);
    }
}

fn check_transactions(store: Store) {
    let _core = Core::take();
    let seconds = std::env::var("TRANSACTION_SECONDS").map_or(Ok(0), |text| text.parse());
    let at_least = Duration::from_secs(seconds.expect("TRANSACTION_SECONDS must be a number"));
    let coverage = transactions::run(&plan(store, at_least), &|line| println!("{store:?}: {line}"));
    let coverage = coverage.unwrap_or_else(|error| panic!("{store:?}: {error:#}"));
    coverage.counts.iter().for_each(|(what, count)| println!("{store:?}: {count:>7} {what}"));
    assert_eq!(coverage.gaps, [""; 0], "too little has happened");
}

fn check_ledgers(store: Store) {
    let _core = Core::take();
    let outcome = flock_faults::ledgers::run(env!("CARGO_BIN_EXE_faults-nest").as_ref(), store);
    let (rows, items) = outcome.unwrap_or_else(|error| panic!("{store:?}: {error:#}"));
    println!("{store:?}: {rows} rows among {items} items");
    assert!(0 < rows && rows < items);
}

fn failed_check(store: Store, mistake: Option<Mistake>) -> Option<Check> {
    let _core = Core::take();
    let outcome = deploys::run(env!("CARGO_BIN_EXE_faults-nest").as_ref(), store, mistake);
    let outcome = outcome.unwrap_or_else(|error| panic!("{store:?}: {error:#}"));
    println!("{store:?} with {mistake:?}: {outcome:?}");
    outcome.err().map(|(check, _)| check)
}

fn prove(store: Store) {
    let _core = Core::take();
    let plan = plan(store, Duration::ZERO);
    let verdict = flock_faults::run(&plan, &|fault| println!("{store:?}: {fault}"));
    let verdict = verdict.unwrap_or_else(|error| panic!("{store:?}: {error:#}"));
    println!("{store:?}:\n{verdict}");
    assert!(verdict.is_proven(), "a rule was broken, or too little has happened: see above");
}

fn plan(store: Store, at_least: Duration) -> Plan {
    let given = std::env::var("SEED").map(|seed| seed.parse().expect("SEED must be a number"));
    let seed = given.unwrap_or_else(|_| RandomState::new().hash_one(0) % 1_000_000);
    println!("{store:?}: repeat with `SEED={seed} cargo test -p flock-faults --test faults`");
    let program = (env!("CARGO_BIN_EXE_faults-nest").into(), Vec::new());
    Plan { program, store, seed, at_least }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: the same scenario on a second store"]
    fn nobody_notices_a_deploy_or_its_rollback_on_sqlite() {
        assert_eq!(failed_check(Store::Sqlite, None), None);
    }

    /// The simulator also tries the mistakes that show only at the end.
    #[test]
    #[ignore = "long: two further deploys"]
    fn a_deploy_with_a_mistake_fails_its_check() {
        assert_eq!(failed_check(Store::Sqlite, Some(Mistake::StoresNewValues)), Some(Check::Calls));
        assert_eq!(failed_check(Store::Sqlite, Some(Mistake::FillsOwnView)), Some(Check::Queries));
    }

    #[test]
    #[ignore = "long: the same scenario on a second store"]
    fn ledgers_have_each_commit_once_on_sqlite() {
        check_ledgers(Store::Sqlite);
    }

    #[test]
    #[ignore = "long: the same scenario on a second store"]
    fn transactions_are_whole_and_serializable_on_sqlite() {
        check_transactions(Store::Sqlite);
    }
}
