//! Limits, logs and the inbox, which both nests use, and transactions beside version 0.1.4, which lacks them.
//! Needs version 0.1.4 or later.

use std::time::{Duration, SystemTime};

use flock_tests::protocol::MeterCommand::{Note, Trim, Work};
use flock_tests::protocol::Shared;
use flock_tests::{Release, eventually};
use harness::TempDir;

use crate::mixed_store::meters::Meters;
use crate::mixed_store::pair::{SOON, both_ways_on_each_store, on_each_store_with};

/// The nests' names decide which one grants the slots of a type. So between them, this test and the next
/// have each build as the slot allocator, and as its successor.
#[test]
fn limits_hold_across_both_builds_and_a_deploy_with_the_release_in_the_east() {
    check_limits("east", ["east", "west"]);
    check_limits("east", ["west", "east"]);
}

#[test]
fn limits_hold_across_both_builds_and_a_deploy_with_the_release_in_the_west() {
    check_limits("west", ["east", "west"]);
    check_limits("west", ["west", "east"]);
}

fn check_limits(released: &'static str, [leaver, heir]: [&str; 2]) {
    let folder = TempDir::in_memory().unwrap();
    let store = format!("sqlite:{}", folder.path().join("meters").display());
    let mut meters = Meters::start(Release::tested(), store, released, [leaver, heir]);
    let begun = SystemTime::now();
    (0..10).for_each(|_| meters.tell_all(heir, &Work));
    let last = meters.read(heir).into_iter().flat_map(|meter| meter.paced).max().unwrap();
    // Sixty jobs need six periods. Nests that each counted alone would need three.
    let took = last.duration_since(begun).unwrap();
    assert!(took > Duration::from_millis(4500), "{took:?}");

    (0..5).for_each(|_| meters.tell_all(leaver, &Work));
    meters.nests.leave(leaver);
    meters.join(leaver);
    meters.tell_all(leaver, &Work);
    let all = meters.read(heir);
    assert!(all.iter().all(|meter| [meter.narrow.len(), meter.paced.len()] == [16; 2]), "{all:?}");
    let runs = || all.iter().flat_map(|meter| &meter.narrow);
    let at_once = runs().map(|run| runs().filter(|other| other.contains(&run.start)).count());
    assert!(at_once.max() <= Some(2), "{all:?}");
    meters.assert_all_frames_were_understood();
    for nest in meters.nests.all() {
        meters.await_json(nest.name(), "jobs", |json| {
            json["types"][0].is_object() && json["silent"][0].is_null()
        });
    }
}

#[test]
fn calls_and_rows_of_the_inbox_reach_the_logs_of_both_builds_once_and_in_order_across_a_kill() {
    both_ways_on_each_store(|pair, victim, heir| {
        let mut meters = Meters::start(pair.release, pair.store, "released", [victim, heir]);
        meters.tell_all(victim, &Note(0));
        meters.tell_all(heir, &Note(1));
        meters.insert(2..10);
        meters.await_readings(victim, 0..10);
        meters.tell_all(heir, &Trim(3));

        meters.insert(10..30);
        meters.nests.kill(victim);
        meters.insert(30..35);
        meters.await_readings(heir, 3..35);

        // The other build reads the inbox by now. A row that fails holds up the rows behind it.
        meters.join(victim);
        meters.insert([35, -1, 36]);
        for nest in [victim, heir] {
            meters.await_json(nest, "failing", |json| {
                json.to_string().matches("it is negative").count() == meters.ids.len()
            });
            meters.await_readings(nest, 3..36);
            meters.await_json(nest, "cluster", |json| {
                json["problems"].to_string().contains("Last error: ")
            });
        }
    });
}

#[test]
#[ignore = "long: needs version 0.1.4"]
fn transactions_wait_for_the_release_to_leave_and_it_runs_their_birds_after_a_rollback() {
    on_each_store_with(Release::V0_1_4, |pair| {
        let mut meters =
            Meters::start(pair.release, pair.store, "released", ["released", "current"]);
        meters.tell_all("released", &Note(0));
        assert_eq!(meters.share(1), [Shared::OldNest; 3]);
        meters.await_readings("current", 0..1);

        // The refusal hasn't used the key up, and a repeat adds nothing.
        meters.nests.leave("released");
        eventually(SOON, || match meters.share(1) {
            all if all == [Shared::Committed; 3] => Ok(()),
            all => Err(format!("the transactions end as {all:?}")),
        });
        for reading in [1, 2] {
            assert_eq!(meters.share(reading), [Shared::Committed; 3]);
        }
        meters.await_readings("current", 0..3);

        meters.join("released");
        assert_eq!(meters.share(9), [Shared::OldNest; 3]);
        meters.nests.leave("current");
        meters.nests.agree();
        meters.tell_all("released", &Note(3));
        meters.await_readings("released", 0..4);
    });
}
